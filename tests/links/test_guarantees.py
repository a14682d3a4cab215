"""What clients can rely on while the two clusters of a link disagree."""

from __future__ import annotations

from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from support.clients.members import member
from support.clients.records import WAIT_SECONDS, consume, eventually
from support.nodes.linking import Link, Side, check_rejected_batch_keeps_its_offset


def error_of(link):
    return link.json("status")["topics"][0]["error"]


def test_acknowledged_write_is_already_in_the_mirror(link):
    topic = link.topic()
    link.create()
    producer, offsets = Producer(link.target.config | {"linger.ms": 0}), []
    for _ in range(30):
        producer.produce(topic, b"x" * 500_000, on_delivery=lambda _, m: offsets.append(m.offset()))
        assert producer.flush(WAIT_SECONDS) == 0
        assert link.target.bounds(topic)[1] == offsets[-1] + 1


def test_open_transaction_rolls_the_switch_back(link):
    topic = link.topic()
    link.create()
    producer = link.source.transaction(topic, "open")
    link.wait_for_end(topic, 1)
    assert "a transaction has been open since offset 0" in link.refusal("switch", "--force")
    assert link.states() == {topic: "mirroring"}
    assert link.target.send(topic, 1) == [1]
    producer.commit_transaction(WAIT_SECONDS)
    link.run("switch", "--force")
    assert len(link.target.records(topic, "read_committed")) == 2


def test_reverse_copy_catches_up_on_small_batches_of_mixed_producers(link):
    topic = link.topic()
    link.create()
    link.run("switch", "--force")
    link.run("pause")
    for idempotent in (False, True, False):
        link.target.send(topic, 200, batch_num_messages=1, enable_idempotence=idempotent)
    link.run("resume")
    assert len(link.wait_until_equal(topic)) == 600


@pytest.mark.parametrize("cause", ["transaction", "another client"])
def test_reverse_copy_stops_rather_than_shift_offsets(link, cause):
    topic = link.topic()
    link.create()
    link.run("switch", "--force")
    if cause == "transaction":
        link.target.transaction(topic, "local").commit_transaction(WAIT_SECONDS)
    else:
        link.source.send(topic, 3)
    link.target.send(topic, 1)
    assert cause in eventually(lambda: error_of(link), "the reverse copy stops")
    assert cause in link.refusal("switch", "--back")
    link.target.send(topic, 1)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_moved_member_waits_for_the_members_at_the_source(link, protocol):
    topic, config = link.topic(), {"group.protocol": protocol}
    link.source.send(topic, 4)
    link.create()
    old = member(link.source.bootstrap, link.name, topic, **config)
    messages = consume(old, 3)
    with closing(member(link.target.bootstrap, link.name, topic, **config)) as new:
        assert new.poll(2) is None
        old.commit(messages[-1], asynchronous=False)
        old.close()
        assert consume(new, 1)[0].offset() == 3


def test_consumer_ahead_of_the_mirror_is_not_reset(link):
    topic = link.topic()
    link.create()
    link.run("pause")
    link.source.send(topic, 5)
    link.source.commit(link.name, topic, 4)
    config = link.target.config | {"group.id": link.name, "auto.offset.reset": "earliest"}
    with closing(Consumer(config)) as consumer:
        consumer.assign([TopicPartition(topic, 0)])
        assert consumer.poll(2) is None
        link.run("resume")
        assert consume(consumer, 1)[0].offset() == 4


def test_producer_ids_of_the_two_clusters_never_collide(start_cluster, link_name):
    """Both new clusters give their first producer the same ID."""
    link = Link(link_name, Side(start_cluster(1).bootstrap), start_cluster(1))
    topic, errors = link.topic(), []
    link.source.send(topic, 1, enable_idempotence=True)
    early = Producer(link.target.config | {"enable.idempotence": True})
    early.produce(link.target.create("local"), b"first")
    assert early.flush(WAIT_SECONDS) == 0
    link.source.transaction(topic, "app").commit_transaction(WAIT_SECONDS)
    rehearsal = Producer(link.target.config | {"transactional.id": f"{topic}-app"})
    rehearsal.init_transactions(WAIT_SECONDS)
    link.create()
    link.wait_for_end(topic, 3)
    early.produce(topic, b"not a duplicate", on_delivery=lambda error, _: errors.append(error))
    assert early.flush(WAIT_SECONDS) == 0
    assert errors[0].code() == KafkaError.POLICY_VIOLATION
    assert link.target.send(topic, 1, enable_idempotence=True) == [3]

    link.run("switch", "--force", "--no-reverse")
    link.run("delete", "--yes")
    rehearsal.begin_transaction()
    rehearsal.produce(topic, b"still running")
    with pytest.raises(KafkaException, match="POLICY_VIOLATION"):
        rehearsal.commit_transaction(WAIT_SECONDS)
    link.target.transaction(topic, "app").commit_transaction(WAIT_SECONDS)
    eventually(lambda: len(link.target.records(topic, "read_committed")) == 4, "both are stored")


def test_batch_that_the_source_rejects_keeps_its_offset(link):
    check_rejected_batch_keeps_its_offset(link)
