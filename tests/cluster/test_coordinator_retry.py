"""A group's coordinator that moves. The engine is a double: a real one would move back too soon."""

from __future__ import annotations

import asyncio

import pytest

from headrace.cluster import kafka
from headrace.cluster.errors import KafkaError
from headrace.cluster.kafka import Kafka, TopicPartition, User

NOT_COORDINATOR = 16


class Engine:
    """Refuses so many times, then knows one committed offset."""

    def __init__(self, refusals):
        self.refusals = refusals

    async def call(self, _operation, arguments, _timeout_s):
        self.refusals -= 1
        error = NOT_COORDINATOR if self.refusals >= 0 else 0
        if arguments["api"] == "OffsetCommit":
            partitions = [{"partition_index": 0, "error_code": error}]
            return {"topics": [{"name": "orders", "partitions": partitions}]}
        partitions = [{"partition_index": 0, "committed_offset": 7}]
        topics = [{"name": "orders", "partitions": partitions}]
        return {"groups": [{"error_code": error, "topics": topics}]}


@pytest.fixture
def asked(monkeypatch):
    monkeypatch.setattr(kafka, "COORDINATOR_TIMEOUT_S", 0.3)

    def ask(refusals):
        cluster = Kafka(Engine(refusals), User(("User:ann",), "127.0.0.1"))
        place = TopicPartition("orders", 0)
        return [cluster.commit("readers", {place: 7}), cluster.committed("readers", [place])]

    return ask


def test_it_is_asked_again(asked):
    async def both():
        return [await one for one in asked(2)]

    nothing, found = asyncio.run(both())
    assert nothing is None
    assert found[TopicPartition("orders", 0)]["committed_offset"] == 7


def test_its_refusal_is_told_when_it_stays_away(asked):
    async def both():
        return await asyncio.gather(*asked(10**6), return_exceptions=True)

    errors = asyncio.run(both())
    assert [type(error) for error in errors] == [KafkaError, KafkaError]
    assert {error.name for error in errors} == {"NOT_COORDINATOR"}
