"""Each kind of file is damaged in each way, on a leader, a follower and an only replica."""

import contextlib
import itertools
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, elected_leaders, make_topic, read_topic
from support.nodes.damage import flip_bit, truncate_half, wait_until_in_segment
from support.nodes.devcluster import has_exited, headrace
from support.nodes.nodeprocess import admin_get, is_healthy

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]
TOPIC = "numbers"
SECONDS = 120
FILES = {
    "oldest-segment": ("{log}/*.log", min),
    "newest-segment": ("{log}/*.log", max),
    "index": ("{log}/*.idx", min),
    "start": ("{log}/start", min),
    "controller-segment": ("shard-0/groups/0000000000000000/*.log", max),
    "journal": ("{shard}/journal/*.wal", None),
    "shared-journal": ("journal/*.wal", None),
    "states": ("{shard}/states*", None),
    "boot": ("{shard}/boot", min),
    "identity": ("identity.json", min),
    "shard-count": ("shards", min),
}
DAMAGE = {
    "flipped": lambda file, _: flip_bit(file),
    "cut": lambda file, _: truncate_half(file),
    "zeroed": lambda file, _: file.write_bytes(bytes(file.stat().st_size)),
    "missing": lambda file, _: file.unlink(),
    "stale": lambda file, earlier: file.write_bytes(earlier.get(file, b"")),
}
WAYS = [*DAMAGE, "unreadable"]


class Scenario:
    """A partition that has grown from one replica to three, and has lost its first segments."""

    def __init__(self, cluster):
        self.cluster, self.acked = cluster, {}
        self.admin = cluster.node(0)["admin"]
        make_topic(cluster.bootstrap, TOPIC, 1, replicas=1, internal_segment_bytes="8192")
        self.produce()
        self.lead(0)
        self.produce()
        group = admin_get(self.admin, f"/v1/partitions/kafka/{TOPIC}/0")["raft_group_id"]
        (self.log,) = self.data(0).glob(f"shard-*/groups/{group:016x}")
        self.log = self.log.relative_to(self.data(0))
        _, start = max(self.acked)
        client = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 2})
        for result in client.delete_records([TopicPartition(TOPIC, 0, start)]).values():
            result.result(SECONDS)
        self.acked = {key: value for key, value in self.acked.items() if key[1] >= start}
        first = [self.data(node) / self.log / f"{0:020}-{1:020}.log" for node in range(3)]
        eventually(lambda: not any(map(Path.exists, first)), "segments are removed", SECONDS)
        # A clean stop writes the start and index files.
        cluster.down()
        cluster.restart_stopped()

    def data(self, node):
        return Path(self.cluster.node(node)["dir"]) / "data"

    def files(self, node, kind):
        pattern, choose = FILES[kind]
        files = self.data(node).glob(pattern.format(log=self.log, shard=self.log.parts[0]))
        files = [file for file in files if file.stat().st_size]
        return [choose(files)] if choose and files else files

    def damage(self, node, kind, way, is_only_replica=False):
        """Write, kill a node, damage files and restart it. Return the damaged offsets."""
        earlier = {file: file.read_bytes() for file in self.files(node, kind)}
        self.produce()
        if is_only_replica:
            # Until then, the journal has the only copy.
            wait_until_in_segment(self.data(node) / self.log, self.acked[max(self.acked)])
        self.cluster.kill(node)
        files = self.files(node, kind)
        assert files, f"node {node} has no such file"
        segments = sorted((self.data(node) / self.log).glob("*.log"))
        bounds = [*(int(segment.name[:20]) for segment in segments), max(self.acked)[1] + 1]
        spans = dict(zip(segments, itertools.pairwise(bounds), strict=True))
        if way == "unreadable":
            spans = {}
            self.start_without_reading(node, files)
        else:
            for file in files:
                DAMAGE[way](file, earlier)
        self.cluster.restart_stopped()
        return {offset for file in files for offset in range(*spans.get(file, (0, 0)))}

    def start_without_reading(self, node, files):
        """Put directories in place of files for one start, because not even root can read those."""
        contents = {file: file.read_bytes() for file in files}
        for file in files:
            file.unlink()
            file.mkdir()
        # Refusing to start is a correct response.
        with contextlib.suppress(AssertionError):
            self.cluster.restart_stopped()
        if not has_exited(self.cluster.node(node)["pid"]):
            self.cluster.kill(node)
        for file in filter(Path.is_dir, files):
            file.rmdir()
            file.write_bytes(contents[file])

    def lost_offsets(self):
        losses = admin_get(self.admin, "/v1/cluster/health_overview")["lost_offsets"]
        return {offset for loss in losses for pair in loss["ranges"] for offset in range(*pair)}

    def produce(self):
        with SteadyLoad(self.cluster.bootstrap, TOPIC, batch_records=100) as load:
            load.wait_for(1_000)
        assert not load.failed
        assert not load.acked.keys() & self.acked.keys(), "an offset was acknowledged twice"
        self.acked |= load.acked

    def lead(self, node, count=3):
        replicas = ",".join(str((node + n) % 3) for n in range(count))
        headrace("cluster", "reassign", TOPIC, "0", replicas, "--admin", self.admin)
        eventually(
            lambda: (
                elected_leaders(self.cluster.bootstrap, TOPIC)[0] == node
                and is_healthy(self.admin)
                and admin_get(self.admin, "/v1/partitions/reconfigurations") == []
            ),
            f"node {node} leads a healthy partition",
            SECONDS,
        )


@pytest.mark.parametrize("kind", FILES)
def test_one_damaged_replica_of_three_loses_nothing(start_cluster, kind):
    cluster = start_cluster(3, "headrace.journal_bytes=16777216")
    scenario = Scenario(cluster)
    victim = 0
    for way, role in itertools.product(WAYS, ("leader", "follower")):
        # The previous victim leads.
        victim = victim if role == "leader" else (victim + 1) % 3
        scenario.lead(victim if role == "leader" else (victim + 2) % 3)
        scenario.damage(victim, kind, way)
        scenario.lead(victim)
        assert read_topic(cluster.bootstrap, TOPIC) == scenario.acked, f"{way} on the {role}"
        assert not scenario.lost_offsets()
        headrace("cluster", "verify", TOPIC, "--admin", scenario.admin)


@pytest.mark.parametrize("kind", FILES)
def test_an_only_replica_loses_only_damaged_records_and_reports_them(start_cluster, kind):
    cluster = start_cluster(3, "headrace.journal_bytes=16777216")
    scenario = Scenario(cluster)
    scenario.lead(0, count=1)
    for way in WAYS:
        damaged = scenario.damage(0, kind, way, is_only_replica=True)
        scenario.lead(0, count=1)
        remaining = read_topic(cluster.bootstrap, TOPIC)
        assert remaining.items() <= scenario.acked.items(), way
        lost = {offset for _, offset in scenario.acked.keys() - remaining.keys()}
        assert lost <= damaged & scenario.lost_offsets(), way
        scenario.acked = remaining
