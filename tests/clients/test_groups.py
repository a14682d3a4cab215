"""The classic group protocol over raw connections: states, generations and session expiry."""

from __future__ import annotations

import struct

import pytest
from confluent_kafka import KafkaError
from kafka.protocol.admin import DescribeGroupsRequest
from kafka.protocol.consumer import (
    HeartbeatRequest,
    JoinGroupRequest,
    LeaveGroupRequest,
    OffsetCommitRequest,
    SyncGroupRequest,
)
from kafka.protocol.metadata import FindCoordinatorRequest

from support.clients.anyrequest import only_partition, send_request
from support.clients.rawkafka import RawConnection
from support.clients.records import eventually

GROUP_KEY_TYPE = 0
SHORTEST_SESSION_MS = 6_000
# A consumer's subscription and assignment, version 0: no topics, no user data.
NO_TOPICS = struct.pack(">hii", 0, 0, -1)
COORDINATOR_ERRORS = (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_LOAD_IN_PROGRESS)


def code_of(response):
    """Return the error code of the only group, member or partition in a response."""
    if hasattr(response, "groups"):
        return response.groups[0].error_code
    if hasattr(response, "topics"):
        return only_partition(response).error_code
    return response.error_code


class Group:
    """A single-member group client that follows coordinator changes.

    The coordinator can move during a test when leadership returns to a restarted node.
    """

    def __init__(self, bootstrap, name):
        self.bootstrap = bootstrap.split(",", maxsplit=1)[0]
        self.name = name
        self.member_id = ""
        self.generation = -1
        self.connection = None
        self.find_coordinator()

    def find_coordinator(self):
        def coordinator():
            with RawConnection(self.bootstrap) as broker:
                fields = {"key_type": GROUP_KEY_TYPE, "coordinator_keys": [self.name]}
                (node,) = send_request(broker, FindCoordinatorRequest, 4, **fields).coordinators
            return node if node.error_code == 0 else None

        node = eventually(coordinator, f"a coordinator of {self.name}")
        self.close()
        self.connection = RawConnection(f"{node.host}:{node.port}")

    def close(self):
        if self.connection is not None:
            self.connection.socket.close()

    def request(self, request_class, version, **fields):
        def attempt():
            response = send_request(self.connection, request_class, version, **fields)
            if code_of(response) in COORDINATOR_ERRORS:
                self.find_coordinator()
                return None
            return response

        return eventually(attempt, f"{request_class.__name__} of {self.name} at its coordinator")

    def group_request(self, request_class, version, **fields):
        return self.request(request_class, version, group_id=self.name, **fields)

    def join(self, session_ms=60_000):
        protocols = [{"name": "range", "metadata": NO_TOPICS}]
        timeouts = {"session_timeout_ms": session_ms, "rebalance_timeout_ms": 60_000}
        fields = {"protocol_type": "consumer", "protocols": protocols, **timeouts}
        response = self.group_request(JoinGroupRequest, 5, member_id=self.member_id, **fields)
        self.member_id = response.member_id
        if response.error_code == KafkaError.MEMBER_ID_REQUIRED:
            return self.join(session_ms)
        assert response.error_code == 0
        self.generation = response.generation_id
        return self.generation

    def identity(self, generation):
        return {"generation_id": generation, "member_id": self.member_id}

    def sync(self, generation):
        assignments = [{"member_id": self.member_id, "assignment": NO_TOPICS}]
        identity = self.identity(generation)
        return self.group_request(
            SyncGroupRequest, 3, assignments=assignments, **identity
        ).error_code

    def heartbeat(self, generation):
        return self.group_request(HeartbeatRequest, 3, **self.identity(generation)).error_code

    def commit(self, generation, member_id, topic):
        partition = {"partition_index": 0, "committed_offset": 5, "committed_metadata": ""}
        response = self.group_request(
            OffsetCommitRequest,
            7,
            generation_id_or_member_epoch=generation,
            member_id=member_id,
            topics=[{"name": topic, "partitions": [partition]}],
        )
        return code_of(response)

    def state(self):
        (group,) = self.request(DescribeGroupsRequest, 5, groups=[self.name]).groups
        return group.group_state


@pytest.fixture
def group(bootstrap, unique):
    group = Group(bootstrap, unique("group"))
    yield group
    group.close()


def test_group_state_transitions(group):
    eventually(lambda: group.state() == "Dead", "the group is reported as Dead")
    assert group.sync(group.join()) == 0
    assert group.state() == "Stable"
    generation = group.join()
    assert group.state() == "CompletingRebalance"
    assert group.sync(generation) == 0
    assert group.state() == "Stable"
    members = [{"member_id": group.member_id}]
    assert group.group_request(LeaveGroupRequest, 3, members=members).error_code == 0
    assert group.state() == "Empty"


def test_stale_generation_is_rejected(group, make_topic):
    topic = make_topic()
    first = group.join()
    assert group.sync(first) == 0
    second = group.join()
    assert second == first + 1
    illegal = KafkaError.ILLEGAL_GENERATION
    assert (group.sync(first), group.heartbeat(first)) == (illegal, illegal)
    assert group.commit(first, group.member_id, topic) == illegal
    assert group.sync(second) == 0
    assert group.commit(first, group.member_id, topic) == illegal
    assert group.commit(second, "somebody else", topic) == KafkaError.UNKNOWN_MEMBER_ID
    assert group.commit(second, group.member_id, topic) == 0
    assert group.heartbeat(second) == 0


def test_member_without_heartbeats_expires(group):
    generation = group.join(SHORTEST_SESSION_MS)
    assert group.sync(generation) == 0
    eventually(lambda: group.state() == "Empty", "the member is removed")
    assert group.heartbeat(generation) == KafkaError.UNKNOWN_MEMBER_ID
