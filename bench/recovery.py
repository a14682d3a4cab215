"""Headrace after a restart: a follower's catch-up, and the cost of opening many segments."""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING

from confluent_kafka.admin import NewTopic  # type: ignore[attr-defined]

import loads
from headrace.cli.dev.ports import HOST, Ports, port_plan
from machine import data_files, evict_page_cache, proc_value
from raw import (
    LARGE_BATCH,
    SMALL_BATCH,
    RawPlan,
    Results,
    admin_client,
    volume,
    wait_for,
    wait_for_leaders,
    wait_for_writes,
)
from systems import CREATE_SECONDS, HEADRACE_BASE_PORT, Side, node_environment, rss_mib

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from workloads import Metrics

STOP_SECONDS = 60
# From a node's RPC port to an unused port in its block.
RELAY_PORT_OFFSET = 5
BACKLOG_PARTITIONS = 24
PROBE_PARTITIONS, PROBE_RATE = 4, 200
# Node 0 is the leader and node 2 the follower. Only `rf2` needs the follower to commit.
PROBES = {"rf3": [[0, 1, 2]] * PROBE_PARTITIONS, "rf2": [[0, 2]] * PROBE_PARTITIONS}
BASELINE_SECONDS = 4
# A catch-up fails if it takes this many times as long as the link needs.
MAX_SLOWDOWN = 10
# Leaves room for polling error. A higher share means that data bypassed the relay.
MAX_LINK_SHARE = 1.1
SEGMENT_BYTES, SEGMENT_PARTITIONS = 1 << 20, 4
# Just over the index interval, so that every batch gets an index entry.
INDEXED_BATCH = 4200
IDLE_SECONDS = 1


class Node:
    """A node with production defaults that can be stopped and restarted."""

    def __init__(
        self, directory: Path, node_id: int, ports: Ports, seeds: list[int], env: dict[str, str]
    ) -> None:
        def listener(port: int) -> dict[str, object]:
            return {"address": HOST, "port": port}

        self.directory, self.env = directory, env
        self.data_dir, self.bootstrap = directory / "data", f"{HOST}:{ports.kafka}"
        settings = {
            "node_id": node_id,
            "data_directory": str(self.data_dir),
            # Skips host tuning only.
            "developer_mode": True,
            "seed_servers": [{"host": HOST, "port": port} for port in seeds],
            "empty_seed_starts_cluster": False,
            "rpc_server": listener(ports.rpc),
            "advertised_rpc_api": listener(seeds[node_id]),
            "kafka_api": [{"name": "internal", **listener(ports.kafka)}],
            "admin": listener(ports.admin),
            "schema_registry": listener(ports.registry),
            "http_proxy": listener(ports.proxy),
            "console": listener(ports.console),
        }
        directory.mkdir()
        (directory / "headrace.yaml").write_text(json.dumps({"headrace": settings}))
        self.start()

    def start(self) -> None:
        config = self.directory / "headrace.yaml"
        with (self.directory / "log").open("wb") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "headrace", "start", "--config", config],
                stdout=log, stderr=log, env=self.env,
            )  # fmt: skip

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(STOP_SECONDS)

    def close(self) -> None:
        """Kill the node and delete its data. Print the end of its log if it had failed."""
        if self.process.poll():
            print((self.directory / "log").read_text()[-2000:], file=sys.stderr)
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.directory)

    def file_sizes(self, suffix: str = ".log") -> list[int]:
        return [path.stat().st_size for path in data_files([self.data_dir], suffix)]

    def partition_sizes(self) -> Counter[Path]:
        """Return the log sizes by directory, relative to the data directory."""
        directories = {path.parent for path in data_files([self.data_dir])}
        return Counter({path.relative_to(self.data_dir): log_bytes(path) for path in directories})

    def peak_mib(self) -> float:
        return proc_value(self.process.pid, "status", "VmHWM") / 1024

    def reset_peak_mib(self) -> float:
        """Reset the peak resident memory to the current value, and return it."""
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5", encoding="ascii")
        return self.peak_mib()

    def create(self, topic: str, assignment: list[list[int]], config: dict[str, str]) -> None:
        admin = admin_client(self.bootstrap)
        request = NewTopic(topic, len(assignment), replica_assignment=assignment, config=config)
        admin.create_topics([request])[topic].result(CREATE_SECONDS)
        wait_for_leaders(self.bootstrap, topic)


@contextlib.contextmanager
def running_nodes(plan: RawPlan, side: Side, count: int) -> Iterator[list[Node]]:
    """Run a cluster. Several nodes talk through relays, and the last one's link is limited."""
    env, blocks = node_environment(side.system), port_plan(HEADRACE_BASE_PORT, count)
    seeds = [ports.rpc + (RELAY_PORT_OFFSET if count > 1 else 0) for ports in blocks]
    nodes = []
    with contextlib.ExitStack() as stack:
        for node_id, ports in enumerate(blocks):
            if count > 1:
                limit = {"mb_s": plan.link_mb_s} if node_id == count - 1 else {}
                relay = loads.command_line(
                    "relay", port=seeds[node_id], target_port=ports.rpc,
                    round_trip_ms=plan.round_trip_ms, **limit,
                )  # fmt: skip
                stack.callback(stack.enter_context(subprocess.Popen(relay)).kill)
            nodes.append(Node(plan.directory / f"node{node_id}", node_id, ports, seeds, env))
            stack.callback(nodes[-1].close)
        admin = admin_client(nodes[0].bootstrap)
        wait_for("the nodes to join", lambda: len(admin.list_topics(timeout=60).brokers) == count)
        yield nodes


