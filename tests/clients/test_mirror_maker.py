"""MirrorMaker 2 replicates records and every topic config to Headrace."""

from __future__ import annotations

import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from support.clients.javatools import JVM, JavaTools
from support.clients.records import eventually

sys.path.insert(0, str(Path(__file__).parent / "compat"))

from clusters import TARGETS, ClusterSpec, RunningCluster, running

if TYPE_CHECKING:
    from collections.abc import Iterator

POM = Path(__file__).parent / "java/mirror.xml"
SECONDS = 60
COPIED_SECONDS = 180
# A non-default value for each key.
VALUES = {
    "cleanup.policy": "compact",
    "compression.gzip.level": "3",
    "compression.lz4.level": "4",
    "compression.type": "zstd",
    "compression.zstd.level": "5",
    "delete.retention.ms": "90000000",
    "errors.deadletterqueue.group.enable": "true",
    "file.delete.delay.ms": "50000",
    "flush.messages": "1000",
    "flush.ms": "2000",
    "follower.replication.throttled.replicas": "0:0",
    "index.interval.bytes": "8192",
    "leader.replication.throttled.replicas": "*",
    "local.retention.bytes": "1000000",
    "local.retention.ms": "3600000",
    "max.compaction.lag.ms": "700000000",
    "max.message.bytes": "2000000",
    "message.timestamp.after.max.ms": "7200000",
    "message.timestamp.before.max.ms": "90000000000",
    "message.timestamp.type": "LogAppendTime",
    "min.cleanable.dirty.ratio": "0.25",
    "min.compaction.lag.ms": "1000",
    "min.insync.replicas": "2",
    "preallocate": "true",
    "remote.copy.lag.bytes": "500000",
    "remote.copy.lag.ms": "60000",
    "remote.log.copy.disable": "true",
    "remote.log.delete.on.disable": "true",
    "retention.bytes": "500000000",
    "retention.ms": "-1",
    "segment.bytes": "2097152",
    "segment.index.bytes": "1048576",
    "segment.jitter.ms": "1000",
    "segment.ms": "86400000",
}
# Keys that only one system supports; see docs/reference/configuration-keys.md.
SYSTEM_SPECIFIC_VALUES = {
    "headrace": {
        "confluent.key.schema.validation": "true",
        "confluent.key.subject.name.strategy": "RecordNameStrategy",
        "confluent.value.schema.validation": "true",
        "confluent.value.subject.name.strategy": "RecordNameStrategy",
        "redpanda.key.schema.id.validation": "true",
        "redpanda.key.subject.name.strategy": "RecordNameStrategy",
        "redpanda.value.schema.id.validation": "true",
        "redpanda.value.subject.name.strategy": "RecordNameStrategy",
        "redpanda.leaders.preference": "racks:a",
        "redpanda.storage.mode": "local",
        "write.caching": "true",
    },
    "kafka": {"unclean.leader.election.enable": "true"},
}
# The first line overrides MirrorMaker's longer default exclusion list.
SETTINGS = """
source->target.config.properties.exclude = unclean.leader.election.enable
clusters = source, target
source.bootstrap.servers = {source}
target.bootstrap.servers = {target}
source->target.enabled = true
source->target.topics = copied-.*
target->source.enabled = false
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
replication.factor = 1
offset-syncs.topic.replication.factor = 1
checkpoints.topic.replication.factor = 1
heartbeats.topic.replication.factor = 1
config.storage.replication.factor = 1
offset.storage.replication.factor = 1
status.storage.replication.factor = 1
offset.storage.partitions = 1
emit.heartbeats.enabled = false
"""


@pytest.fixture(params=TARGETS)
def clusters(request, tmp_path) -> Iterator[tuple[RunningCluster, RunningCluster]]:
    """Yield a Headrace or Apache Kafka source cluster and a Headrace target."""
    with (
        running(request.param, ClusterSpec(1), tmp_path / "source") as source,
        running("headrace", ClusterSpec(1), tmp_path / "target") as target,
    ):
        yield source, target


