"""What surrounds a request: media types, the rate that is allowed, a count of answers."""

from __future__ import annotations

import re
import time
from functools import lru_cache
from typing import TYPE_CHECKING

from headrace.proxy.errors import TOO_MANY, ProxyError
from headrace.proxy.refusals import answer_to
from headrace.web.paths import path_as_sent

if TYPE_CHECKING:
    from collections import Counter

    from starlette.types import ASGIApp, Message, Receive, Scope, Send

    from headrace.settings.addresses import ProxyListener

PLAIN = "application/json"
V2 = "application/vnd.kafka.v2+json"
V2_TYPE = re.compile(
    r"application/vnd\.kafka(?:\.(binary|json|avro|jsonschema|protobuf))?\.v2\+json"
)
ANY = frozenset({"*/*", "application/*", PLAIN})
# What curl says of any data; pages that send forms are known by their origin.
UNSAID = b"application/x-www-form-urlencoded"
# In the scope: the formats of records that the client sends, and that it wants; empty: any.
SENT, WANTED = "headrace.sent", "headrace.wanted"
# Callers whose rate is remembered.
CALLERS_MAX = 10_000


@lru_cache(maxsize=1_000)
def media_type(value: str) -> str | None:
    """The records' format that a type names, or "" if it names none; None: no type of ours."""
    name = value.partition(";")[0].strip().lower()
    if not name or name in ANY:
        return ""
    found = V2_TYPE.fullmatch(name)
    return None if found is None else found[1] or ""


@lru_cache(maxsize=1_000)
def accepted(value: str) -> tuple[str, str] | None:
    """Of what a client takes: the records' format, and the type to answer with; None: nothing."""
    best: tuple[float, str, str] | None = None
    for wish in value.split(",") if value.strip() else ["*/*"]:
        quality = 1.0
        if found := re.search(r";\s*q=([0-9.]+)", wish):
            quality = float(found[1]) if found[1].count(".") <= 1 and found[1] != "." else 0.0
        name = wish.partition(";")[0].strip().lower()
        format_ = media_type(name)
        if format_ is not None and quality > (best[0] if best else 0):
            best = (quality, format_, "" if name in ANY - {PLAIN} else name)
    return best and best[1:]


class Rate:
    """So many requests a second for each caller, and as many at once."""

    def __init__(self, a_second: int) -> None:
        """Everybody begins with a second's worth."""
        self._a_second = a_second
        self._callers: dict[str, tuple[float, float]] = {}

    def wait_s(self, caller: str) -> float:
        """Counts a request; returns how long it comes too early."""
        now = time.monotonic()
        left, at = self._callers.get(caller, (float(self._a_second), now))
        left = min(float(self._a_second), left + (now - at) * self._a_second)
        if left < 1:
            return (1 - left) / self._a_second
        if len(self._callers) >= CALLERS_MAX:
            self._callers.clear()
        self._callers[caller] = (left - 1, now)
        return 0.0


class Frame:
    """Brings requests and answers into the form that each side expects."""

    def __init__(self, app: ASGIApp, answers: Counter[int], settings: ProxyListener) -> None:
        """Wraps an application, and counts its answers by the first digit of their status."""
        self.app = app
        self._answers = answers
        self._rate = Rate(settings.requests_per_s) if settings.requests_per_s else None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Passes a request on, or refuses it."""
        if scope["type"] != "http":
            await self.app(scope, receive, send)
            return
        scope["path"] = path_as_sent(scope).rstrip("/") or "/"
        scope["headers"] = [
            (name, PLAIN.encode() if name == b"content-type" and value == UNSAID else value)
            for name, value in scope["headers"]
        ]
        answer_type = PLAIN if scope["path"].startswith("/v3") else V2

        async def answer(message: Message) -> None:
            if message["type"] == "http.response.start":
                self._answers[message["status"] // 100] += 1
                message["headers"] = [
                    (name, answer_type.encode())
                    if name == b"content-type" and value == b"application/json"
                    else (name, value)
                    for name, value in message["headers"]
                ]
            await send(message)

        try:
            answer_type = self.begin(scope, dict(scope["headers"]))
        except ProxyError as error:
            await answer_to(error)(scope, receive, answer)
            return
        await self.app(scope, receive, answer)

    def begin(self, scope: Scope, headers: dict[bytes, bytes]) -> str:
        """Lets a request in; returns the type of its answer. Raises ProxyError."""
        self._check_rate(scope, headers.get(b"authorization", b""))
        if scope["path"].startswith("/v3"):
            return PLAIN
        return _negotiate(scope, headers) or V2

    def _check_rate(self, scope: Scope, login: bytes) -> None:
        if self._rate is None:
            return
        client = scope.get("client")
        caller = login.decode("latin-1") or (client[0] if client else "")
        if wait_s := self._rate.wait_s(caller):
            error = ProxyError(TOO_MANY, "You send more requests a second than this node allows.")
            error.retry_after_s = max(1, round(wait_s))
            raise error


def _negotiate(scope: Scope, headers: dict[bytes, bytes]) -> str:
    """Notes the formats of records. Raises ProxyError if a type is none of ours."""
    sent = headers.get(b"content-type", b"").replace(UNSAID, b"").decode("latin-1")
    format_ = media_type(sent)
    if format_ is None and scope["method"] in {"POST", "PUT", "PATCH"}:
        raise ProxyError(415, f"HTTP 415 Unsupported Media Type: {sent}")
    taken = headers.get(b"accept", b"").decode("latin-1")
    # pages for people and event streams have types of their own
    wanted = accepted(taken)
    if wanted is None and "text/" not in taken:
        raise ProxyError(406, f"HTTP 406 Not Acceptable: {taken}")
    scope[SENT], (scope[WANTED], answer_type) = format_ or "", wanted or ("", "")
    return answer_type
