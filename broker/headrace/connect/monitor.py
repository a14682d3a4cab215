"""A node's view of Kafka Connect, for its metrics and its console."""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from typing import TYPE_CHECKING

from headrace.connect import endpoint
from headrace.errors import HeadraceError

if TYPE_CHECKING:
    from pathlib import Path

    from headrace.connect.client import Connect
    from headrace.connect.status import Connector

log = logging.getLogger(__name__)

INTERVAL_S = 15.0
# Longer than the ten seconds after which a worker fails its own health check.
TIMEOUT_S = 15.0


class ConnectMonitor:
    """Reads the connection file at each use, so that a change needs no restart."""

    def __init__(self, file: Path) -> None:
        self.file = file
        # None without a connection file.
        self.is_up: bool | None = None
        self.workers: dict[str, str | None] = {}
        self.connectors: list[Connector] = []

    @property
    def is_configured(self) -> bool:
        try:
            return self.file.exists()
        except OSError:
            return True

    def client(self) -> Connect:
        """Raise ConnectError if the connection file is unusable."""
        # A node without Connect does not load an HTTP client.
        from headrace.connect.client import Connect, UnreachableError  # noqa: PLC0415

        try:
            target = endpoint.read(self.file)
            healthy_first = sorted(target.urls, key=lambda url: bool(self.workers.get(url)))
            return Connect(replace(target, urls=tuple(healthy_first)), TIMEOUT_S)
        except (HeadraceError, OSError) as error:
            raise UnreachableError(f"cannot connect to Kafka Connect: {error}") from None

    async def run(self) -> None:
        while True:
            await self.sample()
            await asyncio.sleep(INTERVAL_S)

    async def sample(self) -> None:
        if not self.is_configured:
            self.is_up, self.workers, self.connectors = None, {}, []
            return
        try:
            async with self.client() as connect:
                self.workers = await connect.workers()
                self.connectors, self.is_up = await connect.connectors(), True
        except HeadraceError as error:
            if self.is_up is not False:
                log.warning("cannot list connectors: error=%s", error)
            self.connectors, self.is_up = [], False
