"""Managing ACLs, roles, quotas, delegation tokens and the audit log from the command line."""

from __future__ import annotations

import json
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

from support.clients.javatools import JavaTools
from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.devcluster import headrace
from support.nodes.securedcluster import (
    PASSWORD,
    TOPIC,
    as_ann,
    create,
    deliver,
    java_client_config,
    settings,
)

pytestmark = pytest.mark.node


def test_acl_and_security_init_commands(secured, tmp_path):
    flags = ("--admin", secured.node(0)["admin"])
    acl = ("eve", "READ", "topic:guard*")
    headrace("acl", "create", *acl, *flags)
    assert "topic:guard*" in headrace("acl", "test", "eve", "describe", f"topic:{TOPIC}", *flags)
    headrace("acl", "create", "eve", "all", f"topic:{TOPIC}", "--deny", *flags)
    with pytest.raises(AssertionError, match="denied"):
        headrace("acl", "test", "eve", "read", f"topic:{TOPIC}", *flags)
    headrace("acl", "delete", *acl, *flags)
    listed = json.loads(headrace("acl", "list", "--user", "eve", "--format", "json", *flags))
    assert [(entry["permission"], entry["operation"]) for entry in listed] == [("deny", "all")]
    password_file = tmp_path / "password"
    password_file.write_text("s3cret\r\n")
    args = ("security", "init", "--user", "root", "--password-file", str(password_file), *flags)
    assert json.loads(headrace(*args, "--format", "json"))["changed"]
    assert not json.loads(headrace(*args, "--format", "json"))["changed"], "idempotent"
    password_file.write_text("other")
    with pytest.raises(AssertionError, match="headrace user password"):
        headrace(*args)


def test_acl_hosts_can_be_cidr_blocks(secured):
    """Clients connect from 127.0.0.1."""
    flags = ("--admin", secured.node(0)["admin"])
    create(settings(secured), "blocks")

    def change(command: str, block: str, *options: str) -> None:
        headrace("acl", command, "ann", "write", "topic:blocks", "--host", block, *options, *flags)

    def is_denied() -> bool:
        error = deliver(as_ann(secured), "blocks")
        return error is not None and error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED

    change("create", "127.0.0.2/31")
    assert is_denied()
    change("create", "127.0.0.0/8")
    eventually(lambda: deliver(as_ann(secured), "blocks") is None, "the block is allowed")
    change("create", "127.0.0.0/31", "--deny")
    eventually(is_denied, "the smaller block is denied")
    change("delete", "127.0.0.0/31", "--deny")
    change("delete", "127.0.0.0/8")
    change("delete", "127.0.0.2/31")


def test_security_apply_reconciles_users_acls_and_quotas(secured, tmp_path):
    flags = ("--admin", secured.node(0)["admin"], "--format", "json")
    file = tmp_path / "access.yaml"

    def changes(text: str, *options: str) -> list[str]:
        file.write_text(text, newline="")
        return json.loads(headrace("security", "apply", str(file), *options, *flags))["changes"]

    text = """
users:
  zoë:
    password: 0815
    rules: [read topic:orders, 'DescribeConfigs cluster', deny write topic:o* from 10.0.0.1]
  CN=ops,O=Acme: {rules: [all cluster]}
quotas:
  user:zoë client:app: {producer_byte_rate: 10MiB}
  ip:*: {connection_creation_rate: 100}
""".replace("\n", "\r\n")
    planned = changes(text, "--dry-run")
    assert len(planned) == 5
    assert changes(text) == planned
    assert changes(text) == []
    assert deliver(settings(secured, sasl_username="zoë", sasl_password="0815")) is not None
    zoe = settings(secured, sasl_username="zoë", sasl_password="0815")
    assert AdminClient(zoe).describe_cluster().result(WAIT_SECONDS).nodes
    quotas = json.loads(headrace("quota", "list", *flags))
    assert [entry["limits"] for entry in quotas if entry.get("user") == "zoë"] == [
        {
            "producer_byte_rate": 10 * 1024 * 1024,
            "consumer_byte_rate": None,
            "request_percentage": None,
            "controller_mutation_rate": None,
        }
    ]
    fewer = "users: {zoë: {rules: [read topic:orders]}}\nquotas: {'ip:*': {}}"
    assert len(changes(fewer)) == 3
    assert len(changes("absent: [zoë]")) == 2
    acls = json.loads(headrace("acl", "list", *flags))
    assert not [entry for entry in acls if entry["principal"] == "User:zoë"]
    for wrong, message in (
        ("users: {ann: {pasword: secret}}", "users.ann.pasword"),
        ("users: {ann: {rules: [read]}}", "invalid ACL"),
        ("users: {ann: }\nusers: {}", "duplicate key"),
        ("quotas: {bob: {}}", "user:NAME"),
        ("users: [", "line 1: invalid YAML"),
    ):
        with pytest.raises(AssertionError, match=message) as rejected:
            changes(wrong)
        assert "secret" not in str(rejected.value)


