"""`headrace partition recover` restores an offline partition and says what it gives up."""

from __future__ import annotations

import json
import shutil
from functools import partial
from pathlib import Path

import httpx
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, leaders, make_topic, read_topic
from support.nodes.damage import (
    largest_segment,
    produce_and_stop,
    truncate_tail,
    wait_until_replicated,
)
from support.nodes.devcluster import headrace
from support.nodes.forkedcli import run_cli
from support.nodes.nodeprocess import admin_get, is_healthy

TOPIC = "numbers"
CONTROLLER = "headrace/controller"


def recover(cluster, node: int, *args: str) -> dict:
    admin = cluster.node(node)["admin"]
    out = headrace("partition", "recover", *args, "--admin", admin, "--format", "json")
    return json.loads(out)


def command(cluster, node: int, line: str, status: int = 0) -> str:
    """Run a command without a terminal, check its exit status, and return all of its output."""
    process = run_cli(*line.split(), "--admin", cluster.node(node)["admin"])
    output = process.stdout + process.stderr
    assert process.returncode == status, output
    return output


def recover_all(cluster, node: int, options: str, status: int = 0) -> dict[str, dict]:
    output = command(cluster, node, f"partition recover --all {options} --format json", status)
    return {row["partition"]: row for row in json.loads(output.splitlines()[0])["partitions"]}


def health(cluster, node: int) -> dict:
    return admin_get(cluster.node(node)["admin"], "/v1/cluster/health_overview")


