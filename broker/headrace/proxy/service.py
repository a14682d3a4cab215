"""What all requests to the proxy share."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import TYPE_CHECKING

from headrace.proxy.consumers import Consumers
from headrace.proxy.formats import Decoder, Schemas
from headrace.proxy.singleflight import SingleFlight
from headrace.proxy.tails import Tails
from headrace.proxy.together import Together
from headrace.registry.access import Caller

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.bridge.peers import Peers
    from headrace.cluster.kafka import User
    from headrace.registry.service import Registry
    from headrace.settings.addresses import ProxyListener


class Proxy:
    """The proxy of one node."""

    def __init__(
        self,
        engine: EngineApi,
        peers: Peers,
        registry: Registry | None,
        settings: ProxyListener,
    ) -> None:
        """`registry`: none if this node has none."""
        self.engine = engine
        self.settings = settings
        self._registry = registry
        self.consumers = Consumers(engine, peers, self.decoder, settings.consumers_max)
        self.together = Together(engine)
        self.tails = Tails(engine, self.decoder)
        self.login_checks: SingleFlight[list[str]] = SingleFlight()
        # How many, by the first digit of their status.
        self.answers: Counter[int] = Counter()
        self.counts: Counter[str] = Counter()
        # Event streams end then.
        self.stopping = asyncio.Event()

    def schemas(self, user: User) -> Schemas:
        """The registry, as a user may use it."""
        caller = Caller(
            self.engine, list(user.names), user.host, "http_proxy", asked=self.settings.login
        )
        return Schemas(self._registry, caller)

    def decoder(self, user: User, name: str) -> Decoder:
        """What reads a format for a user."""
        return Decoder(self.schemas(user), name)
