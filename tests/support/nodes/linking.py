"""Run `headrace link` in the test's process, and compare the clusters that a link connects."""

from __future__ import annotations

import contextlib
import io
import json
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any
from unittest import mock

import typer
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    OffsetSpec,
)

from headrace.cli.link.commands import app
from headrace.cli.runner import TRACEBACK_VARIABLE, run_app

from support.clients.readback import read_back
from support.clients.records import WAIT_SECONDS, eventually

if TYPE_CHECKING:
    from collections.abc import Iterator

    from support.nodes.devcluster import DevCluster

COMMAND = typer.main.get_command(app)


def run(*arguments: object) -> tuple[int, str]:
    """Return the exit status and all output, including the tracebacks of errors."""
    output = io.StringIO()
    with (
        contextlib.redirect_stdout(output),
        contextlib.redirect_stderr(output),
        mock.patch.dict("os.environ", {TRACEBACK_VARIABLE: "1"}),
    ):
        status = run_app(COMMAND, list(map(str, arguments)))
    assert "internal error" not in output.getvalue(), output.getvalue()
    return status, output.getvalue()


@dataclass
class Side:
    """A Kafka cluster at one end of a link."""

    bootstrap: str
    security: dict[str, str] = field(default_factory=dict)

    @property
    def config(self) -> dict[str, Any]:
        return {"bootstrap.servers": self.bootstrap, "log_level": 0, **self.security}

    @cached_property
    def admin(self) -> AdminClient:
        return AdminClient(self.config)

    def create(self, topic: str, partitions: int = 1, **config: str) -> str:
        settings = {key.replace("_", "."): value for key, value in config.items()}
        wait(self.admin.create_topics([NewTopic(topic, partitions, config=settings)]))
        return topic

    def delete(self, topic: str) -> None:
        wait(self.admin.delete_topics([topic]))

    def partitions(self) -> dict[str, int]:
        topics = self.admin.list_topics(timeout=WAIT_SECONDS).topics
        return {name: len(topic.partitions) for name, topic in topics.items()}

    def settings(self, topic: str) -> dict[str, str]:
        (entries,) = wait(self.admin.describe_configs([ConfigResource("TOPIC", topic)]))
        return {name: entry.value for name, entry in entries.items()}

    def alter(self, topic: str, changes: dict[str, str | None]) -> None:
        operations = {True: AlterConfigOpType.DELETE, False: AlterConfigOpType.SET}
        entries = [
            ConfigEntry(key, value, incremental_operation=operations[value is None])
            for key, value in changes.items()
        ]
        resource = ConfigResource("TOPIC", topic, incremental_configs=entries)
        wait(self.admin.incremental_alter_configs([resource]))

    def send(self, topic: str, count: int, partition: int = 0, **config: Any) -> list[int]:
        """Produce records with keys and headers, and return their offsets."""
        results = self.attempt(topic, count, partition, **config)
        assert not [result for result in results if isinstance(result, KafkaError)]
        return results

    def attempt(self, topic: str, count: int = 1, partition: int = 0, **config: Any) -> list[Any]:
        """Return the offset or the error of each record."""
        results: list[Any] = []
        producer = Producer(self.config | {k.replace("_", "."): v for k, v in config.items()})
        for number in range(count):
            producer.produce(
                topic,
                f"value-{number}",
                f"key-{number % 3}",
                partition,
                headers={"number": str(number)},
                on_delivery=lambda error, message: results.append(error or message.offset()),
            )
        assert producer.flush(WAIT_SECONDS) == 0
        return results

    def transaction(self, topic: str, value: str, timeout_ms: int = 60_000) -> Producer:
        """Return a producer whose open transaction has written one record."""
        settings = {"transactional.id": f"{topic}-{value}", "transaction.timeout.ms": timeout_ms}
        producer = Producer(self.config | settings)
        producer.init_transactions(WAIT_SECONDS)
        producer.begin_transaction()
        producer.produce(topic, value, partition=0)
        assert producer.flush(WAIT_SECONDS) == 0
        return producer

    def records(self, topic: str, isolation: str = "read_uncommitted") -> dict[Any, Any]:
        partitions = read_back(self.bootstrap, topic, isolation, **self.security)
        return {
            (partition, offset): (m.value(), m.key(), m.timestamp(), m.headers())
            for partition, messages in partitions.items()
            for offset, m in messages.items()
        }

    def bounds(self, topic: str, partition: int = 0) -> tuple[int, ...]:
        """Return the log start offset and the high watermark."""
        return tuple(
            wait(self.admin.list_offsets({TopicPartition(topic, partition): spec}))[0].offset
            for spec in (OffsetSpec.earliest(), OffsetSpec.latest())
        )

    def commit(self, group: str, topic: str, offset: int) -> None:
        with contextlib.closing(Consumer(self.config | {"group.id": group})) as consumer:
            consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)

    def committed(self, group: str, topic: str) -> int:
        with contextlib.closing(Consumer(self.config | {"group.id": group})) as consumer:
            return consumer.committed([TopicPartition(topic, 0)], WAIT_SECONDS)[0].offset


