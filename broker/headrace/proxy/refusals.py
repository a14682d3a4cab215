"""What goes wrong with a request, as clients read it."""

from __future__ import annotations

import logging
from typing import Any

from starlette.exceptions import HTTPException
from starlette.responses import JSONResponse, Response

from headrace.errors import DeadlineError, EngineError, UnavailableError
from headrace.proxy.errors import INVALID, NOT_REACHABLE, ProxyError
from headrace.proxy.formats import worker_error
from headrace.registry.errors import RegistryError
from headrace.workers import WorkerError

log = logging.getLogger(__name__)
SERVER_ERROR = 500


def answer(code: int, message: str, headers: Any = None) -> JSONResponse:
    """A refusal; its status is the code's first three digits."""
    # The message may quote a lone surrogate from the request, which UTF-8 cannot encode.
    message = message.encode(errors="backslashreplace").decode()
    body = {"error_code": code, "message": message}
    return JSONResponse(body, status_code=int(str(code)[:3]), headers=headers)


def answer_to(error: Exception) -> Response:
    """The answer to a request that has ended like this."""
    if isinstance(error, WorkerError):
        error = worker_error(error)
    if isinstance(error, ProxyError):
        again = {"retry-after": str(error.retry_after_s or 1)}
        return answer(error.code, error.message, again if error.status in {429, 503} else None)
    if isinstance(error, RegistryError):
        return answer(error.code, error.message)
    if isinstance(error, UnavailableError | DeadlineError):
        return answer_to(ProxyError(NOT_REACHABLE, str(error)))
    if isinstance(error, EngineError) and error.http_status < SERVER_ERROR:
        return answer(INVALID, error.message)
    if isinstance(error, HTTPException):
        code = 40101 if error.status_code == 401 else error.status_code  # noqa: PLR2004
        return answer(code, f"HTTP {error.status_code} {error.detail}", error.headers)
    log.error("a request failed", exc_info=error)
    return answer(SERVER_ERROR, "the node failed to answer; its log says more")
