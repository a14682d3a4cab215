"""Streams groups (KIP-1071) with a Kafka Streams application and Apache Kafka's own tool."""

from __future__ import annotations

import re
import subprocess
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from support.clients.javatools import JVM, JavaTools
from support.clients.records import eventually

if TYPE_CHECKING:
    from collections.abc import Iterator

JAVA = Path(__file__).parent / "java"
PROGRAM = JAVA / "WordCount.java"
GROUPS = "org.apache.kafka.tools.streams.StreamsGroupCommand"
CONFIGS = "org.apache.kafka.tools.ConfigCommand"
SETTLE_SECONDS = 120
pytestmark = pytest.mark.integration


class Instance:
    """One running process of the application."""

    def __init__(self, libs: Path, *arguments: str) -> None:
        command = ["java", *JVM, "-cp", f"{libs}/*", str(PROGRAM), *arguments]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )

    def leave(self) -> int:
        with self.process:
            assert self.process.stdin is not None
            self.process.stdin.close()
            return self.process.wait(SETTLE_SECONDS)

    def kill(self) -> None:
        with self.process:
            self.process.kill()


class Application:
    """Runs WordCount.java and tracks the expected counts."""

    def __init__(self, libs: Path, bootstrap: str, names: tuple[str, str, str], state: Path):
        self.libs, self.bootstrap, self.state = libs, bootstrap, state
        self.name, self.source, self.target = names
        self.expected: Counter[str] = Counter()
        self.instances: list[Instance] = []
        self.sent = 0

    def start(self, *instance_id: str) -> Instance:
        directory = str(self.state / str(len(self.instances)))
        arguments = (self.bootstrap, self.name, self.source, self.target, directory)
        self.instances.append(Instance(self.libs, *arguments, *instance_id))
        return self.instances[-1]

    def feed(self, lines: int) -> None:
        producer = Producer({"bootstrap.servers": self.bootstrap})
        for _ in range(lines):
            words = [f"w{self.sent * step % 23}" for step in (1, 3, 7)]
            self.expected.update(words)
            producer.produce(self.source, " ".join(words), partition=self.sent % 4)
            self.sent += 1
        assert producer.flush(60) == 0

    def counts(self) -> dict[str, int]:
        """Return the latest count of each word."""
        consumer = Consumer(
            {
                "bootstrap.servers": self.bootstrap,
                "group.id": "reader",
                "isolation.level": "read_committed",
                "enable.partition.eof": True,
                "enable.auto.commit": False,
            }
        )
        consumer.assign([TopicPartition(self.target, number, 0) for number in range(2)])
        counts: dict[str, int] = {}
        at_eof: set[int] = set()
        try:
            while len(at_eof) < 2:
                message = consumer.poll(30)
                assert message is not None, "timed out before the end of the topic"
                if message.error():
                    at_eof.add(message.partition())
                else:
                    counts[message.key().decode()] = int(message.value())
        finally:
            consumer.close()
        return counts

    def wait_for_counts(self) -> None:
        eventually(lambda: self.counts() == self.expected, "exact counts", SETTLE_SECONDS)


@pytest.fixture(scope="module")
def tools() -> JavaTools:
    return JavaTools.assemble("4.4.0")


@pytest.fixture
def run_tool(tools, bootstrap):
    def run(*arguments: str, tool: str = GROUPS) -> str:
        return tools.output(tool, "--bootstrap-server", bootstrap, *arguments)

    return run


@pytest.fixture
def application(bootstrap, make_topic, unique, tmp_path) -> Iterator[Application]:
    libs = JavaTools.assemble("4.4.0", JAVA / "streams.xml", "kafka-streams").libs
    names = (unique("app"), make_topic(partitions=4), make_topic(partitions=2))
    app = Application(libs, bootstrap, names, tmp_path)
    yield app
    for instance in app.instances:
        instance.kill()


def members(run_tool, application: Application) -> list[str]:
    output = run_tool("--describe", "--group", application.name, "--members", "--verbose")
    return [line for line in output.splitlines() if line.startswith(application.name)]


def all_have_standbys(run_tool, application: Application) -> bool:
    rows = members(run_tool, application)
    return all(re.search(r"(?<!TARGET-)STANDBY: 1:\[", line) for line in rows)


def test_counts_stay_exact_as_instances_join_and_leave(application, run_tool, admin):
    entity = ("--entity-type", "groups", "--entity-name", application.name)
    setting = "streams.num.standby.replicas=1"
    run_tool(*entity, "--alter", "--add-config", setting, tool=CONFIGS)
    application.feed(200)
    first = application.start()
    application.wait_for_counts()
    topics = admin.list_topics(timeout=30).topics
    repartition = f"{application.name}-words-repartition"
    changelog = f"{application.name}-counts-changelog"
    assert {len(topics[name].partitions) for name in (repartition, changelog)} == {4}
    listed = run_tool("--list", "--state")
    assert re.search(rf"{re.escape(application.name)}\s+Stable", listed)
    assert len(members(run_tool, application)) == 1
    described = run_tool("--describe", "--group", application.name, "--topology")
    assert "stores: [counts]" in described
    assert f"topic: {application.target}" in described

    second = application.start()
    eventually(lambda: len(members(run_tool, application)) == 2, "two members", SETTLE_SECONDS)
    eventually(
        lambda: all_have_standbys(run_tool, application), "standbys of the counts", SETTLE_SECONDS
    )
    application.feed(200)
    application.wait_for_counts()
    assert first.leave() == 0
    application.feed(200)
    application.wait_for_counts()
    assert len(members(run_tool, application)) == 1

    second.kill()
    application.start("static")
    application.feed(200)
    application.wait_for_counts()
