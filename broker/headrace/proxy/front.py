"""The way of a request into the application, and a short one for records.

Records that come one by one are what this port is for. A web framework's own work on a request is
several times that of writing a record, so they go past it.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException
from starlette.middleware.cors import CORSMiddleware
from starlette.requests import ClientDisconnect

from headrace.proxy.errors import UNAUTHORIZED, ProxyError
from headrace.proxy.frame import SENT, V2, Frame
from headrace.proxy.produce import write
from headrace.proxy.refusals import answer, answer_to
from headrace.proxy.routes import known_user
from headrace.web.body import BodyLimit
from headrace.web.origin import OriginGuard

if TYPE_CHECKING:
    from fastapi import FastAPI
    from starlette.types import ASGIApp, Receive, Scope, Send

    from headrace.proxy.service import Proxy

BODY_MAX_BYTES = 16 * 1024 * 1024
TOO_LARGE = f"a body has at most {BODY_MAX_BYTES} bytes"
# Enough to commit 100,000 partitions. Records are exempt: worker processes parse them.
BODY_MAX_VALUES = 2**19
RECORDS_PATH = re.compile(r"/topics/.*|/v3/.*/records:batch")
TOPIC = re.compile(r"/topics/([\w.-]+)")


class ShortWay:
    """Takes records, and passes everything else on."""

    def __init__(self, frame: Frame, proxy: Proxy) -> None:
        """Behind `frame` the same path has its description."""
        self._frame = frame
        self._proxy = proxy

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Writes records."""
        is_write = scope["type"] == "http" and scope["method"] == "POST"
        topic = TOPIC.fullmatch(scope["path"]) if is_write else None
        if topic is None:
            await self._frame(scope, receive, send)
            return
        status, type_, more = 200, V2, []
        try:
            headers = dict(scope["headers"])
            type_ = self._frame.begin(scope, headers)
            login = headers.get(b"authorization", b"").decode("latin-1")
            user = await known_user(self._proxy, (scope["client"] or ("",))[0], login)
            form = scope[SENT] or "binary"
            body = await write(self._proxy, user, (topic[1], None), form, await _read(receive))
        except ClientDisconnect:
            return
        except Exception as error:  # noqa: BLE001 - as frameworks do it
            refusal = answer_to(error)
            status, body = refusal.status_code, bytes(refusal.body)
            more = [one for one in refusal.raw_headers if not one[0].startswith(b"content-")]
        self._proxy.answers[status // 100] += 1
        about = [(b"content-type", type_.encode()), (b"content-length", str(len(body)).encode())]
        await send({"type": "http.response.start", "status": status, "headers": about + more})
        await send({"type": "http.response.body", "body": body})


async def _read(receive: Receive) -> bytes:
    """A whole body. Raises HTTPException if it is too large."""
    body = bytearray()
    while True:
        message = await receive()
        if message["type"] == "http.disconnect":
            raise ClientDisconnect
        body += message.get("body", b"")
        if len(body) > BODY_MAX_BYTES:
            raise HTTPException(413, TOO_LARGE)
        if not message.get("more_body"):
            return bytes(body)


def front(app: FastAPI, proxy: Proxy) -> ASGIApp:
    """The application with all that surrounds it."""
    inner: ASGIApp = BodyLimit(
        app,
        max_bytes=BODY_MAX_BYTES,
        refusal=lambda _: answer(413, TOO_LARGE),
        max_values=lambda scope: None if RECORDS_PATH.fullmatch(scope["path"]) else BODY_MAX_VALUES,
        streams=lambda scope: (
            scope["path"].startswith("/v3/") and scope["path"].endswith("/records")
        ),
    )
    frame = Frame(inner, proxy.answers, proxy.settings)
    outer: ASGIApp = OriginGuard(
        ShortWay(frame, proxy),
        proxy.settings,
        refusal=lambda reason: answer_to(
            ProxyError(UNAUTHORIZED, f"{reason} (see also headrace.http_proxy.allow_origins)")
        ),
        alias=proxy.settings.public_url,
        origins=proxy.settings.allow_origins,
    )
    if origins := proxy.settings.allow_origins:
        outer = CORSMiddleware(outer, origins, allow_methods=["*"], allow_headers=["*"])
    return outer
