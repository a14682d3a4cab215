"""Five nodes in three racks keep every guarantee while one failure domain at a time fails."""

from __future__ import annotations

import random
import re
import shutil
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import httpx
import pytest
import yaml

from .history import consumers
from .history.faults import Fault
from .history.run import checked_clients, end_faults, wait_for_progress
from .history.workload import EVENT_PARTITIONS, EVENTS, WAIT_SECONDS, Workload
from support.clients.records import eventually
from support.inputs.seed import SEED
from support.nodes.devcluster import has_exited
from support.nodes.nodeprocess import admin_get, is_healthy
from support.services.objectstores import Operator

if TYPE_CHECKING:
    from collections.abc import Callable

    from support.nodes.devcluster import DevCluster

pytestmark = [pytest.mark.long, pytest.mark.random, pytest.mark.timeout(2400)]

RACKS = "aabbc"
PROPERTIES = (
    "--set=remote.upload.interval.ms=5000",
    "--set=offsets.topic.num.partitions=3",
    "--set=transaction.state.log.num.partitions=3",
)


def wait(condition: Callable[[], Any], description: str) -> Any:
    return eventually(condition, description, WAIT_SECONDS, interval=0.5)


def report(text: str) -> None:
    print(f"{time.strftime('%X')} {text}")  # noqa: T201


