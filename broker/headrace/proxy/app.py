"""The proxy's application."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from fastapi import Request  # noqa: TC002 - the framework reads the type of /docs' parameter
from fastapi.exceptions import RequestValidationError
from fastapi.responses import HTMLResponse
from starlette.exceptions import HTTPException

from headrace.admin.errors import problems
from headrace.errors import EngineError
from headrace.proxy.errors import INVALID_CONSUMER, ProxyError
from headrace.proxy.refusals import answer, answer_to
from headrace.proxy.routes import consumers, events, topics, v3
from headrace.registry.errors import RegistryError
from headrace.web import docs_page
from headrace.web.app import make_app
from headrace.workers import WorkerError

if TYPE_CHECKING:
    from fastapi import FastAPI
    from starlette.responses import Response

    from headrace.proxy.service import Proxy

REFUSALS = {
    400: "The request makes no sense.",
    401: "This node asks for a login.",
    403: "The caller may not do this.",
    404: "There is no such topic, partition, group or consumer.",
    406: "Records are not to be had in this format.",
    408: "A record cannot be read in this format.",
    409: "The consumer exists, or is in a state that does not allow this.",
    413: "The body is too large.",
    415: "No media type of this port.",
    422: "A field is invalid; the message names it.",
    429: "Too much at once: try again after a moment.",
    503: "Not now: try again, or at another node.",
}


def create_app(proxy: Proxy) -> FastAPI:
    """The application over a proxy."""
    app = make_app(
        "Headrace HTTP proxy", "Records by HTTP, as Confluent's REST proxy serves them.", REFUSALS
    )
    app.state.proxy = proxy
    app.add_api_route("/", _root, methods=["GET", "POST"], include_in_schema=False)
    app.add_api_route("/status/ready", _root, summary="Whether the proxy serves", tags=["health"])
    app.add_api_route("/docs", _docs, include_in_schema=False)
    for module in (topics, consumers, events, v3):
        app.include_router(module.router)
    for error in (ProxyError, RegistryError, EngineError, WorkerError, HTTPException, Exception):
        app.add_exception_handler(error, _refused)
    app.add_exception_handler(RequestValidationError, _invalid)
    return app


async def _docs(request: Request) -> HTMLResponse:
    """All requests, for people."""
    return HTMLResponse(docs_page.render(request.app.openapi()))


async def _root() -> dict[str, Any]:
    """An empty object."""
    return {}


async def _refused(_: Request, error: Exception) -> Response:
    return answer_to(error)


async def _invalid(request: Request, error: Exception) -> Response:
    if not isinstance(error, RequestValidationError):
        raise error
    found = error.errors()
    if any(one["type"] == "json_invalid" for one in found):
        return answer(400, f"Malformed JSON: {problems(error)}")
    is_about_consumer = request.url.path.startswith("/consumers/") and request.method == "POST"
    is_new = is_about_consumer and "/instances/" not in request.url.path
    return answer(INVALID_CONSUMER if is_new else 422, problems(error))
