"""Sign-in, sign-out and display preferences."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from starlette.exceptions import HTTPException
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from headrace.console.context import read_form
from headrace.console.security import COOKIE, SESSION, set_session_cookie
from headrace.console.sessions import SignInError
from headrace.console.templating import TEMPLATES, zones
from headrace.web.auth import client_host

if TYPE_CHECKING:
    from starlette.requests import Request

    from headrace.console.openid import Provider
    from headrace.console.service import Console

YEAR_S = 365 * 86_400
THEMES = frozenset({"", "light", "dark"})
# Holds the OpenID flow state while the user is at the identity provider.
FLOW_COOKIE = "headrace-console-away"
FLOW_TIMEOUT_S = 600
CALLBACK_PATH = "/sign-in/openid/back"


def _local_url(url: str) -> str:
    """Return `url` if it is a local path and "/" otherwise, to prevent open redirects."""
    parts = urlsplit(url)
    is_local = url.startswith("/") and not url.startswith(("//", "/\\")) and not parts.netloc
    return url if is_local and "\\" not in url else "/"


def _form(request: Request, next_url: str, status: int = 200, message: str = "") -> Response:
    console: Console = request.app.state.console
    text = TEMPLATES.get_template("sign_in.html").render(
        settings=console.settings,
        next_url=_local_url(next_url),
        message=message,
        theme=request.cookies.get("theme", ""),
        provider=console.settings.openid.name if console.settings.openid else None,
    )
    return Response(text, status, media_type="text/html")


async def _page(request: Request) -> Response:
    return _form(request, request.query_params.get("next", "/"))


async def _sign_in(request: Request) -> Response:
    console: Console = request.app.state.console
    form = await read_form(request)
    name, password = form.get("user", "").strip(), form.get("password", "")
    names = await console.cluster.access.verify_password(name, password, client_host(request.scope))
    if names is None:
        message = "Incorrect username or password."
        return _form(request, form.get("next", "/"), 401, message)
    response = RedirectResponse(_local_url(form.get("next", "/")), 303)
    set_session_cookie(response, await console.sessions.start(names), console.settings.is_https())
    return response


def _provider(request: Request) -> Provider:
    provider: Provider | None = request.app.state.console.provider
    if provider is None:
        raise HTTPException(404, "no identity provider is configured (headrace.console.openid)")
    return provider


def _redirect_uri(request: Request) -> str:
    console: Console = request.app.state.console
    return (console.settings.public_url or str(request.base_url)).rstrip("/") + CALLBACK_PATH


async def _openid_start(request: Request) -> Response:
    next_url = request.query_params.get("next", "/")
    redirect_uri = _redirect_uri(request)
    try:
        url, flow = await _provider(request).start(redirect_uri)
    except SignInError as error:
        return _form(request, next_url, 502, f"{error}.")
    flow["next"] = _local_url(next_url)
    console: Console = request.app.state.console
    response = RedirectResponse(url, 303)
    response.set_cookie(
        FLOW_COOKIE, await console.sessions.seal(flow), max_age=FLOW_TIMEOUT_S, path=CALLBACK_PATH,
        httponly=True, samesite="lax", secure=console.settings.is_https(),
    )  # fmt: skip
    return response


async def _openid_callback(request: Request) -> Response:
    console: Console = request.app.state.console
    flow = await console.sessions.unseal(request.cookies.get(FLOW_COOKIE, ""), FLOW_TIMEOUT_S)
    if flow is None:
        return _form(
            request, "/", 400, "The sign-in expired or was started in another browser. Try again."
        )
    query, redirect_uri = request.url.query, _redirect_uri(request)
    try:
        names, expires = await _provider(request).finish(
            query, redirect_uri, flow, client_host(request.scope)
        )
    except SignInError as error:
        return _form(request, flow["next"], 401, f"{error}.")
    response = RedirectResponse(flow["next"], 303)
    token = await console.sessions.start(names, from_provider=True, expires=expires)
    set_session_cookie(response, token, console.settings.is_https())
    response.delete_cookie(FLOW_COOKIE, path=CALLBACK_PATH)
    return response


async def _sign_out(request: Request) -> Response:
    console: Console = request.app.state.console
    if session := request.scope[SESSION]:
        await console.sessions.end(session)
    response = RedirectResponse("/sign-in", 303)
    response.delete_cookie(COOKIE)
    return response


async def _save_preferences(request: Request) -> Response:
    form = await read_form(request)
    zone, theme = form.get("zone", "UTC").strip() or "UTC", form.get("theme", "")
    if zone not in zones():
        raise HTTPException(400, f"unknown time zone {zone!r}; use a name such as Europe/Berlin")
    response = RedirectResponse(_local_url(form.get("here", "/")), 303)
    for name, value in (("zone", zone), ("theme", theme if theme in THEMES else "")):
        response.set_cookie(name, value, max_age=YEAR_S, samesite="lax", httponly=True)
    return response


ROUTES = [
    Route("/sign-in", _page),
    Route("/sign-in", _sign_in, methods=["POST"]),
    Route("/sign-in/openid", _openid_start),
    Route(CALLBACK_PATH, _openid_callback),
    Route("/sign-out", _sign_out, methods=["POST"]),
    Route("/look", _save_preferences, methods=["POST"]),
]
