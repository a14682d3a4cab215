"""`headrace migrate check` against Headrace."""

from __future__ import annotations

import json
import socket
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from support.clients.records import WAIT_SECONDS, eventually, produce
from support.inputs.savedas import VARIANTS
from support.nodes.devcluster import headrace
from support.nodes.migratecheck import by_code, check, error, report
from support.nodes.securedcluster import PASSWORD, as_ann, secured_cluster, settings

pytestmark = pytest.mark.node


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("secured") / "cluster") as cluster:
        address = cluster.node(0)["admin"]
        headrace("quota", "set", "user:ann", "producer_byte_rate=1MiB", "--admin", address)
        yield cluster


def test_java_and_librdkafka_files_give_the_same_report(secured, tmp_path):
    expected = report("--client-config", secured.info["client"])
    assert (expected["result"], expected["compatible"]["quotas"]) == ("ready", 1)
    assert "Recreate 2 SCRAM users" in json.dumps(expected["warnings"])
    defaults = {default["key"]: default["source"] for default in expected["defaults"]}
    assert (defaults["authorization"], defaults["super.users"]) == (["on"], [None])
    credentials = settings(secured)
    assert credentials["sasl.password"] not in json.dumps(expected)
    assert f"User:{credentials['sasl.username']}" not in json.dumps(expected)
    java = Path(secured.info["client_java"]).read_text().replace(" password=", " \\\n  password=")
    java = java.replace("bootstrap.servers=", "bootstrap.servers=\\\n  ")
    for variant in ("byte order mark", "CRLF", "PowerShell"):
        (tmp_path / "f").write_bytes(VARIANTS[variant](java))
        assert report("--client-config", tmp_path / "f") | {"data": 0} == expected | {"data": 0}


def test_user_without_permissions_gets_no_clean_result(secured, tmp_path):
    (tmp_path / "f").write_text("".join(f"{k}={v}\n" for k, v in as_ann(secured).items()))
    status, text = check("--client-config", tmp_path / "f")
    assert status == 4
    assert "Result: incomplete" in text
    assert "grant Describe on the cluster" in text
    assert "The size and the copy time are unknown." in text
    assert "Compatible" not in text
    assert PASSWORD not in text


def test_own_credentials_are_not_sent_to_the_source(secured):
    """The fixture sets HEADRACE_CLIENT_CONFIG to a file that would log in."""
    assert "TLS" in error("--from", secured.bootstrap)


def test_replicas_count_once(start_cluster):
    cluster = start_cluster(3)
    client = AdminClient({"bootstrap.servers": cluster.bootstrap})
    topics = [NewTopic("three", 1, 3), NewTopic("two", 1, 2)]
    for future in client.create_topics(topics).values():
        future.result(WAIT_SECONDS)
    produce(cluster.bootstrap, "three", [b"x" * 100_000])
    produce(cluster.bootstrap, "two", [b"x"])

    def complete_report():
        result = report("--from", cluster.bootstrap)
        return result["result"] == "ready" and result["data"]["records"] == 2 and result

    result = eventually(complete_report, "every broker knows the leaders")
    assert 100_000 < result["data"]["bytes"] < 200_000
    assert result["data"]["replicated_bytes"] > 300_000
    assert by_code(result["warnings"]) == {"replication_factor_2": ["two"]}
    assert "default.replication.factor" not in [default["key"] for default in result["defaults"]]


def test_unreachable_advertised_address_is_named(start_cluster):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        port = unused.getsockname()[1]
        listener = f"[{{name: internal, address: 127.0.0.1, port: {port}}}]"
        cluster = start_cluster(1, f"headrace.advertised_kafka_api={listener}")
        result = report("--from", f"127.0.0.1:{port},{cluster.bootstrap}")
    assert result["result"] == "incomplete"
    broker = [f"broker 0 at 127.0.0.1:{port}"]
    gap = {"section": "sizes", "reason": "connection refused", "resources": broker}
    assert gap in result["not_checked"]
