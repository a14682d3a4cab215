"""Operates and reads the tables of a dev cluster."""

from __future__ import annotations

import json
import os
import signal
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pyiceberg.catalog.rest import RestCatalog

from support.clients.records import eventually
from support.doubles.memorynode import read_table
from support.nodes.forkedcli import run_cli

if TYPE_CHECKING:
    from support.nodes.devcluster import DevCluster

WAIT_SECONDS = 180


@dataclass
class Tables:
    cluster: DevCluster
    node_id: int = 0

    def run(self, *arguments: object, status: int = 0) -> str:
        """Run `headrace table`, and return its output or, if it must fail, its error."""
        admin = self.cluster.node(self.node_id)["admin"]
        result = run_cli("table", *map(str, arguments), "--admin", admin, env=dict(os.environ))
        assert result.returncode == status, result.stdout + result.stderr
        return result.stderr if status else result.stdout

    def create(self, topic: str, *options: object) -> str:
        output = self.run("create", topic, "--commit-interval=200ms", *options, "--format=json")
        return json.loads(output)["definition"]["name"]

    def describe(self, name: str) -> dict[str, Any]:
        return json.loads(self.run("describe", name, "--format=json"))

    def wait(self, name: str, **expected: Any) -> dict[str, Any]:
        """Return the table's status once it has these values."""
        status = {}

        def matches() -> bool:
            status.update(self.describe(name))
            return all(status[key] == value for key, value in expected.items())

        try:
            eventually(matches, f"{name} has {expected}", WAIT_SECONDS, 0.5)
        except AssertionError as error:
            error.add_note(str(status))
            raise
        return status

    def kill_worker(self, name: str) -> None:
        """Kill the worker, which is a child of one of the test's nodes."""
        pid = eventually(lambda: self.describe(name)["pid"], "it has a worker", WAIT_SECONDS, 0.5)
        try:
            os.kill(pid, signal.SIGKILL)
        except ProcessLookupError:
            self.kill_worker(name)

    @property
    def catalog_uri(self) -> str:
        return f"{self.cluster.node(self.node_id)['proxy']}/iceberg"

    def load(self, name: str, **properties: Any) -> Any:
        with RestCatalog("headrace", uri=self.catalog_uri, **properties) as catalog:
            return catalog.load_table(("topics", name))

    def rows(self, name: str, **properties: Any) -> list[dict[str, Any]]:
        return read_table(self.load(name, **properties))
