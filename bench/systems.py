"""The two systems, each with the ways of keeping a topic that are compared."""

from __future__ import annotations

import contextlib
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

import encryption
import peer
from headrace.cli.dev.ports import port_plan

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    ClientConfig = dict[str, str | int | float | bool]

# What a new cluster is asked for first.
FIRST_TOPIC, FIRST_PARTITIONS = "first", 12
ASK_AGAIN_MS, ASK_SECONDS = 10, 5
CREATE_SECONDS = 180
# Apache Kafka took five minutes for 5,000 partitions, three nodes on two cores.
FIRST_RECORDS_SECONDS = 600
LEADERS_SECONDS = 120
SAMPLE_SECONDS = 0.5
CLOCK_TICKS = os.sysconf("SC_CLK_TCK")
HEADRACE_BASE_PORT = 28092
BEFORE_BASE_PORT = 27092
# The checkout, built, that `headrace_before` runs.
BEFORE_VARIABLE = "BEFORE"
# Further up are the ports of a cluster that is made while the others stand still.
NEWBORN_PORTS = 500
# Longer than a node of either side may be silent before others take it for dead.
WAKE_SECONDS = 10
# What a node of ours is told beside its addresses: the product's own default where the developer's
# cluster has a smaller one.
HEADRACE_SETTINGS = {"headrace.journal_bytes": "134217728"}


@dataclass(frozen=True)
class Side:
    """A system, and the configuration of the topics that it is measured with."""

    name: str
    system: str
    topic: dict[str, str] = field(default_factory=dict)
    promise: str = ""


SIDES = {
    side.name: side
    for side in (
        Side("headrace", "headrace", {}, "fdatasync at a majority before the acknowledgement"),
        Side(
            "headrace_caching",
            "headrace",
            {"write.caching": "true"},
            "page cache of a majority before the acknowledgement",
        ),
        Side("kafka", "kafka", {}, "as shipped: page cache of every replica in sync"),
        Side(
            "kafka_fsync",
            "kafka",
            {"flush.messages": "1"},
            "fsync of every append at every replica in sync (log.flush.interval.messages=1)",
        ),
        Side("headrace_before", "before", {}, "as `headrace`, out of another checkout"),
    )
}


@dataclass
class Cluster:
    """A cluster that runs."""

    system: str
    bootstrap: str
    pids: list[int]
    folders: list[Path]
    node_ids: list[int]
    start_seconds: float

    def admin(self) -> AdminClient:
        """A client for topics."""
        return AdminClient({**self.client(), "log_level": 3})

    def client(self) -> ClientConfig:
        """What a client has to know."""
        return {"bootstrap.servers": self.bootstrap, **encryption.client()}

    def create(self, name: str, partitions: int, config: dict[str, str]) -> None:
        """Makes a topic; returns when every partition is whole and has taken its first record."""
        copies = min(3, len(self.pids))
        wanted = {"min.insync.replicas": str(max(1, copies - 1)), **config}
        admin = self.admin()
        made = admin.create_topics(
            [NewTopic(name, partitions, copies, config=wanted)], request_timeout=CREATE_SECONDS
        )
        made[name].result(CREATE_SECONDS)
        deadline = time.monotonic() + LEADERS_SECONDS
        while True:
            topic = admin.list_topics(name, timeout=30).topics[name]
            found = topic.partitions.values()
            whole = [p for p in found if p.leader >= 0 and len(p.isrs) == copies]
            if len(whole) == partitions:
                break
            if time.monotonic() > deadline:
                raise RuntimeError(f"{name}: {len(whole)} of {partitions} partitions are whole")
            time.sleep(0.1)
        first_records(self.client(), name, partitions)

    def delete(self, name: str) -> None:
        """Deletes a topic."""
        # Kept until the answer is there: what it was asked ends with it.
        admin = self.admin()
        admin.delete_topics([name], operation_timeout=60)[name].result(CREATE_SECONDS)

    def freeze(self) -> None:
        """Its processes stand still and take no CPU time."""
        for pid in self.pids:
            os.kill(pid, signal.SIGSTOP)

    def thaw(self) -> None:
        """They go on."""
        for pid in self.pids:
            os.kill(pid, signal.SIGCONT)

    @contextlib.contextmanager
    def awake(self) -> Iterator[None]:
        """While the block runs, the cluster does; it is whole again when the block begins."""
        self.thaw()
        # Each of its nodes has been silent for long: first they find that out.
        time.sleep(WAKE_SECONDS)
        deadline = time.monotonic() + LEADERS_SECONDS
        while True:
            try:
                self.create("awake", len(self.pids), {})
                break
            except KafkaException:
                if time.monotonic() > deadline:
                    raise
                time.sleep(1)
        self.delete("awake")
        try:
            yield
        finally:
            self.freeze()

    def leader_of(self, topic: str, partition: int = 0) -> int:
        """The position of the node that leads a partition."""
        found = self.admin().list_topics(topic, timeout=30).topics[topic]
        return self.node_ids.index(found.partitions[partition].leader)

    def rss_mib(self) -> float:
        """Resident memory of a node (the median of all)."""
        return statistics.median(rss_mib(pid) for pid in self.pids)

    def cpu_seconds(self) -> float:
        """User and system time that all nodes have used."""
        return sum(cpu_seconds(pid) for pid in self.pids)

    def compiling_seconds(self) -> float:
        """CPU time that all nodes have used for compiling themselves (a JVM's threads for it)."""
        return sum(map(_compiling_seconds, self.pids))

    @contextlib.contextmanager
    def sampled(self) -> Iterator[dict[str, float]]:
        """While the block runs: `rss_mib` becomes a node's most, `cpu_s` what all nodes used."""
        found = {"rss_mib": 0.0, "cpu_s": 0.0}
        ended = threading.Event()

        def sample() -> None:
            while True:
                found["rss_mib"] = max(found["rss_mib"], self.rss_mib())
                if ended.wait(SAMPLE_SECONDS):
                    return

        thread = threading.Thread(target=sample)
        before = self.cpu_seconds()
        thread.start()
        try:
            yield found
        finally:
            ended.set()
            thread.join()
            found["cpu_s"] = self.cpu_seconds() - before


