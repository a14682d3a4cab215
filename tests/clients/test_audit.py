"""The audit log and `authorization: report`: each real denial once, success only for changes."""

from __future__ import annotations

import itertools
import json
import socket
import struct
from concurrent.futures import wait
from pathlib import Path

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AdminClient,
    NewPartitions,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from kafka.protocol.admin import CreateTopicsRequest, DescribeTopicPartitionsRequest
from kafka.protocol.metadata import MetadataRequest

from support.clients.anyrequest import fetch, produce, send, send_request
from support.clients.rawkafka import batch
from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.logins import (
    AUDIT_LOG,
    CLUSTER,
    connect,
    create_user,
    http,
    read_log,
    set_properties,
)
from support.nodes.securedcluster import PASSWORD, TOPIC, as_ann, create, deliver, settings

pytestmark = pytest.mark.node

MARKERS = (f"marker-{number}" for number in itertools.count())


@pytest.fixture(autouse=True)
def audited(secured) -> None:
    set_properties(secured, {"audit.log.enable": True, "authorization": "on"})


def requests_of(cluster, user: str) -> list[tuple[str, str, str]]:
    """Return API, resources and status of all of a user's events, after flushing the log."""
    marker = next(MARKERS)
    create_user(cluster, marker)
    eventually(lambda: marker in json.dumps(read_log(cluster)), "the audit log is flushed")
    events = read_log(cluster)
    assert PASSWORD not in json.dumps(events)
    return [
        (
            event["api"]["operation"],
            " ".join(f"{item['type']}:{item['name']}" for item in event.get("resources", [])),
            event["status"],
        )
        for event in events
        if event.get("actor") == {"user": {"name": user}}
    ]


def logged_denials(cluster, user: str) -> list[str]:
    lines = Path(cluster.node(0)["dir"], "log").read_text().splitlines()
    return [line for line in lines if "denied by ACLs" in line and f"User:{user} " in line]


@pytest.mark.parametrize("mode", ["on", "report"])
def test_each_denial_is_reported_once(secured, mode):
    user = f"denied-{mode}"
    create_user(secured, user, f"describe topic:{user}")
    set_properties(secured, {"authorization": mode, "auto.create.topics.enable": True})
    with connect(secured, user) as connection:
        topics = [{"name": name} for name in ("a", "b", "a")]
        send_request(connection, MetadataRequest, 9, topics=topics, allow_auto_topic_creation=False)
        send_request(
            connection, MetadataRequest, 9, topics=[{"name": user}], allow_auto_topic_creation=True
        )
        produce(connection, TOPIC, batch([b"value"]))
        fetch(connection, TOPIC)
    for port, path in (("admin", "/v1/brokers"), ("console", "/access"), ("registry", "/config/s")):
        with http(secured, port, user) as client:
            assert (client.get(path).status_code == 403) == (mode == "on")
    expected = [
        ("Metadata", "topic:a"),
        ("Metadata", "topic:b"),
        ("Metadata", f"topic:{user}"),
        ("Produce", f"topic:{TOPIC}"),
        ("Fetch", f"topic:{TOPIC}"),
        ("GET /v1/brokers", CLUSTER),
        ("GET console/access", CLUSTER),
        ("GET /config/s", "subject:s"),
    ]
    assert [event[:2] for event in requests_of(secured, user) if event[2] == "Failure"] == expected
    assert len(logged_denials(secured, user)) == len(expected)


@pytest.mark.parametrize("mode", ["on", "report"])
def test_requests_that_succeed_report_no_denial(secured, mode):
    user = f"allowed-{mode}"
    create_user(secured, user, f"create topic:{user}", f"write topic:{user}", "read group:own")
    superuser = AdminClient(settings(secured))
    for group in ("own", "hidden"):
        offsets = [ConsumerGroupTopicPartitions(group, [TopicPartition(TOPIC, 0, 0)])]
        superuser.alter_consumer_group_offsets(offsets)[group].result(WAIT_SECONDS)
    set_properties(secured, {"authorization": mode})
    config = as_ann(secured, sasl_username=user)
    create(config, user)
    assert deliver(config | {"enable.idempotence": "true"}, user) is None
    client = AdminClient(config)
    client.list_topics(timeout=WAIT_SECONDS)
    client.list_consumer_groups().result(WAIT_SECONDS)
    all_offsets = [ConsumerGroupTopicPartitions("own")]
    client.list_consumer_group_offsets(all_offsets)["own"].result(WAIT_SECONDS)
    with connect(secured, user) as connection:
        send_request(connection, DescribeTopicPartitionsRequest, 0, topics=[], cursor=None)
    pages = [("console", path) for path in ("/topics", "/groups", f"/topics/{user}/groups")]
    for port, path in (("proxy", "/topics"), ("registry", "/subjects"), *pages):
        with http(secured, port, user) as web:
            web.get(path).raise_for_status()
    assert requests_of(secured, user) == [("CreateTopics", f"topic:{user}", "Success")]
    assert logged_denials(secured, user) == []


