"""Errors in Redpanda's format, where the code is the HTTP status."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse
from fastapi.routing import APIRoute, APIRouter
from starlette.exceptions import HTTPException

from headrace.admin.errors import common_errors, describe_errors
from headrace.admin.redpanda.models import RedpandaError
from headrace.errors import EngineError
from headrace.web.errors import to_problem

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from fastapi import Request, Response

ERRORS = common_errors(RedpandaError)
NOT_FOUND = describe_errors(RedpandaError, 404)
CONFLICT = describe_errors(RedpandaError, 409)


def redpanda_error(status: int, message: str) -> JSONResponse:
    body = RedpandaError(code=status, message=message)
    return JSONResponse(body.model_dump(), status_code=status)


class RedpandaRoute(APIRoute):
    """A route that returns errors in Redpanda's format."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        handler = super().get_route_handler()

        async def handle(request: Request) -> Response:
            try:
                return await handler(request)
            except (EngineError, RequestValidationError, HTTPException) as error:
                problem = to_problem(error)
                response = redpanda_error(problem.status, problem.message)
                response.headers.update(problem.headers or {})
                return response

        return handle


def redpanda_router(prefix: str, tag: str) -> APIRouter:
    return APIRouter(prefix=prefix, tags=[tag], route_class=RedpandaRoute, responses=ERRORS)
