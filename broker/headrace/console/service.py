"""State shared by all requests to the console."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from starlette.requests import cookie_parser

from headrace.cluster.kafka import ANONYMOUS, User
from headrace.console.documentation import MANUAL
from headrace.console.health import HealthMonitor
from headrace.console.history import History
from headrace.console.sampler import Sampler
from headrace.console.security import COOKIE
from headrace.console.sessions import Session, Sessions
from headrace.proxy.formats import Schemas
from headrace.registry.access import Caller
from headrace.settings.addresses import is_loopback

if TYPE_CHECKING:
    from starlette.datastructures import Headers

    from headrace.console.openid import Provider
    from headrace.services import NodeServices
    from headrace.settings.addresses import ConsoleListener

LISTENER = "console"


class Console:
    def __init__(self, state: NodeServices, settings: ConsoleListener) -> None:
        self.state = state
        self.engine = state.engine
        self.cluster = state.cluster
        self.has_manual = (MANUAL / "index.html").is_file()
        self.settings = settings
        directory = Path(state.settings.data_directory) / "console"
        self.sessions = Sessions(state.cluster.access, state.peers, directory / "sign-outs.json")
        self.history = History()
        self.monitor = HealthMonitor(state, self.history)
        self.sampler = Sampler(state, self.history, directory / "history")
        self.provider: Provider | None = None
        token_login = state.settings.token_login
        if settings.openid and token_login:
            from headrace.console.openid import Provider  # noqa: PLC0415 - rarely configured

            self.provider = Provider(state.cluster.access, token_login.issuer, settings.openid)
        is_exposed = not settings.login and not is_loopback(settings.address)
        # Do not expose records to the network without authentication, unless explicitly allowed.
        self.is_restricted = is_exposed and not settings.anonymous
        self.mode = "no_payloads" if self.is_restricted else settings.mode

    async def session_of(self, headers: Headers) -> Session | None:
        """Return the request's session, or None if the user is not signed in."""
        if not self.settings.login:
            return Session(ANONYMOUS)
        token = cookie_parser(headers.get("cookie", "")).get(COOKIE, "")
        return await self.sessions.find(token) if token else None

    def user(self, session: Session, host: str) -> User:
        return User(session.names, host, LISTENER)

    def caller(self, user: User) -> Caller:
        return Caller(self.engine, user, LISTENER, enforce=self.settings.login)

    def schemas(self, user: User) -> Schemas:
        return Schemas(self.state.registry, self.caller(user))