def test_kafka_changes_are_audited_with_resource_and_outcome(secured):
    create_user(secured, "kafka", f"all {CLUSTER}", "all topic:*", "all group:*")
    admin = AdminClient(as_ann(secured, sasl_username="kafka"))
    acl = ("TOPIC", "new", "LITERAL", "User:bob", "*", "READ", "ALLOW")
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    credential = UserScramCredentialUpsertion("bob", info, PASSWORD.encode())
    wait(admin.create_topics([NewTopic("validated", 1, 1)], validate_only=True).values())
    wait(admin.create_topics([NewTopic("new", 1, 1), NewTopic(TOPIC, 1, 1)]).values())
    wait(admin.create_partitions([NewPartitions("new", 2)], validate_only=True).values())
    wait(admin.create_partitions([NewPartitions("new", 1)]).values())
    wait(admin.delete_records([TopicPartition("new", 0, 99)]).values())
    wait(admin.create_acls([AclBinding(*acl)]).values())
    wait(admin.delete_acls([AclBindingFilter(*acl)]).values())
    wait(admin.alter_user_scram_credentials([credential]).values())
    wait(admin.delete_topics(["new", "missing"]).values())
    assert requests_of(secured, "kafka") == [
        ("CreateTopics", "topic:new", "Success"),
        ("CreateTopics", f"topic:{TOPIC}", "Failure"),
        ("CreatePartitions", "topic:new", "Failure"),
        ("DeleteRecords", "topic:new", "Failure"),
        ("CreateAcls", "acl:User:bob", "Success"),
        ("DeleteAcls", "acl:User:bob", "Success"),
        ("AlterUserScramCredentials", "user:bob", "Success"),
        ("DeleteTopics", "topic:new", "Success"),
        ("DeleteTopics", "topic:missing", "Failure"),
    ]


def test_http_changes_are_audited_with_resource_and_outcome(secured):
    create_user(secured, "web", f"all {CLUSTER}")
    with http(secured, "admin", "web") as admin:
        for password in (PASSWORD, "another"):
            admin.post("/v1/security/users", json={"username": "eve", "password": password})
        admin.put("/v1/security/quotas", json={"user": "eve", "limits": {"producer_byte_rate": 9}})
        admin.put("/v1/cluster_config?dry_run=true", json={"upsert": {"num.partitions": 2}})
        admin.put("/v1/cluster_config", json={"upsert": {"num.partitions": "many"}})
    with http(secured, "console", "web") as console:
        for _ in range(2):
            console.post("/access/user", data={"user": "eve", "delete": ""})
    assert requests_of(secured, "web") == [
        ("POST /v1/security/users", "user:eve", "Success"),
        ("POST /v1/security/users", "user:eve", "Failure"),
        ("PUT /v1/security/quotas", "quota:user=eve", "Success"),
        ("PUT /v1/cluster_config", CLUSTER, "Failure"),
        ("POST console/access/user", "user:eve", "Success"),
        ("POST console/access/user", "user:eve", "Failure"),
    ]


def test_change_is_audited_even_if_the_client_disconnects(secured):
    create_user(secured, "hasty", f"create {CLUSTER}")
    topic = {"name": "hasty", "num_partitions": 20, "replication_factor": 1}
    with connect(secured, "hasty") as connection, http(secured) as admin:
        send(connection, CreateTopicsRequest, 5, topics=[topic], timeout_ms=30_000)
        eventually(lambda: admin.get("/v1/topics/hasty").is_success, "the topic exists", interval=0)
        # Reset the connection while the request waits for the partitions' leaders.
        connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    events = eventually(lambda: requests_of(secured, "hasty"), "an event")
    assert events == [("CreateTopics", "topic:hasty", "Success")]


def test_disabling_the_log_is_audited_and_allows_no_forgery(secured):
    def offsets_of_change() -> list[int]:
        change = '"audit.log.enable": ["true", "false"]'
        return [
            index for index, event in enumerate(read_log(secured)) if change in json.dumps(event)
        ]

    set_properties(secured, {"audit.log.enable": False})
    (offset,) = eventually(offsets_of_change, "the change is in the log")
    with connect(secured) as connection:
        response = produce(connection, AUDIT_LOG, batch([b"{}"]))
    assert response.error_code == KafkaError.TOPIC_EXCEPTION
    with http(secured, "console") as console:
        undone = console.post("/activity/back", data={"place": f"0-{offset}"})
    assert undone.status_code == 400
    assert "security property" in undone.text
