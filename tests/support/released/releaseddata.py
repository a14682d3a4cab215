"""Write and verify the contents of a release archive; see README.md."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    ConfigSource,
    NewTopic,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from support.clients.readback import read_back
from support.clients.records import WAIT_SECONDS

if TYPE_CHECKING:
    from collections.abc import Iterable

PARTITIONS = 3
FIRST_MS = 1_700_000_000_000
# Key, value, timestamp and headers.
Record = tuple[bytes, bytes, int, list[tuple[str, bytes]]]
# Records by partition and offset.
TopicRecords = dict[int, dict[int, Record]]


@dataclass(frozen=True)
class Topic:
    """A topic's configuration and its producer's codec."""

    codec: str = "none"
    settings: dict[str, str] = field(default_factory=dict)


TOPICS = {
    "f-plain": Topic(),
    "f-lz4": Topic("lz4"),
    "f-zstd": Topic("gzip", {"compression.type": "zstd"}),
    "f-compact": Topic(settings={"cleanup.policy": "compact", "segment.bytes": "1048576"}),
    "f-trim": Topic("snappy"),
}
RECORDS = 2_000
TRIMMED = TopicPartition("f-trim", 0, 100)

# Written by `check`, which may have been run before a cluster was packed.
AFTER = b"after"

TRANSACTIONAL = "f-txn"
# Whether each transaction commits.
TRANSACTIONS = (True, False, True, True, False, True)
RECORDS_PER_TRANSACTION = 100

GROUP = "f-group"
COMMITTED = [TopicPartition("f-plain", p, 100 + p, metadata="m") for p in range(PARTITIONS)]
ACL = AclBinding(
    *(ResourceType.TOPIC, "f-", ResourcePatternType.PREFIXED),
    *("User:ann", "*", AclOperation.READ, AclPermissionType.ALLOW),
)
ANY_ACL = AclBindingFilter(
    *(ResourceType.ANY, None, ResourcePatternType.ANY),
    *(None, None, AclOperation.ANY, AclPermissionType.ANY),
)
USER, PASSWORD = "ann", b"secret-of-ann"
CREDENTIAL = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 8_192)


def record(number: int) -> Record:
    key, value = b"k%d" % (number % 50), b"v%d:" % number + b"abc" * (number % 40)
    return key, value, FIRST_MS + number, [("n", b"%d" % number)]


def settings_of(topic: str) -> dict[str, str]:
    overrides = TOPICS[topic].settings if topic in TOPICS else {}
    return {"retention.ms": "-1", **overrides}


def fill(bootstrap: str) -> None:
    """Write the test data to an empty cluster."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    replicas = min(3, len(admin.list_topics(timeout=WAIT_SECONDS).brokers))
    topics = [
        NewTopic(name, PARTITIONS, replicas, config=settings_of(name))
        for name in (*TOPICS, TRANSACTIONAL)
    ]
    for future in admin.create_topics(topics).values():
        future.result(WAIT_SECONDS)
    for name, topic in TOPICS.items():
        settings = {"enable.idempotence": True, "compression.type": topic.codec, "linger.ms": 20}
        producer = Producer({"bootstrap.servers": bootstrap, **settings})
        send(producer, name, range(RECORDS))
    admin.delete_records([TRIMMED])[TRIMMED].result(WAIT_SECONDS)
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "f-t"})
    producer.init_transactions(WAIT_SECONDS)
    for number, commit in enumerate(TRANSACTIONS):
        producer.begin_transaction()
        first = number * RECORDS_PER_TRANSACTION
        send(producer, TRANSACTIONAL, range(first, first + RECORDS_PER_TRANSACTION))
        end = producer.commit_transaction if commit else producer.abort_transaction
        end(WAIT_SECONDS)
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": GROUP})
    consumer.commit(offsets=COMMITTED, asynchronous=False)
    consumer.close()
    for future in admin.create_acls([ACL]).values():
        future.result(WAIT_SECONDS)
    credential = UserScramCredentialUpsertion(USER, CREDENTIAL, PASSWORD)
    admin.alter_user_scram_credentials([credential])[USER].result(WAIT_SECONDS)