def first_records(client: ClientConfig, topic: str, partitions: int) -> None:
    """A small record in each partition.

    Apache Kafka's controller calls replicas in sync that no broker has made yet.
    """
    failed: list[str] = []
    patience = {"message.timeout.ms": FIRST_RECORDS_SECONDS * 1000}
    producer = Producer({"acks": "all", "log_level": 3, **patience, **client})
    for partition in range(partitions):
        producer.produce(
            topic, bytes(8), partition=partition,
            on_delivery=lambda error, _: failed.append(str(error)) if error else None,
        )  # fmt: skip
    if waiting := producer.flush(FIRST_RECORDS_SECONDS):
        failed.append(f"{waiting} still wait")
    if failed:
        raise RuntimeError(f"{topic}: not every partition takes records: {failed[0]}")


@contextlib.contextmanager
def served(ports: list[int]) -> Iterator[Callable[[], float]]:
    """A client that asks a cluster which starts meanwhile; returns when it was first served.

    That is (CLOCK_BOOTTIME, seconds) when every partition of the topic `FIRST_TOPIC`, which is
    made if need be, has acknowledged a record.
    """
    client: ClientConfig = {
        "bootstrap.servers": ",".join(f"127.0.0.1:{port}" for port in ports),
        **encryption.client(),
        "reconnect.backoff.ms": ASK_AGAIN_MS,
        "reconnect.backoff.max.ms": ASK_AGAIN_MS,
        "log_level": 0,
    }
    over = threading.Event()

    def ask() -> float:
        admin = AdminClient(client)
        topic = NewTopic(FIRST_TOPIC, FIRST_PARTITIONS, min(3, len(ports)))
        while not over.is_set():
            try:
                admin.create_topics([topic], request_timeout=ASK_SECONDS)[FIRST_TOPIC].result()
                break
            except KafkaException as error:
                if error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS:
                    break
                time.sleep(ASK_AGAIN_MS / 1000)
        else:
            raise RuntimeError("nobody has served")
        first_records(client, FIRST_TOPIC, FIRST_PARTITIONS)
        return time.clock_gettime(time.CLOCK_BOOTTIME)

    with ThreadPoolExecutor(1) as pool:
        answer = pool.submit(ask)
        try:
            yield answer.result
        finally:
            over.set()


def rss_mib(pid: int) -> float:
    """Resident memory of a process; 0 when it has ended."""
    try:
        status = Path(f"/proc/{pid}/status").read_text(encoding="ascii")
    except FileNotFoundError:
        return 0.0
    lines = [line for line in status.splitlines() if line.startswith("VmRSS:")]
    return int(lines[0].split()[1]) / 1024 if lines else 0.0