def test_quota_limits_are_set_individually(secured):
    flags = ("--admin", secured.node(0)["admin"])
    headrace("quota", "set", "user:*", "producer_byte_rate=1GiB", *flags)
    output = headrace("quota", "set", "user:*", "request-percentage=50", *flags)
    assert "1073741824" in output
    assert "request_percentage" in output
    assert "1073741824" not in headrace("quota", "set", "user:*", "producer_byte_rate=", *flags)
    headrace("quota", "delete", "user:*", *flags)
    assert "user:*" not in headrace("quota", "list", *flags)
    with pytest.raises(AssertionError, match="user:NAME"):
        headrace("quota", "set", "ann", "producer_byte_rate=1", *flags)


def test_role_grants_permissions_to_its_members(secured):
    flags = ("--admin", secured.node(0)["admin"])
    assert deliver(as_ann(secured)).code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    headrace("role", "create", "writers", *flags)
    headrace("acl", "create", "role:writers", "write", f"topic:{TOPIC}", *flags)
    assert "added ann to role writers" in headrace(
        "role", "assign", "writers", "ann", "group:sales", *flags
    )
    assert "nothing to change" in headrace("role", "assign", "writers", "ann", *flags)
    assert deliver(as_ann(secured)) is None
    listed = json.loads(headrace("role", "list", "--member", "ann", "--format", "json", *flags))
    members = [
        {"name": "sales", "principal_type": "Group"},
        {"name": "ann", "principal_type": "User"},
    ]
    assert listed == [{"name": "writers", "members": members}]
    headrace("role", "unassign", "writers", "ann", *flags)
    assert deliver(as_ann(secured)).code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    headrace("role", "delete", "writers", *flags)
    assert "writers" not in headrace("acl", "list", *flags)
    with pytest.raises(AssertionError, match=r"role .writers. not found"):
        headrace("role", "assign", "writers", "ann", *flags)


def test_security_apply_reconciles_roles(secured, tmp_path):
    flags = ("--admin", secured.node(0)["admin"], "--format", "json")
    file = tmp_path / "access.yaml"

    def changes(text: str, *options: str) -> list[str]:
        file.write_text(text)
        return json.loads(headrace("security", "apply", str(file), *options, *flags))["changes"]

    text = "roles: {readers: {members: [bob, 'group:sales'], rules: ['read topic:*']}}"
    assert changes(text, "--dry-run") == changes(text)
    assert changes(text) == []
    assert len(changes("roles: {readers: {members: [bob], rules: []}}")) == 2
    removal = "absent: ['role:readers', 'role:none']"
    assert changes("roles: {readers: {rules: ['read topic:*']}}") != []
    assert changes(removal, "--dry-run") == changes(removal)
    assert changes(removal) == []
    with pytest.raises(AssertionError, match="a user name or group:NAME"):
        changes("roles: {readers: {members: ['role:other']}}")
    assert "readers" not in headrace("role", "list", *flags), "no partial changes"


