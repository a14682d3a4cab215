"""Middleware for security headers, host and origin checks, read-only mode and sessions."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import quote

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import PlainTextResponse, RedirectResponse, Response

from headrace.console.streams import while_signed_in
from headrace.web.auth import client_host
from headrace.web.origin import is_own_host, is_same_origin
from headrace.web.paths import path_as_sent

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Message, Receive, Scope, Send

    from headrace.console.service import Console
    from headrace.console.sessions import Session

COOKIE = "headrace-console"
SAFE_METHODS = frozenset({"GET", "HEAD"})
PUBLIC_PATHS = ("/sign-in", "/static/", "/status/ready")
# These accept POST requests even in read-only mode.
SESSION_PATHS = ("/sign-in", "/sign-out", "/look")
CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
HEADERS = {
    "content-security-policy": CONTENT_SECURITY_POLICY,
    "x-content-type-options": "nosniff",
    "referrer-policy": "same-origin",
    "cross-origin-opener-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
}
# Scope key: the request's session.
SESSION = "headrace.session"
# Scope key: whether the signed-in user lacks DESCRIBE on the cluster.
HIDE_HEALTH = "headrace.hide_health"


def set_session_cookie(response: Response, token: str, is_secure: bool) -> None:
    response.set_cookie(COOKIE, token, httponly=True, samesite="lax", secure=is_secure, path="/")


class SecurityMiddleware:
    def __init__(self, app: ASGIApp, console: Console) -> None:
        self._app = app
        self._console = console

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return

        session: Session | None = None

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in HEADERS.items():
                    headers.setdefault(name, value)
                headers.setdefault("cache-control", "no-store")
                if session and session.renewed_cookie and "set-cookie" not in headers:
                    response = Response()
                    set_session_cookie(
                        response, session.renewed_cookie, self._console.settings.is_https()
                    )
                    headers.append("set-cookie", response.headers["set-cookie"])
            await send(message)

        scope["path"] = path_as_sent(scope)
        rejection = await self._check(scope)
        session = scope.get(SESSION)
        if rejection or session is None or not self._console.settings.login:
            await (rejection or self._app)(scope, receive, send_with_headers)
            return
        user = self._console.user(session, client_host(scope))
        access = self._console.cluster.access
        scope[HIDE_HEALTH] = not await access.is_allowed(user, "describe", "cluster")
        async with while_signed_in(
            self._console.sessions, session, send_with_headers
        ) as checked_send:
            await self._app(scope, receive, checked_send)

    async def _check(self, scope: Scope) -> Response | None:
        headers, path = Headers(scope=scope), scope["path"]
        settings = self._console.settings
        if not settings.login and not is_own_host(
            headers.get("host", ""), settings, settings.public_url
        ):
            # Protects against DNS rebinding.
            message = "unknown host: use the IP address, or add the name to console.allowed_hosts"
            return PlainTextResponse(message, 421)
        if scope["method"] not in SAFE_METHODS:
            if not is_same_origin(headers):
                return PlainTextResponse("cross-origin request denied", 403)
            if self._console.mode != "full" and not path.startswith(SESSION_PATHS):
                return PlainTextResponse("this console is read-only (headrace.console.mode)", 403)
        session = await self._console.session_of(headers)
        scope[SESSION] = session
        if session is None and not path.startswith(PUBLIC_PATHS):
            query = scope["query_string"].decode("latin-1")
            url = f"{path}?{query}" if query else path
            next_url = url if scope["method"] in SAFE_METHODS else "/"
            return RedirectResponse(f"/sign-in?next={quote(next_url, safe='')}", 303)
        return None
