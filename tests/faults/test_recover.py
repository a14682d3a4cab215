"""`headrace partition recover` restores an offline partition from a chosen replica."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
from damage import largest_segment, produce_and_stop, truncate_tail, wait_until_replicated
from devcluster import headrace
from nodeprocess import is_healthy
from records import eventually
from steadyload import SteadyLoad, leaders, make_topic, read_topic

TOPIC = "numbers"
CONTROLLER = "headrace/controller"


def recover(cluster, node: int, *args: str) -> dict:
    admin = cluster.node(node)["admin"]
    out = headrace("partition", "recover", *args, "--admin", admin, "--format", "json")
    return json.loads(out)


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
    with pytest.raises(AssertionError, match=f"headrace cluster reassign {TOPIC} 0"):
        recover(cluster, 2, TOPIC, "0", "--from", "2")
    bootstrap = cluster.node(2)["kafka"]
    assert read_topic(bootstrap, TOPIC).items() >= load.acked.items()
    make_topic(bootstrap, "later", 1, replicas=1)
    with SteadyLoad(bootstrap, "later") as later:
        later.wait_for(10)
