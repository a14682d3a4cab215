"""Securing a running cluster under load. The tests run in file order."""

from __future__ import annotations

import json
import subprocess
import time
from pathlib import Path

import pytest
import steadyload
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(2400)]
PRIVATE = Path(__file__).parents[2] / "inventories/e2e/private"
TOPIC = "secured"
# Low enough that the bounded load outlasts the playbook timeout.
RATE = 100
OPEN = "--extra-vars=headrace_security=false"
CLOSED = "headrace_open_ports=false"


def client(**changes: str) -> dict[str, str]:
    """Return the generated librdkafka configuration with `changes` applied."""
    lines = (PRIVATE / "client.properties").read_text().splitlines()
    properties = dict(line.split("=", 1) for line in lines if not line.startswith("#"))
    return properties | {key.replace("_", "."): value for key, value in changes.items()}


def setting(hosts, key: str) -> set[str]:
    return {hosts.run(name, f"headrace config get headrace.{key}").strip() for name in hosts.names}


def serials(hosts) -> list[str]:
    """Return the serial numbers of the certificates that the brokers present."""
    numbers = []
    for node in hosts.cluster["nodes"]:
        address = node["kafka"].rpartition(":")[0]
        command = f"openssl s_client -connect {address}:9093 </dev/null 2>/dev/null"
        command += " | openssl x509 -noout -serial"
        numbers.append(subprocess.check_output(["bash", "-c", command], text=True, timeout=30))
    return numbers


def test_tls_cannot_be_disabled_in_one_step(hosts):
    hosts.play("site.yml").must_pass()
    run = hosts.play("site.yml", OPEN).must_fail()
    assert "rpc_tls is required and would become off" in run.one_line


def test_securing_a_cluster_causes_no_produce_errors(hosts):
    removal = "--extra-vars=headrace_remove_confirm=e2e headrace_remove_data=true"
    hosts.play("remove.yml", removal).must_pass()
    hosts.play("site.yml", OPEN).must_pass()
    hosts.wait_healthy()
    assert setting(hosts, "rpc_tls") == {"off"}
    steadyload.make_topic(hosts.bootstrap, TOPIC, 6)
    hosts.wait_healthy()
    with steadyload.SteadyLoad(hosts.bootstrap, TOPIC, RATE) as load:
        load.wait_for(RATE)
        hosts.play("secure.yml").must_pass()
        load.wait_for(RATE)
    assert setting(hosts, "rpc_tls") == {"required"}
    load.check()
    assert hosts.play("site.yml").must_pass().changed == dict.fromkeys(hosts.names, 0)


def test_superuser_credentials_work_locally_and_on_the_nodes(hosts):
    topics = AdminClient(client()).list_topics(timeout=30).topics
    assert TOPIC in topics
    with pytest.raises(KafkaException):
        AdminClient(client(sasl_password="wrong")).list_topics(timeout=5)
    listing = json.loads(hosts.run(hosts.names[0], "headrace topic list --format json"))
    assert TOPIC in json.dumps(listing)
    assert oct((PRIVATE / "client.properties").stat().st_mode & 0o777) == "0o600"


def test_certificates_are_renewed_without_a_restart(hosts):
    started, before = hosts.started(), serials(hosts)
    producer = Producer(client())
    producer.produce(TOPIC, b"before")
    assert producer.flush(60) == 0
    names = '{"headrace_tls_names": ["{{ headrace_advertised_address }}", "renewed"]}'
    hosts.play("site.yml", "--tags=preflight,tls", f"--extra-vars={names}").must_pass()
    deadline = time.monotonic() + 60
    while set(serials(hosts)) & set(before):
        assert time.monotonic() < deadline, "the old certificates are still in use"
        time.sleep(1)
    producer.produce(TOPIC, b"after")
    assert producer.flush(60) == 0
    assert hosts.started() == started
    hosts.wait_healthy()


def test_users_are_created_and_deleted_from_the_inventory(hosts):
    ann = {"ann": {"password": "ann's: word", "rules": [f"write topic:{TOPIC}"]}}
    creation = f"--extra-vars={json.dumps({'headrace_users': ann})}"
    run = hosts.play("site.yml", "--tags=access", creation, "-vvv", "--diff").must_pass()
    assert "ann's: word" not in run.text
    errors: list[str] = []
    conf = client(sasl_username="ann", sasl_password="ann's: word")
    producer = Producer({**conf, "error_cb": lambda error: errors.append(str(error))})
    producer.produce(TOPIC, b"hers")
    assert producer.flush(60) == 0
    removal = f"--extra-vars={json.dumps({'headrace_absent_users': ['ann']})}"
    hosts.play("site.yml", "--tags=access", removal).must_pass()
    producer.produce(TOPIC, b"too late")
    deadline = time.monotonic() + 60
    while not any("Authentication failed" in message for message in errors):
        assert time.monotonic() < deadline, errors
        producer.poll(0.2)
    producer.purge()


def test_unauthenticated_ports_can_be_closed(hosts):
    hosts.play("site.yml", f"--extra-vars={CLOSED}").must_pass()
    for node in hosts.cluster["nodes"]:
        host = node["host"]
        ports = hosts.run(host, "ss --listening --tcp --numeric --no-header")
        assert ":9093 " in ports
        assert ":9092 " not in ports
        assert "healthy" in hosts.run(host, "headrace cluster health")
        assert TOPIC in hosts.run(host, "headrace topic list")
    rerun = hosts.play("site.yml", f"--extra-vars={CLOSED}").must_pass()
    assert rerun.changed == dict.fromkeys(hosts.names, 0)
