"""Coordinator failover. The engine is a fake, because a real failover ends too quickly."""

from __future__ import annotations

import asyncio

import pytest

from headrace.bridge.generated.operations import Operations
from headrace.cluster.errors import KafkaError
from headrace.cluster.kafka import Kafka, User
from headrace.cluster.transport import TopicPartition

NOT_COORDINATOR = 16


class Engine(Operations):
    """Returns NOT_COORDINATOR a given number of times, then one committed offset."""

    def __init__(self, failures):
        self.failures = failures

    async def call(self, _operation, arguments, _timeout_s):
        self.failures -= 1
        error = NOT_COORDINATOR if self.failures >= 0 else 0
        if arguments["api"] == "OffsetCommit":
            partitions = [{"partition_index": 0, "error_code": error}]
            return {"topics": [{"name": "orders", "partitions": partitions}]}
        partitions = [{"partition_index": 0, "committed_offset": 7}]
        topics = [{"name": "orders", "partitions": partitions}]
        return {"error_code": error, "topics": topics}


@pytest.fixture
def commit_and_fetch():
    def requests(failures):
        cluster = Kafka(Engine(failures), User(("User:ann",), "127.0.0.1"))
        partition = TopicPartition("orders", 0)
        return [
            cluster.commit("readers", {partition: 7}),
            cluster.committed("readers", [partition]),
        ]

    return requests


def test_request_is_retried_during_failover(commit_and_fetch):
    async def both():
        return [await request for request in commit_and_fetch(2)]

    commit_result, offsets = asyncio.run(both())
    assert commit_result is None
    assert offsets[TopicPartition("orders", 0)]["committed_offset"] == 7


def test_error_is_raised_after_the_timeout(commit_and_fetch, monkeypatch):
    monkeypatch.setattr(Kafka, "retry_timeout_s", 0.3)

    async def both():
        return await asyncio.gather(*commit_and_fetch(10**6), return_exceptions=True)

    errors = asyncio.run(both())
    assert [type(error) for error in errors] == [KafkaError, KafkaError]
    assert {error.name for error in errors} == {"NOT_COORDINATOR"}
