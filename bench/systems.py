"""Start and monitor the Headrace and Apache Kafka clusters under test."""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import signal
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic  # type: ignore[attr-defined]

import peer
from engine_build import require_optimized
from headrace.cli.dev.ports import port_plan

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    ClientConfig = dict[str, str | int | float | bool]

# The topic that is used to detect the end of startup.
FIRST_TOPIC, FIRST_PARTITIONS = "first", 12
RETRY_MS, REQUEST_SECONDS = 10, 5
CREATE_SECONDS = 180
# Apache Kafka needs five minutes for 5,000 partitions with three nodes on two cores.
FIRST_RECORDS_SECONDS = 600
LEADERS_SECONDS = 120
SAMPLE_SECONDS = 0.5
CLOCK_TICKS = os.sysconf("SC_CLK_TCK")
HEADRACE_BASE_PORT = 28092
# The client port of each system's first node.
BASE_PORTS = {"headrace": HEADRACE_BASE_PORT, "before": 27092, "kafka": peer.KafkaPeer.base_port}
# Points to the built checkout that `headrace_before` runs.
BEFORE_VARIABLE = "BEFORE"
# Added to the ports of a temporary cluster that runs beside the main ones.
SECONDARY_PORT_OFFSET = 500
# Use the production default instead of the dev cluster's smaller journal.
HEADRACE_SETTINGS = {"headrace.journal_bytes": "134217728"}
# Kafka would otherwise remove deleted topics a minute later, during another measurement.
PROMPT_DELETION = {"log.segment.delete.delay.ms": "500", "log.initial.task.delay.ms": "0"}


@dataclass(frozen=True)
class Side:
    """One side of a comparison: a system and its topic configuration."""

    name: str
    system: str
    topic: dict[str, str] = field(default_factory=dict)
    durability: str = ""


SIDES = {
    side.name: side
    for side in (
        Side("headrace", "headrace", {}, "acknowledged after fdatasync on a majority"),
        Side(
            "headrace_caching",
            "headrace",
            {"write.caching": "true"},
            "acknowledged once in the page cache of a majority",
        ),
        Side(
            "kafka",
            "kafka",
            {},
            "default: acknowledged once in the page cache of every in-sync replica",
        ),
        Side(
            "kafka_fsync",
            "kafka",
            {"flush.messages": "1"},
            "acknowledged after fsync on every in-sync replica (log.flush.interval.messages=1)",
        ),
        Side("headrace_before", "before", {}, "same as `headrace`, from another checkout"),
    )
}


@dataclass
class Cluster:
    """A running cluster."""

    system: str
    bootstrap: str
    pids: list[int]
    data_dirs: list[Path]
    node_ids: list[int]
    start_seconds: float
    # Empty for Apache Kafka.
    metrics_urls: list[str] = field(default_factory=list)

    def admin(self) -> AdminClient:
        return AdminClient({**self.client(), "log_level": 3})

    def client(self) -> ClientConfig:
        """Return the client connection properties."""
        return {"bootstrap.servers": self.bootstrap}

    def create(self, name: str, partitions: int, config: dict[str, str]) -> None:
        """Create a topic and wait until each partition is in sync and has accepted a record."""
        replicas = min(3, len(self.pids))
        topic_config = {"min.insync.replicas": str(max(1, replicas - 1)), **config}
        admin = self.admin()
        futures = admin.create_topics(
            [NewTopic(name, partitions, replicas, config=topic_config)],
            request_timeout=CREATE_SECONDS,
        )
        futures[name].result(CREATE_SECONDS)
        deadline = time.monotonic() + LEADERS_SECONDS
        while True:
            topic = admin.list_topics(name, timeout=30).topics[name]
            states = topic.partitions.values()
            in_sync = [p for p in states if p.leader >= 0 and len(p.isrs) == replicas]
            if len(in_sync) == partitions:
                break
            if time.monotonic() > deadline:
                raise RuntimeError(f"{name}: {len(in_sync)} of {partitions} partitions are in sync")
            time.sleep(0.1)
        first_records(self.client(), name, partitions)

    def delete(self, name: str) -> None:
        # Keep a reference: destroying the client cancels its requests.
        admin = self.admin()
        admin.delete_topics([name], operation_timeout=60)[name].result(CREATE_SECONDS)

    def leader_of(self, topic: str, partition: int = 0) -> int:
        """Return the index of the node that leads a partition."""
        metadata = self.admin().list_topics(topic, timeout=30).topics[topic]
        return self.node_ids.index(metadata.partitions[partition].leader)

    def rss_mib(self) -> float:
        """Return the median resident memory of the nodes."""
        return statistics.median(rss_mib(pid) for pid in self.pids)

    def cpu_seconds(self) -> float:
        """Return the total user and system time of the nodes."""
        return sum(cpu_seconds(pid) for pid in self.pids)

    def jit_seconds(self) -> float:
        """Return the total CPU time of the nodes' JIT compiler threads."""
        return sum(map(jit_seconds, self.pids))

    @contextlib.contextmanager
    def sampled(self) -> Iterator[dict[str, float]]:
        """Track the peak per-node `rss_mib` and the total `cpu_s` during the context."""
        usage = {"rss_mib": 0.0, "cpu_s": 0.0}
        stop = threading.Event()

        def sample() -> None:
            while True:
                usage["rss_mib"] = max(usage["rss_mib"], self.rss_mib())
                if stop.wait(SAMPLE_SECONDS):
                    return

        thread = threading.Thread(target=sample)
        before = self.cpu_seconds()
        thread.start()
        try:
            yield usage
        finally:
            stop.set()
            thread.join()
            usage["cpu_s"] = self.cpu_seconds() - before


