"""The schema registry's ASGI application and its error responses."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException

from headrace.errors import DeadlineError, EngineError, UnavailableError
from headrace.registry.errors import (
    INVALID_LEVEL,
    INVALID_MODE,
    INVALID_RULES,
    INVALID_SCHEMA,
    STORE_ERROR,
    TOO_LARGE,
    UNAVAILABLE,
    RegistryError,
)
from headrace.registry.middleware import RegistryMiddleware
from headrace.registry.routes import schemas, subjects
from headrace.registry.routes import settings as settings_routes
from headrace.web.app import make_app
from headrace.web.body import BodyLimit
from headrace.web.errors import Problem, confluent_error, install_error_handlers

if TYPE_CHECKING:
    from fastapi import FastAPI, Request, Response

    from headrace.bridge.client import EngineApi
    from headrace.registry.service import Registry


# Fits the largest schema with every character escaped.
BODY_MAX_BYTES = 6 * 1024 * 1024
JSON_INVALID = "json_invalid"
# The error code for an invalid body, by the first path segment.
INVALID_BODY_CODES = {"config": INVALID_LEVEL, "mode": INVALID_MODE}
ERROR_DESCRIPTIONS = {
    400: "The request is malformed.",
    401: "Authentication is required.",
    403: "Access is denied.",
    404: "The subject, version or schema was not found.",
    409: "The schema is incompatible with an earlier version.",
    422: "Invalid schema, version, compatibility level or mode, or the operation is not permitted.",
    503: "Temporarily unavailable. Retry, or use another node.",
}


def create_app(registry: Registry, engine: EngineApi, *, login: bool) -> FastAPI:
    """Create the application. With `login`, clients must authenticate."""
    app = make_app(
        "Headrace schema registry",
        "Confluent-compatible API for Avro, Protobuf and JSON schemas.",
        ERROR_DESCRIPTIONS,
    )
    app.state.registry, app.state.engine, app.state.login = registry, engine, login
    for module in (subjects, schemas, settings_routes):
        app.include_router(module.router)
    install_error_handlers(app, _render_error)
    app.add_middleware(RegistryMiddleware, responses=registry.responses)
    app.add_middleware(
        BodyLimit,
        max_bytes=BODY_MAX_BYTES,
        reject=lambda reason: confluent_error(TOO_LARGE, f"Schema is too large: {reason}"),
    )
    return app


def _render_error(request: Request, problem: Problem) -> Response:
    code, message = problem.status, problem.message
    match error := problem.error:
        case RegistryError():
            code = error.code
        case UnavailableError() | DeadlineError():
            code = UNAVAILABLE
        case EngineError():
            # Rejections by the engine, such as during an upgrade, are retriable for the client.
            code = UNAVAILABLE if code < HTTPStatus.INTERNAL_SERVER_ERROR else STORE_ERROR
        case RequestValidationError():
            code, message = _validation_error(request, error, message)
        case HTTPException(status_code=HTTPStatus.REQUEST_ENTITY_TOO_LARGE):
            code, message = TOO_LARGE, f"Schema is too large: {message}"
        case HTTPException():
            message = f"HTTP {code} {message}"
    return confluent_error(code, message, problem.headers)


def _validation_error(
    request: Request, error: RequestValidationError, message: str
) -> tuple[int, str]:
    details = error.errors()
    if any(detail["type"] == JSON_INVALID for detail in details):
        return 400, f"Malformed JSON: {message}"
    if any(detail["loc"][0] != "body" for detail in details):
        return 400, message
    if all(detail["loc"][1:2] == ("ruleSet",) for detail in details):
        return INVALID_RULES, f"Invalid rule set: {message}"
    resource = request.url.path.strip("/").partition("/")[0]
    return INVALID_BODY_CODES.get(resource, INVALID_SCHEMA), f"Invalid schema: {message}"
