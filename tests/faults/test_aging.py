"""Real nodes cost no more after hundreds of retention periods.

The simulation (`sim-nodes age`) covers a year, but not the control plane or the operating system.
"""

import contextlib
import time
from pathlib import Path

import httpx
import pytest
from confluent_kafka import Producer, ShareConsumer

from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.devcluster import DevCluster, headrace, resident_mib
from support.nodes.linking import Link, Side
from support.nodes.nodeprocess import is_healthy

AUDIT_LOG = "__audit_log"
RETENTION_MS = 1_000
SPANS = 4
SPAN_PERIODS = 60
KEYS = 2_000
UPDATES = 200
GROWTH_MAX = 1.2
# Longer than the interval between two saved states, which compaction waits for.
QUIET_SECONDS = 15
SETTLE_SECONDS = 240
PROPERTIES = {
    "audit.log.enable": "true",
    "log.cleaner.delete.retention.ms": RETENTION_MS,
    "log.cleaner.min.cleanable.ratio": 0,
    "log.retention.check.interval.ms": RETENTION_MS,
    "log.retention.ms": RETENTION_MS,
    "log.roll.ms": RETENTION_MS,
    "offsets.retention.check.interval.ms": RETENTION_MS,
    "offsets.retention.minutes": 1,
    "offsets.topic.num.partitions": 2,
    "producer.id.expiration.ms": 10 * RETENTION_MS,
    "share.coordinator.state.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 2,
    "transactional.id.expiration.ms": 30 * RETENTION_MS,
}
pytestmark = [pytest.mark.long, pytest.mark.timeout(3_600)]


def configure(cluster: DevCluster) -> None:
    settings = [f"--set={key}={value}" for key, value in PROPERTIES.items()]
    headrace("cluster", "config", *settings, "--admin", cluster.node(0)["admin"])
    options = ("--set", f"retention.ms={RETENTION_MS}", "--brokers", cluster.bootstrap)
    eventually(lambda: AUDIT_LOG in Side(cluster.bootstrap).admin.list_topics().topics, "auditing")
    headrace("topic", "alter", AUDIT_LOG, *options)


def write(producer: Producer, records: list[tuple[str, str, str | None]]) -> None:
    errors = []
    for topic, key, value in records:
        producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(WAIT_SECONDS) == 0
    assert not any(errors)


def live(period: int, side: Side, schemas: httpx.Client, table: dict[str, str]) -> None:
    """Do one period's work, with clients, a topic and a subject that never return."""
    name, value = f"short-{period:04}", f"{period:0500}"
    changes = {f"key-{(period * UPDATES + n) % KEYS:04}": value for n in range(UPDATES)}
    table |= changes
    side.create(name)
    updates = [("aged.table", key, value) for key in (*changes, name)]
    config = side.config | {"enable.idempotence": True, "batch.num.messages": 10}
    write(Producer(config), [*updates, ("aged.table", name, None), (name, name, value)])

    producer = Producer(side.config | {"transactional.id": name})
    producer.init_transactions(WAIT_SECONDS)
    for key, end in [("kept", producer.commit_transaction), (name, producer.abort_transaction)]:
        producer.begin_transaction()
        write(producer, [(topic, key, value) for topic in ("aged.table", "aged.events")])
        end(WAIT_SECONDS)
    table["kept"] = value

    for group in (name, "permanent"):
        side.commit(group, name, 1)
        side.commit(group, "aged.events", period)
    side.delete(name)
    subject = f"/subjects/{name}"
    schemas.post(f"{subject}/versions", json={"schema": '"string"'}).raise_for_status()
    schemas.delete(subject).raise_for_status()
    schemas.delete(subject, params={"permanent": True}).raise_for_status()


def series(cluster: DevCluster) -> set[str]:
    """Leave out the series of each API, which appear when the node first serves it."""
    url = f"http://{cluster.node(0)['admin']}/metrics"
    lines = httpx.get(url, timeout=WAIT_SECONDS).raise_for_status().text.splitlines()
    return {line.rpartition(" ")[0] for line in lines if line[0] != "#" and 'api="' not in line}