def first_records(client: ClientConfig, topic: str, partitions: int) -> None:
    """Produce one small record to each partition.

    This is needed because Apache Kafka reports replicas as in sync before the brokers create them.
    """
    failed: list[str] = []
    timeout = {"message.timeout.ms": FIRST_RECORDS_SECONDS * 1000}
    producer = Producer({"acks": "all", "log_level": 3, **timeout, **client})
    for partition in range(partitions):
        producer.produce(
            topic, bytes(8), partition=partition,
            on_delivery=lambda error, _: failed.append(str(error)) if error else None,
        )  # fmt: skip
    if waiting := producer.flush(FIRST_RECORDS_SECONDS):
        failed.append(f"{waiting} records timed out")
    if failed:
        raise RuntimeError(f"{topic}: cannot produce to all partitions: {failed[0]}")


@contextlib.contextmanager
def readiness_probe(ports: list[int]) -> Iterator[Callable[[], float]]:
    """Probe a starting cluster; yield a function that waits and returns when it became ready.

    The time is in CLOCK_BOOTTIME seconds. Ready means that every partition of `FIRST_TOPIC`, which
    is created if needed, has acknowledged a record.
    """
    client: ClientConfig = {
        "bootstrap.servers": ",".join(f"127.0.0.1:{port}" for port in ports),
        "reconnect.backoff.ms": RETRY_MS,
        "reconnect.backoff.max.ms": RETRY_MS,
        "log_level": 0,
    }
    stop = threading.Event()

    def probe() -> float:
        admin = AdminClient(client)
        topic = NewTopic(FIRST_TOPIC, FIRST_PARTITIONS, min(3, len(ports)))
        while not stop.is_set():
            try:
                admin.create_topics([topic], request_timeout=REQUEST_SECONDS)[FIRST_TOPIC].result()
                break
            except KafkaException as error:
                if error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS:
                    break
                time.sleep(RETRY_MS / 1000)
        else:
            raise RuntimeError("the cluster never became ready")
        first_records(client, FIRST_TOPIC, FIRST_PARTITIONS)
        return time.clock_gettime(time.CLOCK_BOOTTIME)

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(probe)
        try:
            yield future.result
        finally:
            stop.set()


def rss_mib(pid: int) -> float:
    """Return the resident memory of a process, or 0 if it has exited."""
    try:
        status = Path(f"/proc/{pid}/status").read_text(encoding="ascii")
    except FileNotFoundError:
        return 0.0
    lines = [line for line in status.splitlines() if line.startswith("VmRSS:")]
    return int(lines[0].split()[1]) / 1024 if lines else 0.0


def cpu_seconds(pid: int) -> float:
    """Return the user and system time of a process."""
    # The 10 ms ticks in /proc are too coarse for short loads.
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        return 0.0
    return time.clock_gettime(clock.value)


def jit_seconds(pid: int) -> float:
    """Return the CPU time of a process's JIT compiler threads."""
    seconds = 0.0
    for thread in Path(f"/proc/{pid}/task").iterdir():
        # Threads may exit during the scan.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            # The kernel truncates names such as "C1 CompilerThread0".
            if " CompilerThre" in (thread / "comm").read_text(encoding="ascii"):
                seconds += int((thread / "schedstat").read_text(encoding="ascii").split()[0]) / 1e9
    return seconds


