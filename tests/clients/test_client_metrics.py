"""Metrics that clients push (KIP-714) reach /metrics and the lag diagnosis."""

import gzip
import json
import struct
import subprocess
import time
import uuid

import httpx
import pytest
from confluent_kafka import Consumer, Producer
from prometheus_client.parser import text_string_to_metric_families

from support.clients.javatools import JavaTools
from support.clients.rawkafka import RawConnection
from support.clients.records import eventually, produce
from support.clients.steadyload import make_topic
from support.nodes.devcluster import DevCluster, headrace, resident_mib

pytestmark = pytest.mark.node

SUBSCRIBE, PUSH = 71, 72
INVALID_RECORD, TELEMETRY_TOO_LARGE = 87, 118
GZIP = 1


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("metrics") / "cluster", 1)
    try:
        set_interval(cluster, 1_000)
        make_topic(cluster.bootstrap, "events", 1, replicas=1)
        yield cluster
        assert not cluster.unexpected_log_lines()
    finally:
        cluster.down()


def set_interval(cluster, interval_ms):
    setting = f"client.metrics.interval.ms={interval_ms}"
    headrace("cluster", "config", "--set", setting, "--admin", cluster.node(0)["admin"])


def samples(cluster):
    text = httpx.get(f"http://{cluster.node(0)['admin']}/metrics", timeout=60).text
    families = text_string_to_metric_families(text)
    return [s for f in families for s in f.samples if s.name.startswith("headrace_client_")]


def reported(cluster, client_id):
    own = [s for s in samples(cluster) if s.labels.get("client_id") == client_id]
    return {s.name.removeprefix("headrace_client_"): s for s in own}


def test_a_slow_librdkafka_consumer_is_exported_and_diagnosed(cluster):
    client, name = {"bootstrap.servers": cluster.bootstrap}, 'slow "one" \\'
    producer = Producer(client | {"client.id": "writer"})
    produce(cluster.bootstrap, "events", [b"x"] * 20_000)
    consumer = Consumer(
        client
        | {"client.id": name, "group.id": "billing", "auto.offset.reset": "earliest"}
        | {"auto.commit.interval.ms": 500}
    )
    consumer.subscribe(["events"])

    def is_diagnosed():
        for _ in range(10):
            producer.produce("events", b"x")
            consumer.poll(0.01)
            time.sleep(0.1)
        response = httpx.get(
            f"http://{cluster.node(0)['admin']}/v1/groups/billing/diagnosis", timeout=60
        )
        return "of its time outside poll()" in json.dumps(response.json())

    try:
        eventually(is_diagnosed, "the diagnosis quotes the client")
        idle = eventually(lambda: reported(cluster, name).get("poll_idle_ratio"), "its idle ratio")
        assert idle.labels == {"user": "ANONYMOUS", "client_id": name, "group": "billing"}
        assert 0 <= idle.value <= 1
        eventually(lambda: "produce_latency_seconds" in reported(cluster, "writer"), "the producer")
    finally:
        consumer.close()
    eventually(lambda: not reported(cluster, name), "its series are removed")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("tool", "expected"),
    [
        (
            "ConsoleProducer",
            {"connections_per_second", "produce_latency_seconds", "produce_queue_seconds"}
            | {"produce_errors_per_second", "produce_retries_per_second"},
        ),
        (
            "consumer.ConsoleConsumer",
            {"poll_idle_ratio", "poll_interval_max_seconds", "last_poll_age_seconds"}
            | {"fetch_latency_seconds", "commit_latency_seconds", "rebalance_latency_max_seconds"},
        ),
        ("consumer.ConsoleShareConsumer", {"poll_idle_ratio", "fetch_latency_seconds"}),
    ],
)
def test_java_clients_are_exported(cluster, tool, expected):
    options = ["--bootstrap-server", cluster.bootstrap, "--topic", "events"]
    options += ["--command-property", f"client.id={tool}"]
    options += ["--group", tool] if "Consumer" in tool else []
    with (
        JavaTools.assemble("4.4.0").java_command(f"org.apache.kafka.tools.{tool}") as java,
        subprocess.Popen([*java, *options], stdin=subprocess.PIPE) as process,
    ):

        def is_exported():
            process.stdin.write(b"record\n")
            process.stdin.flush()
            # A consumer measures a poll only once it returns.
            produce(cluster.bootstrap, "events", [b"record"])
            return expected <= reported(cluster, tool).keys()

        try:
            eventually(is_exported, f"its metrics include {expected}", interval=0.5)
        finally:
            process.terminate()


def uvarint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + uvarint(number >> 7)


def field(number, *parts):
    body = b"".join(parts)
    return bytes([number << 3 | 2]) + uvarint(len(body)) + body


def payload(group):
    point = field(1, bytes([4 << 3 | 1]), struct.pack("<d", 0.5))
    metric = field(2, field(1, b"org.apache.kafka.consumer.poll.idle.ratio.avg"), field(5, point))
    attribute = field(1, field(1, b"group_id"), field(2, field(1, group.encode())))
    return field(1, field(1, attribute), field(2, metric))


def push(connection, data, codec=0):
    """Subscribe as a new client instance, push once, and return the error code."""
    instance = uuid.uuid4().bytes
    subscription = connection.request(SUBSCRIBE, 0, instance + b"\0", flexible=True)[23:27]
    body = instance + subscription + bytes([0, codec]) + uvarint(len(data) + 1) + data + b"\0"
    return struct.unpack(">h", connection.request(PUSH, 0, body, flexible=True)[5:7])[0]


def test_a_bad_payload_is_refused_and_the_connection_stays_usable(cluster):
    with RawConnection(cluster.bootstrap) as connection:
        for data, codec, code in [
            (payload("refused")[:-1], 0, INVALID_RECORD),
            (payload("refused") + b"\xff", 0, INVALID_RECORD),
            (payload("refused"), GZIP, INVALID_RECORD),
            (bytes((1 << 20) + 1), 0, TELEMETRY_TOO_LARGE),
            (gzip.compress(bytes(9 << 20)), GZIP, TELEMETRY_TOO_LARGE),
            (gzip.compress(payload("accepted")), GZIP, 0),
        ]:
            assert push(connection, data, codec) == code
            assert connection.leader_of("events")
    assert "refused" not in {sample.labels.get("group") for sample in samples(cluster)}


def test_short_lived_clients_stay_within_the_bound(start_cluster):
    cluster = start_cluster(1)
    set_interval(cluster, 3_600_000)

    def run_clients(numbers):
        for number in numbers:
            with RawConnection(cluster.bootstrap) as connection:
                assert push(connection, payload(f"job-{number:0250}")) == 0
        return resident_mib(cluster.node(0)["pid"])

    at_limit_mib = run_clients(range(1_000))
    assert run_clients(range(1_000, 5_000)) - at_limit_mib < 20
    dropped, *series = sorted(samples(cluster), key=lambda sample: len(sample.labels))
    assert (len(series), dropped.value) == (1_000, 4_000)
