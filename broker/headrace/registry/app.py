"""The schema registry's application: Confluent's API, which all clients speak."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any

from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse, Response
from starlette.exceptions import HTTPException

from headrace.admin.errors import problems
from headrace.errors import DeadlineError, EngineError, UnavailableError
from headrace.registry.errors import (
    INVALID_LEVEL,
    INVALID_MODE,
    INVALID_RULES,
    INVALID_SCHEMA,
    NOT_NOW,
    TOO_LARGE,
    RegistryError,
)
from headrace.registry.frame import Frame
from headrace.registry.routes import schemas, subjects
from headrace.registry.routes import settings as settings_routes
from headrace.web.app import make_app
from headrace.web.body import BodyLimit

if TYPE_CHECKING:
    from fastapi import FastAPI, Request

    from headrace.bridge.client import EngineApi
    from headrace.registry.service import Registry

log = logging.getLogger(__name__)

# Room for the largest schema with all its characters escaped.
BODY_MAX_BYTES = 6 * 1024 * 1024
JSON_INVALID = "json_invalid"
# What a body that makes no sense is called, by the first part of its path.
INVALID = {"config": INVALID_LEVEL, "mode": INVALID_MODE}
REFUSALS = {
    400: "The request makes no sense.",
    401: "This node asks for a login.",
    403: "The caller may not do this.",
    404: "There is no such subject, version or schema.",
    409: "The schema does not get on with an earlier one.",
    422: "The schema, a version, a level or a mode is invalid, or this is not permitted.",
    503: "Not now: try again, or at another node.",
}


def create_app(registry: Registry, engine: EngineApi, *, login: bool) -> FastAPI:
    """The application over a registry. `login`: callers must be users of the cluster."""
    app = make_app(
        "Headrace schema registry",
        "Schemas of records, as Confluent's registry serves them.",
        REFUSALS,
    )
    app.state.registry, app.state.engine, app.state.login = registry, engine, login
    for module in (subjects, schemas, settings_routes):
        app.include_router(module.router)
    app.add_exception_handler(RegistryError, _refused)
    app.add_exception_handler(EngineError, _engine_error)
    app.add_exception_handler(RequestValidationError, _invalid)
    app.add_exception_handler(HTTPException, _http_error)
    app.add_exception_handler(Exception, _unexpected)
    app.add_middleware(Frame, answers=registry.answers)
    app.add_middleware(
        BodyLimit,
        max_bytes=BODY_MAX_BYTES,
        refusal=lambda why: _answer(TOO_LARGE, f"Schema is too large: {why}"),
    )
    return app


def _answer(code: int, message: str, headers: Any = None) -> JSONResponse:
    body = {"error_code": code, "message": message}
    return JSONResponse(body, status_code=int(str(code)[:3]), headers=headers)


async def _refused(_: Request, error: Exception) -> Response:
    if not isinstance(error, RegistryError):
        raise error
    return _answer(error.code, error.message)


async def _engine_error(_: Request, error: Exception) -> Response:
    if isinstance(error, UnavailableError | DeadlineError):
        return _answer(NOT_NOW, str(error))
    if not isinstance(error, EngineError):
        raise error
    # such as "once all nodes run this release"
    return _answer(NOT_NOW if error.http_status < 500 else 50001, error.message)  # noqa: PLR2004


async def _invalid(request: Request, error: Exception) -> Response:
    if not isinstance(error, RequestValidationError):
        raise error
    found = error.errors()
    if any(one["type"] == JSON_INVALID for one in found):
        return _answer(400, f"Malformed JSON: {problems(error)}")
    if any(one["loc"][0] != "body" for one in found):
        return _answer(400, problems(error))
    if all(problem["loc"][1:2] == ("ruleSet",) for problem in found):
        return _answer(INVALID_RULES, f"Invalid rule set: {problems(error)}")
    kind = request.url.path.strip("/").partition("/")[0]
    return _answer(INVALID.get(kind, INVALID_SCHEMA), f"Invalid schema: {problems(error)}")


async def _http_error(_: Request, error: Exception) -> Response:
    if not isinstance(error, HTTPException):
        raise error
    if error.status_code == 413:  # noqa: PLR2004
        return _answer(TOO_LARGE, f"Schema is too large: {error.detail}")
    return _answer(error.status_code, f"HTTP {error.status_code} {error.detail}", error.headers)


async def _unexpected(request: Request, error: Exception) -> Response:
    log.error("%s %s failed", request.method, request.url.path, exc_info=error)
    return _answer(500, "the node failed to answer; its log says more")