def start_time(pid: int) -> float:
    """Return the start time of a process in CLOCK_BOOTTIME seconds."""
    stat = Path(f"/proc/{pid}/stat").read_text(encoding="ascii")
    return int(stat.rsplit(")", 1)[1].split()[19]) / CLOCK_TICKS


@contextlib.contextmanager
def running(
    system: str,
    directory: Path,
    nodes: int = 3,
    *,
    keep: bool = False,
    secondary: bool = False,
    settings: dict[str, str] | None = None,
) -> Iterator[Cluster]:
    """Run a cluster in `directory`.

    `keep` reuses and preserves its data. `secondary` selects ports that do not conflict with the
    main clusters. `settings` override the system's node settings.
    """
    start = _kafka if system == "kafka" else partial(_headrace, system=system)
    base_port = BASE_PORTS[system] + (SECONDARY_PORT_OFFSET if secondary else 0)
    with start(directory, nodes, keep, base_port, settings or {}) as cluster:
        yield cluster


def node_environment(system: str) -> dict[str, str]:
    """Return the environment that selects a Headrace system's checkout."""
    checkout = Path(__file__).parents[1]
    if system == "before":
        checkout = Path(os.environ[BEFORE_VARIABLE]).resolve()
    require_optimized(checkout)
    return os.environ | {"PYTHONPATH": str(checkout / "broker")}


@contextlib.contextmanager
def _headrace(
    directory: Path,
    nodes: int,
    keep: bool,
    base_port: int,
    settings: dict[str, str],
    *,
    system: str,
) -> Iterator[Cluster]:
    command = [sys.executable, "-m", "headrace", "dev"]
    env = node_environment(system)
    up = ["up", "--dir", str(directory)]
    if not (directory / "cluster.json").exists():
        up += ["--nodes", str(nodes), "--base-port", str(base_port)]
        for key, value in (HEADRACE_SETTINGS | settings).items():
            up += ["--set", f"{key}={value}"]
    try:
        with readiness_probe(
            [port.kafka for port in port_plan(base_port, nodes)]
        ) as wait_until_ready:
            process = subprocess.run(
                [*command, *up, "--format", "json"],
                check=True, stdout=subprocess.PIPE, text=True, env=env,
            )  # fmt: skip
            ready_at = wait_until_ready()
        info = json.loads(process.stdout)
        members = info["nodes"]
        yield Cluster(
            system,
            info["bootstrap"],
            [node["pid"] for node in members],
            [Path(node["dir"]) / "data" for node in members],
            [node["id"] for node in members],
            ready_at - min(start_time(node["pid"]) for node in members),
            [f"http://127.0.0.1:{port.admin}/metrics" for port in port_plan(base_port, nodes)],
        )
    finally:
        down = [*command, "down", "--dir", str(directory), *([] if keep else ["--wipe"])]
        # If startup was interrupted, there may be nothing to stop.
        if (directory / "cluster.json").exists():
            subprocess.run(down, check=True, stdout=subprocess.DEVNULL, env=env)


@contextlib.contextmanager
def _kafka(
    directory: Path, nodes: int, keep: bool, base_port: int, settings: dict[str, str]
) -> Iterator[Cluster]:
    cluster = peer.KafkaPeer(directory, peer.assemble(peer.cache_dir()), nodes, base_port)
    properties = PROMPT_DELETION | settings
    cluster.extra_properties = tuple(f"{name}={value}" for name, value in properties.items())
    if not (keep and directory.exists()):
        cluster.format()
    try:
        with readiness_probe(cluster.ports) as wait_until_ready:
            cluster.launch()
            ready_at = wait_until_ready()
        yield Cluster(
            "kafka",
            cluster.bootstrap,
            cluster.pids,
            [directory / f"node{position}" / "data" for position in range(nodes)],
            [position + 1 for position in range(nodes)],
            ready_at - min(map(start_time, cluster.pids)),
        )
    finally:
        cluster.stop()
        if not keep:
            cluster.wipe()


def exit_on_signals() -> None:
    """Exit cleanly on SIGTERM and SIGINT, stopping nodes and restoring kernel settings."""
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda signum, _: sys.exit(128 + signum))


def kill(pid: int) -> None:
    os.kill(pid, signal.SIGKILL)
