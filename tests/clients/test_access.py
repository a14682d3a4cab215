"""Who may do what: rules, roles, quotas, delegation tokens and the audit log, by command."""

from __future__ import annotations

import json
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException
from confluent_kafka.admin import AdminClient
from devcluster import headrace
from javatools import JavaTools
from records import WAIT_SECONDS, eventually
from securedcluster import (
    PASSWORD,
    TOPIC,
    as_ann,
    create,
    deliver,
    java_login,
    settings,
)

pytestmark = pytest.mark.timeout(300)


def test_commands_for_rules_and_passwords(secured, tmp_path):
    at = ("--admin", secured.node(0)["admin"])
    rule = ("eve", "READ", "topic:guard*")
    headrace("acl", "create", *rule, *at)
    assert "topic:guard*" in headrace("acl", "test", "eve", "describe", f"topic:{TOPIC}", *at)
    headrace("acl", "create", "eve", "all", f"topic:{TOPIC}", "--deny", *at)
    with pytest.raises(AssertionError, match="refused"):
        headrace("acl", "test", "eve", "read", f"topic:{TOPIC}", *at)
    headrace("acl", "delete", *rule, *at)
    listed = json.loads(headrace("acl", "list", "--user", "eve", "--format", "json", *at))
    assert [(one["permission"], one["operation"]) for one in listed] == [("deny", "all")]
    word = tmp_path / "password"
    word.write_text("s3cret\r\n")
    given = ("security", "init", "--user", "root", "--password-file", str(word), *at)
    assert json.loads(headrace(*given, "--format", "json"))["changed"]
    assert not json.loads(headrace(*given, "--format", "json"))["changed"], "it was so already"
    word.write_text("other")
    with pytest.raises(AssertionError, match="headrace user password"):
        headrace(*given)


