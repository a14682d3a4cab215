"""Error responses and their OpenAPI descriptions."""

from __future__ import annotations

from typing import Any

from fastapi.responses import JSONResponse

from headrace.admin.models import ErrorBody

DESCRIPTIONS = {
    400: "The request is invalid.",
    401: "Authentication is required.",
    403: "The caller lacks the required permission.",
    404: "The resource was not found.",
    409: "The request conflicts with the current state of the cluster.",
    500: "Internal error; see the node's log.",
    503: "Temporarily unavailable: the node is starting or stopping, or there is no leader.",
    504: "The request timed out; the change may still take effect.",
}
Responses = dict[int | str, dict[str, Any]]


def describe_errors(model: type, *statuses: int) -> Responses:
    return {status: {"model": model, "description": DESCRIPTIONS[status]} for status in statuses}


def common_errors(model: type) -> Responses:
    """Describe the errors that any route can return."""
    return describe_errors(model, 400, 401, 403, 500, 503, 504)


NOT_FOUND = describe_errors(ErrorBody, 404)
CONFLICT = describe_errors(ErrorBody, 409)


def error_response(status: int, code: str, message: str) -> JSONResponse:
    return JSONResponse(ErrorBody(code=code, message=message).model_dump(), status)
