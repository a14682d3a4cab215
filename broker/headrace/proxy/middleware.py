"""The proxy's middleware stack, with a fast path for v2 produce requests.

Single-record requests are the common case, and FastAPI's overhead per request is several times the
cost of producing a record, so they bypass it.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException
from starlette.middleware.cors import CORSMiddleware
from starlette.requests import ClientDisconnect

from headrace.cluster.errors import UNAUTHORIZED, RequestError
from headrace.proxy.error_responses import error_response
from headrace.proxy.produce import write
from headrace.proxy.protocol import CONTENT_FORMAT, V2, ProtocolMiddleware
from headrace.web.auth import authenticate, client_host
from headrace.web.body import BodyLimit
from headrace.web.errors import confluent_error
from headrace.web.origin import OriginGuard

if TYPE_CHECKING:
    from fastapi import FastAPI
    from starlette.types import ASGIApp, Receive, Scope, Send

    from headrace.proxy.service import Proxy

BODY_MAX_BYTES = 16 * 1024 * 1024
TOO_LARGE = f"the request body exceeds {BODY_MAX_BYTES} bytes"
# Enough to commit 100,000 partitions. Records are exempt: worker processes parse them.
BODY_MAX_VALUES = 2**19
RECORDS_PATH = re.compile(r"/topics/.*|/v3/.*/records:batch")
TOPIC = re.compile(r"/topics/([\w.-]+)")


class ProduceFastPath:
    """Handles POST /topics/{topic}, whose FastAPI route provides the OpenAPI description."""

    def __init__(self, protocol: ProtocolMiddleware, proxy: Proxy) -> None:
        self._protocol = protocol
        self._proxy = proxy

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_post = scope["type"] == "http" and scope["method"] == "POST"
        topic = TOPIC.fullmatch(scope["path"]) if is_post else None
        if topic is None:
            await self._protocol(scope, receive, send)
            return
        status, content_type, extra_headers = 200, V2, []
        try:
            headers = dict(scope["headers"])
            content_type = self._protocol.admit(scope, headers)
            authorization = headers.get(b"authorization", b"").decode("latin-1")
            user = await authenticate(
                self._proxy.engine,
                authorization,
                client_host(scope),
                required=self._proxy.settings.login,
            )
            format_ = scope[CONTENT_FORMAT] or "binary"
            body = await write(
                self._proxy, user, (topic[1], None), format_, await _read_body(receive)
            )
        except ClientDisconnect:
            return
        except Exception as error:  # noqa: BLE001 - every error becomes a response
            response = error_response(error)
            status, body = response.status_code, bytes(response.body)
            extra_headers = [
                header for header in response.raw_headers if not header[0].startswith(b"content-")
            ]
        self._proxy.responses[status // 100] += 1
        response_headers = [
            (b"content-type", content_type.encode()),
            (b"content-length", str(len(body)).encode()),
            *extra_headers,
        ]
        await send({"type": "http.response.start", "status": status, "headers": response_headers})
        await send({"type": "http.response.body", "body": body})


async def _read_body(receive: Receive) -> bytes:
    """Read the request body. Raises HTTPException if it is too large."""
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


def with_middleware(app: FastAPI, proxy: Proxy) -> ASGIApp:
    inner: ASGIApp = BodyLimit(
        app,
        max_bytes=BODY_MAX_BYTES,
        reject=lambda _: confluent_error(413, TOO_LARGE),
        max_values=lambda scope: None if RECORDS_PATH.fullmatch(scope["path"]) else BODY_MAX_VALUES,
        streams=lambda scope: (
            scope["path"].startswith("/v3/") and scope["path"].endswith("/records")
        ),
    )
    protocol = ProtocolMiddleware(inner, proxy.responses, proxy.settings)
    outer: ASGIApp = OriginGuard(
        ProduceFastPath(protocol, proxy),
        proxy.settings,
        reject=lambda reason: error_response(
            RequestError(UNAUTHORIZED, f"{reason} (see also headrace.http_proxy.allow_origins)")
        ),
        alias=proxy.settings.public_url,
        origins=proxy.settings.allow_origins,
    )
    if origins := proxy.settings.allow_origins:
        outer = CORSMiddleware(outer, origins, allow_methods=["*"], allow_headers=["*"])
    return outer