@pytest.fixture
def mirror(clusters, tmp_path) -> Iterator[subprocess.Popen[bytes]]:
    """Run MirrorMaker 2 for the topics named `copied-*`."""
    libs = JavaTools.assemble("4.3.1", POM, "kafka-mirror").libs
    settings = tmp_path / "mirror.properties"
    source, target = (cluster.bootstrap for cluster in clusters)
    settings.write_text(SETTINGS.format(source=source, target=target))
    main_class = "org.apache.kafka.connect.mirror.MirrorMaker"
    with (tmp_path / "mirror.log").open("wb") as log:
        process = subprocess.Popen(
            ["java", *JVM, "-cp", f"{libs}/*", main_class, str(settings)],
            stdout=log,
            stderr=subprocess.STDOUT,
            cwd=tmp_path,
        )
    yield process
    process.kill()
    process.wait()


def topic_configs(admin: AdminClient, topic: str) -> dict[str, tuple[str, bool]]:
    """Return (value, is_default) for each config of a topic."""
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    described = admin.describe_configs([resource])[resource].result(SECONDS)
    return {name: (entry.value, entry.is_default) for name, entry in described.items()}


def mirrored_configs(admin: AdminClient, topic: str) -> dict[str, str]:
    """Return the config overrides that MirrorMaker should replicate."""
    return {
        name: value
        for name, (value, is_default) in topic_configs(admin, topic).items()
        if not is_default and name != "unclean.leader.election.enable"
    }


def sample_record(topic: str) -> tuple[bytes | None, bytes | None]:
    """Return a key and a value. A part that requires a registered schema is null."""
    key = None if ".key.schema." in topic else b"key"
    return key, None if ".value.schema." in topic else topic.encode()


def first_record(bootstrap: str, topic: str) -> tuple[bytes | None, bytes | None] | None:
    """Return the key and value of the first record, if any."""
    reader = Consumer({"bootstrap.servers": bootstrap, "group.id": "reader"})
    try:
        reader.assign([TopicPartition(topic, 0, 0)])
        message = reader.poll(5)
        return None if message is None or message.error() else (message.key(), message.value())
    finally:
        reader.close()


@pytest.mark.long
def test_all_configs_and_records_are_mirrored(clusters, request):
    source, target = (AdminClient({"bootstrap.servers": cluster.bootstrap}) for cluster in clusters)
    values = VALUES | SYSTEM_SPECIFIC_VALUES[clusters[0].target]
    topics = {f"copied-{key}": {key: value} for key, value in values.items()} | {"copied-plain": {}}
    new = [NewTopic(name, 1, 1, config=config) for name, config in topics.items()]
    for future in source.create_topics(new, operation_timeout=SECONDS).values():
        future.result(SECONDS)
    eventually(
        lambda: topics.keys() <= source.list_topics(timeout=SECONDS).topics.keys(), "the topics"
    )
    defaults = topic_configs(source, "copied-plain")
    assert defaults.keys() - values.keys() <= {
        "max.decompressed.message.bytes",
        "remote.storage.enable",
        "unclean.leader.election.enable",
    }
    assert [key for key, value in values.items() if defaults[key][0] == value] == []
    producer = Producer({"bootstrap.servers": clusters[0].bootstrap})
    for name in topics:
        key, value = sample_record(name)
        producer.produce(name, value, key)
    assert producer.flush(SECONDS) == 0

    mirror = request.getfixturevalue("mirror")

    def copied() -> bool:
        assert mirror.poll() is None, "MirrorMaker exited"
        return topics.keys() <= target.list_topics(timeout=SECONDS).topics.keys()

    eventually(copied, "all topics are mirrored", COPIED_SECONDS)
    expected = {name: mirrored_configs(source, name) for name in topics}
    assert {name: mirrored_configs(target, name) for name in topics} == expected
    for name in topics:
        read = partial(first_record, clusters[1].bootstrap, name)
        assert eventually(read, f"{name}'s record is mirrored") == sample_record(name)
