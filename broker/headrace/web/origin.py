"""Protection against cross-origin writes and DNS rebinding."""

from __future__ import annotations

import functools
import ipaddress
import socket
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from starlette.datastructures import Headers

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from starlette.responses import Response
    from starlette.types import ASGIApp, Receive, Scope, Send

    from headrace.settings.addresses import (
        AdminListener,
        HttpListener,
        ProxyListener,
        RegistryListener,
    )

SAFE_METHODS = frozenset({"GET", "HEAD", "OPTIONS"})
BROWSER_HEADERS = frozenset({b"origin", b"referer", b"sec-fetch-site"})


def host_name(address: str) -> str:
    """Return the normalized host of a URL or of HOST:PORT, or "" if it is malformed."""
    try:
        name = urlsplit(address if "://" in address else f"//{address}").hostname
    except ValueError:
        return ""
    return (name or "").removesuffix(".")


@functools.cache
def _machine_names() -> set[str]:
    return {socket.gethostname().lower(), socket.getfqdn().lower()}


def is_own_host(host: str, listener: HttpListener, *aliases: str | None) -> bool:
    """Return whether a Host header names this listener and not a rebound foreign domain."""
    name = host_name(host)
    try:
        ipaddress.ip_address(name)
    except ValueError:
        configured = filter(
            None, ("localhost", listener.address, *listener.allowed_hosts, *aliases)
        )
        return bool(name) and (
            name in map(host_name, configured)
            or name.endswith(".localhost")
            or name in _machine_names()
        )
    return True


def is_same_origin(headers: Headers) -> bool:
    """Return whether a page of this origin sent the request. Another port is another origin."""
    if site := headers.get("sec-fetch-site"):
        return site == "same-origin"
    return "origin" in headers and headers["origin"].partition("://")[2] == headers.get("host")


def _is_browser(scope: Scope) -> bool:
    # Over plain HTTP, a same-origin GET has neither Origin nor Sec-Fetch-Site.
    return any(
        name in BROWSER_HEADERS
        or (name == b"user-agent" and value.startswith(b"Mozilla/") and b"PowerShell" not in value)
        for name, value in scope["headers"]
    )


class OriginGuard:
    """Rejects cross-origin browser requests. Other clients may use any host name."""

    def __init__(
        self,
        app: ASGIApp,
        listener: AdminListener | ProxyListener | RegistryListener,
        reject: Callable[[str], Response],
        alias: str | None = None,
        origins: Collection[str] = (),
    ) -> None:
        """`alias` is the listener's advertised address or URL; pages of `origins` are trusted."""
        self._app = app
        self._listener = listener
        self._reject = reject
        self._alias = alias
        self._origins = {urlsplit(url).netloc or url for url in (*origins, alias) if url}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        reason = self._check(scope) if scope["type"] == "http" and _is_browser(scope) else None
        await (self._reject(reason) if reason else self._app)(scope, receive, send)

    def _check(self, scope: Scope) -> str | None:
        headers = Headers(scope=scope)
        if {"*", headers.get("origin", "").partition("://")[2]} & self._origins:
            return None
        host = headers.get("host", "")
        # A rebound name matches no certificate, and the browser has no credentials for it.
        is_exposed = not (self._listener.tls or self._listener.login)
        if is_exposed and not is_own_host(host, self._listener, self._alias):
            return f"unknown host {host!r}: add it to allowed_hosts of this listener"
        has_origin = "origin" in headers or headers.get("sec-fetch-site", "none") != "none"
        if scope["method"] not in SAFE_METHODS and has_origin and not is_same_origin(headers):
            return (
                "cross-origin request rejected: other sites cannot make changes through this "
                "listener"
            )
        return None