def send(producer: Producer, topic: str, numbers: Iterable[int]) -> None:
    """Produce records round-robin and wait for the acknowledgments."""
    for index, number in enumerate(numbers):
        key, value, timestamp, headers = record(number)
        options = {"partition": index % PARTITIONS, "timestamp": timestamp}
        producer.produce(topic, value, key, headers=headers, **options)
        producer.poll(0)
    assert producer.flush(WAIT_SECONDS) == 0


def check(bootstrap: str) -> None:
    """Assert that the data from `fill` is intact and that the cluster accepts writes."""
    for topic in TOPICS:
        actual, expected = read(bootstrap, topic), sent(topic)
        if topic == "f-compact":
            actual, expected = compacted(actual), compacted(expected)
        assert actual == expected, topic
    assert read(bootstrap, TRANSACTIONAL) == committed()
    check_metadata(bootstrap)
    check_writable(bootstrap)


def sent(topic: str) -> TopicRecords:
    """Return the expected records of a topic."""
    partitions: TopicRecords = {
        partition: dict(enumerate(map(record, range(partition, RECORDS, PARTITIONS))))
        for partition in range(PARTITIONS)
    }
    if topic == TRIMMED.topic:
        for offset in range(TRIMMED.offset):
            del partitions[TRIMMED.partition][offset]
    return partitions


def committed() -> TopicRecords:
    """Return the expected committed records. Each transaction marker takes one offset."""
    partitions: TopicRecords = {partition: {} for partition in range(PARTITIONS)}
    ends = [0] * PARTITIONS
    for transaction, commit in enumerate(TRANSACTIONS):
        for index in range(RECORDS_PER_TRANSACTION):
            partition = index % PARTITIONS
            if commit:
                partitions[partition][ends[partition]] = record(
                    transaction * RECORDS_PER_TRANSACTION + index
                )
            ends[partition] += 1
        ends = [end + 1 for end in ends]
    return partitions


def compacted(partitions: TopicRecords) -> TopicRecords:
    """Return the last record of each key, which compaction retains."""
    kept: TopicRecords = {}
    for partition, records in partitions.items():
        last = {fields[0]: offset for offset, fields in sorted(records.items())}
        kept[partition] = {offset: records[offset] for offset in last.values()}
    return kept


def read(bootstrap: str, topic: str) -> TopicRecords:
    """Read all committed records."""
    return {
        partition: {
            offset: (message.key(), message.value(), message.timestamp()[1], message.headers())
            for offset, message in records.items()
            if message.value() != AFTER
        }
        for partition, records in read_back(bootstrap, topic, "read_committed").items()
    }


def check_metadata(bootstrap: str) -> None:
    """Verify committed offsets, ACLs, credentials and topic configuration."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    future = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(GROUP)])[GROUP]
    offsets = future.result(WAIT_SECONDS).topic_partitions
    actual = sorted((tp.topic, tp.partition, tp.offset, tp.metadata) for tp in offsets)
    assert actual == [(p.topic, p.partition, p.offset, p.metadata) for p in COMMITTED]
    assert admin.describe_acls(ANY_ACL).result(WAIT_SECONDS) == [ACL]
    user = admin.describe_user_scram_credentials([USER])[USER].result(WAIT_SECONDS)
    credentials = [(info.mechanism, info.iterations) for info in user.scram_credential_infos]
    assert credentials == [(CREDENTIAL.mechanism, CREDENTIAL.iterations)]
    for topic in (*TOPICS, TRANSACTIONAL):
        resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
        configs = admin.describe_configs([resource])[resource].result(WAIT_SECONDS).values()
        topic_source = ConfigSource.DYNAMIC_TOPIC_CONFIG.value
        altered = {config.name: config.value for config in configs if config.source == topic_source}
        assert altered == settings_of(topic), topic


def check_writable(bootstrap: str) -> None:
    """Assert that new records are appended at each partition's log end offset."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    specs = {TopicPartition("f-plain", n): OffsetSpec.latest() for n in range(PARTITIONS)}
    futures = admin.list_offsets(specs)
    ends = {tp.partition: end.result(WAIT_SECONDS).offset for tp, end in futures.items()}
    offsets: dict[int, int] = {}
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    for partition in range(PARTITIONS):
        producer.produce(
            *("f-plain", AFTER),
            partition=partition,
            on_delivery=lambda _, message: offsets.update({message.partition(): message.offset()}),
        )
    assert producer.flush(WAIT_SECONDS) == 0
    assert offsets == ends
