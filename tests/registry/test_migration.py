"""Schemas from other registries and earlier releases: mirrored, imported or restored."""

from __future__ import annotations

import json

import pytest
from confluent_kafka import Producer

from headrace.cli.topic.schema_codec import Codec

from support.nodes.devcluster import headrace

ARRAY = '{"type":"array","items":"int"}'
NAMED_ARRAY = '{"type":"array","items":"int","name":"n","doc":"d"}'
RECORD = '{"type":"record","name":"%s","fields":[{"name":"a","type":"%s","default":%s}]}'
PROTO = 'syntax = "proto3"; package p; message A { %s } message B {}'
# Java's serializer prints a map field as its entry message.
MAP_ENTRY = (
    "repeated .p.A.MEntry m = 1; "
    "message MEntry { option map_entry = true; string key = 1; .p.B value = 2; }"
)
# The type, the stored text, and another spelling that a client sends.
SPELLINGS = [
    ("AVRO", ARRAY, NAMED_ARRAY),
    ("AVRO", NAMED_ARRAY, ARRAY),
    ("AVRO", '"string"', '{"type":"string","doc":"d"}'),
    ("AVRO", RECORD % ("R", "int", '"0"'), RECORD % ("R", "int", ' "0"')),
    ("AVRO", RECORD % ("a-b.c-d", "int", 0), RECORD % ("a-b.c-d", "int", " 0")),
    ("JSON", '{"required":true,"maximum":1.50}', '{"required": true, "maximum": 1.5}'),
    ("PROTOBUF", PROTO % ".p.B b = 1;", PROTO % "B b = 1;"),
    ("PROTOBUF", PROTO % MAP_ENTRY, PROTO % "map<string, B> m = 1;"),
]


@pytest.fixture
def name(subject):
    """A subject in its own context, where tests can choose ids."""
    return f":.{subject}:{subject}."