def test_one_file_says_who_may_do_what(secured, tmp_path):
    at = ("--admin", secured.node(0)["admin"], "--format", "json")
    file = tmp_path / "access.yaml"

    def changes(text: str, *options: str) -> list[str]:
        file.write_text(text, newline="")
        return json.loads(headrace("security", "apply", str(file), *options, *at))["changes"]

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
    foreseen = changes(text, "--dry-run")
    assert len(foreseen) == 5
    assert changes(text) == foreseen
    assert changes(text) == []
    assert deliver(settings(secured, sasl_username="zoë", sasl_password="0815")) is not None
    zoe = settings(secured, sasl_username="zoë", sasl_password="0815")
    assert AdminClient(zoe).describe_cluster().result(WAIT_SECONDS).nodes
    quotas = json.loads(headrace("quota", "list", *at))
    assert [one["limits"] for one in quotas if one.get("user") == "zoë"] == [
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
    rules = json.loads(headrace("acl", "list", *at))
    assert not [one for one in rules if one["principal"] == "User:zoë"]
    for wrong, says in (
        ("users: {ann: {pasword: secret}}", "users.ann.pasword"),
        ("users: {ann: {rules: [read]}}", "write a rule as"),
        ("users: {ann: }\nusers: {}", "one key twice"),
        ("quotas: {bob: {}}", "user:NAME"),
        ("users: [", "line 1: not YAML"),
    ):
        with pytest.raises(AssertionError, match=says) as refused:
            changes(wrong)
        assert "secret" not in str(refused.value)


def test_quotas_are_set_one_by_one(secured):
    at = ("--admin", secured.node(0)["admin"])
    headrace("quota", "set", "user:*", "producer_byte_rate=1GiB", *at)
    shown = headrace("quota", "set", "user:*", "request-percentage=50", *at)
    assert "1073741824" in shown
    assert "request_percentage" in shown
    assert "1073741824" not in headrace("quota", "set", "user:*", "producer_byte_rate=", *at)
    headrace("quota", "delete", "user:*", *at)
    assert "user:*" not in headrace("quota", "list", *at)
    with pytest.raises(AssertionError, match="user:NAME"):
        headrace("quota", "set", "ann", "producer_byte_rate=1", *at)


def test_a_role_gives_its_members_its_rights(secured):
    at = ("--admin", secured.node(0)["admin"])
    assert deliver(as_ann(secured)).code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    headrace("role", "create", "writers", *at)
    headrace("acl", "create", "role:writers", "write", f"topic:{TOPIC}", *at)
    assert "ann has writers" in headrace("role", "assign", "writers", "ann", "group:sales", *at)
    assert "nothing to change" in headrace("role", "assign", "writers", "ann", *at)
    assert deliver(as_ann(secured)) is None
    listed = json.loads(headrace("role", "list", "--member", "ann", "--format", "json", *at))
    members = [
        {"name": "sales", "principal_type": "Group"},
        {"name": "ann", "principal_type": "User"},
    ]
    assert listed == [{"name": "writers", "members": members}]
    headrace("role", "unassign", "writers", "ann", *at)
    assert deliver(as_ann(secured)).code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    headrace("role", "delete", "writers", *at)
    assert "writers" not in headrace("acl", "list", *at)
    with pytest.raises(AssertionError, match="no role"):
        headrace("role", "assign", "writers", "ann", *at)


def test_roles_by_file(secured, tmp_path):
    at = ("--admin", secured.node(0)["admin"], "--format", "json")
    file = tmp_path / "access.yaml"

    def changes(text: str, *options: str) -> list[str]:
        file.write_text(text)
        return json.loads(headrace("security", "apply", str(file), *options, *at))["changes"]

    text = "roles: {readers: {members: [bob, 'group:sales'], rules: ['read topic:*']}}"
    assert changes(text, "--dry-run") == changes(text)
    assert changes(text) == []
    assert len(changes("roles: {readers: {members: [bob], rules: []}}")) == 2
    gone = "absent: ['role:readers', 'role:none']"
    assert changes("roles: {readers: {rules: ['read topic:*']}}") != []
    assert changes(gone, "--dry-run") == changes(gone)
    assert changes(gone) == []
    with pytest.raises(AssertionError, match="a user or group:NAME"):
        changes("roles: {readers: {members: ['role:other']}}")
    assert "readers" not in headrace("role", "list", *at), "nothing is changed by half"


def test_a_delegation_token_logs_in_as_its_owner(secured, tmp_path):
    tools = JavaTools.assemble("4.3.1")
    headrace(
        "acl", "create", "ann", "describe", f"topic:{TOPIC}", "--admin", secured.node(0)["admin"]
    )

    def login(user: str, password: str, more: str = "") -> str:
        """A configuration for Kafka's tools."""
        options = f'username="{user}" password="{password}"{more}'
        return java_login(secured, tmp_path / f"{user}.properties", "SCRAM-SHA-256", options)

    def ask(tool: str, config: str, *args: str, status: int | None = 0) -> str:
        given = ("--bootstrap-server", secured.bootstrap, "--command-config", config)
        done = tools.run(f"org.apache.kafka.tools.{tool}", *given, *args, status=status)
        return done.stdout + done.stderr

    ann = login("ann", PASSWORD)
    made = ask("DelegationTokenCommand", ann, "--create", "--max-life-time-period", "-1",
               "--renewer-principal", "User:bob")  # fmt: skip
    row = next(line for line in made.splitlines() if "User:ann" in line)
    token, hmac, owner = row.split()[:3]
    assert owner == "User:ann"
    for principal in ("User:ann", "User:bob"):
        shown = ("--describe", "--owner-principal", principal)
        assert token in ask("DelegationTokenCommand", ann, *shown), "by owner and by renewer"
    assert "tokens : 0" in ask("DelegationTokenCommand", ann, "--describe"), "as Kafka answers"
    delegate = login(token, hmac, ' tokenauth="true"')
    assert TOPIC in ask("TopicCommand", delegate, "--list").split()
    # nobody makes a second token of one
    said = ask("DelegationTokenCommand", delegate, "--describe", status=None)
    assert "UnsupportedByAuthenticationException" in said or "not allowed" in said
    wrong = login(token, "wrong", ' tokenauth="true"')
    assert "Authentication failed" in ask("TopicCommand", wrong, "--list", status=1)
    ask("DelegationTokenCommand", ann, "--renew", "--renew-time-period", "-1", "--hmac", hmac)
    ask("DelegationTokenCommand", ann, "--expire", "--expiry-time-period", "-1", "--hmac", hmac)
    delegate = login(token, hmac, ' tokenauth="true"')
    assert "Authentication failed" in ask("TopicCommand", delegate, "--list", status=1)


def test_the_audit_log_says_who_did_what(secured, tmp_path):
    address = secured.node(0)["admin"]
    at = ("--admin", address)
    file = tmp_path / "access.yaml"
    file.write_text("audit: on")
    headrace("security", "apply", str(file), *at)
    superuser = settings(secured)["sasl.username"]
    create(settings(secured), "audited")
    assert deliver(as_ann(secured), "audited").code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    stranger = AdminClient(as_ann(secured, sasl_password="wrong"))
    with pytest.raises(KafkaException):
        stranger.describe_cluster(request_timeout=3).result(WAIT_SECONDS)
    headrace("user", "create", "eve", *at)
    conf = {**settings(secured), "group.id": "auditor", "auto.offset.reset": "earliest"}
    reader = Consumer(conf)
    reader.subscribe(["__audit_log"])
    found: set[tuple[str, str, str, str]] = set()

    def note(event: dict[str, Any]) -> None:
        who = event.get("user") or event["actor"]["user"]
        what = event.get("api", {}).get("operation", "login")
        about = "".join(one["name"] for one in event.get("resources", []))
        assert event["src_endpoint"]["ip"] == "127.0.0.1"
        assert "secret" not in json.dumps(event)
        found.add((who["name"], what, about, event["status"]))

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
            note(json.loads(message.value()))
        refused = any(one[0] == "ann" and one[2:] == ("audited", "Failure") for one in found)
        return refused and expected <= found

    eventually(seen, f"all of {expected}, and a refusal")
    reader.close()
    assert deliver(settings(secured), "__audit_log") is not None, "only nodes write there"
