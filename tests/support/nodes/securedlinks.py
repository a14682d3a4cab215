"""Commands and clients for links between clusters with TLS, SCRAM and ACLs."""

from __future__ import annotations

import contextlib
import json
import os
from typing import TYPE_CHECKING, Any

from confluent_kafka import ConsumerGroupTopicPartitions

from support.clients.members import member
from support.clients.records import consume, eventually
from support.nodes.devcluster import DevCluster
from support.nodes.forkedcli import run_cli
from support.nodes.linking import Side, wait
from support.nodes.securedcluster import PASSWORD, settings

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Iterator
    from pathlib import Path

SETTLE_SECONDS = 180
REJECTED = 3
# The ACLs in docs/deploy/migrate.md.
LINK_ACLS = (
    *(f"{operation} topic:*" for operation in ("read", "write", "describe_configs")),
    *(f"{operation} group:*" for operation in ("read", "describe_configs")),
    *(f"{operation} cluster:kafka-cluster" for operation in ("describe", "describe_configs")),
)


def scram_login(user: str, ca_file: Path | str) -> dict[str, str]:
    return {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": user,
        "sasl.password": PASSWORD,
        "ssl.ca.location": str(ca_file),
    }


def write_properties(file: Path, properties: dict[str, Any]) -> Path:
    file.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    return file


class Site(DevCluster):
    """A secured cluster whose commands run as its superuser."""

    def login(self, user: str) -> Side:
        return Side(self.bootstrap, scram_login(user, settings(self)["ssl.ca.location"]))

    def attempt(self, *arguments: Any) -> subprocess.CompletedProcess[str]:
        variables = {
            "HEADRACE_CLIENT_CONFIG": self.info["client"],
            "HEADRACE_ADMIN": ",".join(node["admin"] for node in self.info["nodes"]),
        }
        return run_cli(*arguments, env=os.environ | variables)

    def run(self, *arguments: Any) -> str:
        completed = self.attempt(*arguments)
        assert completed.returncode == 0, f"{arguments}\n{completed.stdout}\n{completed.stderr}"
        return completed.stdout

    def link(self, *arguments: Any) -> Any:
        return json.loads(self.run("link", *arguments, "--format", "json"))

    def states(self, link: str) -> dict[str, str]:
        return {topic["name"]: topic["state"] for topic in self.link("status", link)["topics"]}

    def switch(self, link: str, *options: str) -> Any:
        """Switch once a dry run finds no lag and no recent writer at the source."""

        def is_ready() -> bool:
            completed = self.attempt("link", "switch", link, *options, "--dry-run")
            assert completed.returncode in {0, REJECTED}, completed.stderr
            print(completed.stderr, end="")  # noqa: T201 - explains a timeout
            return completed.returncode == 0

        eventually(is_ready, f"link {link} is ready to switch", SETTLE_SECONDS, 2)
        return self.link("switch", link, *options)


@contextlib.contextmanager
def running_site(directory: Path) -> Iterator[Site]:
    quick_groups = ("group_initial_rebalance_delay_ms=0", "offsets_topic_num_partitions=4")
    site = Site.up(directory, 3, *(f"headrace.{item}" for item in quick_groups), secured=True)
    try:
        yield site
    finally:
        site.down()


def read_as_group(side: Side, group: str, topic: str, count: int) -> list[bytes]:
    """Join a group, consume and commit `count` records, leave, and return their values."""
    with contextlib.closing(member(side.bootstrap, group, topic, **side.security)) as consumer:
        messages = consume(consumer, count, SETTLE_SECONDS)
        assert not [result for result in consumer.commit(asynchronous=False) if result.error]
    return [message.value() for message in messages]


def listed_offsets(side: Side, group: str) -> dict[int, int]:
    """Return the committed offsets, by partition, of a group that consumes one topic."""
    (listed,) = wait(side.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))
    return {entry.partition: entry.offset for entry in listed.topic_partitions}
