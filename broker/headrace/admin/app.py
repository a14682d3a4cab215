"""The admin API's application: routes put together, errors in one shape, bodies bounded."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any

from fastapi import Depends, FastAPI, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import HTMLResponse, PlainTextResponse, Response
from starlette.exceptions import HTTPException
from starlette.routing import Route

from headrace import __version__
from headrace.admin.errors import error_answer, problems
from headrace.admin.login import SCHEMES, admit
from headrace.admin.models import ErrorBody
from headrace.admin.redpanda import cluster as redpanda_cluster
from headrace.admin.redpanda import partitions as redpanda_partitions
from headrace.admin.redpanda import roles, security, transforms, users
from headrace.admin.redpanda.errors import refusal
from headrace.admin.redpanda.missing import instead_of
from headrace.admin.routes import (
    brokers,
    cluster,
    config,
    moves,
    partitions,
    quotas,
    recovery,
    topics,
)
from headrace.admin.state import State  # noqa: TC001 - FastAPI reads it at run time
from headrace.errors import EngineError
from headrace.web import docs_page
from headrace.web.audit import AuditMiddleware
from headrace.web.body import BodyLimit
from headrace.web.origin import OriginGuard
from headrace.web.paths import EncodedPaths

if TYPE_CHECKING:
    from headrace.admin.state import AdminState

log = logging.getLogger(__name__)

# The largest request body: a change of a few hundred properties is far below.
BODY_MAX_BYTES = 1024 * 1024
METHOD_NOT_ALLOWED = 405
NOT_SERVED = {404, METHOD_NOT_ALLOWED}
# Redpanda's paths come before ours: some of ours would fit them too.
SUBJECTS = (
    cluster,
    brokers,
    moves,
    redpanda_cluster,
    redpanda_partitions,
    partitions,
    recovery,
    topics,
    users,
    roles,
    security,
    transforms,
    quotas,
    config,
)
CODES = {
    400: "invalid_argument",
    401: "unauthenticated",
    403: "forbidden",
    404: "not_found",
    405: "method_not_allowed",
    413: "too_large",
}
DESCRIPTION = (
    "Health, nodes, partitions and maintenance of a Headrace cluster. Any node answers for the "
    "whole cluster. Errors have one shape: a code for programs and a message for people."
)
# What every route may answer besides success.
ERRORS: dict[int | str, dict[str, Any]] = {
    400: {"model": ErrorBody, "description": "The request makes no sense."},
    401: {"model": ErrorBody, "description": "This node asks for a login."},
    403: {"model": ErrorBody, "description": "The caller may not do this."},
    500: {"model": ErrorBody, "description": "The node failed; its log says more."},
    503: {"model": ErrorBody, "description": "Not now: not ready, no leader, or stopping."},
    504: {"model": ErrorBody, "description": "No answer in time; a change may yet happen."},
}

# The same for whatever has a body. Also where routes speak as Redpanda's do: nothing has read it.
TOO_LARGE = {
    "description": f"The body has more than {BODY_MAX_BYTES} bytes.",
    "content": {"application/json": {"schema": {"$ref": "#/components/schemas/ErrorBody"}}},
}


def create_app(state: AdminState) -> FastAPI:
    """The application over an engine."""
    app = _Api(
        title="Headrace admin API",
        version=__version__,
        description=DESCRIPTION,
        docs_url=None,
        redoc_url=None,
        responses=ERRORS,
        dependencies=[Depends(admit)],
        redirect_slashes=False,
        strict_content_type=False,
    )
    app.state.admin = state
    for module in SUBJECTS:
        app.include_router(module.router)
    for path in ("/metrics", "/public_metrics"):
        app.add_api_route(path, _metrics, include_in_schema=False)
    app.add_api_route("/docs", _docs, include_in_schema=False)
    app.add_exception_handler(EngineError, _engine_error)
    app.add_exception_handler(RequestValidationError, _invalid)
    app.add_exception_handler(HTTPException, _http_error)
    app.add_exception_handler(Exception, _unexpected)
    app.add_middleware(AuditMiddleware, engine=state.engine)
    app.add_middleware(
        BodyLimit,
        max_bytes=BODY_MAX_BYTES,
        refusal=lambda why: error_answer(413, "too_large", why),
        # code is longer, and has its own bound
        streams=lambda scope: scope["path"] == transforms.DEPLOY,
    )
    app.add_middleware(EncodedPaths, prefix="/v1/security/")
    app.add_middleware(
        OriginGuard,
        listener=state.settings.admin,
        refusal=lambda reason: error_answer(403, "forbidden", reason),
        alias=str(state.settings.admin_advertised()),
    )
    return app


class _Api(FastAPI):
    def openapi(self) -> dict[str, Any]:
        """Without the framework's own 422: a bad request is a 400 here, in our one shape."""
        if self.openapi_schema is None:
            api = super().openapi()
            for methods in api["paths"].values():
                for operation in methods.values():
                    operation["responses"].pop("422", None)
                    if "requestBody" in operation:
                        operation["responses"]["413"] = TOO_LARGE
            for name in ("HTTPValidationError", "ValidationError"):
                api.get("components", {}).get("schemas", {}).pop(name, None)
            api["components"]["securitySchemes"] = SCHEMES
            api["security"] = [{"user": []}, {}]
        return super().openapi()


async def _metrics(request: Request, state: State) -> Response:
    from headrace.admin import metrics  # noqa: PLC0415 - keeps prometheus_client out of startup

    text, content_type = metrics.render(state, request.headers.get("accept", ""))
    return PlainTextResponse(text, headers={"content-type": content_type})


async def _docs(request: Request) -> HTMLResponse:
    return HTMLResponse(docs_page.render(request.app.openapi()))


async def _engine_error(_: Request, error: Exception) -> Response:
    if not isinstance(error, EngineError):
        raise error
    return error_answer(error.http_status, error.code, error.message)


async def _invalid(_: Request, error: Exception) -> Response:
    if not isinstance(error, RequestValidationError):
        raise error
    return error_answer(400, "invalid_argument", problems(error))


async def _http_error(request: Request, error: Exception) -> Response:
    if not isinstance(error, HTTPException):
        raise error
    instead = instead_of(request.url.path) if error.status_code in NOT_SERVED else None
    if instead is None:
        code = CODES.get(error.status_code, "internal")
        response = error_answer(error.status_code, code, str(error.detail))
    else:
        response = refusal(error.status_code, instead)
    response.headers.update(error.headers or {})
    if error.status_code == METHOD_NOT_ALLOWED:
        response.headers["allow"] = ", ".join(_methods(request))
    return response


def _methods(request: Request) -> list[str]:
    """What the path knows, over all routes that have it: the framework names the first one's."""
    found: set[str] = set()
    included = (route for module in SUBJECTS for route in module.router.routes)
    for route in (*request.app.routes, *included):
        if isinstance(route, Route) and route.path_regex.match(request.url.path):
            found |= route.methods or set()
    return sorted(found)


async def _unexpected(request: Request, error: Exception) -> Response:
    log.error("%s %s failed", request.method, request.url.path, exc_info=error)
    return error_answer(500, "internal", "the node failed to answer; its log says more")
