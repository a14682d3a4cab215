"""Requests between the control planes of nodes, carried over the engine's RPC connections."""

from __future__ import annotations

import asyncio
import json
import logging
from typing import TYPE_CHECKING, Any

from headrace.errors import EngineError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from headrace.bridge.client import EngineApi

    Handler = Callable[[dict[str, Any]], Awaitable[Any]]

log = logging.getLogger(__name__)

POLL_TIMEOUT_MS = 30_000


class Peers:
    def __init__(self, engine: EngineApi) -> None:
        self._engine = engine
        self._handlers: dict[str, Handler] = {}

    def serve(self, service: str, handler: Handler) -> None:
        """Register the handler of a service. Its responses must be JSON-serializable."""
        self._handlers[service] = handler

    async def request(self, node: int, service: str, request: dict[str, Any], wait_s: float) -> Any:
        """Send a request to a peer and return the response. Raises EngineError on timeout."""
        envelope = json.dumps({"port": service, "question": request})
        return json.loads(
            await self._engine.request_peer(
                node=node, request=envelope, wait_ms=int(wait_s * 1000), timeout_s=wait_s + 1
            )
        )

    async def broadcast(
        self, service: str, request: dict[str, Any], wait_s: float, *, include_self: bool = False
    ) -> dict[int, Any]:
        """Return the responses of all live peers, omitting those that fail or time out."""
        excluded = None if include_self else self._engine.status()["node_id"]
        brokers = await self._engine.brokers()
        peers = [
            broker["id"] for broker in brokers if broker["is_alive"] and broker["id"] != excluded
        ]
        requests = (self.request(node, service, request, wait_s) for node in peers)
        responses = await asyncio.gather(*requests, return_exceptions=True)
        return {
            node: response
            for node, response in zip(peers, responses, strict=True)
            if response is not None and not isinstance(response, BaseException)
        }

    async def run(self) -> None:
        """Handle requests from peers until canceled."""
        in_flight: set[asyncio.Task[None]] = set()
        while True:
            try:
                envelope = await self._engine.next_peer_request(
                    wait_ms=POLL_TIMEOUT_MS, timeout_s=60
                )
            except EngineError as error:
                log.debug("cannot receive peer requests: %s", error)
                await asyncio.sleep(1)
                continue
            if envelope is not None:
                task = asyncio.create_task(self._handle(*envelope))
                in_flight.add(task)
                task.add_done_callback(in_flight.discard)

    async def _handle(self, request_id: int, text: str) -> None:
        envelope, response = json.loads(text), None
        if handler := self._handlers.get(envelope["port"]):
            try:
                response = await handler(envelope["question"])
            except EngineError as error:
                # This node may not have caught up yet, or a leader may be missing.
                log.info(
                    "cannot serve a peer request yet: service=%s error=%s", envelope["port"], error
                )
            except Exception:
                log.exception("peer request failed: service=%s", envelope["port"])
        try:
            await self._engine.respond_to_peer(request_id=request_id, response=json.dumps(response))
        except EngineError as error:
            # The node is stopping.
            log.debug("cannot answer a peer request: %s", error)