def costs(cluster: DevCluster, old_before: float) -> dict[str, float]:
    """Measure the first node, which never restarts. The journal and the console have caps."""
    node, files = cluster.node(0), []
    for path in (Path(node["dir"]) / "data").rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            if path.is_file() and {"journal", "console"}.isdisjoint(path.parts):
                files.append(path.stat())
    return {
        "disk bytes": sum(file.st_size for file in files),
        "files": len(files),
        "old files": sum(file.st_mtime < old_before for file in files),
        "descriptors": len(list(Path(f"/proc/{node['pid']}/fd").iterdir())),
        "resident MiB": round(resident_mib(node["pid"])),
        "metric series": len(series(cluster)),
    }


def settled_costs(clusters: dict[str, DevCluster], old_before: float) -> dict[str, float]:
    """Wait until the short-lived groups have expired and no files come or go."""
    admin = Side(clusters["source"].bootstrap).admin

    def has_expired():
        groups = admin.list_consumer_groups().result(WAIT_SECONDS).valid
        return not any(group.group_id.startswith("short-") for group in groups)

    eventually(has_expired, "expired groups", SETTLE_SECONDS, interval=2)
    samples = []

    def is_quiet():
        figures = {
            f"{name}: {key}": value
            for name, cluster in clusters.items()
            for key, value in costs(cluster, old_before).items()
        }
        samples.append(figures)
        files = {(sample["source: files"], sample["mirror: files"]) for sample in samples[-2:]}
        return len(samples) > 1 and len(files) == 1

    eventually(is_quiet, "idle nodes", SETTLE_SECONDS, interval=QUIET_SECONDS)
    # Each partition keeps a varying number of segments from the periods before its last compaction,
    # so only the old files show growth.
    return {name: value for name, value in samples[-1].items() if not name.endswith(": files")}


def latest_values(side: Side) -> dict[str, str]:
    records = side.records("aged.table", "read_committed")
    latest = {key: value for _, (value, key, *_) in sorted(records.items())}
    return {key.decode(): value.decode() for key, value in latest.items() if value is not None}


def test_costs_follow_live_data(start_cluster):
    source, mirror = (start_cluster(nodes, forked=False) for nodes in (3, 1))
    clusters, side = {"source": source, "mirror": mirror}, Side(source.bootstrap)
    for cluster in clusters.values():
        configure(cluster)
    link = Link("aged", side, mirror)
    # A mirror stops if the source deletes what it has not copied.
    link.topic("events", retention_ms=str(20 * RETENTION_MS))
    link.topic("table", cleanup_policy="compact", delete_retention_ms=str(20 * RETENTION_MS))
    link.create("--standby")
    schemas = httpx.Client(base_url=source.node(0)["registry"], timeout=WAIT_SECONDS)
    table, measured = {}, []
    with schemas, ShareConsumer(side.config | {"group.id": "shared"}) as shared:
        shared.subscribe(["aged.events"])
        for span in range(SPANS):
            source.kill(1 + span % 2)
            source.restart_stopped()
            eventually(lambda: is_healthy(source.node(0)["admin"]), "a healthy cluster")
            span_start = time.time()
            for period in range(span * SPAN_PERIODS, (span + 1) * SPAN_PERIODS):
                end = time.monotonic() + RETENTION_MS / 1000
                live(period, side, schemas, table)
                while time.monotonic() < end:
                    shared.poll(0.1)
                shared.poll(0)
            if span in (1, SPANS - 1):
                measured.append(settled_costs(clusters, old_before=span_start))
    early, late = measured
    print(*(f"{name}: {early[name]} and {late[name]}" for name in early), sep="\n")  # noqa: T201
    assert [name for name in early if late[name] > GROWTH_MAX * early[name]] == []
    assert latest_values(side) == latest_values(link.target) == table
    assert source.unexpected_log_lines() + mirror.unexpected_log_lines() == []
