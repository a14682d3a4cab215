"""This node's consumer instances, and request forwarding to those on other nodes.

Every node can serve every consumer. A generated name contains the owner's node ID; a name that the
client chose is located by a broadcast over the internal RPC.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
import secrets
import time
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar, cast

from headrace.cluster.errors import TOO_MANY, RequestError
from headrace.cluster.kafka import Kafka, User
from headrace.errors import EngineError
from headrace.proxy import actions
from headrace.proxy.consumer import Consumer, ConsumerConfig
from headrace.proxy.credentials import IDLE_CHECK_S, Credentials
from headrace.proxy.errors import CONSUMER_EXISTS, NO_CONSUMER, UNAUTHENTICATED, no_consumer

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from headrace.bridge.client import EngineApi
    from headrace.bridge.peers import Peers
    from headrace.proxy.formats import Decoder

log = logging.getLogger(__name__)

EXPIRY_INTERVAL_S = 1.0
# The service name for requests from peers.
PEER_SERVICE = "http_proxy"
# Added to the poll timeout of a forwarded request.
PEER_TIMEOUT_S = 15.0
GENERATED_NAME = re.compile(r"rest-(\d+)-[\w-]{22}")
CLOSE_TIMEOUT_S = 3.0
LOOKUP_TIMEOUT_S = 2.0
CLAIM_RETRY_S = 0.02

T = TypeVar("T")
ConsumerKey = tuple[str, str]


class LastRequest(NamedTuple):
    """The latest request for a consumer that came in through this node."""

    owner: int
    credentials: Credentials
    finished_at: float


class Consumers:
    """Consumers by group and name."""

    def __init__(
        self,
        engine: EngineApi,
        peers: Peers,
        decoder: Callable[[User, str], Decoder],
        max_consumers: int,
    ) -> None:
        """`decoder` creates the decoder for a user and an embedded format."""
        self.engine = engine
        self._peers = peers
        peers.serve(PEER_SERVICE, self._on_peer_request)
        self._decoder = decoder
        self._max_consumers = max_consumers
        self._local: dict[ConsumerKey, Consumer] = {}
        # Names that this node is in the process of creating.
        self._claims: set[ConsumerKey] = set()
        # Entries expire like their consumers.
        self._recent: dict[ConsumerKey, LastRequest] = {}

    def __len__(self) -> int:
        return len(self._local)

    def _node_id(self) -> int:
        return int(self.engine.status()["node_id"])

    async def create(
        self, credentials: Credentials, group: str, name: str | None, config: ConsumerConfig
    ) -> str:
        """Create a consumer on this node and return its name. Raises RequestError."""
        if len(self._local) + len(self._claims) >= self._max_consumers:
            raise RequestError(
                TOO_MANY, f"This node is at its limit of {self._max_consumers} consumers."
            )
        if name is None:
            name = f"rest-{self._node_id()}-{secrets.token_urlsafe(16)}"
        elif not await self._claim((group, name)):
            message = f"Consumer with specified consumer ID already exists in group {group}."
            raise RequestError(CONSUMER_EXISTS, message)
        kafka = Kafka(self.engine, credentials.user)
        decode = self._decoder(credentials.user, config.format)
        self._local[group, name] = Consumer(kafka, group, config, decode)
        self._recent[group, name] = LastRequest(self._node_id(), credentials, time.monotonic())
        return name

    async def _claim(self, key: ConsumerKey) -> bool:
        """Return whether this node may create the consumer, which it must do before any await.

        A node records its claim before it queries its peers, so of two concurrent claims at least
        one sees the other. The higher node ID yields; the lower one waits for the outcome.
        """
        if key in self._local or key in self._claims:
            return False
        self._claims.add(key)
        try:
            deadline = time.monotonic() + PEER_TIMEOUT_S
            while time.monotonic() < deadline:
                peers = await self._peers.broadcast(PEER_SERVICE, {"has": key}, LOOKUP_TIMEOUT_S)
                if any(response["result"] for response in peers.values()):
                    return False
                claimants = [node for node, response in peers.items() if response["claimed"]]
                if not claimants or min(claimants) < self._node_id():
                    return not claimants
                await asyncio.sleep(CLAIM_RETRY_S)
            return False
        finally:
            self._claims.remove(key)

    async def dispatch(
        self,
        credentials: Credentials,
        group: str,
        name: str,
        action: actions.Action[T],
        wait_ms: int = 0,
    ) -> T:
        """Run a consumer action on the node that owns the consumer. Raises RequestError."""
        key = (group, name)
        async for owner in self._owners(key):
            try:
                result = await self._send(owner, credentials.user, key, action, wait_ms)
            except RequestError as error:
                if error.code == NO_CONSUMER:
                    continue
                self._recent[key] = LastRequest(owner, credentials, time.monotonic())
                raise
            if isinstance(action, actions.Delete):
                self._recent.pop(key, None)
            else:
                self._recent[key] = LastRequest(owner, credentials, time.monotonic())
            return result
        raise no_consumer(name)

    async def _owners(self, key: ConsumerKey) -> AsyncIterator[int]:
        """Yield the node that had the consumer, then any node on which it was recreated."""
        if key in self._local:
            yield self._node_id()
            return
        expected = None
        if key in self._recent:
            expected = self._recent[key].owner
        elif generated := GENERATED_NAME.fullmatch(key[1]):
            expected = int(generated[1])
        if expected is not None:
            yield expected
        peers = await self._peers.broadcast(PEER_SERVICE, {"has": key}, LOOKUP_TIMEOUT_S)
        for node, response in peers.items():
            if response["result"] and node != expected:
                yield node

    async def _send(
        self, owner: int, user: User, key: ConsumerKey, action: actions.Action[T], wait_ms: int = 0
    ) -> T:
        """Run an action on the node `owner`. Raises RequestError."""
        if owner == self._node_id():
            return await self._run_local(user, key, action)
        request = {"user": [user.names, user.host], "key": key, "do": action.name, **vars(action)}
        try:
            timeout_s = wait_ms / 1000 + PEER_TIMEOUT_S
            response = await self._peers.request(owner, PEER_SERVICE, request, timeout_s)
        except EngineError as error:
            # Consumers do not survive their node.
            log.info("consumer owner unreachable: node=%s error=%s", owner, error)
            response = None
        if response is None:
            raise no_consumer(key[1])
        if "error" in response:
            raise RequestError(*response["error"])
        result: T = response["result"]
        return result

    async def _run_local(self, user: User, key: ConsumerKey, action: actions.Action[T]) -> T:
        consumer = self._local.get(key)
        if consumer is None or consumer.kafka.user.principal != user.principal:
            raise no_consumer(key[1])
        if isinstance(action, actions.Revoke):
            # A later request, through any node, came with newer credentials.
            await self._close_if_idle(key, action)
            return cast("T", None)
        if isinstance(action, actions.Delete):
            del self._local[key]
        consumer.requests_in_flight += 1
        try:
            return await action.run(consumer)
        finally:
            consumer.requests_in_flight -= 1
            consumer.last_used_at = time.monotonic()

    # -- peer requests and background tasks --

    async def _on_peer_request(self, request: dict[str, Any]) -> dict[str, Any]:
        if "has" in request:
            key = tuple(request["has"])
            return {"result": key in self._local, "claimed": key in self._claims}
        return await self._run_forwarded(**request)

    async def _run_forwarded(
        self, user: tuple[list[str], str], key: list[str], do: str, **arguments: Any
    ) -> dict[str, Any]:
        names, host = user
        group, name = key
        try:
            caller, action = User(tuple(names), host), actions.decode(do, arguments)
            return {"result": await self._run_local(caller, (group, name), action)}
        except RequestError as error:
            return {"error": [error.code, error.message]}
        except Exception:
            log.exception("forwarded consumer request failed: action=%s", do)
            return {"error": [500, "internal error; see the node's log"]}

    async def expire(self, idle_s: int) -> None:
        """Close consumers that have been idle for `idle_s`. Runs until canceled."""
        while True:
            await asyncio.sleep(EXPIRY_INTERVAL_S)
            for key in list(self._local):
                await self._close_if_idle(key, actions.Revoke(idle_s))
            oldest = time.monotonic() - idle_s
            self._recent = {
                key: last_request
                for key, last_request in self._recent.items()
                if last_request.finished_at > oldest
            }

    async def _close_if_idle(self, key: ConsumerKey, revoke: actions.Revoke) -> None:
        consumer = self._local.get(key)
        if (
            consumer
            and not consumer.requests_in_flight
            and time.monotonic() - consumer.last_used_at >= revoke.idle_s
        ):
            log.info("consumer expired: name=%s group=%s", key[1], key[0])
            del self._local[key]
            await revoke.run(consumer)

    async def watch_credentials(self) -> None:
        """Close idle consumers whose credentials are no longer valid, releasing their partitions.

        The node that received the credentials checks them, so they never travel between nodes.
        """
        while True:
            await asyncio.sleep(IDLE_CHECK_S)
            for key, last_request in list(self._recent.items()):
                if time.monotonic() - last_request.finished_at < IDLE_CHECK_S:
                    continue
                try:
                    await last_request.credentials.verify()
                except RequestError as error:
                    if error.code == UNAUTHENTICATED and self._recent.get(key) is last_request:
                        await self._revoke(key)

    async def _revoke(self, key: ConsumerKey) -> None:
        owner, credentials, finished_at = self._recent.pop(key)
        # If the owner is unreachable, the consumer still expires when idle.
        with contextlib.suppress(RequestError):
            idle_s = time.monotonic() - finished_at
            await self._send(owner, credentials.user, key, actions.Revoke(idle_s))

    async def close(self) -> None:
        """Close all consumers, so that their groups rebalance without a session timeout."""
        consumers, self._local = list(self._local.values()), {}
        closing = [asyncio.create_task(consumer.abandon()) for consumer in consumers]
        if closing:
            await asyncio.wait(closing, timeout=CLOSE_TIMEOUT_S)