def fill(cluster, topic: str, *assignments: list[int]) -> dict[tuple[int, int], bytes]:
    """Create a topic on the given nodes, and return the records that it acknowledged."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 2})
    new = NewTopic(topic, len(assignments), replica_assignment=list(assignments))
    admin.create_topics([new])[topic].result(60)
    for partition in range(len(assignments)):
        arguments = ("topic", "produce", topic, "-p", str(partition), "-b", cluster.bootstrap)
        assert run_cli(*arguments, stdin="a\nb\nc\n").returncode == 0
    return read_topic(cluster.bootstrap, topic)


def test_recovery_from_two_damaged_replicas_and_one_lost(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, 1)
    load = produce_and_stop(cluster, TOPIC, 2_000)
    for node in (0, 1):
        truncate_tail(largest_segment(Path(cluster.node(node)["dir"])), load)
    # The third replica is lost entirely.
    shutil.rmtree(largest_segment(Path(cluster.node(2)["dir"])).parent)

    def startup_error() -> str:
        with pytest.raises(AssertionError, match="not ready") as error:
            headrace("dev", "up", "--dir", str(cluster.folder), "--timeout", "1")
        return str(error.value)

    # The nodes keep running after the timeout, so only the first call starts them.
    offline = f"leaderless_partitions (kafka/{TOPIC}/0)"
    eventually(lambda: offline in startup_error(), "only this partition is offline", 120)
    report = recover(cluster, 2, TOPIC, "0")
    assert report["leader_id"] is None
    by_node = {replica["node_id"]: replica for replica in report["copies"]}
    assert by_node[0]["log_end"] == load.sent
    assert by_node[0]["is_damaged"]
    assert any(replica["is_recommended"] for replica in report["copies"])
    lost = by_node[0]["missing"]
    assert len(lost) == 1
    assert leaders(cluster.bootstrap, TOPIC) == {0: -1}, "inspection changes nothing"

    recovered = recover(cluster, 2, TOPIC, "0", "--from", "0")
    assert (recovered["leader_id"], sorted(recovered["replicas"])) == (0, [0, 1, 2])
    for node in cluster.info["nodes"]:
        eventually(lambda n=node: is_healthy(n["admin"]), "three replicas again", 60)
    cluster.restart_stopped()
    records = read_topic(cluster.bootstrap, TOPIC)
    missing = sorted(offset for _, offset in load.acked.keys() - records.keys())
    assert missing == list(range(*lost[0])), "exactly the reported offsets are lost"
    with SteadyLoad(cluster.bootstrap, TOPIC) as later:
        later.wait_for(10)
    cluster.kill(0)
    assert read_topic(cluster.bootstrap, TOPIC).items() >= later.acked.items()


def test_recovery_after_losing_two_of_three_nodes(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, 2)
    make_topic(cluster.bootstrap, "empty", 1)
    with SteadyLoad(cluster.bootstrap, TOPIC) as load:
        load.wait_for(2_000)
    for node in cluster.info["nodes"]:
        eventually(lambda n=node: is_healthy(n["admin"]), "all replicas are in sync")
    wait_until_replicated(cluster, load)
    cluster.kill(0)
    cluster.kill(1)
    eventually(lambda: recover(cluster, 2, CONTROLLER)["leader_id"] is None, "no controller")
    assert recover(cluster, 2, CONTROLLER, "--from", "2")["leader_id"] == 2
    for topic, partition in ((TOPIC, "0"), (TOPIC, "1"), ("empty", "0")):
        assert recover(cluster, 2, topic, partition, "--from", "2")["leader_id"] == 2
    with pytest.raises(AssertionError, match="there is nothing to recover"):
        recover(cluster, 2, TOPIC, "0", "--from", "2")
    bootstrap = cluster.node(2)["kafka"]
    assert read_topic(bootstrap, TOPIC).items() >= load.acked.items()
    make_topic(bootstrap, "later", 1, replicas=1)
    with SteadyLoad(bootstrap, "later") as later:
        later.wait_for(10)


def test_an_empty_node_refers_to_the_nodes_with_data(start_cluster):
    cluster = start_cluster(3)
    cluster.down()
    for node in (0, 1):
        shutil.rmtree(Path(cluster.node(node)["dir"]) / "data")
    with pytest.raises(AssertionError, match="not ready"):
        headrace("dev", "up", "--dir", str(cluster.folder), "--timeout", "1")

    def output(arguments: str) -> str:
        admin = cluster.node(0)["admin"]
        return run_cli("partition", "recover", *arguments.split(), "--admin", admin).stderr

    advice = "on a node that still has its data"
    eventually(lambda: advice in output(CONTROLLER), "the empty node responds", 120)
    assert advice in output("--all --dry-run")
    assert advice in output(f"{CONTROLLER} --from 0")


def test_all_partitions_are_recovered_after_losing_a_majority(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, 40)
    with SteadyLoad(cluster.bootstrap, TOPIC) as load:
        load.wait_for(500)
    wait_until_replicated(cluster, load)
    make_topic(cluster.bootstrap, "single", 1, replicas=1)
    command(cluster, 2, "cluster reassign single 0 0")
    moves = partial(admin_get, cluster.node(2)["admin"], "/v1/moves")
    eventually(lambda: not moves()["moves"], "the only replica is on node 0")
    cluster.kill(0)
    cluster.kill(1)

    def all_are_offline() -> bool:
        overview = health(cluster, 2)
        return len(overview["offline_partitions"]) == overview["partitions"] + 1

    eventually(all_are_offline, "the controller and all partitions are offline")
    report = command(cluster, 2, "cluster health", 3)
    assert f"kafka/{TOPIC}/39: nodes 0, 1 down" in report
    assert (
        "start nodes 0, 1; if that is impossible, run: headrace partition recover --all" in report
    )
    series = 'headrace_offline_partition{nodes_down="0,1",partition="kafka/numbers/0"} 1'
    metrics = f"http://{cluster.node(2)['admin']}/metrics"
    eventually(lambda: series in httpx.get(metrics).text, "the metrics name a partition")
    row = f"<td>0, 1</td><td><code>headrace partition recover kafka/{TOPIC}/0</code>"
    eventually(lambda: row in httpx.get(cluster.node(2)["console"]).text, "so does the console")

    plan = recover_all(cluster, 2, "--dry-run")
    assert next(iter(plan)) == f"{CONTROLLER}/0"
    assert "pass --yes" in command(cluster, 2, "partition recover --all", 2)
    assert "not found" in command(cluster, 2, "partition recover --all typo --yes", 3)
    assert all_are_offline(), "nothing has changed"

    rows = recover_all(cluster, 2, "--yes", 3)
    assert "--empty" in rows.pop("kafka/single/0")["reason"]
    assert {row["status"] for row in rows.values()} == {"recovered"}
    end = sum(partition == 0 for partition, _ in load.acked)
    assert rows[f"kafka/{TOPIC}/0"]["lost"] == plan[f"kafka/{TOPIC}/0"]["lost"] == [[end, end]]
    report = command(cluster, 2, "cluster health", 3)
    assert f"kafka/{TOPIC}/0 lost any records from offset {end} onward" in report
    assert "start node 0; if that is impossible, run: headrace partition recover kafka/" in report

    assert "pass --empty" in command(cluster, 2, "partition recover single 0 --from 2", 3)
    assert recover_all(cluster, 2, "--empty --yes")["kafka/single/0"]["is_empty"]
    assert recover_all(cluster, 2, "--empty --yes") == {}
    assert (
        command(cluster, 2, "partition acknowledge-loss --all single").count("acknowledged:") == 1
    )
    assert f"{CONTROLLER}/0 lost" in command(cluster, 2, "partition acknowledge-loss --all")
    assert health(cluster, 2)["lost_offsets"] == []
    assert read_topic(cluster.node(2)["kafka"], TOPIC) == load.acked


def test_replaced_disk_with_one_and_two_replicas(start_cluster):
    cluster = start_cluster(3)
    single = fill(cluster, "single", [0], [2], [2])
    pairs = fill(cluster, "pairs", [0, 2], [2, 1])
    cluster.kill(2)
    eventually(lambda: health(cluster, 0)["nodes_down"] == [2], "node 2 is down")
    eventually(lambda: health(cluster, 0)["controller_id"] is not None, "a controller")
    assert "node 2 (down)" in command(cluster, 0, "cluster reassign single 1 1")
    assert "pass --empty" in command(cluster, 0, "partition recover single 1 --from 1", 3)
    data = Path(cluster.node(2)["dir"]) / "data"
    shutil.rmtree(data)
    data.mkdir()
    # The new node starts, but the cluster stays unhealthy.
    run_cli("dev", "up", "--dir", str(cluster.folder), "--timeout", "1")
    eventually(lambda: health(cluster, 0)["all_nodes"] == [0, 1, 2, 3], "it has a new ID", 120)
    eventually(lambda: health(cluster, 0)["nodes_down"] == [2], "the new node is running")
    offline = {"kafka/pairs/0", "kafka/pairs/1"}
    eventually(
        lambda: offline <= set(health(cluster, 0)["leaderless_partitions"]), "leaders step down"
    )

    assert "node 0 has records" in command(cluster, 0, "partition recover pairs 0 --empty", 3)
    rows = recover_all(cluster, 0, "pairs --yes")
    assert [sorted(row["replicas"]) for row in rows.values()] == [[0, 3], [1, 3]]
    assert read_topic(cluster.bootstrap, "pairs") == pairs

    output = command(cluster, 0, "partition recover single 1 --from 1")
    assert "lost any records from offset 0 onward" in output
    assert recover(cluster, 0, "single", "2", "--empty")["replicas"] == [3]
    kept = {key: value for key, value in single.items() if key[0] == 0}
    assert read_topic(cluster.bootstrap, "single") == kept
    eventually(lambda: is_healthy(cluster.node(0)["admin"]), "the old ID has left", 120)


def test_an_election_is_not_overruled_and_waiting_commands_say_why(start_cluster):
    cluster = start_cluster(4)
    fill(cluster, TOPIC, [0, 1, 2])
    leader = leaders(cluster.bootstrap, TOPIC)[0]
    first, second = sorted({0, 1, 2} - {leader})
    cluster.kill(leader)
    eventually(lambda: health(cluster, 3)["nodes_down"] == [leader], "the leader is down")
    command(cluster, 3, f"partition recover --all {TOPIC} --empty --yes")
    eventually(lambda: not health(cluster, 3)["offline_partitions"], "all have a leader")
    epoch = admin_get(cluster.node(3)["admin"], f"/v1/partitions/kafka/{TOPIC}/0")["leader_epoch"]
    assert epoch < 10_000_000, "the leader was elected"

    down = f"node {leader} (down)"
    make_topic(cluster.bootstrap, "wide", 1)
    assert f"node {leader} is down" in command(cluster, 3, "cluster replicate wide 4")
    assert down in command(cluster, 3, f"cluster reassign {TOPIC} 0 {first},{leader}")
    assert down in command(cluster, 3, "cluster reassignments")
    command(cluster, 3, f"cluster decommission {second} --no-wait")
    assert f"; waiting for {down}" in command(cluster, 3, "cluster reassignments")
