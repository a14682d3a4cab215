"""`headrace cluster apply`: the cluster's properties and its topics as one file says.

What the file leaves out stays as it is, and nothing is ever deleted.
"""

from pathlib import Path
from typing import Any

from pydantic import BaseModel, ConfigDict, Field

from headrace.cli.clients.admin import AdminApi
from headrace.cli.clients.kafka import Session
from headrace.cli.errors import REFUSED, USAGE, CliError
from headrace.cli.manifest import read_as
from headrace.units import config_value

CONFIG = "/v1/cluster_config"
TOPICS = "/v1/topics"


class _Strict(BaseModel):
    model_config = ConfigDict(extra="forbid")


class Topic(_Strict):
    """What a topic is to have. What is left out stays, or is the cluster's default."""

    partitions: int | None = Field(default=None, ge=1)
    replicas: int | None = Field(default=None, ge=1)
    config: dict[str, str] = {}


class Wanted(_Strict):
    """All that the file may say."""

    properties: dict[str, str] = {}
    topics: dict[str, Topic | None] = {}


def read(text: str, name: str) -> Wanted:
    """Reads the file. Raises CliError, which names the place."""
    return read_as(Wanted, text, name)


def property_name(name: str) -> str:
    """Kafka's name for a property that may be written as in headrace.yaml."""
    from headrace.node.properties import CLUSTER_KEYS

    return CLUSTER_KEYS.get(name, name)


def _missing(wanted: dict[str, str], known: list[dict[str, Any]], of: str) -> dict[str, str]:
    """What is not set there yet: a default that happens to be the same may change one day."""
    has = {one["name"]: one["value"] for one in known if one["source"] == of}
    return {name: value for name, value in wanted.items() if has.get(name) != value}


class Changes:
    """Brings the cluster to what a file says, and remembers what that took."""

    def __init__(self, api: AdminApi, brokers: str | None, timeout: float, *, dry: bool) -> None:
        self._api = api
        self._brokers = brokers
        self._timeout = timeout
        self._dry = dry
        self.made: list[str] = []

    def apply(self, wanted: Wanted) -> None:
        """Properties come first: new topics begin with them. Raises CliError."""
        named = {property_name(name): value for name, value in wanted.properties.items()}
        self._properties({name: config_value(name, value) for name, value in named.items()})
        known = {topic["name"]: topic for topic in self._api.get(TOPICS)} if wanted.topics else {}
        refused = []
        for name, given in wanted.topics.items():
            topic = given or Topic()
            config = {key: config_value(key, value) for key, value in topic.config.items()}
            if name not in known:
                self._create(name, topic, config)
                continue
            refused += self._grow(name, topic, known[name])
            self._configure(name, config)
        if refused:
            raise CliError("\n".join([*self.made, *refused]), REFUSED)

    def _properties(self, wanted: dict[str, str]) -> None:
        if not wanted:
            return
        known = {one["name"]: one for one in self._api.get(f"{CONFIG}/schema")}
        if unknown := sorted(wanted.keys() - known.keys()):
            raise CliError(f"the cluster has no property {', '.join(unknown)}", USAGE)
        new = _missing(wanted, list(known.values()), "cluster")
        if new:
            # a value that makes no sense is refused by a dry run, too
            query = "?dry_run=true" if self._dry else ""
            self._api.put(f"{CONFIG}{query}", {"upsert": new})
            self.made += [
                f"{name}={value} (was {known[name]['value']})" for name, value in new.items()
            ]

    def _create(self, name: str, topic: Topic, config: dict[str, str]) -> None:
        from confluent_kafka.admin import NewTopic  # type: ignore[attr-defined]

        session = Session(self._brokers, self._timeout)
        new = NewTopic(
            name,
            num_partitions=topic.partitions or -1,
            replication_factor=topic.replicas or -1,
            config=config,
        )
        made = session.call(
            lambda: session.admin().create_topics(
                [new], operation_timeout=self._timeout, validate_only=self._dry
            )
        )
        session.call(made[name].result, name)
        self.made.append(f"created topic {name}")

    def _grow(self, name: str, topic: Topic, known: dict[str, Any]) -> list[str]:
        """Adds partitions; what cannot be done, in words."""
        refused = []
        has, replicas = known["partitions"], known["replication_factor"]
        if topic.replicas not in {None, replicas}:
            why = f"topic {name} has {replicas} replicas, not {topic.replicas}"
            refused.append(f"{why}: move them with kafka-reassign-partitions")
        if topic.partitions is None or topic.partitions == has:
            return refused
        if topic.partitions < has:
            why = f"topic {name} has {has} partitions, not {topic.partitions}"
            return [*refused, f"{why}: a topic cannot lose any"]
        from confluent_kafka.admin import NewPartitions  # type: ignore[attr-defined]

        session = Session(self._brokers, self._timeout)
        new = NewPartitions(name, topic.partitions)
        grown = session.call(
            lambda: session.admin().create_partitions(
                [new], operation_timeout=self._timeout, validate_only=self._dry
            )
        )
        session.call(grown[name].result, name)
        self.made.append(f"topic {name}: {topic.partitions} partitions (had {has})")
        return refused

    def _configure(self, name: str, wanted: dict[str, str]) -> None:
        from confluent_kafka.admin import (  # type: ignore[attr-defined]
            AlterConfigOpType,
            ConfigEntry,
            ConfigResource,
        )

        if not wanted:
            return
        new = _missing(wanted, self._api.get(f"{TOPICS}/{name}")["configs"], "topic")
        if not new:
            return
        session = Session(self._brokers, self._timeout)
        entries = [
            ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
            for key, value in new.items()
        ]
        resource = ConfigResource(ConfigResource.Type.TOPIC, name, incremental_configs=entries)
        altered = session.call(
            lambda: session.admin().incremental_alter_configs(
                [resource], validate_only=self._dry, request_timeout=self._timeout
            )
        )
        session.call(next(iter(altered.values())).result, name)
        text = ", ".join(f"{key}={value}" for key, value in new.items())
        self.made.append(f"topic {name}: {text}")


def apply(
    api: AdminApi, brokers: str | None, file: Path, text: str, timeout: float, *, dry: bool
) -> list[str]:
    """Does what the file's text says; what that changed, a line each. Raises CliError."""
    changes = Changes(api, brokers, timeout, dry=dry)
    changes.apply(read(text, str(file)))
    return changes.made
