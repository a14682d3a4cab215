"""The admin API of real nodes: a single node for fuzzing, three for the other tests."""

from __future__ import annotations

import re
import time
from pathlib import Path
from typing import TYPE_CHECKING

import httpx
import pytest
import schemathesis
from confluent_kafka import Consumer, TopicPartition
from hypothesis import given, settings
from prometheus_client.parser import text_string_to_metric_families

from support.clients.rawkafka import RawConnection
from support.clients.records import produce
from support.inputs.fuzzing import excluded_checks
from support.inputs.seed import cases
from support.nodes.devcluster import DevCluster
from support.nodes.transforms import Commands

if TYPE_CHECKING:
    from collections.abc import Iterator

SETTLE_SECONDS = 60
# Generated requests per operation.
EXAMPLES = cases(sample=4, search=100)
# The node would connect to the generated addresses, or write to the generated paths.
CONNECTING = {
    "POST /v1/links",
    "POST /v1/links/{name}/failback",
    "PUT /v1/storage",
    "GET /v1/storage/history",
    "POST /v1/storage/verify",
    "POST /v1/storage/restore",
}


@pytest.fixture(scope="module")
def single_node(tmp_path_factory) -> Iterator[str]:
    """Return the admin URL of a single-node cluster that the fuzzer may modify."""
    cluster = DevCluster.up(tmp_path_factory.mktemp("lone"), 1)
    yield f"http://{cluster.node(0)['admin']}"
    cluster.down()
    assert not cluster.unexpected_log_lines()


@pytest.mark.node
@pytest.mark.random
def test_node_conforms_to_its_openapi_schema(single_node):
    schema = schemathesis.openapi.from_url(f"{single_node}/openapi.json", timeout=SETTLE_SECONDS)
    operations = [parsed.ok() for parsed in schema.get_all_operations()]
    assert len(operations) > 10
    for operation in operations:
        if operation.label in CONNECTING:
            continue

        @given(operation.as_strategy())
        @settings(max_examples=EXAMPLES)
        def conforms(case: schemathesis.Case) -> None:
            case.call_and_validate(excluded_checks=excluded_checks(case), timeout=60)

        conforms()


@pytest.fixture
def clients(dev_cluster) -> Iterator[dict[int, httpx.Client]]:
    nodes = {
        node["id"]: httpx.Client(base_url=f"http://{node['admin']}", timeout=30)
        for node in dev_cluster.info["nodes"]
    }
    yield nodes
    for client in nodes.values():
        client.close()


def eventually(check) -> None:
    """Retry `check` until it passes; raise its last AssertionError on timeout."""
    deadline = time.monotonic() + SETTLE_SECONDS
    while True:
        try:
            check()
        except AssertionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)
        else:
            return


def test_all_nodes_report_the_same_cluster(clients):
    uuids = {c.get("/v1/cluster/uuid").json()["cluster_uuid"] for c in clients.values()}
    assert len(uuids) == 1
    for client in clients.values():
        assert client.get("/v1/status/ready").json() == {"status": "ready"}
        brokers = client.get("/v1/brokers").json()
        assert [b["node_id"] for b in brokers] == sorted(clients)
        assert all(b["is_alive"] and b["config_hash"] and b["started_at"] for b in brokers)


def test_topic_reports_leaders_and_replicas(clients, make_topic):
    topic = make_topic(partitions=6, replicas=3, min_insync_replicas="2")

    def all_have_leaders() -> None:
        for client in clients.values():
            partitions = client.get(f"/v1/partitions/kafka/{topic}").json()
            assert [p["partition_id"] for p in partitions] == list(range(6))
            for p in partitions:
                assert p["leader_id"] in p["replicas"]
                assert sorted(p["in_sync"]) == [0, 1, 2]
                assert not p["under_replicated"]

    eventually(all_have_leaders)
    detail = clients[0].get(f"/v1/topics/{topic}").json()
    configs = {c["name"]: (c["value"], c["source"]) for c in detail["configs"]}
    assert configs["min.insync.replicas"] == ("2", "topic")
    assert configs["retention.ms"][1] in {"default", "cluster"}
    hosted = [r for r in clients[1].get("/v1/replicas").json() if r["topic"] == topic]
    assert len(hosted) == 6


