"""What the console's pages work with."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from starlette.requests import cookie_parser

from headrace.cluster.kafka import User
from headrace.console.gate import COOKIE
from headrace.console.history import History
from headrace.console.kafka import Masked
from headrace.console.sampler import Sampler
from headrace.console.sessions import Session, Sessions
from headrace.console.watch import Watch
from headrace.proxy.formats import Schemas
from headrace.registry.access import Caller
from headrace.settings.addresses import is_loopback

if TYPE_CHECKING:
    from starlette.datastructures import Headers

    from headrace.admin.state import AdminState
    from headrace.console.openid import Provider
    from headrace.settings.addresses import ConsoleListener

DOOR = "console"
ANYBODY = ("User:ANONYMOUS",)


class Console:
    """The console of one node."""

    def __init__(self, state: AdminState, settings: ConsoleListener) -> None:
        """Asks nothing yet."""
        self.state = state
        self.engine = state.engine
        self.settings = settings
        directory = Path(state.settings.data_directory) / "console"
        self.sessions = Sessions(state.engine, state.peers, directory / "sign-outs.json")
        self.history = History()
        self.watch = Watch(state, self.history)
        self.sampler = Sampler(state, self.history, directory / "history")
        self.provider: Provider | None = None
        trusted = state.settings.token_login
        if settings.openid and trusted:
            from headrace.console.openid import Provider  # noqa: PLC0415 - only where it is set

            self.provider = Provider(state.engine, trusted.issuer, settings.openid)
        open_to_all = not settings.login and not is_loopback(settings.address)
        # Without a login, people on other machines look at settings, not at records.
        self.is_held_back = open_to_all and not settings.anonymous
        self.mode = "no_payloads" if self.is_held_back else settings.mode

    async def session_of(self, headers: Headers) -> Session | None:
        """Who asks; None: nobody is signed in."""
        if not self.settings.login:
            return Session(ANYBODY)
        token = cookie_parser(headers.get("cookie", "")).get(COOKIE, "")
        return await self.sessions.find(token) if token else None

    def user(self, session: Session, host: str) -> User:
        """As the engine knows who asks."""
        return User(session.names, host.partition("%")[0] or "127.0.0.1", DOOR)

    def kafka(self, user: User) -> Masked:
        """The cluster, as one user may use it."""
        return Masked(self.engine, user, self.settings.masks)

    def caller(self, user: User) -> Caller:
        """As the registry knows who asks."""
        return Caller(self.engine, list(user.names), user.host, DOOR, asked=self.settings.login)

    def schemas(self, user: User) -> Schemas:
        """The registry, as one user may use it."""
        return Schemas(self.state.registry, self.caller(user))

    async def may(self, user: User, operation: str, kind: str, name: str = "") -> bool:
        """Whether rules let the user do this."""
        question = {"operation": operation, "resource_type": kind, "resource": name}
        verdict = await self.engine.call("may", user.asking() | question)
        return bool(verdict["allowed"] or verdict["authorization"] != "on")
