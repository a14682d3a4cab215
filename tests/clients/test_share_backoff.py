"""Retry backoff with unchanged share consumers. The simulation checks that no retry is early."""

import json

import httpx
import pytest
from confluent_kafka import Producer, ShareConsumer

from share_backoff import WORKERS, create_queue, work

from support.clients.readback import read_back, values
from support.clients.records import eventually
from support.nodes.devcluster import headrace

CLIENTS = ["librdkafka", pytest.param("java", marks=pytest.mark.integration)]


def metric(cluster, prefix):
    pages = [
        httpx.get(f"http://{node['admin']}/metrics", timeout=60) for node in cluster.info["nodes"]
    ]
    lines = [line for page in pages for line in page.text.splitlines()]
    return sum(float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(prefix))


def create_queue_with_dead_letters(cluster, name, records, backoff_ms):
    enabled = "errors.deadletterqueue.group.enable=true"
    headrace("topic", "create", f"dlq.{name}", "-c", enabled, "--brokers", cluster.bootstrap)
    settings = {
        "share.retry.backoff.ms": str(backoff_ms),
        "errors.deadletterqueue.topic.name": f"dlq.{name}",
    }
    create_queue(cluster.bootstrap, name, records, settings)


@pytest.mark.parametrize("client", CLIENTS)
def test_a_ten_second_outage_produces_no_dead_letter(dev_cluster, unique, client):
    name = unique("queue")
    create_queue_with_dead_letters(dev_cluster, name, 20_000, 1_000)
    result = WORKERS[client](dev_cluster.bootstrap, name, 20_000, 10, 0)
    assert (result.accepted, result.repeated) == (20_000, 0)
    assert not values(read_back(dev_cluster.bootstrap, f"dlq.{name}"))


def test_retries_of_large_records_share_fetches(dev_cluster, unique):
    """A fetch of 1 MiB reads only one of the failed records, which are all due at once."""
    name = unique("queue")
    create_queue(dev_cluster.bootstrap, name, 0, {"share.retry.backoff.ms": "3600000"})
    producer = Producer({"bootstrap.servers": dev_cluster.bootstrap, "batch.num.messages": 1})
    for _ in range(1_000):
        producer.produce(name, bytes(11_000))
    assert producer.flush(60) == 0
    assert work(dev_cluster.bootstrap, name, 990, 0, 100).accepted == 990
    setting = "share.retry.backoff.ms=1"
    headrace("group", "config", name, "--set", setting, "--brokers", dev_cluster.bootstrap)
    consumer = ShareConsumer({"bootstrap.servers": dev_cluster.bootstrap, "group.id": name})
    try:
        consumer.subscribe([name])
        retries = eventually(lambda: list(consumer.poll(0.2)), "the retries")
        assert [record.offset() for record in retries] == list(range(0, 1_000, 100))
    finally:
        consumer.close()


def test_without_backoff_an_outage_produces_dead_letters(start_cluster):
    cluster = start_cluster(1)
    create_queue_with_dead_letters(cluster, "jobs", 20_000, 0)
    # Every thousandth record fails before it reaches the end of the window.
    work(cluster.bootstrap, "jobs", 10_000, 0, 1_000)
    for name in ("discarded_records", "dead_letters"):
        prefix = f"headrace_kafka_share_{name}_total"
        eventually(lambda prefix=prefix: metric(cluster, prefix) >= 8, prefix)


def test_waiting_records_are_shown_outlast_their_leader_and_end_with_a_reset(start_cluster):
    cluster = start_cluster(3)
    # A leader that moves after the restart would deliver its acquired records again.
    setting = "auto.leader.rebalance.enable=false"
    headrace("cluster", "config", "--set", setting, "--admin", cluster.node(0)["admin"])
    create_queue(cluster.bootstrap, "jobs", 5_000, {"share.retry.backoff.ms": "3600000"})
    assert work(cluster.bootstrap, "jobs", 4_995, 0, 1_000).accepted == 4_995

    def group(*args):
        return headrace("group", *args, "--brokers", cluster.bootstrap)

    def waiting():
        described = json.loads(group("describe", "jobs", "--format", "json"))
        return described["total_waiting"], described["partitions"][0]["waiting"]

    assert waiting() == (5, 5)
    assert "WAITING" in group("describe", "jobs")
    series = 'headrace_share_group_waiting_records{group="jobs",topic="jobs"}'
    eventually(lambda: metric(cluster, series) == 5, series)
    page = httpx.get(f"{cluster.node(0)['console']}/groups/jobs", timeout=60).text
    assert "(5 waiting)" in page
    for node in range(3):
        cluster.kill(node)
    cluster.restart_stopped()
    assert waiting() == (5, 5)
    group("seek", "jobs", "--to", "start")
    assert waiting() == (0, 0)
    assert work(cluster.bootstrap, "jobs", 5_000, 0, 0)[:2] == (5_000, 0)


def test_every_interface_shows_the_same_lag(dev_cluster, unique):
    name, brokers = unique("queue"), ("--brokers", dev_cluster.bootstrap)
    create_queue(dev_cluster.bootstrap, name, 3_000, {"share.retry.backoff.ms": "3600000"})
    assert work(dev_cluster.bootstrap, name, 2_997, 0, 1_000).accepted == 2_997

    def page(path):
        return httpx.get(f"{dev_cluster.node(0)['console']}{path}", timeout=60).text

    def counts():
        """Return the lag and the waiting records of the CLI, then those of the metrics."""
        described = json.loads(headrace("group", "describe", name, "--format", "json", *brokers))
        series = f'headrace_share_group_%s_records{{group="{name}"'
        sampled = [metric(dev_cluster, series % kind) for kind in ("lag", "waiting")]
        return [described["total_lag"], described["total_waiting"], *sampled]

    eventually(lambda: counts() == [3, 3, 3, 3], "accepted records are not lag")
    admin = ("--admin", dev_cluster.node(0)["admin"])
    diagnosis = json.loads(headrace("group", "diagnose", name, "--format", "json", *admin))
    assert (diagnosis["total_lag"], diagnosis["causes"]) == (3, [])
    assert "Waiting for a retry: 3 records." in diagnosis["summary"]
    assert 'data-label="Lag (records)">3<' in page(f"/groups?q={name}")
    eventually(lambda: "No samples" not in page(f"/groups/{name}"), "the charts have samples")
    headrace("topic", "trim", name, "--partition", "0", "--before", "3000", *brokers)
    eventually(lambda: counts() == [0, 0, 0, 0], "deleted records are not lag")
