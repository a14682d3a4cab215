"""IPv6-only clusters and dual-stack listeners."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest
import yaml
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from support.clients.records import eventually
from support.nodes.devcluster import ROOT
from support.nodes.freeport import free_port
from support.nodes.nodeprocess import is_healthy

pytestmark = pytest.mark.node

LOOPBACK = "::1"
SERVICES = ("rpc_server", "admin", "schema_registry", "http_proxy")


@pytest.fixture
def nodes(tmp_path):
    """Start three nodes and yield their settings."""
    ports = [{name: free_port() for name in (*SERVICES, "kafka")} for _ in range(3)]
    seeds = [{"host": LOOPBACK, "port": node_ports["rpc_server"]} for node_ports in ports]
    env = {**os.environ, "PYTHONPATH": str(ROOT / "broker")}
    node_settings = []
    with ExitStack() as running:
        for number, node_ports in enumerate(ports):
            settings = {
                "data_directory": str(tmp_path / f"data{number}"),
                "developer_mode": True,
                "seed_servers": seeds,
                "kafka_api": [
                    {"name": "internal", "address": LOOPBACK, "port": node_ports["kafka"]}
                ],
                **{name: {"address": LOOPBACK, "port": node_ports[name]} for name in SERVICES},
            }
            (tmp_path / f"data{number}").mkdir()
            config = Path(tmp_path / f"{number}.yaml")
            config.write_text(yaml.safe_dump({"headrace": settings}))
            command = [sys.executable, "-m", "headrace", "start", "--config", str(config)]
            with (tmp_path / f"{number}.log").open("w") as log:
                process = running.enter_context(subprocess.Popen(command, env=env, stderr=log))
            running.callback(process.kill)
            node_settings.append(settings)
        yield node_settings


def url(node: dict, service: str) -> str:
    return f"[{LOOPBACK}]:{node[service]['port']}"


def test_cluster_serves_clients_over_ipv6(nodes):
    deadline = time.monotonic() + 120
    while not all(is_healthy(url(node, "admin")) for node in nodes):
        assert time.monotonic() < deadline
        time.sleep(0.5)
    bootstrap = f"[{LOOPBACK}]:{nodes[0]['kafka_api'][0]['port']}"
    client = {"bootstrap.servers": bootstrap}
    admin = AdminClient(client)
    admin.create_topics([NewTopic("six", 3, 3)])["six"].result()
    producer = Producer(client)
    for partition in range(3):
        producer.produce("six", str(partition), partition=partition)
    assert producer.flush(60) == 0
    consumer = Consumer({**client, "group.id": "g", "auto.offset.reset": "earliest"})
    consumer.subscribe(["six"])
    read = {message.value() for message in consumer.consume(3, 60)}
    consumer.close()
    assert read == {b"0", b"1", b"2"}
    assert httpx.get(f"http://{url(nodes[1], 'schema_registry')}/subjects", timeout=60).json() == []
    assert "six" in httpx.get(f"http://{url(nodes[2], 'http_proxy')}/topics", timeout=60).json()


def test_dual_stack_listener_reports_ipv4_client_addresses(tmp_path):
    ports = {name: free_port() for name in ("kafka", "rpc", "admin")}
    settings = {
        "data_directory": str(tmp_path / "data"),
        "developer_mode": True,
        "rpc_server": {"address": "127.0.0.1", "port": ports["rpc"]},
        "admin": {"address": "127.0.0.1", "port": ports["admin"]},
        "kafka_api": [{"address": "any", "port": ports["kafka"]}],
        "advertised_kafka_api": [{"address": "127.0.0.1", "port": ports["kafka"]}],
    }
    (tmp_path / "headrace.yaml").write_text(yaml.safe_dump({"headrace": settings}))
    command = [sys.executable, "-m", "headrace", "start", "-c", str(tmp_path / "headrace.yaml")]
    env = {**os.environ, "PYTHONPATH": str(ROOT / "broker")}
    with (
        (tmp_path / "log").open("w") as log,
        subprocess.Popen(command, env=env, stderr=log) as node,
    ):
        try:
            eventually(lambda: is_healthy(f"127.0.0.1:{ports['admin']}"), "the node is healthy", 60)
            admin = AdminClient({"bootstrap.servers": f"127.0.0.1:{ports['kafka']}"})
            admin.create_topics([NewTopic("four", 1, 1)])["four"].result()
            consumer = Consumer(
                {"bootstrap.servers": f"127.0.0.1:{ports['kafka']}", "group.id": "g"}
            )
            consumer.subscribe(["four"])
            eventually(lambda: consumer.poll(0.1) or consumer.assignment(), "an assignment", 60)
            group = admin.describe_consumer_groups(["g"])["g"].result()
            assert [member.host for member in group.members] == ["/127.0.0.1"]
            consumer.close()
        finally:
            node.terminate()