class Drill:
    """The faults. A `node` is a position in the dev cluster; its ID changes if it is wiped."""

    def __init__(self, cluster: DevCluster) -> None:
        self.cluster, self.cli = cluster, Operator(cluster)
        self.workload = Workload(cluster.bootstrap)
        self.rng = random.Random(SEED)
        self.running = set(range(len(RACKS)))

    @property
    def admins(self) -> list[str]:
        return [self.cluster.node(node)["admin"] for node in sorted(self.running)]

    def get(self, path: str) -> Any:
        # The list distinguishes an empty response from a failed request.
        def responses() -> list[Any]:
            response = admin_get(self.admins[0], f"/v1/{path}")
            return [] if response is None else [response]

        return wait(responses, path)[0]

    def health(self) -> dict[str, Any]:
        return self.get("cluster/health_overview")

    def id_of(self, node: int) -> int:
        return admin_get(self.cluster.node(node)["admin"], "/v1/cluster/info")["node_id"]

    def replicas(self, node_id: int) -> int:
        return sum(node_id in p["replicas"] for p in self.get(f"partitions/kafka/{EVENTS}"))

    def downloaded_bytes(self) -> float:
        metrics = "".join(httpx.get(f"http://{a}/metrics", timeout=60).text for a in self.admins)
        pattern = r"(?m)^headrace_storage_downloaded_bytes_total.* (\S+)$"
        return sum(map(float, re.findall(pattern, metrics)))

    def pick(self, racks: str) -> tuple[int, int]:
        """Return a node in one of `racks` that has replicas of the tiered topic, and its ID."""
        nodes = self.rng.sample(sorted(self.running), len(self.running))
        node = next(n for n in nodes if RACKS[n] in racks and self.replicas(self.id_of(n)))
        return node, self.id_of(node)

    def edit_settings(self, node: int, **changes: object) -> None:
        """Change a stopped node's configuration file. `None` removes a setting."""
        file = Path(self.cluster.node(node)["dir"], "headrace.yaml")
        settings = yaml.safe_load(file.read_text())["headrace"] | changes
        kept = {name: value for name, value in settings.items() if value is not None}
        file.write_text(yaml.safe_dump({"headrace": kept}))

    def settle(self) -> None:
        """Wait until the cluster can afford to lose any rack."""

        def is_settled() -> bool:
            is_moving = self.get("partitions/reconfigurations") or self.health()["quorum_risks"]
            return not is_moving and all(map(is_healthy, self.admins))

        wait(is_settled, "a healthy cluster without reassignments or quorum risks")

    def kill(self, *nodes: int) -> None:
        """Kill nodes, and require the others to serve all clients and old records."""
        report(f"killing nodes {nodes}")
        for node in nodes:
            self.cluster.kill(node)
            self.running.remove(node)
        wait_for_progress(self.workload)
        consumers.read_all(self.workload, self.rng.choice(EVENT_PARTITIONS), is_final=False)

    def restart(self) -> None:
        self.cluster.restart_stopped()
        self.running = set(range(len(RACKS)))

    def crash_node(self) -> None:
        self.kill(self.pick(RACKS)[0])
        self.restart()

    def crash_controller(self) -> None:
        def controllers() -> list[int]:
            controller_id = self.health()["controller_id"]
            return [node for node in self.running if self.id_of(node) == controller_id]

        self.kill(*wait(controllers, "a controller"))
        self.restart()

    def pause_node(self) -> None:
        Fault("pause", [self.pick(RACKS)[0]], 0, self.rng.uniform(3, 6)).inject(self.cluster)

    def lose_rack(self) -> None:
        # A partition that is moving can have two of four voters in one rack.
        self.cli("cluster", "config", "--set=partition.balancer.enable=false")
        self.settle()
        rack = self.rng.choice("ab")
        self.kill(*(node for node, name in enumerate(RACKS) if name == rack))
        self.restart()
        self.cli("cluster", "config", "--unset=partition.balancer.enable")

    def wipe_disk(self) -> None:
        node, old_id = self.pick(RACKS)
        self.kill(node)
        shutil.rmtree(Path(self.cluster.node(node)["dir"], "data"))
        self.edit_settings(node, node_id=None)
        self.restart()
        new_id = self.id_of(node)
        assert new_id != old_id
        wait(lambda: old_id not in self.health()["all_nodes"], f"ID {old_id} leaves the cluster")
        wait(lambda: self.replicas(new_id), f"ID {new_id} has replicas")

    def heal(self) -> None:
        node, node_id = self.pick("ab")
        self.kill(node)
        self.cli("cluster", "config", "--set=partition.healing.delay.ms=10000")

        def is_healed() -> bool:
            health = self.health()
            remaining = {entry["node_id"]: entry["replicas"] for entry in health["healing"]}
            # The controller stays under-replicated, because all five nodes already vote.
            degraded = health["under_replicated_count"] + health["leaderless_count"]
            return remaining == {node_id: 0} and not degraded

        wait(is_healed, f"all replicas of ID {node_id} are rebuilt")
        assert not self.replicas(node_id)
        self.cli("cluster", "config", "--unset=partition.healing.delay.ms")
        self.restart()

    def decommission(self) -> None:
        node, node_id = self.pick("ab")
        self.running.remove(node)
        self.cli("cluster", "decommission", node_id, "--admin", self.admins[0])
        wait(lambda: has_exited(self.cluster.node(node)["pid"]), f"node {node} exits")
        wait(lambda: node_id not in self.health()["all_nodes"], f"ID {node_id} leaves the cluster")
        assert not self.replicas(node_id)

    def run(self) -> None:
        faults = [self.crash_node, self.crash_controller, self.pause_node]
        faults += [self.lose_rack, self.wipe_disk, self.heal]
        self.rng.shuffle(faults)
        # A decommissioned node cannot restart with the others.
        for number, fault in enumerate([*faults, self.decommission]):
            self.settle()
            # Sometimes long enough for the balancer to start, and for tombstones to expire.
            time.sleep(self.rng.uniform(10, 40))
            # At most two, so that each group member has a partition in which to make progress.
            self.workload.frozen = set(range(number // 3))
            report(fault.__name__)
            fault()
            wait_for_progress(self.workload)
        self.settle()


def test_five_nodes(start_cluster, tmp_path):
    cluster = start_cluster(len(RACKS))
    drill = Drill(cluster)
    workload, cli = drill.workload, drill.cli
    cluster.down()
    for node, rack in enumerate(RACKS):
        drill.edit_settings(node, rack=rack)
    drill.restart()
    (tmp_path / "bucket").mkdir()
    cli("cluster", "config", *PROPERTIES)
    cli("storage", "set", tmp_path / "bucket")
    workload.create_topics(remote_storage_enable="true", local_retention_bytes="1")

    def is_mostly_remote() -> bool:
        ends = [consumers.high_watermark(workload, "admin", p) for p in EVENT_PARTITIONS]
        return cli.topic(EVENTS)["remote_only_records"] > sum(ends) / 2

    with checked_clients(workload, tmp_path / "history.jsonl"):
        drill.run()
        end_faults(workload, drill.admins)
        wait(is_mostly_remote, "most records are only in the bucket")
        downloaded_bytes = drill.downloaded_bytes()
    assert drill.downloaded_bytes() > downloaded_bytes, "the final read did not use the bucket"
    report(f"checked {len(workload.recorder.snapshot())} operations")
    assert not drill.health()["lost_offsets"]
    errors = cluster.unexpected_log_lines()
    assert not [line for line in errors if "this node was decommissioned" not in line]
