"""Renders failures with the error codes of Confluent's REST Proxy."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

from headrace.cluster.errors import INVALID, NOT_REACHABLE, RequestError
from headrace.errors import CodedError, DeadlineError, EngineError, UnavailableError
from headrace.proxy.errors import UNAUTHENTICATED
from headrace.proxy.formats import worker_error
from headrace.web.errors import Problem, confluent_error, internal_problem, to_problem
from headrace.workers import WorkerError

if TYPE_CHECKING:
    from starlette.responses import Response


def error_response(error: Exception) -> Response:
    return render_problem(to_problem(error))


def render_problem(problem: Problem) -> Response:
    error, code, message, headers = problem.error, problem.status, problem.message, problem.headers
    match error:
        case WorkerError():
            return error_response(worker_error(error))
        case UnavailableError() | DeadlineError():
            return error_response(RequestError(NOT_REACHABLE, str(error)))
        case RequestError(http_status=429 | 503):
            code, headers = error.code, {"retry-after": str(error.retry_after_s or 1)}
        case CodedError():
            code = error.code
        case EngineError(http_status=HTTPStatus.INTERNAL_SERVER_ERROR):
            # The message may contain local paths, and the client may not be authenticated.
            message = internal_problem(error).message
        case EngineError():
            code = INVALID
        case HTTPException():
            message = f"HTTP {code} {message}"
            code = UNAUTHENTICATED if code == HTTPStatus.UNAUTHORIZED else code
    return confluent_error(code, message, headers)