def wait(futures: dict[Any, Any]) -> list[Any]:
    return [future.result(WAIT_SECONDS) for future in futures.values()]


@dataclass
class Link:
    """A link, which need not exist yet, for the topics whose names start with its own."""

    name: str
    source: Side
    cluster: DevCluster

    @cached_property
    def target(self) -> Side:
        return Side(self.cluster.bootstrap)

    @property
    def admin(self) -> str:
        return ",".join(node["admin"] for node in self.cluster.info["nodes"])

    def topic(self, suffix: str = "orders", partitions: int = 1, **config: str) -> str:
        return self.source.create(f"{self.name}.{suffix}", partitions, **config)

    def run(self, command: str, *arguments: object, status: int = 0) -> str:
        actual, output = run(command, self.name, *arguments, "--admin", self.admin)
        assert actual == status, output
        return output

    def json(self, command: str, *arguments: object) -> dict[str, Any]:
        return json.loads(self.run(command, *arguments, "--format", "json"))

    def refusal(self, command: str, *arguments: object) -> str:
        """Return the error lines of a command that the cluster must refuse."""
        lines = self.run(command, *arguments, status=3).splitlines()
        return "\n".join(line for line in lines if line.startswith("error: "))

    def create(self, *arguments: object) -> dict[str, Any]:
        options = ("--from", self.source.bootstrap, "--topic", f"{self.name}.*")
        return self.json("create", *options, *arguments)

    def plan(self, *arguments: object) -> dict[str, Any]:
        options = ("--from", self.source.bootstrap, "--topic", f"{self.name}.*", "--timeout", 60)
        status, output = run("plan", *options, *arguments, "-a", self.admin, "--format", "json")
        assert output.startswith("{"), output
        plan = json.loads(output)
        assert status == {"ready": 0, "blocked": 3, "incomplete": 4}[plan["result"]]
        return plan

    def resync(self, topic: str) -> None:
        status, output = run("resync", topic, "--yes", "--admin", self.admin)
        assert status == 0, output

    def states(self) -> dict[str, str]:
        return {topic["name"]: topic["state"] for topic in self.json("status")["topics"]}

    def problems(self) -> dict[str, list[str]]:
        """Return the resources of the link's problems by code."""
        resources: dict[str, list[str]] = {}
        for problem in self.json("status")["problems"]:
            resources.setdefault(problem["code"], []).extend(problem["resources"])
        return resources

    def sync(self) -> None:
        """Sync now instead of waiting for the timer. The checks of a switch begin with that."""
        run("switch", self.name, "--dry-run", "--force", "--admin", self.admin)

    def wait_for_end(self, topic: str, end: int, partition: int = 0) -> None:
        def has_end() -> bool:
            topics = (t for t in self.json("status")["topics"] if t["name"] == topic)
            ends = {p["partition"]: p["end"] for t in topics for p in t["partitions"]}
            return ends.get(partition) == end

        eventually(has_end, f"the mirror of {topic}-{partition} ends at {end}")

    def wait_until_equal(self, topic: str) -> dict[Any, Any]:
        """Return the records once both clusters have the same."""

        def equal_records() -> dict[Any, Any] | None:
            records = self.source.records(topic)
            return records if self.target.records(topic) == records else None

        return eventually(equal_records, f"both clusters have the same records of {topic}")

    @contextlib.contextmanager
    def removed_afterward(self) -> Iterator[Link]:
        """Abandon the link on exit, the way that `headrace link delete --help` describes."""
        try:
            yield self
        finally:
            if run("pause", self.name, "--admin", self.admin)[0] == 0:
                for topic in self.states():
                    self.target.delete(topic)
                self.run("delete", "--yes")


def check_rejected_batch_keeps_its_offset(link: Link) -> None:
    """Have the reverse copy send a batch that is too large between those of other producers."""
    topic = link.topic(max_message_bytes="2000")
    link.create()
    link.run("switch", "--force")
    link.run("pause")
    link.target.alter(topic, {"max.message.bytes": "100000"})
    for count in (1, 1, 200, 1, 1):
        link.target.send(topic, count, enable_idempotence=True, linger_ms=500)
    link.run("resume")
    eventually(lambda: "MESSAGE_TOO_LARGE" in link.run("status"), "the status names the cause")
    assert link.source.bounds(topic) == (0, 2)
    link.source.alter(topic, {"max.message.bytes": "100000"})
    assert len(link.wait_until_equal(topic)) == 204
