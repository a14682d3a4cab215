"""Transaction coordinator failover in every transaction state.

To hold a transaction in a Prepare state, the only replica of one of its partitions is killed, so
that its marker cannot be written.
"""

from __future__ import annotations

import itertools
from functools import partial

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import NewTopic
from kafka.protocol.admin import DescribeTransactionsRequest
from kafka.protocol.metadata import FindCoordinatorRequest

from support.clients.anyrequest import send_request
from support.clients.rawkafka import RawConnection
from support.clients.records import WAIT_SECONDS, eventually

TRANSACTION = 1
# State before failover -> (state after it, whether the first record ends up committed).
TRANSITIONS = {
    "Empty": ("Empty", False),
    "Ongoing": ("Ongoing", True),
    "PrepareCommit": ("CompleteCommit", True),
    "PrepareAbort": ("CompleteAbort", False),
    "CompleteCommit": ("CompleteCommit", True),
    "CompleteAbort": ("CompleteAbort", False),
}


def coordinator_of(address, transactional_id):
    """Return the address of the transaction coordinator, or None if unavailable."""
    with RawConnection(address) as broker:
        fields = {"key_type": TRANSACTION, "coordinator_keys": [transactional_id]}
        (coordinator,) = send_request(broker, FindCoordinatorRequest, 4, **fields).coordinators
    return f"{coordinator.host}:{coordinator.port}" if coordinator.error_code == 0 else None


def state_of(address, transactional_id):
    """Return the transaction's state, or None if unavailable."""
    coordinator = coordinator_of(address, transactional_id)
    if coordinator is None:
        return None
    with RawConnection(coordinator) as broker:
        fields = {"transactional_ids": [transactional_id]}
        (description,) = send_request(
            broker, DescribeTransactionsRequest, 0, **fields
        ).transaction_states
    return description.transaction_state if description.error_code == 0 else None


def wait_for_state(address, transactional_id, state):
    eventually(
        lambda: state_of(address, transactional_id) == state, f"{transactional_id} is {state}"
    )


def init_producer(bootstrap, transactional_id):
    # An open transaction must outlast the restart of two nodes.
    config = {"transactional.id": transactional_id, "transaction.timeout.ms": 600_000}
    producer = Producer({"bootstrap.servers": bootstrap, **config})
    producer.init_transactions(WAIT_SECONDS)
    return producer


def write(producer, value, partitions):
    for topic, partition in partitions:
        producer.produce(topic, value, partition=partition)
    assert producer.flush(WAIT_SECONDS) == 0


def committed(bootstrap, topic, partition):
    """Return all committed values of a partition."""
    settings = {
        "bootstrap.servers": bootstrap,
        "group.id": "unused",
        "isolation.level": "read_committed",
        "enable.partition.eof": True,
    }
    values = []
    consumer = Consumer(settings)
    try:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
        while True:
            message = eventually(lambda: consumer.poll(1), "a record or the end", interval=0)
            if message.error() is None:
                values.append(message.value())
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF
                return values
    finally:
        consumer.close()


@pytest.fixture
def topics(admin, make_topic, unique, failover_cluster):
    """Yield a replicated topic and one on the first node only, with a partition per state."""
    replicated, unreplicated = make_topic(partitions=len(TRANSITIONS)), unique("narrow")
    first = failover_cluster.info["nodes"][0]["id"]
    assignment = [[first]] * len(TRANSITIONS)
    new = NewTopic(unreplicated, len(TRANSITIONS), replica_assignment=assignment)
    admin.create_topics([new], operation_timeout=WAIT_SECONDS)[unreplicated].result(WAIT_SECONDS)
    yield replicated, unreplicated
    admin.delete_topics([unreplicated])[unreplicated].exception(WAIT_SECONDS)


def test_every_state_survives_coordinator_failover(topics, unique, failover_cluster):
    replicated, unreplicated = topics
    bootstrap = failover_cluster.bootstrap
    first, *others = failover_cluster.info["nodes"]
    last = others[-1]["kafka"]
    # Choose transactional IDs that the second node coordinates.
    (victim, _) = others
    names = (unique("id") for _ in itertools.count())
    ids = (name for name in names if coordinator_of(last, name) == victim["kafka"])
    id_by_state = dict(zip(TRANSITIONS, ids, strict=False))
    producers, partitions = {}, {}
    for partition, (state, name) in enumerate(id_by_state.items()):
        producers[state] = init_producer(bootstrap, name)
        partitions[state] = [(replicated, partition)]
        if state.startswith("Prepare"):
            partitions[state].append((unreplicated, partition))
        if state != "Empty":
            producers[state].begin_transaction()
            write(producers[state], b"first", partitions[state])
    producers["CompleteCommit"].commit_transaction(WAIT_SECONDS)
    producers["CompleteAbort"].abort_transaction(WAIT_SECONDS)
    failover_cluster.kill(first["id"])
    producers["PrepareCommit"].commit_transaction(WAIT_SECONDS)
    producers["PrepareAbort"].abort_transaction(WAIT_SECONDS)
    for state, name in id_by_state.items():
        wait_for_state(last, name, state)
    assert {coordinator_of(last, name) for name in id_by_state.values()} == {victim["kafka"]}

    failover_cluster.kill(victim["id"])
    failover_cluster.restart_stopped()
    for state, (next_state, _) in TRANSITIONS.items():
        wait_for_state(last, id_by_state[state], next_state)
    for state, producer in producers.items():
        if state != "Ongoing":
            producer.begin_transaction()
        write(producer, b"next", partitions[state])
        producer.commit_transaction(WAIT_SECONDS)
        other = init_producer(bootstrap, id_by_state[state])
        other.begin_transaction()
        write(other, b"another's", partitions[state])
        other.commit_transaction(WAIT_SECONDS)
    for state, (_, is_committed) in TRANSITIONS.items():
        expected = [b"first"] * is_committed + [b"next", b"another's"]
        for topic, partition in partitions[state]:
            read = partial(committed, bootstrap, topic, partition)
            eventually(lambda read=read, expected=expected: read() == expected, state)
