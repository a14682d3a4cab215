"""Who is signed in.

The cookie says it, signed with a key that all nodes know, so that a session holds at each of them.
It has no password inside, and ends when its user gets another one.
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
from headrace.errors import EngineError

if TYPE_CHECKING:
    from pathlib import Path

    from headrace.bridge.client import EngineApi
    from headrace.bridge.peers import Peers

log = logging.getLogger(__name__)

IDLE_S = 30 * 60
LONGEST_S = 12 * 3600
# A session in use is signed anew so often.
RENEWED_AFTER_S = 60
KEYS_HOLD_S = 60
SEALED = "headrace console, sealed"


class NotSignedInError(Exception):
    """Why an identity provider let nobody in, for people."""


@dataclass(frozen=True)
class Session:
    """Somebody's visit: `User:ann`, and the groups of a token."""

    names: tuple[str, ...]
    began: float = 0.0
    # What changes with the user's password; none for users that an identity provider knows.
    mark: str | None = None
    id: str = ""
    # What the cookie shall be from now on; none: as it is.
    renewed: str | None = None


class Sessions:
    """Signs sessions, and checks them."""

    def __init__(self, engine: EngineApi, peers: Peers, file: Path) -> None:
        """`file` stores the sign-outs."""
        self._engine = engine
        # As long as the cluster has no keys: a session holds at this node, and ends with it.
        self._own = secrets.token_hex()
        self._keys: list[str] = []
        self._known_at = -KEYS_HOLD_S * 2.0
        self._revocations = Revocations(peers, file, LONGEST_S)

    async def _signer(self, *, anew: bool = False) -> URLSafeTimedSerializer:
        now = time.monotonic()
        if now - self._known_at > (1 if anew else KEYS_HOLD_S):
            self._known_at = now
            try:
                self._keys = await self._engine.call("session_keys")
            except EngineError as error:
                log.debug("the console's keys are not known: %s", error)
        # The last one signs.
        keys = [*reversed(self._keys)] or [self._own]
        how = {"digest_method": hashlib.sha256, "key_derivation": "hmac"}
        return URLSafeTimedSerializer(keys, salt="headrace console", signer_kwargs=how)

    async def begin(
        self, names: tuple[str, ...], *, from_provider: bool = False, expires: int | None = None
    ) -> str:
        """Start a session and return its cookie. `expires` is the expiry time of its token."""
        # No mark is of no user of the cluster: nobody could end such a session.
        mark = None if from_provider else await self._mark(names[0]) or ""
        # The expiry is part of the id, because nodes of 0.2.0 accept no further cookie field.
        id_ = secrets.token_urlsafe(12) + ("" if expires is None else f".{expires}")
        session = Session(names, time.time(), mark, id_)
        return await self._signed(session)

    async def _signed(self, session: Session) -> str:
        content = [session.names, session.began, session.mark, session.id]
        signed: str = (await self._signer()).dumps(content)
        return signed

    async def _mark(self, name: str) -> str | None:
        """Raises EngineError."""
        found: str | None = await self._engine.call(
            "user_mark", {"user": name.removeprefix("User:")}
        )
        return found

    async def find(self, token: str) -> Session | None:
        """The session that a cookie proves, unless it is over."""
        content, used = await self._read(token)
        if content is None:
            return None
        (first, *others), began, mark, id_ = content
        session = Session((first, *others), began, mark, id_)
        if not await self.is_active(session):
            return None
        if time.time() - used < RENEWED_AFTER_S:
            return session
        return replace(session, renewed=await self._signed(session))

    async def is_active(self, session: Session) -> bool:
        """Return false after expiry, sign-out, a password change or the user's deletion."""
        now, expires = time.time(), session.id.partition(".")[2]
        if now - session.began > LONGEST_S or (expires and now >= int(expires)):
            return False
        if session.mark is not None and session.mark != await self._mark(session.names[0]):
            return False
        return not await self._revocations.is_revoked(session.id, session.began)

    async def _read(self, token: str) -> tuple[Any, float]:
        """What was signed, and when. Another node may have signed with a key that is new here."""
        for anew in (False, True):
            signer = await self._signer(anew=anew)
            try:
                content, at = signer.loads(token, max_age=IDLE_S, return_timestamp=True)
            except SignatureExpired:
                break
            except BadData:
                continue
            return content, at.timestamp()
        return None, 0.0

    async def seal(self, content: dict[str, str]) -> str:
        """Signs what a browser keeps for us for a moment."""
        signed: str = (await self._signer()).dumps(content, salt=SEALED)
        return signed

    async def unseal(self, token: str, within_s: int) -> dict[str, str] | None:
        """The same, unless it is older or forged."""
        try:
            found: dict[str, str] = (await self._signer(anew=True)).loads(
                token, max_age=within_s, salt=SEALED
            )
        except BadData:
            return None
        return found

    async def end(self, session: Session) -> None:
        """Signs out, at all nodes."""
        if session.id:
            await self._revocations.revoke(session.id)
