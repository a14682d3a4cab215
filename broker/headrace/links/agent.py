"""The part of links that every node runs. Without a link, it only polls the local metadata."""

# ruff: noqa: PLC0415 - nodes without links must not load the other modules

from __future__ import annotations

import asyncio
import logging
from functools import cached_property
from typing import TYPE_CHECKING, Any

from headrace.cluster.links import Links
from headrace.cluster.nodes import Nodes
from headrace.errors import EngineError
from headrace.links.peer_services import GROUPS_SERVICE, STATUS_SERVICE, SYNC_SERVICE, TOKEN_SERVICE
from headrace.retry import LogOnce

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.bridge.peers import Peers
    from headrace.links.service import LinkService
    from headrace.links.sync import LinkSync

log = logging.getLogger(__name__)

SYNC_INTERVAL_S = 5.0
TOKEN_TIMEOUT_S = 10.0


class LinkAgent:
    def __init__(self, engine: EngineApi, peers: Peers) -> None:
        self._engine = engine
        self._peers = peers
        self._links = Links(engine)
        # Empty unless this node is the active controller.
        self._syncs: dict[str, LinkSync] = {}
        peers.serve(STATUS_SERVICE, self._status)
        peers.serve(SYNC_SERVICE, self._sync_now)
        peers.serve(GROUPS_SERVICE, self._sync_groups)
        peers.serve(TOKEN_SERVICE, _token)

    @cached_property
    def service(self) -> LinkService:
        from headrace.links.service import LinkService

        return LinkService(self._engine, self._peers)

    async def run(self) -> None:
        """Sync all links periodically while this node is the active controller, until canceled."""
        attempt = LogOnce(log.info, "cannot read links, retrying", EngineError)
        try:
            while True:
                with attempt:
                    await self._refresh()
                    for sync in self._syncs.values():
                        sync.start()
                await asyncio.sleep(SYNC_INTERVAL_S)
        finally:
            self._keep(set())

    async def _refresh(self) -> None:
        names = {link["name"] for link in await self._links.all()}
        if names:
            cluster = await Nodes(self._engine).cluster_info()
            names = names if cluster["controller_id"] == cluster["node_id"] else set()
        self._keep(names)
        for name in names - self._syncs.keys():
            from headrace.links.sync import LinkSync

            self._syncs[name] = LinkSync(self._engine, self._peers, name)

    def _keep(self, names: set[str]) -> None:
        for name in self._syncs.keys() - names:
            self._syncs.pop(name).cancel()

    async def _sync_now(self, request: dict[str, Any]) -> dict[str, Any] | None:
        """Return the report of a new sync, or None if this node is not the active controller."""
        await self._refresh()
        sync = self._syncs.get(request["name"])
        return await sync.run_now(offsets_only=request["offsets_only"]) if sync else None

    async def _sync_groups(self, request: dict[str, Any]) -> dict[str, Any]:
        return dict(await self._links.groups(**request, sync=True))

    def sync_errors(self) -> dict[str, dict[str, int]]:
        """Return the number of errors by link and code, if this node is the active controller."""
        return {name: sync.error_counts() for name, sync in self._syncs.items()}

    async def _status(self, request: dict[str, Any]) -> dict[str, Any]:
        sync = self._syncs.get(request["name"])
        partitions = [p for p in await self._links.led_partitions() if p["link"] == request["name"]]
        groups = await self._links.groups(request["name"], sync=False)
        return {"partitions": partitions, "groups": groups, "sync": sync.report() if sync else None}


async def _token(request: dict[str, Any]) -> dict[str, str]:
    """Fetch the OAuth token with which the engine authenticates to a source."""
    from headrace.source.client_config import Login
    from headrace.source.errors import AuthenticationError
    from headrace.source.oauth import fetch_token

    fields = (request[key] for key in ("username", "password", "token_url", "scope"))
    try:
        return {"token": await fetch_token(Login("OAUTHBEARER", *fields), TOKEN_TIMEOUT_S)}
    except AuthenticationError as error:
        return {"error": str(error)}
