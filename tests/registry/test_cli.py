"""`headrace registry`, and producing and consuming with schemas from the CLI."""

from __future__ import annotations

import json

import pytest

from support.clients.registryclient import RegistryClient
from support.nodes.devcluster import DevCluster, headrace

USER = {
    "type": "record",
    "name": "User",
    "fields": [
        {"name": "name", "type": "string"},
        {"name": "since", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "mail", "type": ["null", "string"], "default": None},
    ],
}
SCHEMAS = {
    "user.avsc": (json.dumps(USER), {"name": "ann", "since": 5, "mail": "ann@acme.com"}),
    "user.proto": (
        'syntax = "proto3"; message User { string name = 1; repeated int32 n = 2; }',
        {"name": "ann", "n": [1, 2]},
    ),
    "user.json": ('{"type":"object","required":["name"]}', {"name": "ann"}),
}


@pytest.mark.parametrize("name", SCHEMAS)
def test_records_round_trip_with_a_schema(name, dev_cluster, make_topic, subject, tmp_path):
    text, value = SCHEMAS[name]
    file, lines = tmp_path / name, tmp_path / "lines"
    # Windows editors add a byte order mark.
    file.write_bytes(b"\xef\xbb\xbf" + text.encode())
    lines.write_text(f"{json.dumps(value)}\n" * 3)
    topic, registry = make_topic(), ("--registry", dev_cluster.info["nodes"][1]["registry"])
    headrace("registry", "schema", "register", subject, str(file), *registry)
    brokers = ("--brokers", dev_cluster.bootstrap)
    produce_options = ("--schema", subject, "--file", str(lines))
    headrace("topic", "produce", topic, *produce_options, *registry, *brokers)
    consume_options = ("--until-end", "--format", "json", *brokers)
    output = headrace(
        "topic", "consume", topic, "--decode", *consume_options, *registry
    ).splitlines()
    assert [json.loads(line)["value"] for line in output] == [value] * 3
    raw = json.loads(headrace("topic", "consume", topic, *consume_options).splitlines()[0])["value"]
    assert raw != value, "records are decoded only with --decode"


def test_import_preserves_schema_ids(registry, subject, tmp_path, dev_cluster):
    names = [f"{subject}-import-{name}" for name in ("a", "b", "c")]
    inner = registry.register(names[0], json.dumps(USER))
    outer = {"type": "record", "name": "Team", "fields": [{"name": "boss", "type": "User"}]}
    references = [{"name": "User", "subject": names[0], "version": 1}]
    team = registry.register(names[1], outer, references=references)
    deleted = registry.register(names[2], '"string"')
    registry.request("DELETE", f"/subjects/{names[2]}")
    registry.request("PUT", f"/config/{names[0]}", {"compatibility": "FULL"})
    target = DevCluster.up(tmp_path / "other", 1)
    try:
        url = target.info["nodes"][0]["registry"]
        source = (
            "--from",
            dev_cluster.info["nodes"][0]["registry"],
            "--prefix",
            f"{subject}-import",
        )
        command = ("registry", "import", *source, "--registry", url, "--format", "json")
        assert json.loads(headrace(*command)) == {"schemas": 3, "subjects": 3, "there": 0}
        assert json.loads(headrace(*command)) == {"schemas": 0, "subjects": 0, "there": 3}
        with RegistryClient([url]) as copied:
            for name, schema in zip(names, (inner, team, deleted), strict=True):
                version = copied.get(f"/subjects/{name}/versions/1?deleted=true")
                assert (version["id"], version["guid"]) == (schema["id"], schema["guid"])
            assert names[2] not in copied.get("/subjects")
            assert copied.get(f"/config/{names[0]}")["compatibilityLevel"] == "FULL"
            assert copied.register("new", '"int"')["id"] > max(team["id"], deleted["id"])
    finally:
        target.down()
