"""A cluster with TLS, SASL and ACLs, and client configurations for it."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from support.clients.records import WAIT_SECONDS
from support.nodes.devcluster import DevCluster, headrace

if TYPE_CHECKING:
    from collections.abc import Iterator

PASSWORD = "a password, with = and ,"
TOPIC = "guarded"
# JAAS login modules by mechanism; the default is SCRAM.
JAVA_MODULES = {"PLAIN": "plain.Plain", "OAUTHBEARER": "oauthbearer.OAuthBearer"}


@contextlib.contextmanager
def secured_cluster(directory: Path) -> Iterator[DevCluster]:
    """Run a secured node with one topic and a user `ann` who has no permissions."""
    cluster = DevCluster.up(directory, 1, secured=True)
    environment = pytest.MonkeyPatch()
    # The CLI reads its credentials from this file.
    environment.setenv("HEADRACE_CLIENT_CONFIG", cluster.info["client"])
    try:
        create(settings(cluster), TOPIC)
        password_file = directory / "password"
        password_file.write_text(f"{PASSWORD}\n")
        address = cluster.node(0)["admin"]
        headrace("user", "create", "ann", "--password-file", str(password_file), "--admin", address)
        yield cluster
        assert not cluster.unexpected_log_lines()
    finally:
        environment.undo()
        cluster.down()


def create(conf: dict[str, str], topic: str) -> None:
    admin = AdminClient(conf)
    admin.create_topics([NewTopic(topic, 1, 1)])[topic].result(WAIT_SECONDS)


def settings(cluster, **overrides: str) -> dict[str, str]:
    """Return the superuser's client configuration with overrides."""
    lines = Path(cluster.info["client"]).read_text().splitlines()
    defaults = dict(line.split("=", 1) for line in lines)
    changed = {key.replace("_", "."): value for key, value in overrides.items()}
    return {"bootstrap.servers": cluster.bootstrap, **defaults, **changed}


def as_ann(cluster, **overrides: str) -> dict[str, str]:
    return settings(cluster, **{"sasl_username": "ann", "sasl_password": PASSWORD, **overrides})


def deliver(conf: dict[str, str], topic: str = TOPIC) -> KafkaError | None:
    """Produce one record and return its delivery error, if any."""
    outcome: list[KafkaError | None] = []
    producer = Producer({**conf, "message.timeout.ms": 50_000})
    producer.produce(topic, b"v", on_delivery=lambda error, _: outcome.append(error))
    assert producer.flush(WAIT_SECONDS) == 0
    return outcome[0]


def java_client_config(
    cluster: DevCluster, file: Path, mechanism: str, options: str = "", *settings: str
) -> str:
    """Write a Java client config file with the given SASL settings and return its path."""
    lines = Path(cluster.info["client_java"]).read_text().splitlines()
    non_sasl = [line for line in lines if not line.startswith("sasl.")]
    module = JAVA_MODULES.get(mechanism, "scram.Scram")
    jaas = f"org.apache.kafka.common.security.{module}LoginModule required {options};"
    sasl = [f"sasl.mechanism={mechanism}", f"sasl.jaas.config={jaas}"]
    file.write_text("\n".join([*non_sasl, *sasl, *settings]))
    return str(file)