@pytest.fixture(scope="module")
def mirror(dev_cluster, registry):
    registry.register("creates-the-topic", '"int"')
    producer = Producer({"bootstrap.servers": dev_cluster.bootstrap})

    def write(subject, text, **fields):
        key = {"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1}
        value = {"subject": subject, "version": 1, "id": 7, "schema": text, **fields}
        producer.produce("_schemas", json.dumps(value), json.dumps(key))
        assert producer.flush(60) == 0

    return write


@pytest.fixture
def copy(registry, own_registry, subject):
    command = ("registry", "import", "--prefix", f"{subject}.", "--format", "json")
    addresses = ("--from", registry.urls[0], "--registry", own_registry.urls[0])
    return lambda: json.loads(headrace(*command, *addresses))


@pytest.mark.parametrize(("kind", "stored", "sent"), SPELLINGS)
def test_existing_schema_keeps_id_and_guid_in_any_spelling(
    registry, own_registry, *, mirror, copy, name, kind, stored, sent
):
    mirror(name, stored, schemaType=kind)
    original = registry.get(f"/subjects/{name}/versions/1")
    copy()
    for client in (registry, own_registry):
        for text in (stored, sent):
            body = {"schema": text, "schemaType": kind}
            assert client.call("POST", f"/subjects/{name}", body) == original
            assert client.register(name, text, schemaType=kind)["version"] == 1
            check = client.call("POST", f"/compatibility/subjects/{name}/versions", body)
            assert check["is_compatible"]


def test_subject_with_an_invalid_schema_takes_a_next_version(registry, mirror, name):
    mirror(name, RECORD % ("my-app.Größe", "int", '"0"'))
    invalid = {"schema": RECORD % ("my-app.Größe", "long", '"0"')}
    assert registry.expect_error("POST", f"/subjects/{name}/versions", invalid)[0] == 42201
    assert registry.register(name, RECORD % ("my-app.Größe", "double", '"NaN"'))["version"] == 2


def test_schema_normalized_by_release_0_2_is_found(registry, mirror, name):
    mirror(name, '{"type":"string","logicalType":"custom","a":1}')
    body = {"schema": '{"type":"string","a":1,"logicalType":"custom"}'}
    assert registry.call("POST", f"/subjects/{name}/versions?normalize=true", body)["id"] == 7


def test_metadata_inherited_under_release_0_2_does_not_hide_a_schema(registry, mirror, name):
    mirror(name, '"int"', metadata={"sensitive": ["a"]})
    body = {"schema": '"int"', "metadata": {}}
    assert registry.call("POST", f"/subjects/{name}", body)["id"] == 7


def test_options_dropped_by_release_0_2_are_ignored_only_for_its_records(registry, mirror, name):
    text = (
        'import "google/protobuf/descriptor.proto"; message M { %s }'
        "extend google.protobuf.MessageOptions { optional bool pii = 50000; }"
    )
    plain = registry.register(f"{name}new", text % "", schemaType="PROTOBUF")
    mirror(name, plain["schema"], schemaType="PROTOBUF")
    body = {"schema": text % "option (pii) = true;", "schemaType": "PROTOBUF"}
    assert registry.expect_error("POST", f"/subjects/{name}new", body)[0] == 40403
    assert registry.call("POST", f"/subjects/{name}", body)["id"] == 7
    assert registry.call("POST", f"/subjects/{name}/versions", body)["version"] == 2


@pytest.mark.parametrize("in_context", [None, '"string"'], ids=["missing", "unsuitable"])
def test_stored_reference_into_the_default_context_still_resolves(
    registry, own_registry, *, mirror, copy, name, subject, in_context
):
    target = f"{subject}.target"
    registry.register(target, RECORD % ("R", "int", 0))
    if in_context:
        registry.register(f"{name}target", in_context)
    references = [{"name": "R", "subject": target, "version": 1}]
    body = {"schema": '["R"]', "references": references}
    mirror(name, body["schema"], references=references)
    copy()
    for client in (registry, own_registry):
        assert client.get(f"/subjects/{name}/versions/1/schema?format=resolved")[0]["name"] == "R"
        assert client.call("POST", f"/subjects/{name}?normalize=true", body)["id"] == 7
        assert Codec(client.urls[0], 60).encoder(name)(b'{"a":1}') == b"\0\0\0\0\7\0\2"
        assert client.expect_error("DELETE", f"/subjects/{target}")[0] == 42206
        assert client.expect_error("POST", f"/subjects/{name}new/versions", body)[0] == 42201
        qualified = [references[0] | {"subject": f":.:{target}"}]
        assert client.register(name, body["schema"], references=qualified)["version"] == 2


def test_qualifying_a_stored_reference_changes_the_guid(registry, mirror, name, subject):
    """So references cannot be migrated: records carry the GUID in their headers."""
    registry.register(target := f"{subject}.target", RECORD % ("R", "int", 0))
    stored = {"name": "R", "subject": target, "version": 1}
    qualified = stored | {"subject": f":.:{target}"}
    mirror(name, '["R","int"]', references=[stored])
    guid = registry.get(f"/subjects/{name}/versions/1")["guid"]
    mirror(name, '["R","int"]', references=[qualified])
    migrated = registry.get(f"/subjects/{name}/versions/1")
    assert migrated["references"] == [qualified]
    assert migrated["guid"] != guid


def test_stored_reference_prefers_its_own_context(registry, mirror, name, subject):
    target = f"{subject}.target"
    registry.register(target, RECORD % ("R", "int", 0))
    registry.register(f"{name}target", RECORD % ("R", "long", 0))
    mirror(name, '["R"]', references=[{"name": "R", "subject": target, "version": 1}])
    (resolved,) = registry.get(f"/subjects/{name}/versions/1/schema?format=resolved")
    assert resolved["fields"][0]["type"] == "long"
    assert registry.call("DELETE", f"/subjects/{target}") == [1]


def test_repeated_import_keeps_soft_deleted_versions_and_modes(registry, own_registry, copy, name):
    path = f"/subjects/{name}/versions"
    for kind in ("int", "long", "float"):
        registry.register(name, f'"{kind}"')
    registry.call("DELETE", f"{path}/1")
    copy()
    own_registry.call("DELETE", f"{path}/2")
    own_registry.call("PUT", f"/mode/{name}", {"mode": "READONLY"})
    registry.register(name, '"double"')
    registry.call("DELETE", f"{path}/3")
    assert copy() == {"schemas": 1, "subjects": 1, "there": 3}
    assert own_registry.get(path) == [4]
    assert own_registry.get(f"{path}?deleted=true") == [1, 2, 3, 4]
    assert own_registry.get(f"/mode/{name}") == {"mode": "READONLY"}


def test_import_continues_after_a_rejected_schema(
    registry, own_registry, *, mirror, copy, name, subject
):
    mirror(f"{name}a", "not a schema")
    registry.register(f"{name}c", RECORD % ("R", "int", 0))
    references = [{"name": "R", "subject": f"{subject}.c", "version": 1}]
    registry.register(f"{name}b", '["R"]', references=references)
    registry.call("PUT", f"/config/{name}b", {"compatibility": "FULL"})
    for suffix in "bc":
        registry.call("DELETE", f"/subjects/{name}{suffix}")
    with pytest.raises(
        AssertionError, match=r"1 of the changes failed.*\n.*a version 1: Invalid schema"
    ):
        copy()
    deleted = own_registry.get(f"/subjects?subjectPrefix={name}&deletedOnly=true")
    assert deleted == [f"{name}b", f"{name}c"]
    assert own_registry.get(f"/config/{name}b") == {"compatibilityLevel": "FULL"}
    assert own_registry.expect_error("GET", f"/mode/{name}a")[0] == 40409


def test_import_mode_never_removes_a_referenced_version(registry, name):
    registry.register(name, RECORD % ("R", "int", 0))
    references = [{"name": "R", "subject": name, "version": 1}]
    registry.register(f"{name}user", '["R"]', references=references)
    registry.call("DELETE", f"/subjects/{name}user")
    registry.call("DELETE", f"/subjects/{name}")
    assert registry.expect_error("PUT", f"/mode/{name}", {"mode": "IMPORT"})[0] == 42206
    registry.call("PUT", f"/mode/{name}?force=true", {"mode": "IMPORT"})
    replacement = {"schema": '"int"', "id": 9, "version": 1}
    assert registry.expect_error("POST", f"/subjects/{name}/versions", replacement)[0] == 42206
    # Without force, this purges the soft-deleted referrer.
    registry.call("PUT", f"/mode/{name}user", {"mode": "IMPORT"})
    assert registry.call("POST", f"/subjects/{name}/versions", replacement)["id"] == 9
