"""Oracle steps for the dead-letter topics of share groups (KIP-1191)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from conversation import api_step
from script_admin import create, wait_for_topics
from script_groups import configure_group, group_settings
from script_shares import (
    CLOSE,
    JOIN,
    LEAVE,
    REJECT,
    RELEASE,
    TOPIC,
    acknowledge,
    acknowledged,
    fetch,
    has_records,
    heartbeat,
)

if TYPE_CHECKING:
    from conversation import Body, State, Step

GROUP, DEAD_LETTERS = "rejecters", "dlq.shared"
NAME = "errors.deadletterqueue.topic.name"
COPY = "errors.deadletterqueue.copy.record.enable"


def read(name: str, offset: int) -> Step:
    """Wait for the dead letter at `offset`."""

    def body(state: State) -> Body:
        partition = {"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": 1_000_000}
        topic = {"TopicId": state["ids"][DEAD_LETTERS], "Partitions": [partition]}
        return {"MaxWaitMs": 500, "MinBytes": 1, "MaxBytes": 1_000_000, "Topics": [topic]}

    def has_batch(response: Body) -> bool:
        return bool(response["Responses"][0]["Partitions"][0]["Records"])

    return api_step("Fetch", 17, name, lambda s: {**body(s), "SessionEpoch": -1}, until=has_batch)


def steps() -> list[Step]:
    """Reject one record, and release another until it reaches the delivery limit."""
    enabled = [{"Name": "errors.deadletterqueue.group.enable", "Value": "true"}]
    settings = {
        NAME: DEAD_LETTERS,
        "share.auto.offset.reset": "earliest",
        "share.delivery.count.limit": "2",
    }
    group = {"GroupId": GROUP}

    def ack(name: str, epoch: int, offset: int, kind: int) -> Step:
        target = acknowledged(offset, offset, kind)
        return acknowledge(2, f"dead letters: {name}", target, **group, ShareSessionEpoch=epoch)

    return [
        create(7, "for dead letters", DEAD_LETTERS, validate=False, Configs=enabled),
        wait_for_topics("for dead letters", [DEAD_LETTERS]),
        configure_group("dead letters in an internal topic", GROUP, {NAME: "__dead"}),
        *group_settings("dead letters", GROUP, settings),
        heartbeat("dead letters: joins", JOIN, **group, SubscribedTopicNames=[TOPIC]),
        fetch(2, "dead letters: all", {}, **group, ShareSessionEpoch=0, until=has_records),
        ack("rejects", 1, 1, REJECT),
        read("the dead letter of a rejected record", 0),
        *group_settings("dead letters with copies", GROUP, {COPY: "true"}),
        ack("releases", 2, 3, RELEASE),
        fetch(2, "dead letters: the released record", {}, **group, ShareSessionEpoch=3),
        ack("releases again", 4, 3, RELEASE),
        read("the dead letter of an exhausted record", 1),
        acknowledge(2, "dead letters: closes", None, **group, ShareSessionEpoch=CLOSE),
        heartbeat("dead letters: leaves", LEAVE, **group),
    ]