def cpu_seconds(pid: int) -> float:
    """User and system time that a process has used."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text(encoding="ascii")
    except FileNotFoundError:
        return 0.0
    return _used_seconds(stat)


def _used_seconds(stat: str) -> float:
    fields = stat.rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / CLOCK_TICKS


def _compiling_seconds(pid: int) -> float:
    found = 0.0
    for thread in Path(f"/proc/{pid}/task").iterdir():
        # Threads may end meanwhile.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            stat = (thread / "stat").read_text(encoding="ascii")
            # "C1 CompilerThread0", as far as the kernel keeps names.
            if " CompilerThre" in stat:
                found += _used_seconds(stat)
    return found


def born(pid: int) -> float:
    """When a process was started (CLOCK_BOOTTIME, seconds)."""
    stat = Path(f"/proc/{pid}/stat").read_text(encoding="ascii")
    return int(stat.rsplit(")", 1)[1].split()[19]) / CLOCK_TICKS


@contextlib.contextmanager
def running(
    system: str, folder: Path, nodes: int = 3, *, keep: bool = False, beside: bool = False
) -> Iterator[Cluster]:
    """A cluster in `folder`: fresh, or with `keep` on the data that it finds and leaves there.

    `beside` others that stand still, it has ports of its own.
    """
    start = _kafka if system == "kafka" else partial(_ours, system)
    with start(folder, nodes, keep, NEWBORN_PORTS if beside else 0) as cluster:
        yield cluster


@contextlib.contextmanager
def _ours(system: str, folder: Path, nodes: int, keep: bool, ports: int) -> Iterator[Cluster]:
    checkout, base_port = Path(__file__).parents[1], HEADRACE_BASE_PORT + ports
    if system == "before":
        checkout = Path(os.environ[BEFORE_VARIABLE]).resolve()
        base_port = BEFORE_BASE_PORT + ports
    command = [sys.executable, "-m", "headrace", "dev"]
    code = os.environ | {"PYTHONPATH": str(checkout / "broker")}
    up = ["up", "--dir", str(folder)]
    if not (folder / "cluster.json").exists():
        up += ["--nodes", str(nodes), "--base-port", str(base_port)]
        for key, value in (HEADRACE_SETTINGS | encryption.headrace_settings()).items():
            up += ["--set", f"{key}={value}"]
    try:
        with served([port.kafka for port in port_plan(base_port, nodes)]) as first_served:
            made = subprocess.run(
                [*command, *up, "--format", "json"],
                check=True, stdout=subprocess.PIPE, text=True, env=code,
            )  # fmt: skip
            served_at = first_served()
        told = json.loads(made.stdout)
        found = told["nodes"]
        yield Cluster(
            system,
            told["bootstrap"],
            [node["pid"] for node in found],
            [Path(node["dir"]) / "data" for node in found],
            [node["id"] for node in found],
            served_at - min(born(node["pid"]) for node in found),
        )
    finally:
        down = [*command, "down", "--dir", str(folder), *([] if keep else ["--wipe"])]
        # Ended while it was made, there may be nothing yet.
        if (folder / "cluster.json").exists():
            subprocess.run(down, check=True, stdout=subprocess.DEVNULL, env=code)


@contextlib.contextmanager
def _kafka(folder: Path, nodes: int, keep: bool, ports: int) -> Iterator[Cluster]:
    cluster = peer.KafkaPeer(folder, peer.assemble(peer.cache_folder()), nodes)
    cluster.base_port += ports
    if not (keep and folder.exists()):
        cluster.format()
    try:
        with served(cluster.ports) as first_served:
            cluster.launch()
            served_at = first_served()
        yield Cluster(
            "kafka",
            cluster.bootstrap,
            cluster.pids,
            [folder / f"node{position}" / "data" for position in range(nodes)],
            [position + 1 for position in range(nodes)],
            served_at - min(map(born, cluster.pids)),
        )
    finally:
        cluster.stop()
        if not keep:
            cluster.wipe()


def end_nodes_when_told() -> None:
    """SIGTERM and Ctrl-C unwind: nodes end, and the machine's settings are put back."""
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda told, _: sys.exit(128 + told))


def kill(pid: int) -> None:
    """Ends a node that this program started, without a word to it."""
    os.kill(pid, signal.SIGKILL)
