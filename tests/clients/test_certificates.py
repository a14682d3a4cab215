"""Mutual TLS authentication and principal mapping."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.devcluster import DevCluster, headrace

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.node

CA_SCRIPT = Path(__file__).parents[2] / "roles/headrace_tls/files/authority.py"
TOPIC = "hers"


def run(*command: str, text: str = "") -> str:
    completed = subprocess.run(command, input=text, capture_output=True, text=True, check=True)
    return completed.stdout


def issue_certificate(directory: Path, name: str) -> None:
    """Create NAME.key and NAME.crt, signed by the CA in `directory`."""
    key = str(directory / f"{name}.key")
    request = {
        "ca": (directory / "ca.crt").read_text(),
        "ca_key": (directory / "ca.key").read_text(),
        "request": headrace("security", "csr", "--key", key, "any.name"),
        "present": "",
        "names": [name],
        "cluster": "test",
        "days": 1,
    }
    signed = run(sys.executable, str(CA_SCRIPT), "sign", text=json.dumps(request))
    (directory / f"{name}.crt").write_text(json.loads(signed)["certificate"])


@pytest.fixture(scope="module")
def cluster(tmp_path_factory) -> Iterator[DevCluster]:
    directory = tmp_path_factory.mktemp("certificates")
    run(sys.executable, str(CA_SCRIPT), "make", str(directory), "test")
    for name in ("127.0.0.1", "Ann", "Bob", "1"):
        issue_certificate(directory, name)
    names = {"certificate": "127.0.0.1.crt", "key": "127.0.0.1.key", "ca": "ca.crt"}
    files = {key: str(directory / name) for key, name in names.items()}
    rules = ["RULE:^CN=([A-Za-z]+)$/$1/L"]
    cluster = DevCluster.up(
        directory / "cluster",
        1,
        f"headrace.tls={json.dumps({**files, 'principal_mapping_rules': rules})}",
        "headrace.kafka_api.0.security_protocol=ssl",
        "headrace.kafka_api.0.client_certificates=required",
    )
    try:
        access = directory / "access.yaml"
        access.write_text(
            f"authorization: on\nusers:\n  ann: {{rules: ['all topic:{TOPIC}', create cluster]}}\n"
        )
        headrace("security", "apply", str(access), "--admin", cluster.node(0)["admin"])
        yield cluster
        assert not cluster.unexpected_log_lines()
    finally:
        cluster.down()


def client_config(cluster: DevCluster, name: str) -> dict[str, str]:
    directory = cluster.folder.parent
    return {
        "bootstrap.servers": cluster.bootstrap,
        "security.protocol": "SSL",
        "ssl.ca.location": str(directory / "ca.crt"),
        "ssl.certificate.location": str(directory / f"{name}.crt"),
        "ssl.key.location": str(directory / f"{name}.key"),
    }


def produce_as(cluster: DevCluster, name: str) -> KafkaError | None:
    """Produce a record with the named certificate and return its delivery error, if any."""
    outcome: list[KafkaError | None] = []
    producer = Producer(client_config(cluster, name))
    producer.produce(TOPIC, b"v", on_delivery=lambda error, _: outcome.append(error))
    assert producer.flush(WAIT_SECONDS) == 0
    return outcome[0]


def test_certificate_subject_maps_to_a_principal(cluster):
    admin = AdminClient(client_config(cluster, "Ann"))
    admin.create_topics([NewTopic(TOPIC, 1, 1)])[TOPIC].result(WAIT_SECONDS)
    assert produce_as(cluster, "Ann") is None
    assert produce_as(cluster, "Bob").code() == KafkaError.TOPIC_AUTHORIZATION_FAILED


def test_subject_without_a_mapping_rule_is_rejected(cluster):
    producer = Producer(client_config(cluster, "1"))
    producer.produce(TOPIC, b"v")
    log = Path(cluster.node(0)["dir"]) / "log"
    eventually(
        lambda: "no rule in principal_mapping_rules matches CN=1" in log.read_text(), "the log line"
    )
    assert producer.flush(2) == 1, "the record is neither accepted nor denied"
    producer.purge()