@pytest.mark.integration
def test_delegation_token_authenticates_as_its_owner(secured, tmp_path):
    tools = JavaTools.assemble("4.4.0")
    headrace(
        "acl", "create", "ann", "describe", f"topic:{TOPIC}", "--admin", secured.node(0)["admin"]
    )

    def login(user: str, password: str, extra: str = "") -> str:
        """Write a config file for Kafka's tools."""
        options = f'username="{user}" password="{password}"{extra}'
        return java_client_config(
            secured, tmp_path / f"{user}.properties", "SCRAM-SHA-256", options
        )

    def run_tool(tool: str, config: str, *args: str, status: int | None = 0) -> str:
        connection = ("--bootstrap-server", secured.bootstrap, "--command-config", config)
        return tools.output(f"org.apache.kafka.tools.{tool}", *connection, *args, status=status)

    ann = login("ann", PASSWORD)
    created = run_tool("DelegationTokenCommand", ann, "--create", "--max-life-time-period", "-1",
               "--renewer-principal", "User:bob")  # fmt: skip
    row = next(line for line in created.splitlines() if "User:ann" in line)
    token, hmac, owner = row.split()[:3]
    assert owner == "User:ann"
    for principal in ("User:ann", "User:bob"):
        describe = ("--describe", "--owner-principal", principal)
        assert token in run_tool("DelegationTokenCommand", ann, *describe), (
            "by owner and by renewer"
        )
    assert "tokens : 0" in run_tool("DelegationTokenCommand", ann, "--describe"), "same as Kafka"
    delegate = login(token, hmac, ' tokenauth="true"')
    assert TOPIC in run_tool("TopicCommand", delegate, "--list").split()
    # A client that authenticated with a token cannot manage tokens.
    output = run_tool("DelegationTokenCommand", delegate, "--describe", status=None)
    assert "UnsupportedByAuthenticationException" in output or "not allowed" in output
    wrong = login(token, "wrong", ' tokenauth="true"')
    assert "Authentication failed" in run_tool("TopicCommand", wrong, "--list", status=1)
    run_tool("DelegationTokenCommand", ann, "--renew", "--renew-time-period", "-1", "--hmac", hmac)
    run_tool(
        "DelegationTokenCommand", ann, "--expire", "--expiry-time-period", "-1", "--hmac", hmac
    )
    delegate = login(token, hmac, ' tokenauth="true"')
    assert "Authentication failed" in run_tool("TopicCommand", delegate, "--list", status=1)


def test_audit_log_records_principal_and_operation(secured, tmp_path):
    address = secured.node(0)["admin"]
    flags = ("--admin", address)
    file = tmp_path / "access.yaml"
    file.write_text("audit: on")
    headrace("security", "apply", str(file), *flags)
    superuser = settings(secured)["sasl.username"]
    create(settings(secured), "audited")
    assert deliver(as_ann(secured), "audited").code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    wrong_password = AdminClient(as_ann(secured, sasl_password="wrong"))
    with pytest.raises(KafkaException):
        wrong_password.describe_cluster(request_timeout=3).result(WAIT_SECONDS)
    headrace("user", "create", "eve", *flags)
    conf = {**settings(secured), "group.id": "auditor", "auto.offset.reset": "earliest"}
    reader = Consumer(conf)
    reader.subscribe(["__audit_log"])
    events: set[tuple[str, str, str, str]] = set()

    def record(event: dict[str, Any]) -> None:
        user = event.get("user") or event["actor"]["user"]
        operation = event.get("api", {}).get("operation", "login")
        resources = "".join(entry["name"] for entry in event.get("resources", []))
        assert event["src_endpoint"]["ip"] == "127.0.0.1"
        assert "secret" not in json.dumps(event)
        events.add((user["name"], operation, resources, event["status"]))

    expected = {
        (superuser, "CreateTopics", "audited", "Success"),
        (superuser, "POST /v1/security/users", "eve", "Success"),
        (superuser, "login", "", "Success"),
        ("ann", "login", "", "Success"),
        ("ann", "login", "", "Failure"),
    }

    def seen() -> bool:
        message = reader.poll(1)
        if message is not None and message.error() is None:
            record(json.loads(message.value()))
        denied = any(entry[0] == "ann" and entry[2:] == ("audited", "Failure") for entry in events)
        return denied and expected <= events

    eventually(seen, f"all of {expected}, and a denial")
    reader.close()
    assert deliver(settings(secured), "__audit_log") is not None, "only nodes write there"