def log_bytes(directory: Path) -> int:
    return sum(path.stat().st_size for path in data_files([directory]))


def headrace_sides(plan: RawPlan) -> list[Side]:
    return [side for side in plan.sides if side.system != "kafka"]


def follower(plan: RawPlan) -> Results:
    """Measure a catch-up through a limited link."""
    for repetition in range(plan.repeat):
        for side in headrace_sides(plan):
            # Memory that an earlier catch-up left with the allocator would hide the next peak.
            with running_nodes(plan, side, 3) as (leader, _, lagging):
                yield side, repetition, catch_up(plan, side, leader, lagging)


def catch_up(plan: RawPlan, side: Side, leader: Node, lagging: Node) -> Metrics:
    leader.create("backlog", [[0, 1, 2]] * BACKLOG_PARTITIONS, side.topic)
    baseline = probe_baseline(leader, side)
    follower_mib = rss_mib(lagging.process.pid)
    lagging.stop()
    backlog = volume(plan.backlog_mb, LARGE_BATCH, BACKLOG_PARTITIONS)
    loads.raw(leader.bootstrap, "backlog", **backlog)
    # The backlog's partitions are the largest, and have the same paths on every replica.
    sizes = leader.partition_sizes().most_common(BACKLOG_PARTITIONS)

    def missing() -> int:
        return sum(max(0, size - log_bytes(lagging.data_dir / name)) for name, size in sizes)

    total = missing()
    leader_mib = leader.reset_peak_mib()
    lagging.start()
    wait_for("the catch-up to start", lambda: missing() <= total - LARGE_BATCH)
    started, link_seconds = time.monotonic(), missing() / 1e6 / plan.link_mb_s

    with ThreadPoolExecutor() as pool:
        probes = (
            pool.submit(probe, leader, "rf3", link_seconds),
            pool.submit(probe_across_link, leader, side, lambda: missing() / 1e6 / plan.link_mb_s),
        )
        wait_for("the catch-up to finish", lambda: not missing(), MAX_SLOWDOWN * link_seconds)
        seconds = time.monotonic() - started
    if link_seconds / seconds > MAX_LINK_SHARE:
        raise RuntimeError("the catch-up was faster than the link, so it bypassed the relay")
    metrics = {
        "link_share": link_seconds / seconds,
        "extra rss_mib": lagging.peak_mib() - follower_mib,
        "leader extra rss_mib": leader.peak_mib() - leader_mib,
        "rf3 p99_ms": probes[0].result(),
        **probes[1].result(),
    }
    for name, before in baseline.items():
        metrics[f"{name} baseline p99_ms"] = before
        if during := metrics.get(f"{name} p99_ms"):
            metrics[f"{name} p99_ratio"] = during / before
    return metrics


def probe_baseline(leader: Node, side: Side) -> Metrics:
    """Create the probe topics, and return the p99 of each without a catch-up."""
    for topic, assignment in PROBES.items():
        leader.create(topic, assignment, side.topic)
    with ThreadPoolExecutor() as pool:
        probes = {topic: pool.submit(probe, leader, topic, BASELINE_SECONDS) for topic in PROBES}
    return {topic: future.result() for topic, future in probes.items()}


def probe_across_link(leader: Node, side: Side, seconds_left: Callable[[], float]) -> Metrics:
    """Probe partitions that need the follower, if they are ready before the catch-up ends."""
    started = time.monotonic()
    # The baseline's topic lost its quorum with the follower, so its leaders may still change.
    leader.create("rf2-new", PROBES["rf2"], side.topic)
    metrics = {"rf2 ready_seconds": time.monotonic() - started}
    if (seconds := seconds_left()) >= 1:
        metrics["rf2 p99_ms"] = probe(leader, "rf2-new", seconds)
    return metrics


def probe(leader: Node, topic: str, seconds: float) -> float:
    """Produce at a fixed rate, and return the p99 latency in milliseconds."""
    batches = int(seconds * PROBE_RATE / PROBE_PARTITIONS)
    stats = loads.raw(leader.bootstrap, topic, bytes=SMALL_BATCH, batches=batches, rate=PROBE_RATE)
    return float(stats["latency"]["ms"]["p99"])


def segments(plan: RawPlan) -> Results:
    """Measure restart time and idle memory with N and 10 N segments."""
    for side in headrace_sides(plan):
        with running_nodes(plan, side, 1) as (node,):
            config = side.topic | {"segment.bytes": str(SEGMENT_BYTES)}
            node.create("segments", [[0]] * SEGMENT_PARTITIONS, config)
            for label, added in (("1x", plan.segments), ("10x", 9 * plan.segments)):
                data = volume(added * SEGMENT_BYTES / 1e6, INDEXED_BATCH, SEGMENT_PARTITIONS)
                loads.raw(node.bootstrap, "segments", connections=100, **data)
                for repetition in range(plan.repeat):
                    metrics = restart(node, "segments")
                    yield side, repetition, {f"{label} {name}": metrics[name] for name in metrics}


def restart(node: Node, topic: str) -> Metrics:
    """Shut a node down, and time its start until every partition has acknowledged a batch."""
    node.stop()
    metrics = {"count": len(node.file_sizes()), "index_mib": sum(node.file_sizes(".idx")) / 2**20}
    for suffix in (".log", ".idx"):
        evict_page_cache([node.data_dir], suffix)
    started = time.monotonic()
    node.start()
    wait_for_writes(node.bootstrap, topic)
    metrics["restart_seconds"] = time.monotonic() - started
    time.sleep(IDLE_SECONDS)
    return metrics | {"idle rss_mib": rss_mib(node.process.pid)}
