"""Manage a dev cluster's transforms through the CLI."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

from confluent_kafka import Consumer, KafkaError, TopicPartition

from support.nodes.forkedcli import run_cli

if TYPE_CHECKING:
    from support.nodes.devcluster import DevCluster

ROOT = Path(__file__).parents[3]
WAIT_SECONDS = 60


class Commands:
    """`headrace transform …` for one cluster."""

    def __init__(self, cluster: DevCluster, folder: Path) -> None:
        self.folder = folder
        self.environment = {
            **os.environ,
            "HEADRACE_BROKERS": cluster.bootstrap,
            "HEADRACE_ADMIN": ",".join(node["admin"] for node in cluster.info["nodes"]),
        }

    def __call__(self, *args: str, status: int = 0) -> str:
        """Run a subcommand and return its stdout, or its stderr if it is expected to fail."""
        completed = run_cli("transform", *args, cwd=self.folder, env=self.environment)
        assert completed.returncode == status, completed.stdout + completed.stderr
        assert "Traceback" not in completed.stderr
        return completed.stderr if status else completed.stdout

    def deploy(self, name: str, code: str | Path, *options: str, verb: str = "deploy") -> str:
        """Deploy Python source code or a module file."""
        file = code
        if isinstance(code, str):
            file = self.folder / f"{name}.py"
            file.write_text(code, encoding="utf-8")
        return self(verb, str(file), "--name", name, *options)

    def partitions(self, name: str) -> list[dict[str, Any]]:
        """Return the status of each partition of a transform."""
        statuses: list[dict[str, Any]] = json.loads(self("list", name, "--format", "json"))[
            "status"
        ]
        return statuses


def read_committed(bootstrap: str, topic: str) -> dict[int, list[bytes | None]]:
    """Return all committed record values by partition."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "unused",
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
            "auto.offset.reset": "earliest",
        }
    )
    try:
        partitions = consumer.list_topics(topic, WAIT_SECONDS).topics[topic].partitions
        consumer.assign([TopicPartition(topic, number, 0) for number in partitions])
        values: dict[int, list[bytes | None]] = {number: [] for number in partitions}
        pending = set(partitions)
        while pending:
            message = consumer.poll(WAIT_SECONDS)
            assert message is not None, f"{topic}: timed out reading partitions {pending}"
            error = message.error()
            if error is None:
                values[message.partition()].append(message.value())
            elif error.code() == KafkaError._PARTITION_EOF:
                pending.discard(message.partition())
        return values
    finally:
        consumer.close()