def test_leadership_transfers_to_the_target(clients, make_topic):
    topic = make_topic(partitions=1, replicas=3)
    path = f"/v1/partitions/kafka/{topic}/0"
    leader = clients[0].get(path).json()["leader_id"]
    target = (leader + 1) % 3
    # Any node can serve the request.
    bystander = clients[(leader + 2) % 3]

    def transferred() -> None:
        response = bystander.post(f"{path}/transfer_leadership", params={"target": target})
        assert response.status_code == 200, response.text
        assert bystander.get(path).json()["leader_id"] == target

    eventually(transferred)
    rejected = bystander.post(f"{path}/transfer_leadership", params={"target": 9})
    assert rejected.status_code == 404


def test_maintenance_mode_drains_leadership(clients, make_topic):
    make_topic(partitions=9, replicas=3)
    node, other = 1, 2

    def safe() -> None:
        probe = clients[0].get(f"/v1/brokers/{node}/restart_probe").json()
        assert not probe["risks"]["unavailable"], probe
        assert probe["in_sync_percent"] == 100

    eventually(safe)

    def caught_up() -> None:
        response = clients[node].get("/v1/status/caught_up")
        assert (response.status_code, response.json()) == (200, {"status": "caught_up"})

    eventually(caught_up)
    assert clients[node].get("/v1/status/live").json() == {"status": "live"}
    assert clients[0].put(f"/v1/brokers/{node}/maintenance").status_code == 204
    try:
        second = clients[0].put(f"/v1/brokers/{other}/maintenance")
        assert second.status_code == 409
        assert f"node {node}" in second.json()["message"]

        def drained() -> None:
            probe = clients[other].get(f"/v1/brokers/{node}/restart_probe").json()
            assert probe["leaders"] == 0, probe

        eventually(drained)
        health = clients[other].get("/v1/cluster/health_overview").json()
        assert health["nodes_in_maintenance"] == [node]
    finally:
        assert clients[0].delete(f"/v1/brokers/{node}/maintenance").status_code == 204


def test_cluster_properties_reach_all_nodes(clients):
    for value in ("3", "1"):
        response = clients[0].put("/v1/cluster_config", json={"upsert": {"num.partitions": value}})
        assert response.status_code == 200, response.text
        version = response.json()["config_version"]
        assert version > 0

        def propagated(expected: str = value) -> None:
            for client in clients.values():
                assert client.get("/v1/cluster_config").json()["num.partitions"] == expected

        eventually(propagated)
    bad = clients[1].put("/v1/cluster_config", json={"upsert": {"num.partitons": "3"}})
    assert bad.status_code == 400
    assert "did you mean num.partitions?" in bad.json()["message"]


SAMPLE = re.compile(r"^([a-zA-Z_:][a-zA-Z0-9_:]*)(\{[^}]*\})? ([-+0-9.eE]+|NaN|[+-]Inf)$")
METRICS_PAGE = Path(__file__).parents[2] / "docs" / "operate" / "metrics.md"
# Zero unless there is a fault, a share group or a telemetry subscription. Other tests cover these.
ZERO_WITHOUT_FAULTS = {
    "headrace_task_failures_total",
    "headrace_cache_losses_total",
    "headrace_consumer_group_lag_unknown_partitions",
    "headrace_damage_actions_total",
    "headrace_failed_journals",
    "headrace_fenced_replicas_total",
    "headrace_kafka_client_telemetry_bytes_total",
    "headrace_kafka_refused_logins_total",
    "headrace_kafka_share_dead_letters_total",
    "headrace_kafka_share_discarded_records_total",
    "headrace_share_group_lag_records",
    "headrace_share_group_waiting_records",
    "headrace_kafka_throttled_seconds_total",
    "headrace_background_io_bytes_total",
    "headrace_rpc_dropped_bytes_total",
    "headrace_rpc_dropped_frames_total",
    "headrace_under_replicated_partitions",
    "headrace_leaderless_partitions",
    "headrace_moving_partitions",
    "headrace_nodes_with_wrong_clock",
    "headrace_partitions_with_differing_replicas",
    "headrace_replicas_with_lost_offsets",
    "headrace_transform_lag",
    "headrace_transform_worker_deaths_total",
}
# Present only while a user holds or awaits response memory, a listener uses TLS, or the cluster
# has a link or an offline partition.
CONDITIONAL = {
    "headrace_kafka_answer_bytes",
    "headrace_kafka_waiting_fetches",
    "headrace_kafka_certificate_expiry_timestamp_seconds",
    "headrace_connect_certificate_expiry_timestamp_seconds",
    "headrace_connect_failed_tasks",
    "headrace_connect_offset_age_seconds",
    "headrace_connect_restarts_total",
    "headrace_connect_running_tasks",
    "headrace_connect_up",
    "headrace_connect_worker_up",
    "headrace_link_failing_groups",
    "headrace_link_failing_partitions",
    "headrace_link_forwarded_bytes_total",
    "headrace_link_lag_records",
    "headrace_link_lag_seconds",
    "headrace_link_mirrored_bytes_total",
    "headrace_link_sync_errors",
    "headrace_offline_partition",
}


