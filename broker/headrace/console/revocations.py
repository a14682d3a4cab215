"""Sessions that were signed out. Every node stores them, and queries its peers for missed ones."""

from __future__ import annotations

import asyncio
import json
import logging
import time
from typing import TYPE_CHECKING, Any

from headrace.files import write_atomically

if TYPE_CHECKING:
    from pathlib import Path

    from headrace.bridge.peers import Peers

log = logging.getLogger(__name__)

SIGN_OUT_SERVICE = "console"
QUERY_SERVICE = "console sessions"
PEER_TIMEOUT_S = 2
PEER_CACHE_S = 5
ENTRIES_MAX = 10_000


class Revocations:
    """The IDs of revoked sessions, kept for as long as a session can last."""

    def __init__(self, peers: Peers, file: Path, retention_s: float) -> None:
        self._peers = peers
        self._file = file
        self._retention_s = retention_s
        self._saving = asyncio.Lock()
        self._revoked_at: dict[str, float] = {}
        # When entries are lost, all sessions that began before them are revoked instead.
        self._not_before = 0.0
        self._confirmed: set[str] = set()
        self._confirmed_until = 0.0
        try:
            stored = json.loads(file.read_bytes())
            self._revoked_at, self._not_before = dict(stored["revoked"]), stored["not_before"]
        except (FileNotFoundError, NotADirectoryError):
            pass
        except (OSError, ValueError, KeyError, TypeError) as error:
            log.warning("cannot read console sign-outs, ending all sessions: %s", error)
            self._not_before = time.time()
        peers.serve(SIGN_OUT_SERVICE, self._on_sign_out)
        peers.serve(QUERY_SERVICE, self._on_query)

    async def revoke(self, session_id: str) -> None:
        """Revoke a session on this node and on all reachable peers."""
        await self._store(session_id)
        await self._peers.broadcast(SIGN_OUT_SERVICE, {"ended": session_id}, PEER_TIMEOUT_S)

    async def is_revoked(self, session_id: str, started_at: float) -> bool:
        """Return whether this node or a reachable peer knows that the session was signed out."""
        if session_id in self._revoked_at or started_at < self._not_before:
            return True
        if (now := time.monotonic()) > self._confirmed_until:
            self._confirmed, self._confirmed_until = set(), now + PEER_CACHE_S
        if session_id not in self._confirmed:
            responses = await self._peers.broadcast(
                QUERY_SERVICE, {"id": session_id}, PEER_TIMEOUT_S
            )
            if any(responses.values()):
                await self._store(session_id)
            self._confirmed.add(session_id)
        return session_id in self._revoked_at

    async def _on_sign_out(self, request: dict[str, Any]) -> bool:
        await self._store(request["ended"])
        return True

    async def _on_query(self, request: dict[str, Any]) -> bool:
        return request["id"] in self._revoked_at

    async def _store(self, session_id: str) -> None:
        now = time.time()
        entries = {id_: at for id_, at in self._revoked_at.items() if now - at < self._retention_s}
        entries.setdefault(session_id, now)
        if len(entries) > ENTRIES_MAX:
            self._not_before = max(self._not_before, entries.pop(next(iter(entries))))
        self._revoked_at = entries
        async with self._saving:
            await asyncio.to_thread(self._save)

    def _save(self) -> None:
        text = json.dumps({"revoked": self._revoked_at, "not_before": self._not_before})
        try:
            self._file.parent.mkdir(exist_ok=True)
            write_atomically(self._file, text)
        except OSError as error:
            log.warning("cannot save console sign-outs: %s", error)
