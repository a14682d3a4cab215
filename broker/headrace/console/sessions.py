"""Cookie-based sessions.

The cookie is signed with a cluster-wide key, so a session is valid on every node. It contains no
password and becomes invalid when the user's password changes.
"""

from __future__ import annotations

import hashlib
import logging
import secrets
import time
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from itsdangerous import BadData, SignatureExpired, URLSafeTimedSerializer

from headrace.console.revocations import Revocations
from headrace.errors import EngineError, HeadraceError

if TYPE_CHECKING:
    from pathlib import Path

    from headrace.bridge.peers import Peers
    from headrace.cluster.access import Access

log = logging.getLogger(__name__)

IDLE_TIMEOUT_S = 30 * 60
LIFETIME_S = 12 * 3600
# How often the cookie of an active session is reissued.
RENEW_INTERVAL_S = 60
KEY_CACHE_S = 60
STATE_SALT = "headrace console, sealed"


class SignInError(HeadraceError):
    """OpenID sign-in failed. The message is shown to the user."""


@dataclass(frozen=True)
class Session:
    """A signed-in user. `names` holds the principal, followed by the groups from its token."""

    names: tuple[str, ...]
    started_at: float = 0.0
    # Changes with the user's password. None for users of an identity provider.
    fingerprint: str | None = None
    id: str = ""
    # A fresh cookie to send with the response, if one is due.
    renewed_cookie: str | None = None


class Sessions:
    """Issues and verifies session cookies."""

    def __init__(self, access: Access, peers: Peers, file: Path) -> None:
        """`file` stores the sign-outs."""
        self._access = access
        # Used until the cluster has keys. Such sessions are valid only in this process.
        self._local_key = secrets.token_hex()
        self._keys: list[str] = []
        self._keys_loaded_at = -KEY_CACHE_S * 2.0
        self._revocations = Revocations(peers, file, LIFETIME_S)

    async def _signer(self, *, reload: bool = False) -> URLSafeTimedSerializer:
        now = time.monotonic()
        if now - self._keys_loaded_at > (1 if reload else KEY_CACHE_S):
            self._keys_loaded_at = now
            try:
                self._keys = await self._access.session_keys()
            except EngineError as error:
                log.debug("cannot load console session keys: error=%s", error)
        # itsdangerous signs with the last key.
        keys = [*reversed(self._keys)] or [self._local_key]
        options = {"digest_method": hashlib.sha256, "key_derivation": "hmac"}
        return URLSafeTimedSerializer(keys, salt="headrace console", signer_kwargs=options)

    async def start(
        self, names: tuple[str, ...], *, from_provider: bool = False, expires: int | None = None
    ) -> str:
        """Start a session and return its cookie. `expires` is the expiry time of its token."""
        # None would disable the check, so a user that was just deleted gets "", which never
        # matches.
        fingerprint = None if from_provider else await self._fingerprint(names[0]) or ""
        # `is_active` reads the expiry from the ID.
        id_ = secrets.token_urlsafe(12) + ("" if expires is None else f".{expires}")
        session = Session(names, time.time(), fingerprint, id_)
        return await self._signed(session)

    async def _signed(self, session: Session) -> str:
        content = [session.names, session.started_at, session.fingerprint, session.id]
        return (await self._signer()).dumps(content)

    async def _fingerprint(self, name: str) -> str | None:
        return await self._access.credential_fingerprint(name.removeprefix("User:"))

    async def find(self, token: str) -> Session | None:
        """Return the session for a cookie, or None if it is invalid or has ended."""
        content, signed_at = await self._read(token)
        if content is None:
            return None
        (principal, *groups), started_at, fingerprint, id_ = content
        session = Session((principal, *groups), started_at, fingerprint, id_)
        if not await self.is_active(session):
            return None
        if time.time() - signed_at < RENEW_INTERVAL_S:
            return session
        return replace(session, renewed_cookie=await self._signed(session))

    async def is_active(self, session: Session) -> bool:
        """Return false after expiry, sign-out, a password change or the user's deletion."""
        now, expires = time.time(), session.id.partition(".")[2]
        if now - session.started_at > LIFETIME_S or (expires and now >= int(expires)):
            return False
        if session.fingerprint is not None and session.fingerprint != await self._fingerprint(
            session.names[0]
        ):
            return False
        return not await self._revocations.is_revoked(session.id, session.started_at)

    async def _read(self, token: str) -> tuple[Any, float]:
        """Return the payload and signing time. Reload the keys if a peer used a newer one."""
        for reload in (False, True):
            signer = await self._signer(reload=reload)
            try:
                content, signed_at = signer.loads(
                    token, max_age=IDLE_TIMEOUT_S, return_timestamp=True
                )
            except SignatureExpired:
                break
            except BadData:
                continue
            return content, signed_at.timestamp()
        return None, 0.0

    async def seal(self, content: dict[str, str]) -> str:
        """Sign short-lived state for a cookie."""
        return (await self._signer()).dumps(content, salt=STATE_SALT)

    async def unseal(self, token: str, max_age_s: int) -> dict[str, str] | None:
        """Return the state from `seal`, or None if it has expired or is forged."""
        try:
            content: dict[str, str] = (await self._signer(reload=True)).loads(
                token, max_age=max_age_s, salt=STATE_SALT
            )
        except BadData:
            return None
        return content

    async def end(self, session: Session) -> None:
        """Sign out on all nodes."""
        if session.id:
            await self._revocations.revoke(session.id)