def check_histograms(text: str) -> None:
    """Prometheus computes no quantile unless a `+Inf` bucket holds all observations."""
    for family in text_string_to_metric_families(text):
        if family.type == "histogram":
            counts = [s.value for s in family.samples if s.name.endswith("_count")]
            unbounded = [s.value for s in family.samples if s.labels.get("le") == "+Inf"]
            assert unbounded == counts, family.name


def samples(client: httpx.Client) -> dict[str, float]:
    """Return the sum of each metric's samples; for a histogram, its count."""
    totals: dict[str, float] = {}
    families: set[str] = set()
    for line in client.get("/metrics").text.splitlines():
        if line.startswith("# TYPE "):
            name = line.split(" ")[2]
            assert name not in families, f"{name} is described twice"
            families.add(name)
            totals.setdefault(name, 0)
        elif not line.startswith("#"):
            sample = SAMPLE.match(line)
            assert sample, line
            name = sample[1].removesuffix("_count")
            if name in families:
                totals[name] += float(sample[3])
    return totals


def test_every_metric_is_documented_and_updated(clients, dev_cluster, make_topic, tmp_path):
    # The page also lists the monitoring role's variables. tests/storage and tests/tables cover the
    # metrics of a bucket and of tables.
    name = r"`((?:headrace(?!_monitoring|_storage|_table)|process)_\w+)`"
    documented = set(re.findall(name, METRICS_PAGE.read_text()))
    topic = make_topic(3)
    transform = Commands(dev_cluster, tmp_path)
    transform.deploy("counted", "def transform(record): ...", "-i", topic, "-o", make_topic())
    with RawConnection(dev_cluster.bootstrap.split(",")[0]) as broker:
        assert broker.leader_of("no-such-topic") is None
        # An unknown API key.
        broker.send(broker.frame(9999, 0, b""))
        assert broker.is_closed_by_broker()
    registry = dev_cluster.info["nodes"][0]["registry"]
    schema = {"schema": '"string"'}
    httpx.post(f"{registry}/subjects/{topic}/versions", json=schema, timeout=60).raise_for_status()
    proxy = dev_cluster.info["nodes"][0]["proxy"]
    records = {"records": [{"value": "QQ=="}, {"value": "no base64"}]}
    httpx.post(f"{proxy}/topics/{topic}", json=records, timeout=60).raise_for_status()
    httpx.post(f"{proxy}/consumers/metrics", timeout=60).raise_for_status()
    consumer = Consumer({"bootstrap.servers": dev_cluster.bootstrap, "group.id": "behind"})
    consumer.commit(offsets=[TopicPartition(topic, 0, 0)], asynchronous=False)
    consumer.close()
    exported: set[str] = set()
    nonzero: set[str] = set()

    def all_updated() -> None:
        produce(dev_cluster.bootstrap, topic, [b"x" * 100_000] * 50)
        leader = clients[0].get(f"/v1/partitions/kafka/{topic}/0").json()["leader_id"]
        target = {"target": (leader + 1) % 3}
        clients[0].post(f"/v1/partitions/kafka/{topic}/0/transfer_leadership", params=target)
        for client in clients.values():
            totals = samples(client)
            exported.update(totals)
            nonzero.update(name for name, value in totals.items() if value > 0)
        assert exported | CONDITIONAL == documented
        pushed = {name for name in documented if name.startswith("headrace_client_")}
        assert documented - nonzero <= ZERO_WITHOUT_FAULTS | CONDITIONAL | pushed

    with httpx.stream("GET", f"{proxy}/events?topic={topic}", timeout=60):
        eventually(all_updated)
    for client in clients.values():
        check_histograms(client.get("/metrics").text)
    transform("delete", "counted", "--yes")
