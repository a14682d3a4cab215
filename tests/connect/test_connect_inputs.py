"""What Headrace derives from connectors without a worker. See also console/test_connectors.py."""

from __future__ import annotations

import json
import os

import pytest

from headrace.cli.connect import manifest
from headrace.connect import endpoint, provision
from headrace.connect.reconcile import Desired
from headrace.connect.secrets import is_literal_secret, redact
from headrace.connect.status import root_cause
from headrace.readers.textfile import InputError

from support.inputs.manual import example
from support.nodes.forkedcli import run_cli

CONFIG = {"connector.class": "Sink", "topics": "a,é", "code": "0815"}
FILES = {
    "manifest.yml": "connectors:\n  x: {connector.class: Sink, topics: [a, é], code: 0815}\n",
    "post.json": json.dumps({"name": "x", "config": CONFIG, "tasks": []}, indent="\t"),
    "put.json": json.dumps({"name": "x", **CONFIG}),
    "x.PROPERTIES": "name=x\nconnector.class = Sink\ntopics=a,\\\n  \\u00e9\ncode: 0815\n",
}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("name", FILES)
def test_every_form_gives_the_same_connector(tmp_path, name, encoding):
    (tmp_path / name).write_text(FILES[name], encoding, newline="\r\n")
    assert manifest.read(tmp_path / name) == [Desired("x", "present", CONFIG)]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("", "expected `connectors:`"),
        ("connectors: {x: {topics: a}}", "connector.class: is required"),
        ("connectors: {x: {state: off}}", "expected one of present"),
        ("connectors: {x: {database: {port: 1}}}", "write nested keys with dots"),
        ("connectors: {x: {password: }}", "has no value"),
        ("connectors: {x: {acls: [a]}}", "acls: works only in the inventory"),
        ("connectors: {x: {secrets: {a: b}}}", "secrets: works only in the inventory"),
        ("connectors: {..: {state: absent}}", "expected a connector name"),
    ],
)
def test_mistakes_are_named(tmp_path, text, cause):
    (tmp_path / "x.yml").write_text(text)
    with pytest.raises(InputError, match=cause):
        manifest.read(tmp_path / "x.yml")


def test_the_documented_connection_file_is_read(tmp_path):
    (tmp_path / "connect.yaml").write_text(example("connect.md", "urls:"))
    urls = tuple(f"https://connect-{number}.example.com:8083" for number in (1, 2))
    expected = endpoint.Endpoint(urls, "admin", "PASSWORD", tmp_path / "ca.crt")
    assert endpoint.read(tmp_path / "connect.yaml") == expected


@pytest.mark.parametrize(
    "template",
    [
        "jdbc:postgresql://db/x?user=u&password={}&ssl=true",
        "jdbc:sqlserver://db;Password={};user=u",
        "jdbc:oracle:thin:scott/{}@db:1521/x",
        "Authorization: Bearer {}",
        "X-Api-Key: {}",
        "AccountName=a;AccountKey={}",
        "https://host/?api_key={}",
        '{{"private_key": "{}"}}',
        "mongodb://user:{}@db:27017/x",
        'Module required username="u" password="{}";',
    ],
)
def test_passwords_in_connection_strings_are_found(template):
    assert is_literal_secret("url", template.format("hunter2"))
    assert "hunter2" not in redact(f"cannot open {template.format('hunter2')}")
    assert not is_literal_secret("url", template.format("${env:PASSWORD}"))


def test_the_root_cause_is_the_innermost_exception_with_a_message():
    trace = (
        "a.b.ConnectException: Exiting\n\tat a.B.c(B.java:1)\n"
        "Caused by: org.p.PSQLException: ERROR: refused\n  Detail: row 3\n\tat a.B.c(B.java:2)\n"
        "\tSuppressed: a.Other: no\n\tCaused by: a.Other: no\n"
        "Caused by: java.io.EOFException\n\t... 3 more\n"
    )
    assert root_cause(trace) == "PSQLException: ERROR: refused Detail: row 3"


@pytest.mark.parametrize(
    ("pattern", "prefix"),
    [
        (r"shop\..*", "shop."),
        ("^a[.]b.+", "a.b"),
        ("logs?-x", "log"),
        ("a|b", ""),
        ("a-(b|c)", "a-"),
        (".*", ""),
    ],
)
def test_a_regular_expression_is_granted_its_literal_prefix(pattern, prefix):
    acls = list(provision.topic_acls({"topics.regex": pattern}))
    assert acls == ([f"read topic:{prefix}*"] if prefix else [])


