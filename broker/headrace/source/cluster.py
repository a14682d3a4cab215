"""A client of the source cluster, with one connection per broker."""

import asyncio
from collections import defaultdict
from typing import Any, Self

from headrace.source import messages
from headrace.source.client_config import Address, ClientConfig
from headrace.source.connection import Connection
from headrace.source.errors import AuthenticationError, DisconnectedError, SourceError
from headrace.source.messages import Api

CONNECT_TIMEOUT_MIN_S = 2.0


class SourceCluster:
    """Use as a context manager, and call `bootstrap` first. Methods raise SourceError."""

    def __init__(self, servers: list[Address], config: ClientConfig, timeout_s: float) -> None:
        self._servers = servers
        self._config = config
        self._timeout_s = timeout_s
        self._connections: dict[Address, Connection] = {}
        self._locks: dict[Address, asyncio.Lock] = defaultdict(asyncio.Lock)
        # A broker that is down delays only the first request.
        self._unreachable: dict[Address, str] = {}
        self.address = servers[0]
        self.brokers: dict[int, Address] = {}
        # The versions that the bootstrap server accepts, by API key.
        self.versions: dict[int, range] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for connection in self._connections.values():
            connection.close()

    async def bootstrap(self) -> dict[str, Any]:
        """Return the metadata of all topics from the first server that responds."""
        share_s = max(self._timeout_s / len(self._servers), CONNECT_TIMEOUT_MIN_S)
        # Naming no topic also rules out auto-creation on brokers that ignore the flag.
        request = {"topics": None, "allow_auto_topic_creation": False}
        failures = []
        for address in self._servers:
            self.address = address
            try:
                connection = await self._connect(self.address, min(share_s, self._timeout_s))
                self.versions = connection.versions
                metadata = await self.send(messages.METADATA, request)
            except AuthenticationError:
                raise
            except SourceError as error:
                needs_login = isinstance(error, DisconnectedError) and not self._config.login
                hint = "; the listener may require SASL credentials" if needs_login else ""
                failures.append(f"cannot read from {self.address}: {error}{hint}")
            else:
                self.brokers = {b["id"]: Address(b["host"], b["port"]) for b in metadata["brokers"]}
                return metadata
        raise SourceError("\n".join(failures))

    def supports(self, api: Api) -> bool:
        return api.version in self.versions.get(api.key, ())

    async def send(
        self, api: Api, request: dict[str, Any], broker: int | None = None
    ) -> dict[str, Any]:
        """Send a request to a broker, by default the bootstrap server. Error codes do not raise."""
        address = self.address if broker is None else self.brokers[broker]
        async with self._locks[address]:
            try:
                return await self._send(address, api, request)
            except DisconnectedError:
                # Brokers close idle connections and expired sessions. Reads are safe to repeat.
                return await self._send(address, api, request)

    async def _send(self, address: Address, api: Api, request: dict[str, Any]) -> dict[str, Any]:
        connection = self._connections.get(address) or await self._connect(address, self._timeout_s)
        if not connection.supports(api):
            raise SourceError(f"the source does not support {api.name} version {api.version}")
        try:
            return await connection.send(api, request)
        except SourceError:
            self._connections.pop(address).close()
            raise

    async def _connect(self, address: Address, timeout_s: float) -> Connection:
        if address in self._unreachable:
            raise SourceError(self._unreachable[address])
        connection = self._connections[address] = Connection(address, self._config, self._timeout_s)
        try:
            await connection.open(timeout_s)
        except SourceError as error:
            self._connections.pop(address).close()
            self._unreachable[address] = str(error)
            raise
        return connection
