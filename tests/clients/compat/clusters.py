"""Start equivalent Headrace and Apache Kafka clusters for third-party suites."""

from __future__ import annotations

import contextlib
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / directory) for directory in ("bench", "broker", "tests")]

from kafka.protocol.admin import IncrementalAlterConfigsRequest  # noqa: E402

import peer  # noqa: E402
from headrace.cli.dev.ports import choose_base_port  # noqa: E402
from headrace.settings.cluster_keys import CLUSTER_KEYS  # noqa: E402

from support.clients.anyrequest import send_request  # noqa: E402
from support.clients.rawkafka import RawConnection  # noqa: E402
from support.nodes.devcluster import DevCluster, headrace  # noqa: E402

if TYPE_CHECKING:
    from collections.abc import Iterator

TARGETS = ("headrace", "kafka")
# The config resource type and operation codes of KIP-339.
BROKER, SET = 4, 0


@dataclass(frozen=True)
class ClusterSpec:
    """The cluster that a suite needs. `properties` uses Apache Kafka's names."""

    nodes: int
    first_id: int = 0
    racks: bool = False
    # Behind a proxy, each broker advertises this port plus its ID.
    advertised_base_port: int | None = None
    # Keep killing and restarting each Headrace node but the last, which serves the registry.
    crash_nodes: bool = False
    properties: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class RunningCluster:
    """A running cluster; `addresses` are ordered by node ID."""

    target: str
    addresses: list[str]
    # The schema registry URL; None for Apache Kafka.
    registry: str | None = None

    @property
    def bootstrap(self) -> str:
        return ",".join(self.addresses)


@contextlib.contextmanager
def running(target: str, spec: ClusterSpec, directory: Path) -> Iterator[RunningCluster]:
    """Run a cluster in `directory` for the duration of the context."""
    start = {"headrace": _headrace, "kafka": _kafka}[target]
    with start(spec, directory) as cluster:
        yield cluster


@contextlib.contextmanager
def _headrace(spec: ClusterSpec, directory: Path) -> Iterator[RunningCluster]:
    file_keys = {key: f"headrace.{name}" for name, key in CLUSTER_KEYS.items()}
    settings = {file_keys[key]: v for key, v in spec.properties.items() if key in file_keys}
    if spec.racks:
        settings["headrace.rack"] = '"{id}"'
    if spec.advertised_base_port is not None:
        # The node ID becomes the last digit of the port.
        port = f"{spec.advertised_base_port // 10}{{id}}"
        settings["headrace.advertised_kafka_api"] = (
            f"[{{name: internal, address: 127.0.0.1, port: {port}}}]"
        )
    overrides = [f"{key}={value}" for key, value in settings.items()]
    cluster = DevCluster.up(directory, spec.nodes, *overrides, first_id=spec.first_id)
    try:
        dynamic = {key: v for key, v in spec.properties.items() if key not in file_keys}
        if dynamic:
            set_properties(cluster.info["nodes"][0]["kafka"], dynamic)
        nodes = cluster.info["nodes"]
        with cluster.crashing_nodes() if spec.crash_nodes else contextlib.nullcontext():
            yield RunningCluster(
                "headrace", [node["kafka"] for node in nodes], nodes[-1]["registry"]
            )
        unexpected = cluster.unexpected_log_lines()
    finally:
        cluster.down()
    assert not unexpected, "\n".join(unexpected)


@contextlib.contextmanager
def sasl_node(directory: Path, user: str, password: str) -> Iterator[str]:
    """Run a separate SASL node with one user and yield its address."""
    cluster = DevCluster.up(directory, 1, "headrace.kafka_api.0.security_protocol=SASL_PLAINTEXT")
    try:
        password_file = directory / "password"
        password_file.write_text(password, encoding="utf-8")
        options = ("--password-file", str(password_file), "--admin", cluster.node(0)["admin"])
        headrace("user", "create", user, *options)
        yield cluster.bootstrap
    finally:
        cluster.down()


def set_properties(address: str, properties: dict[str, str]) -> None:
    """Set cluster-wide broker defaults, which no Python admin client can address."""
    configs = [
        {"name": key, "config_operation": SET, "value": value} for key, value in properties.items()
    ]
    resource = {"resource_type": BROKER, "resource_name": "", "configs": configs}
    with RawConnection(address) as connection:
        (response,) = send_request(
            connection, IncrementalAlterConfigsRequest, 1, resources=[resource]
        ).responses
    assert response.error_code == 0, response


@dataclass
class Oracle(peer.KafkaPeer):
    """An Apache Kafka cluster configured for a suite."""

    spec: ClusterSpec = field(default_factory=lambda: ClusterSpec(3))

    def node_id(self, position: int) -> int:
        return self.spec.first_id + position

    def properties(self, position: int) -> str:
        port, replicas = self._port(position), min(3, self.nodes)
        node_id = self.node_id(position)
        advertised_port = port
        if self.spec.advertised_base_port is not None:
            advertised_port = self.spec.advertised_base_port + node_id
        voters = ",".join(
            f"{self.node_id(i)}@127.0.0.1:{self._port(i) + 1}" for i in range(self.nodes)
        )
        values = {
            "process.roles": "broker,controller",
            "node.id": str(node_id),
            "controller.quorum.voters": voters,
            "listeners": f"CLIENTS://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1},"
            f"BROKERS://127.0.0.1:{port + 2}",
            "advertised.listeners": f"CLIENTS://127.0.0.1:{advertised_port},"
            f"BROKERS://127.0.0.1:{port + 2}",
            "listener.security.protocol.map": "CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT,"
            "BROKERS:PLAINTEXT",
            "inter.broker.listener.name": "BROKERS",
            "controller.listener.names": "CONTROLLER",
            "log.dirs": f"{self.directory}/node{position}/data",
            "default.replication.factor": str(replicas),
            "offsets.topic.replication.factor": str(replicas),
            "offsets.topic.num.partitions": "8",
            "transaction.state.log.replication.factor": str(replicas),
            "transaction.state.log.num.partitions": "8",
            "transaction.state.log.min.isr": str(max(1, replicas - 1)),
            "share.coordinator.state.topic.replication.factor": str(replicas),
            "share.coordinator.state.topic.num.partitions": "8",
            "share.coordinator.state.topic.min.isr": str(max(1, replicas - 1)),
            "group.initial.rebalance.delay.ms": "0",
            "auto.create.topics.enable": "false",
            "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
            **self.spec.properties,
        }
        if self.spec.racks:
            values["broker.rack"] = str(node_id)
        return "".join(f"{key}={value}\n" for key, value in values.items())


@contextlib.contextmanager
def _kafka(spec: ClusterSpec, directory: Path) -> Iterator[RunningCluster]:
    libs = peer.assemble(peer.cache_dir())
    base_port = choose_base_port(directory, spec.nodes)
    oracle = Oracle(directory, libs, spec.nodes, base_port, "512m", spec=spec)
    oracle.start()
    try:
        yield RunningCluster("kafka", oracle.bootstrap.split(","))
    finally:
        oracle.stop()
