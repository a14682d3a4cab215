"""The console's application."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

from headrace.console.gate import SESSION, Gate
from headrace.console.look import STATIC, asset
from headrace.console.page import FORM_MAX_BYTES, Asked
from headrace.console.pages import (
    access,
    activity,
    groups,
    moves,
    nodes,
    overview,
    partitions,
    records,
    schemas,
    sign_in,
    topics,
    transforms,
)
from headrace.errors import EngineError
from headrace.proxy.errors import ProxyError
from headrace.registry.errors import RegistryError
from headrace.web.audit import AuditMiddleware
from headrace.web.body import BodyLimit

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.types import ASGIApp

    from headrace.console.service import Console

log = logging.getLogger(__name__)
TYPES = {"css": "text/css", "js": "text/javascript", "svg": "image/svg+xml"}
FOREVER = "public, max-age=31536000, immutable"


def create_app(console: Console) -> ASGIApp:
    """The application over a console, behind its gate."""
    routes = [
        Route("/static/{digest}/{name}", _static),
        Route("/status/ready", _ready),
        *(route for module in PAGES for route in module.ROUTES),
    ]
    refused = dict.fromkeys(
        (HTTPException, EngineError, ProxyError, RegistryError, Exception), _refused
    )
    app = Starlette(routes=routes, exception_handlers=refused)
    app.add_middleware(AuditMiddleware, engine=console.engine)
    app.state.console = console
    limited = BodyLimit(
        app, max_bytes=FORM_MAX_BYTES, refusal=lambda why: PlainTextResponse(why, 413)
    )
    return Gate(limited, console)


PAGES = (
    activity, overview, topics, records, groups, partitions, moves, nodes, schemas, transforms,
    access, sign_in,
)  # fmt: skip


async def _static(request: Request) -> Response:
    name = request.path_params["name"]
    file = STATIC / name
    if file.parent != STATIC or not file.is_file() or request.url.path != asset(name):
        raise HTTPException(404, "there is no such file")
    type_ = TYPES[file.suffix.removeprefix(".")]
    return Response(file.read_bytes(), media_type=type_, headers={"cache-control": FOREVER})


async def _ready(_: Request) -> Response:
    return PlainTextResponse("ready")


async def _refused(request: Request, error: Exception) -> Response:
    """What was tried, what the cluster said, and what helps."""
    status, why = 500, "the node failed to answer; its log says more"
    if isinstance(error, HTTPException):
        status, why = error.status_code, str(error.detail)
    elif isinstance(error, EngineError):
        status, why = error.http_status, str(error)
    elif isinstance(error, ProxyError | RegistryError):
        status, why = error.status, str(error.message)
    else:
        log.error("%s %s failed", request.method, request.url.path, exc_info=error)
    if request.scope.get(SESSION) is None:
        return PlainTextResponse(why, status)
    return Asked(request).show("refused.html", status, why=why, title="That did not work")