def test_an_old_secret_stays_until_it_is_pruned(tmp_path):
    def prepare(entry, *options):
        request = {"group": "g", "salt": "s", "user": "u", "client": {}, "connectors": {"x": entry}}
        result = run_cli("connect", "prepare", tmp_path, *options, stdin=json.dumps(request))
        assert "hunter" not in result.stdout + result.stderr
        return result.stderr or sorted(file.read_text() for file in tmp_path.glob("x/*"))

    old, new = ({**CONFIG, "secrets": {"pin": pin}} for pin in ("hunter1\n", "hunter2"))
    assert prepare(old, "--dry-run") == []
    assert prepare(old) == ["hunter1\n"]
    assert prepare(new) == ["hunter1\n", "hunter2"]
    assert prepare(new, "--prune") == ["hunter2"]
    assert prepare({"state": "absent"}, "--prune") == []
    assert "cannot tell which topics" in prepare({"connector.class": "A", "password": "hunter"})


def test_two_connectors_cannot_share_a_replication_slot(tmp_path):
    connectors = {name: {"connector.class": "PostgresConnector"} for name in ("a-b", "A_b")}
    request = {"group": "g", "salt": "s", "client": {}, "connectors": connectors}
    result = run_cli("connect", "prepare", tmp_path, stdin=json.dumps(request))
    assert "a-b uses the slot debezium_a_b" in result.stderr


@pytest.mark.parametrize("url", ["127.0.0.1:80833", "http://u:hunter2@127.0.0.1:1"])
def test_an_invalid_url_is_not_repeated(url):
    expected = "error: expected URLs such as https://HOST:8083, without credentials\n"
    assert run_cli("connect", "list", "--url", url).stderr == expected


def test_a_missing_connection_file_is_not_blamed_on_permissions(tmp_path):
    environment = {**os.environ, "HEADRACE_CONFIG": str(tmp_path / "headrace.yaml")}
    result = run_cli("connect", "list", env=environment)
    assert result.returncode == 2
    assert result.stderr.endswith(f"({tmp_path / 'connect.yaml'} does not exist)\n")


@pytest.mark.parametrize(
    ("own", "has_heartbeat", "excluded"),
    [
        ({}, True, "headrace-heartbeat"),
        ({"message.prefix.exclude.list": "audit"}, True, "audit,headrace-heartbeat"),
        ({"message.prefix.include.list": "outbox"}, True, None),
        ({"heartbeat.action.query": "UPDATE beat SET at = now()"}, True, None),
        ({"transforms": "key"}, False, None),
        ({"value.converter": "JsonConverter"}, True, "headrace-heartbeat"),
        ({"value.converter": "AvroConverter"}, False, None),
        ({"transforms": "key", "heartbeat.interval.ms": "500"}, True, "headrace-heartbeat"),
    ],
)
def test_the_heartbeat_does_not_disturb_a_connectors_own_settings(own, has_heartbeat, excluded):
    config = provision.with_defaults("x", {"connector.class": "PostgresConnector"} | own, {})
    assert ("heartbeat.action.query" in config) == has_heartbeat
    assert config.pop("message.prefix.exclude.list", None) == excluded
    assert all(config.get(key, value) == value for key, value in own.items())
    assert not [key for key in config if key.endswith("handling.mode")], "schemas must not change"


@pytest.mark.parametrize(
    "text",
    [
        "[]",
        '{"offsets": []}',
        '{"offsets": [{"partition": {}}]}',
        '{"offsets": [{"partition": {}, "offset": 7}]}',
    ],
)
def test_malformed_offsets_are_refused(tmp_path, text):
    (tmp_path / "offsets.json").write_text(text)
    with pytest.raises(InputError, match="expected"):
        manifest.read_offsets(tmp_path / "offsets.json")


@pytest.mark.parametrize(
    ("properties", "warns"),
    [
        ({}, False),
        ({"transforms": "unwrap"}, True),
        ({"value.converter": "AvroConverter"}, True),
        ({"transforms": "unwrap", "heartbeat.interval.ms": 0}, False),
        ({"transforms": "unwrap", "connector.class": "JdbcSinkConnector"}, False),
    ],
)
def test_a_heartbeat_is_not_omitted_silently(tmp_path, properties, warns):
    connectors = {"shop": {"connector.class": "PostgresConnector", **properties}}
    request = {"group": "g", "salt": "s", "client": {}, "connectors": connectors}
    result = run_cli("connect", "prepare", tmp_path, stdin=json.dumps(request))
    assert bool(json.loads(result.stdout)["warnings"]) == warns
