"""Eight causes of lag, staged side by side with real clients."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer

from support.clients.members import member
from support.clients.records import eventually
from support.nodes.grouplag import (
    begin_transaction,
    cli,
    cli_json,
    commit,
    fill,
    get,
    metric,
    proxy_lags,
)

pytestmark = pytest.mark.long

# Each group and its topic are named after the cause. The values are records per second.
LOADS = {
    "no_members": (20, 20),
    "stuck_offset": (20, 20),
    "slow_member": (20, 20),
    "hot_partition": (200, 5),
    "repeated_rebalances": (20, 20),
    "quota": (100, 100),
    "open_transaction": (20, 20),
    "healthy": (200, 5),
}
LAG = "headrace_consumer_group_lag"


class Stage:
    def __init__(self, bootstrap: str, protocol: str) -> None:
        self.bootstrap, self.protocol, self.stop = bootstrap, protocol, threading.Event()

    def produce(self) -> None:
        producer = Producer({"bootstrap.servers": self.bootstrap})
        while not self.stop.wait(1):
            for topic, counts in LOADS.items():
                fill(producer, topic, *counts)

    def consume(self, group: str, delay_s: float = 0, poison: int = -1, limit: int = -1) -> None:
        config = {
            "client.id": f"{group}-{delay_s}",
            "group.protocol": self.protocol,
            "enable.auto.commit": True,
            "enable.auto.offset.store": poison < 0,
        }
        consumer = member(self.bootstrap, group, group, **config)
        while limit and not self.stop.wait(delay_s):
            if (message := consumer.poll(0.5)) is None or message.error():
                continue
            limit -= 1
            if message.offset() == poison:
                self.stop.wait()
            elif poison >= 0:
                consumer.store_offsets(message)
        consumer.close()

    def crash_loop(self) -> None:
        while not self.stop.is_set():
            self.consume("repeated_rebalances", 0.2, limit=10)

    def start(self, pool: ThreadPoolExecutor) -> list:
        members = [
            ("stuck_offset", 0, 30),
            *[("slow_member", delay_s) for delay_s in (0, 0.5)],
            *[("hot_partition", 0.04)] * 2,
            ("quota",),
            ("open_transaction",),
            *[("healthy",)] * 2,
        ]
        futures = [pool.submit(self.consume, *arguments) for arguments in members]
        return [*futures, pool.submit(self.produce), pool.submit(self.crash_loop)]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_staged_cause_ranks_first(start_cluster, protocol):
    cluster = start_cluster(3, "headrace.offsets_topic_num_partitions=3")
    bootstrap, admin = cluster.bootstrap, ("-a", cluster.node(0)["admin"])
    cli("topic", "create", *LOADS, "-p", 2, "-b", bootstrap)
    cli("quota", "set", "client:quota-0", "consumer_byte_rate=2KiB", *admin)
    commit(bootstrap, "no_members", "no_members", 0, 0)
    fill(Producer({"bootstrap.servers": bootstrap}), "open_transaction", 5, 5)
    writer = begin_transaction(bootstrap, "forgotten")
    fill(writer, "open_transaction", 1)
    expected = {group: [group] for group in LOADS} | {"healthy": []}

    def is_diagnosed() -> bool:
        reports = {g: cli_json("group", "diagnose", g, "--wait", 0, *admin) for g in LOADS}
        first = {g: [cause["kind"] for cause in reports[g]["causes"][:1]] for g in LOADS}
        return first == expected and not reports["healthy"]["is_preliminary"]

    stage = Stage(bootstrap, protocol)
    with ThreadPoolExecutor(16) as pool:
        futures = stage.start(pool)
        try:
            eventually(
                lambda: len(cli_json("group", "list", "-b", bootstrap)["groups"]) == len(LOADS),
                "all groups",
            )
            eventually(is_diagnosed, "all causes at the same time", 120, interval=5)
            texts = {group: cli("group", "diagnose", group, *admin) for group in LOADS}
        finally:
            stage.stop.set()
        for future in futures:
            future.result()
    assert "Transaction forgotten" in texts["open_transaction"]
    assert "at offset 30" in texts["stuck_offset"]
    assert "slow_member-0.5" in texts["slow_member"]
    assert "hot_partition-0" in texts["hot_partition"]
    assert "2.0 KiB/s" in texts["quota"]
    assert not cluster.unexpected_log_lines()


def test_offline_partition_is_unknown_and_affects_no_other(start_cluster):
    cluster = start_cluster(3, "headrace.offsets_topic_num_partitions=1")
    bootstrap, nodes, group = cluster.bootstrap, cluster.info["nodes"][:2], "team/app 1"
    cli("topic", "create", "single", "-p", 3, "-r", 1, "-b", bootstrap)
    fill(Producer({"bootstrap.servers": bootstrap}), "single", 10, 10, 10)
    commit(bootstrap, group, "single", 1, 1, 1)
    partitions = get(nodes[0]["admin"], "/v1/partitions/kafka/single").json()
    expected = [None if partition["leader_id"] == 2 else 9 for partition in partitions]
    cluster.kill(2)
    eventually(lambda: metric(nodes, f"{LAG}_unknown_partitions") == [1], "an unknown partition")
    assert metric(nodes, f"{LAG}_records", group=group) == [18]
    assert proxy_lags(nodes[0], "team%2Fapp%201") == expected
    describe = ("group", "describe", group, "-b", nodes[0]["kafka"])
    assert [entry["lag"] for entry in cli_json(*describe)["partitions"]] == expected
    assert "18 (unknown on 1 unavailable partition)" in cli(*describe)
    causes = cli_json("group", "diagnose", group, "-a", nodes[0]["admin"])["causes"]
    assert [cause["kind"] for cause in causes] == ["offline_partition", "no_members"]
    assert "node 2" in causes[0]["evidence"][0]
