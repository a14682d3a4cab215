"""What every request passes: headers for browsers, known names, and one gate for all changes."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import quote

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import PlainTextResponse, RedirectResponse, Response

from headrace.console.streams import while_signed_in
from headrace.web.origin import is_own_host, is_same_origin
from headrace.web.paths import path_as_sent

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Message, Receive, Scope, Send

    from headrace.console.service import Console
    from headrace.console.sessions import Session

COOKIE = "headrace-console"
READS = frozenset({"GET", "HEAD"})
# What works without signing in, and in every mode.
OPEN = ("/sign-in", "/static/", "/status/ready")
ALWAYS = ("/sign-in", "/sign-out", "/look")
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
HEADERS = {
    "content-security-policy": POLICY,
    "x-content-type-options": "nosniff",
    "referrer-policy": "same-origin",
    "cross-origin-opener-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
}
# In the scope: who asks.
SESSION = "headrace.session"
# In the scope: true if the signed-in user lacks DESCRIBE on the cluster.
HIDE_HEALTH = "headrace.hide_health"


def keep(answer: Response, token: str, is_secure: bool) -> None:
    """Has the browser keep a session."""
    answer.set_cookie(COOKIE, token, httponly=True, samesite="lax", secure=is_secure, path="/")


class Gate:
    """Stands before the application."""

    def __init__(self, app: ASGIApp, console: Console) -> None:
        """Wraps the application."""
        self._app = app
        self._console = console

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Passes a request on, or refuses it."""
        if scope["type"] != "http":
            return

        renewed: Session | None = None

        async def answer(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in HEADERS.items():
                    headers.setdefault(name, value)
                headers.setdefault("cache-control", "no-store")
                if renewed and renewed.renewed and "set-cookie" not in headers:
                    again = Response()
                    keep(again, renewed.renewed, self._console.settings.is_https())
                    headers.append("set-cookie", again.headers["set-cookie"])
            await send(message)

        scope["path"] = path_as_sent(scope)
        refusal = await self._refusal(scope)
        renewed = scope.get(SESSION)
        if refusal or renewed is None or not self._console.settings.login:
            await (refusal or self._app)(scope, receive, answer)
            return
        user = self._console.user(renewed, (scope.get("client") or ("",))[0])
        scope[HIDE_HEALTH] = not await self._console.may(user, "describe", "cluster")
        async with while_signed_in(self._console.sessions, renewed, answer) as checked_send:
            await self._app(scope, receive, checked_send)

    async def _refusal(self, scope: Scope) -> Response | None:
        headers, path = Headers(scope=scope), scope["path"]
        asks = self._console.settings
        if not asks.login and not is_own_host(headers.get("host", ""), asks, asks.public_url):
            # A page of another site may have given its own name this address.
            why = "unknown host: use the IP address, or add the name to console.allowed_hosts"
            return PlainTextResponse(why, 421)
        if scope["method"] not in READS:
            if not is_same_origin(headers):
                return PlainTextResponse("only this console's own pages change things here", 403)
            if self._console.mode != "full" and not path.startswith(ALWAYS):
                return PlainTextResponse("this console only shows (headrace.console.mode)", 403)
        session = await self._console.session_of(headers)
        scope[SESSION] = session
        if session is None and not path.startswith(OPEN):
            query = scope["query_string"].decode("latin-1")
            wanted = path + (f"?{query}" if query else "") if scope["method"] in READS else "/"
            return RedirectResponse(f"/sign-in?next={quote(wanted, safe='')}", 303)
        return None
