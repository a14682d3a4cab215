"""Maps exceptions to HTTP errors for all listeners; each listener only renders the body."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING

from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException
from starlette.responses import JSONResponse

from headrace.errors import CodedError, EngineError, HeadraceError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from starlette.applications import Starlette
    from starlette.requests import Request
    from starlette.responses import Response

log = logging.getLogger(__name__)

INTERNAL_ERROR = "internal server error; see the node's log for details"
EXPECTED_ERRORS = (HeadraceError, HTTPException, RequestValidationError)


@dataclass(frozen=True)
class Problem:
    """A failed request, independent of the response format."""

    error: Exception
    status: int
    message: str
    headers: Mapping[str, str] | None = None


def to_problem(error: Exception, request: str = "request") -> Problem:
    """Classify an exception. An unexpected one is logged, and its text is not sent to clients."""
    match error:
        case HTTPException():
            return Problem(error, error.status_code, str(error.detail), error.headers)
        case RequestValidationError():
            return Problem(error, 400, validation_message(error))
        case EngineError() | CodedError():
            return Problem(error, error.http_status, error.message)
        case HeadraceError() if error.http_status != HeadraceError.http_status:
            return Problem(error, error.http_status, str(error))
    return internal_problem(error, request)


def internal_problem(error: Exception, request: str = "request") -> Problem:
    log.error("%s failed", request, exc_info=error)
    return Problem(error, 500, INTERNAL_ERROR)


def install_error_handlers(app: Starlette, render: Callable[[Request, Problem], Response]) -> None:
    async def handle(request: Request, error: Exception) -> Response:
        return render(request, to_problem(error, f"{request.method} {request.url.path}"))

    # Starlette runs the handler for Exception outside all middleware, and then re-raises.
    for error_type in (*EXPECTED_ERRORS, Exception):
        app.add_exception_handler(error_type, handle)


def validation_message(error: RequestValidationError) -> str:
    """Return `field: reason` for each invalid field."""
    return "; ".join(
        f"{'.'.join(map(str, detail['loc'][1:])) or detail['loc'][0]}: {detail['msg']}"
        for detail in error.errors()
    )


def confluent_error(
    code: int, message: str, headers: Mapping[str, str] | None = None
) -> JSONResponse:
    """Return an error in Confluent's format. The first three digits of `code` are the status."""
    # The message may quote a lone surrogate from the request, which UTF-8 cannot encode.
    body = {"error_code": code, "message": message.encode(errors="backslashreplace").decode()}
    return JSONResponse(body, int(str(code)[:3]), headers)
