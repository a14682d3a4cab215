"""Privilege escalation through cluster properties and pattern subscriptions."""

from __future__ import annotations

import time

import pytest
from confluent_kafka import KafkaError
from confluent_kafka.admin import AdminClient
from kafka.protocol.admin import AlterConfigsRequest, IncrementalAlterConfigsRequest

from headrace.cli.clients.consumer import GroupConsumer

from support.clients.anyrequest import send_request
from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.logins import CLUSTER, allow, connect, create_user, http, set_properties
from support.nodes.securedcluster import TOPIC, as_ann, create, settings

pytestmark = pytest.mark.node

DENIED = KafkaError.CLUSTER_AUTHORIZATION_FAILED
BROKER = 4
SET, DELETE, APPEND, SUBTRACT = range(4)
ESCALATIONS = {
    "super.users": "User:admin;User:tuner",
    "authorization": "off",
    "allow.everyone.if.no.acl.found": "true",
    "audit.log.enable": "false",
}


@pytest.fixture(scope="module", autouse=True)
def users(secured) -> None:
    create_user(secured, "tuner", f"alter_configs {CLUSTER}")
    create_user(secured, "operator", f"alter_configs {CLUSTER}", f"alter {CLUSTER}")
    set_properties(secured, {"audit.log.enable": True})


def security_properties(cluster) -> dict[str, str]:
    with http(cluster) as admin:
        properties = admin.get("/v1/cluster_config").json()
    return {key: properties[key] for key in ESCALATIONS}


def alter(cluster, user, key, value, operation=None, *, broker="") -> int:
    """Return the error code of a change; without `operation` it is non-incremental."""
    config, request = {"name": key, "value": value}, AlterConfigsRequest
    if operation is not None:
        config, request = config | {"config_operation": operation}, IncrementalAlterConfigsRequest
    resource = {"resource_type": BROKER, "resource_name": broker, "configs": [config]}
    with connect(cluster, user) as connection:
        return send_request(connection, request, 1, resources=[resource]).responses[0].error_code


@pytest.mark.parametrize(("key", "value"), ESCALATIONS.items())
def test_security_properties_require_alter_on_every_route(secured, key, value):
    before = security_properties(secured)
    for operation in (None, SET, DELETE, APPEND, SUBTRACT):
        for broker in ("", "0"):
            assert alter(secured, "tuner", key, value, operation, broker=broker) == DENIED
    with http(secured, "admin", "tuner") as admin:
        for change in ({"upsert": {key: value}}, {"remove": [key]}):
            assert admin.put("/v1/cluster_config", json=change).status_code == 403
    with http(secured, "console", "tuner") as console:
        for form in ({"value": value}, {"default": ""}):
            assert console.post("/properties", data={"key": key} | form).status_code == 403
    with http(secured, "proxy", "tuner") as proxy:
        cluster_id = proxy.get("/v3/clusters").json()["data"][0]["cluster_id"]
        path = f"/v3/clusters/{cluster_id}/broker-configs/{key}"
        assert proxy.put(path, json={"value": value}).status_code == 403
        assert proxy.delete(path).status_code == 403
    assert security_properties(secured) == before
    assert alter(secured, "operator", key, before[key], SET) == 0


def test_controller_voters_require_alter(secured):
    assert alter(secured, "tuner", "controller.voter", "false", SET, broker="0") == DENIED


@pytest.mark.parametrize("user", ["tuner", "admin"])
def test_replacing_the_configuration_keeps_security_properties(secured, user):
    before = security_properties(secured)
    assert alter(secured, user, "num.partitions", "2") == 0
    assert security_properties(secured) == before


def test_a_pattern_subscription_follows_the_acls(secured):
    for topic in ("sales-1", "sales-2", "sales-3"):
        create(settings(secured), topic)
    intervals = ("group.consumer.min.heartbeat.interval.ms", "group.consumer.heartbeat.interval.ms")
    set_properties(secured, dict.fromkeys(intervals, 200))
    allow(secured, "ann", "read group:sales", "read topic:sales-1")
    admin = AdminClient(settings(secured))
    consumer = GroupConsumer(as_ann(secured, group_id="sales", group_protocol="consumer"))
    consumer.subscribe(["^sales-.*"])

    def assigned() -> set[str]:
        consumer.poll(0.1)
        group = admin.describe_consumer_groups(["sales"])["sales"].result(WAIT_SECONDS)
        return {p.topic for member in group.members for p in member.assignment.topic_partitions}

    eventually(lambda: consumer.poll(0.1) or consumer.assignment(), "the first assignment")
    assert assigned() == {"sales-1"}
    allow(secured, "ann", "read topic:sales-2")
    eventually(lambda: assigned() == {"sales-1", "sales-2"}, "the granted topic is assigned")
    acl = {"principal": "User:ann", "permission": "deny", "operation": "all"}
    acl |= {"resource_type": "topic", "resource": "sales-1"}
    with http(secured) as client:
        client.post("/v1/security/acls", json={"rules": [acl]}).raise_for_status()
    eventually(lambda: assigned() == {"sales-2"}, "the denied topic is revoked")
    consumer.close()


def test_a_client_cannot_spin_on_a_denied_request(secured):
    requests, deadline = 0, time.monotonic() + 1
    with connect(secured, "ann") as connection:
        while time.monotonic() < deadline:
            assert connection.leader_of(TOPIC) is None
            requests += 1
    # Thousands without a backoff. A slow machine only lowers the count.
    assert requests < 100
