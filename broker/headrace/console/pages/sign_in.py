"""Signing in and out, and how pages look to this reader."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from starlette.exceptions import HTTPException
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from headrace.console.gate import COOKIE, SESSION, keep
from headrace.console.look import TEMPLATES, zones
from headrace.console.page import form_of
from headrace.console.sessions import NotSignedInError
from headrace.web.login import host_of

if TYPE_CHECKING:
    from starlette.requests import Request

    from headrace.console.openid import Provider
    from headrace.console.service import Console

YEAR_S = 365 * 86_400
THEMES = frozenset({"", "light", "dark"})
# What is remembered while somebody is at the identity provider's.
AWAY = "headrace-console-away"
AWAY_S = 600
BACK = "/sign-in/openid/back"


def _onward(where: str) -> str:
    """A path of this site, and nothing else."""
    parts = urlsplit(where)
    is_ours = where.startswith("/") and not where.startswith(("//", "/\\")) and not parts.netloc
    return where if is_ours and "\\" not in where else "/"


def _form(request: Request, onward: str, status: int = 200, why: str = "") -> Response:
    console: Console = request.app.state.console
    text = TEMPLATES.get_template("sign_in.html").render(
        settings=console.settings,
        onward=_onward(onward),
        why=why,
        theme=request.cookies.get("theme", ""),
        provider=console.settings.openid.name if console.settings.openid else None,
    )
    return Response(text, status, media_type="text/html")


async def _page(request: Request) -> Response:
    return _form(request, request.query_params.get("next", "/"))


async def _sign_in(request: Request) -> Response:
    console: Console = request.app.state.console
    form = await form_of(request)
    name, password = form.get("user", "").strip(), form.get("password", "")
    known = {"user": name, "password": password, "host": host_of(request)}
    if not (await console.engine.call("log_in", known))["right"]:
        why = "There is no such user, or the password is another one."
        return _form(request, form.get("next", "/"), 401, why)
    answer = RedirectResponse(_onward(form.get("next", "/")), 303)
    keep(answer, await console.sessions.begin((f"User:{name}",)), console.settings.is_https())
    return answer


def _provider(request: Request) -> Provider:
    found: Provider | None = request.app.state.console.provider
    if found is None:
        raise HTTPException(404, "this console knows no identity provider")
    return found


def _redirect_uri(request: Request) -> str:
    console: Console = request.app.state.console
    return (console.settings.public_url or str(request.base_url)).rstrip("/") + BACK


async def _to_provider(request: Request) -> Response:
    """Off to the identity provider's own page."""
    onward = request.query_params.get("next", "/")
    back = _redirect_uri(request)
    try:
        where, known = await _provider(request).begin(back)
    except NotSignedInError as error:
        return _form(request, onward, 502, f"{error}.")
    known["next"] = _onward(onward)
    console: Console = request.app.state.console
    answer = RedirectResponse(where, 303)
    answer.set_cookie(
        AWAY, await console.sessions.seal(known), max_age=AWAY_S, path=BACK,
        httponly=True, samesite="lax", secure=console.settings.is_https(),
    )  # fmt: skip
    return answer


async def _from_provider(request: Request) -> Response:
    """Back from there, with a code."""
    console: Console = request.app.state.console
    known = await console.sessions.unseal(request.cookies.get(AWAY, ""), AWAY_S)
    if known is None:
        return _form(
            request, "/", 400, "That took too long, or began in another browser. Try again."
        )
    query, back = request.url.query, _redirect_uri(request)
    try:
        names, expires = await _provider(request).finish(query, back, known, host_of(request))
    except NotSignedInError as error:
        return _form(request, known["next"], 401, f"{error}.")
    answer = RedirectResponse(known["next"], 303)
    token = await console.sessions.begin(tuple(names), from_provider=True, expires=expires)
    keep(answer, token, console.settings.is_https())
    answer.delete_cookie(AWAY, path=BACK)
    return answer


async def _sign_out(request: Request) -> Response:
    console: Console = request.app.state.console
    if session := request.scope[SESSION]:
        await console.sessions.end(session)
    answer = RedirectResponse("/sign-in", 303)
    answer.delete_cookie(COOKIE)
    return answer


async def _look(request: Request) -> Response:
    """Keeps the zone of times, and the theme."""
    form = await form_of(request)
    zone, theme = form.get("zone", "UTC").strip() or "UTC", form.get("theme", "")
    if zone not in zones():
        raise HTTPException(400, f"{zone!r} is no time zone; write it as Europe/Berlin")
    answer = RedirectResponse(_onward(form.get("here", "/")), 303)
    for name, value in (("zone", zone), ("theme", theme if theme in THEMES else "")):
        answer.set_cookie(name, value, max_age=YEAR_S, samesite="lax", httponly=True)
    return answer


ROUTES = [
    Route("/sign-in", _page),
    Route("/sign-in", _sign_in, methods=["POST"]),
    Route("/sign-in/openid", _to_provider),
    Route(BACK, _from_provider),
    Route("/sign-out", _sign_out, methods=["POST"]),
    Route("/look", _look, methods=["POST"]),
]
