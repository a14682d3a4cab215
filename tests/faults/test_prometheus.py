"""A real Prometheus watches a rolling restart, a reassignment and the loss of a node."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import re
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import httpx
import pytest
from confluent_kafka import Producer

from support.clients.javatools import cache_dir
from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.devcluster import ROOT, DevCluster, has_exited
from support.nodes.freeport import free_port
from support.nodes.grouplag import begin_transaction, cli, commit, fill, get
from support.nodes.linking import Link, Side
from support.nodes.transforms import Commands

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.long

FILES = ROOT / "roles/headrace_monitoring/files"
SCRAPE_S = 2
RECORDS_PER_S = 120
LAG = "headrace_consumer_group_lag"
# These depend on the test machine's disk.
DISK_ALERTS = {"HeadraceDiskSlow", "HeadraceDiskFillsUp", "HeadraceDiskNearlyFull"}


class Prometheus:
    def __init__(self, client: httpx.Client) -> None:
        self._client = client
        # The start and end of each phase, in Unix seconds.
        self.phases: dict[str, tuple[float, float]] = {}

    def api(self, path: str, **params):
        return self._client.get(f"/api/v1/{path}", params=params).raise_for_status().json()["data"]

    def values(self, query: str, **params) -> list[float]:
        return [float(s["value"][1]) for s in self.api("query", query=query, **params)["result"]]

    def wait_for(self, query: str) -> None:
        def holds():
            with contextlib.suppress(httpx.HTTPError):
                return self.values(query)

        eventually(holds, query, 120, interval=1)

    def series(self, query: str, *phases: str) -> list[dict]:
        times = [at for phase in phases or self.phases for at in self.phases[phase]]
        return self.api("query_range", query=query, start=min(times), end=max(times), step=1)[
            "result"
        ]

    def seen(self, query: str, *phases: str) -> set[float]:
        return {float(value) for s in self.series(query, *phases) for _, value in s["values"]}

    def wait_for_scrapes(self) -> None:
        self.wait_for(f"min(timestamp(up)) > {time.time() + SCRAPE_S}")

    @contextlib.contextmanager
    def phase(self, name: str):
        start = time.time()
        self.wait_for_scrapes()
        yield
        self.wait_for_scrapes()
        self.phases[name] = (start, time.time())


@contextlib.contextmanager
def run_prometheus(cluster: DevCluster, folder: Path):
    targets = [
        {"targets": [node["admin"].removeprefix("http://")], "labels": {"host": f"n{node['id']}"}}
        for node in cluster.info["nodes"]
    ]
    config = {
        "global": {"scrape_interval": f"{SCRAPE_S}s", "evaluation_interval": f"{SCRAPE_S}s"},
        "rule_files": [str(FILES / "alerts.yml")],
        "scrape_configs": [{"job_name": "headrace", "static_configs": targets}],
    }
    (folder / "prometheus.yml").write_text(json.dumps(config))
    address = f"127.0.0.1:{free_port()}"
    command = [
        cache_dir() / "prometheus/usr/bin/prometheus",
        f"--config.file={folder}/prometheus.yml",
        f"--storage.tsdb.path={folder}/tsdb",
        f"--web.listen-address={address}",
        "--log.level=warn",
    ]
    with (
        subprocess.Popen(command) as process,
        httpx.Client(base_url=f"http://{address}", timeout=WAIT_SECONDS) as client,
    ):
        try:
            yield Prometheus(client)
        finally:
            process.terminate()


@contextlib.contextmanager
def steady_load(bootstrap: str, delivered: list):
    stop = threading.Event()

    def produce() -> None:
        producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
        while not stop.wait(0.1):
            for index in range(RECORDS_PER_S // 10):
                producer.produce(
                    "events",
                    b"x",
                    partition=index % 6,
                    on_delivery=lambda e, _: delivered.append(e),
                )
            producer.poll(0)
        assert producer.flush(WAIT_SECONDS) == 0

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(produce)
        try:
            yield
        finally:
            stop.set()
        future.result()


def health(cluster: DevCluster) -> dict:
    return get(cluster.node(0)["admin"], "/v1/cluster/health_overview").json()


def prepare(cluster: DevCluster, folder: Path) -> None:
    """Create a transform, a stalled group, and a group that has read all but a marker."""
    bootstrap = cluster.bootstrap
    cli("topic", "create", "events", "-p", 6, "-b", bootstrap)
    cli("topic", "create", "old", "output", "-p", 3, "-b", bootstrap)
    writer = begin_transaction(bootstrap, "writer")
    fill(writer, "old", 10, 10, 10, timestamp=int((time.time() - 7200) * 1000))
    writer.commit_transaction(WAIT_SECONDS)
    commit(bootstrap, "finished", "old", 10, 10, 10)
    commit(bootstrap, "stalled", "old", 1, 1, 1)
    code = "def transform(record): ..."
    Commands(cluster, folder).deploy("drop", code, "-i", "events", "-o", "output")


def restart(cluster: DevCluster, prometheus: Prometheus, node_id: int) -> None:
    admin, pid = ("-a", cluster.node((node_id + 1) % 3)["admin"]), cluster.node(node_id)["pid"]
    cli("cluster", "maintenance", node_id, *admin)
    prometheus.wait_for(f'headrace_leaders{{host="n{node_id}"}} == 0')
    os.kill(pid, signal.SIGTERM)
    eventually(lambda: has_exited(pid), "the node to stop")
    cluster.restart_stopped()
    cli("cluster", "maintenance", node_id, "--exit", *admin)
    eventually(lambda: health(cluster)["is_healthy"], "a healthy cluster", interval=1)
    prometheus.wait_for(f'headrace_leaders{{host="n{node_id}"}} > 0')


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("cluster"), 3)
    yield cluster
    cluster.down()


@pytest.fixture(scope="module")
def link(cluster, tmp_path_factory):
    """Return an idle link from another cluster."""
    source = DevCluster.up(tmp_path_factory.mktemp("source"), 1)
    try:
        link = Link("mirror", Side(source.bootstrap), cluster)
        topic = link.topic()
        link.source.send(topic, 5)
        link.create()
        link.wait_for_end(topic, 5)
        yield link
    finally:
        source.down()


@pytest.fixture(scope="module")
def delivered():
    """Return the delivery results of each phase."""
    return {"roll": [], "reassignment": [], "loss": []}


@pytest.fixture(scope="module")
def prometheus(cluster, link, delivered, tmp_path_factory):
    folder, admin = tmp_path_factory.mktemp("prometheus"), ("-a", cluster.node(0)["admin"])
    prepare(cluster, folder)
    with run_prometheus(cluster, folder) as prometheus:
        prometheus.wait_for(f'count({LAG}_records{{topic="old"}}) == 2')
        prometheus.wait_for('ALERTS{group="stalled"}')
        prometheus.wait_for(f'headrace_link_lag_records{{link="{link.name}"}} == 0')
        with prometheus.phase("roll"), steady_load(cluster.bootstrap, delivered["roll"]):
            for node_id in range(3):
                restart(cluster, prometheus, node_id)
        load = steady_load(cluster.bootstrap, delivered["reassignment"])
        with prometheus.phase("reassignment"), load:
            for replicas in ("1,2", "0,1,2"):
                for partition in range(6):
                    cli("cluster", "reassign", "events", partition, replicas, *admin)
                cli("cluster", "reassignments", "--watch", *admin)
                prometheus.wait_for_scrapes()
        cli("topic", "create", "single", "-p", 3, "-r", 1, "-b", cluster.bootstrap)
        commit(cluster.bootstrap, "finished", "single", 0, 0, 0)
        with prometheus.phase("loss"), steady_load(cluster.bootstrap, delivered["loss"]):
            cluster.kill(2)
            prometheus.wait_for('ALERTS{alertname="HeadraceNodeDown",alertstate="firing"}')
        yield prometheus


@pytest.mark.parametrize("phase", ["roll", "reassignment", "loss"])
def test_increase_matches_the_records_produced(prometheus, delivered, phase):
    start, end = prometheus.phases[phase]
    counter = 'headrace_topic_records_total{topic="events"}'
    # PromQL's `increase` extrapolates to the ends of the range, which adds up to two scrapes.
    samples = prometheus.api("query", query=f"{counter}[{round(end - start)}s]", time=end)
    increase = sum(
        after - before if after >= before else after
        for series in samples["result"]
        for before, after in itertools.pairwise(float(value) for _, value in series["values"])
    )
    assert set(delivered[phase]) == {None}
    assert increase == pytest.approx(len(delivered[phase]), abs=RECORDS_PER_S * SCRAPE_S)


def test_counters_fall_only_at_a_restart(prometheus):
    def samples(selector: str) -> list[dict]:
        return prometheus.api("query", query=f"{selector}[1h]")["result"]

    starts = {s["metric"]["host"]: dict(s["values"]) for s in samples("process_start_time_seconds")}
    counters = samples('{__name__=~".+_(total|count|sum|bucket)"}')
    assert "headrace_transform_processor_seconds_total" in {
        s["metric"]["__name__"] for s in counters
    }
    for series in counters:
        highest: dict[str, float] = {}
        for at, value in series["values"]:
            if process := starts[series["metric"]["host"]].get(at):
                assert float(value) >= highest.get(process, 0), series["metric"]
                highest[process] = float(value)


def test_no_metric_is_negative(prometheus):
    assert prometheus.series('{__name__=~"(headrace|process)_.+"} < 0') == []


def test_polling_for_an_unused_schema_registry_is_not_an_error(prometheus):
    errors = 'headrace_kafka_errors_total{api="Metadata",error="UNKNOWN_TOPIC_OR_PARTITION"}'
    assert len(prometheus.seen(f"sum({errors}) or vector(0)", "reassignment")) == 1


def test_lag_is_steady(prometheus):
    assert prometheus.seen(f'{{__name__=~"{LAG}_(records|seconds)",group="finished"}}') == {0}
    complete = f"and {LAG}_unknown_partitions == 0"
    assert prometheus.seen(f'{LAG}_records{{group="stalled"}} {complete}') == {27}
    assert min(prometheus.seen(f'{LAG}_seconds{{group="stalled"}}')) > 7200
    alerts = 'ALERTS_FOR_STATE{alertname="HeadraceConsumersBehind"}'
    assert [s["metric"]["group"] for s in prometheus.series(alerts)] == ["stalled"]
    assert len(prometheus.seen(alerts)) == 1, "the alert's timer never restarts"


def test_alerts(prometheus):
    def names(selector: str, *phases: str) -> set[str]:
        return {
            s["metric"]["alertname"] for s in prometheus.series(selector, *phases)
        } - DISK_ALERTS

    rules = [rule for group in prometheus.api("rules")["groups"] for rule in group["rules"]]
    assert {rule["health"] for rule in rules} == {"ok"}
    assert names('ALERTS{alertstate="firing"}', "roll", "reassignment") == set()
    active = {alert["labels"]["alertname"] for alert in prometheus.api("alerts")["alerts"]}
    assert active - DISK_ALERTS == {
        "HeadraceConsumersBehind",
        "HeadraceNodeDown",
        "HeadracePartitionsUnderReplicated",
        "HeadracePartitionsWithoutLeader",
    }


def test_dashboard_agrees_with_the_health_overview(prometheus, cluster):
    # Grafana's variables are empty if the targets have no cluster labels.
    panels = json.loads(re.sub(r"\$\w+", "", (FILES / "dashboard.json").read_text()))["panels"]
    queries = {
        panel["title"]: panel["targets"][0]["expr"] for panel in panels if "targets" in panel
    }
    # This cluster has no bucket.
    queries = {title: query for title, query in queries.items() if "headrace_storage_" not in query}
    for title, query in queries.items():
        for phase in prometheus.phases:
            values = [value for value in prometheus.seen(query, phase) if value >= 0]
            assert values, f"{title} is empty during the {phase}"
    overview = health(cluster)
    offline, partitions = overview["leaderless_count"], overview["partitions"]
    assert overview["under_replicated_count"] == partitions - 3, "all but the topic single"
    assert prometheus.values(queries["Under-replicated partitions"]) == [partitions - 3]
    assert prometheus.values(queries["Offline partitions"]) == [offline] == [1]
    assert prometheus.values(queries["Nodes down"]) == [1]
    assert prometheus.values("sum(headrace_leaders)") == [partitions - offline]
    assert prometheus.seen(queries["Offline partitions"], "roll", "reassignment") == {0}
    assert prometheus.seen(queries["Link lag (records)"]) == {0}
    lines = prometheus.series(queries["Consumer lag (records)"])
    assert [line["metric"]["group"] for line in lines].count("stalled") == 1


def test_series_of_a_deleted_topic_disappear(prometheus, cluster):
    series = '{topic="old",job="headrace"}'
    assert prometheus.values(series)
    cli("topic", "delete", "old", "-b", cluster.node(0)["kafka"])
    prometheus.wait_for(f"absent({series})")
