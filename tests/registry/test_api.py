"""Responses and error codes of the Confluent-compatible API."""

from __future__ import annotations

import json
from urllib.parse import quote

import pytest

from support.clients.records import eventually

AVRO_STRING = {"schema": '"string"'}


def test_registration_is_idempotent(registry, subject, record):
    first = registry.register(subject, record("a"))
    assert first["version"] == 1
    assert registry.register(subject, record("a"))["id"] == first["id"]
    other = registry.register(f"{subject}-other", record("a"))
    assert (other["id"], other["version"]) == (first["id"], 1), "the same schema keeps its id"
    second = registry.register(subject, record("a", b=0))
    assert second["version"] == 2
    assert second["id"] != first["id"]
    assert registry.get(f"/subjects/{subject}/versions") == [1, 2]
    version = registry.get(f"/subjects/{subject}/versions/latest")
    assert version["subject"] == subject
    assert version["schema"] == json.dumps(record("a", b=0), separators=(",", ":"))
    assert registry.get(f"/schemas/ids/{first['id']}/versions") == [
        {"subject": subject, "version": 1},
        {"subject": f"{subject}-other", "version": 1},
    ]
    assert registry.get(f"/schemas/guids/{first['guid']}")["schema"] == first["schema"]


def test_incompatibility_error_names_the_field(registry, subject, record):
    registry.register(subject, record("a"))
    body = {"schema": json.dumps(record("a", "b"))}
    code, message = registry.expect_error("POST", f"/subjects/{subject}/versions", body)
    assert code == 409
    assert message.startswith("Schema being registered is incompatible with an earlier schema")
    assert "'b'" in message
    response = registry.request(
        "POST", f"/compatibility/subjects/{subject}/versions/latest?verbose=True", body
    ).json()
    assert response["is_compatible"] is False
    assert response["messages"][-1] == "{compatibility: 'BACKWARD'}"


def test_subject_names_allow_special_characters(registry):
    for name in ("a/b", "a b", "größe", "a:b", "a%2Fb", "a?b#c", "<b>&\"'"):
        registry.register(name, '"string"')
        assert registry.get(f"/subjects/{quote(name, safe='')}/versions") == [1]
        assert name in registry.get("/subjects")


def test_soft_and_permanent_deletion(registry, subject, record):
    ids = [registry.register(subject, record("a", **extra))["id"] for extra in ({}, {"b": 0})]
    path = f"/subjects/{subject}"
    assert registry.expect_error("DELETE", f"{path}?permanent=true")[0] == 40405
    assert registry.expect_error("DELETE", f"{path}/versions/1?permanent=true")[0] == 40407
    assert registry.request("DELETE", f"{path}/versions/1").json() == 1
    assert registry.expect_error("DELETE", f"{path}/versions/1")[0] == 40406
    assert registry.expect_error("GET", f"{path}/versions/1")[0] == 40402
    assert registry.get(f"{path}/versions/1?deleted=true")["deleted"] is True
    assert registry.request("DELETE", path).json() == [2]
    assert registry.expect_error("DELETE", path)[0] == 40404
    assert registry.expect_error("GET", f"{path}/versions")[0] == 40401
    assert registry.get(f"/schemas/ids/{ids[0]}")
    assert registry.get(f"/schemas/ids/{ids[0]}/subjects") == []
    assert registry.get(f"{path}/versions?deletedOnly=true") == [1, 2]
    # Registering the schema again reuses its ID for a new version.
    restored = registry.register(subject, record("a"))
    assert (restored["id"], restored["version"]) == (ids[0], 3)
    assert registry.get(f"{path}/versions?deleted=true") == [2, 3]
    registry.request("DELETE", path)
    assert registry.request("DELETE", f"{path}?permanent=true").json() == [2, 3]
    # Nodes poll for deletions every few seconds.
    deleted_path = f"/schemas/ids/{ids[1]}"
    eventually(
        lambda: registry.request("GET", deleted_path).status_code == 404, "the schema is gone"
    )
    later = registry.register(subject, record("z"))
    assert later["version"] == 1
    assert later["id"] > max(ids), "IDs are never reused"


def test_references_resolve_and_block_deletion(registry, subject, record):
    inner = registry.register(f"{subject}-inner", record("a"))
    name = record("a")["name"]
    outer = {"type": "record", "name": f"{name}Outer", "fields": [{"name": "in", "type": name}]}
    references = [{"name": name, "subject": f"{subject}-inner", "version": -1}]
    version = registry.register(subject, outer, references=references)
    assert version["references"] == [{**references[0], "version": 1}]
    assert registry.get(f"/subjects/{subject}-inner/versions/1/referencedby") == [version["id"]]
    assert registry.expect_error("DELETE", f"/subjects/{subject}-inner")[0] == 42206
    resolved = registry.get(f"/subjects/{subject}/versions/1?format=resolved")
    assert json.loads(resolved["schema"])["fields"][0]["type"]["name"] == name
    inlined = registry.request("POST", f"/subjects/{subject}", {"schema": resolved["schema"]})
    assert inlined.json()["id"] == version["id"], "the inlined form is the same schema"
    registry.request("DELETE", f"/subjects/{subject}")
    assert registry.request("DELETE", f"/subjects/{subject}-inner").json() == [1]
    # Stored schemas can still use a soft-deleted reference, but new ones cannot.
    assert registry.get(f"/schemas/ids/{version['id']}?format=resolved")
    body = {"schema": json.dumps(outer), "references": references}
    assert registry.expect_error("POST", f"/subjects/{subject}-new/versions", body)[0] == 42201
    assert inner["id"]


def test_subject_level_overrides_the_default(registry, subject, record):
    path = f"/config/{subject}"
    assert registry.expect_error("GET", path)[0] == 40408
    assert registry.get(f"{path}?defaultToGlobal=true")["compatibilityLevel"] == "BACKWARD"
    assert registry.request("PUT", path, {"compatibility": "none"}).json() == {
        "compatibility": "NONE"
    }
    registry.register(subject, record("a"))
    registry.register(subject, '"string"')
    assert registry.expect_error("PUT", path, {"compatibility": "SIDEWAYS"})[0] == 42203
    assert registry.expect_error("PUT", path, {"validateFields": True})[0] == 42203
    assert registry.request("DELETE", path).json() == {"compatibilityLevel": "NONE"}
    body = {"schema": json.dumps(record("a"))}
    assert registry.request("POST", f"/subjects/{subject}/versions", body).status_code == 200
    body = {"schema": json.dumps(record("a", "b"))}
    assert registry.expect_error("POST", f"/subjects/{subject}/versions", body)[0] == 409


def test_compatibility_groups_separate_major_versions(registry, subject, record):
    registry.request("PUT", f"/config/{subject}", {"compatibilityGroup": "major"})

    def major(number):
        return {"metadata": {"properties": {"major": str(number)}}}

    registry.register(subject, record("a"), **major(1))
    registry.register(subject, record("other"), **major(2))
    registry.register(subject, record("a", b=0), **major(1))
    body = {"schema": json.dumps(record("a", "c")), **major(1)}
    assert registry.expect_error("POST", f"/subjects/{subject}/versions", body)[0] == 409
    version = registry.get(f"/subjects/{subject}/metadata?key=major&value=2")
    assert version["version"] == 2


def test_metadata_and_rules_are_stored_and_merged(registry, subject, record):
    rules = {"domainRules": [{"name": "checkA", "type": "CEL", "expr": "message.a > 0"}]}
    default = {"properties": {"owner": "data"}}
    registry.request("PUT", f"/config/{subject}", {"defaultMetadata": default})
    version = registry.register(subject, record("a"), ruleSet=rules, metadata=None)
    assert version["ruleSet"]["domainRules"][0]["expr"] == "message.a > 0"
    assert version["metadata"] == default
    body = {"schema": json.dumps(record("a")), "ruleSet": rules}
    assert registry.request("POST", f"/subjects/{subject}", body).json()["version"] == 1


def test_alias_resolves_to_its_target(registry, subject, record):
    registry.register(subject, record("a"))
    registry.request("PUT", f"/config/{subject}-alias", {"alias": subject})
    assert registry.get(f"/subjects/{subject}-alias/versions/latest")["subject"] == subject
    assert registry.register(f"{subject}-alias", record("a", b=0))["version"] == 2
    assert registry.get(f"/subjects/{subject}/versions") == [1, 2]


def test_readonly_and_import_modes(registry, subject, record):
    path, body = f"/subjects/{subject}/versions", {"schema": json.dumps(record("a"))}
    assert registry.expect_error("GET", f"/mode/{subject}")[0] == 40409
    assert registry.expect_error("PUT", f"/mode/{subject}", {"mode": "FORWARD"})[0] == 42204
    registry.request("PUT", f"/mode/{subject}", {"mode": "READONLY"})
    assert registry.expect_error("POST", path, body)[0] == 42205
    assert registry.expect_error("PUT", f"/config/{subject}", {"compatibility": "NONE"})[0] == 42205
    registry.request("PUT", f"/mode/{subject}", {"mode": "IMPORT"})
    assert registry.expect_error("POST", path, body)[0] == 42205, "an import needs an ID"
    version = registry.register(subject, record("a"), id=500_000, version=7)
    assert (version["id"], version["version"]) == (500_000, 7)
    assert registry.register(subject, record("a"), id=500_000, version=7) == version
    other = {"schema": json.dumps(record("b")), "id": 500_000}
    assert registry.expect_error("POST", path, other)[0] == 42205
    assert registry.request("DELETE", f"/mode/{subject}").json() == {"mode": "IMPORT"}
    assert registry.expect_error("POST", path, {**body, "id": 9})[0] == 42205
    assert registry.register(subject, record("a", b=0))["id"] > 500_000


def test_earlier_schema_can_become_the_latest(registry, subject, record):
    first = registry.register(subject, record("a"))
    registry.register(subject, record("a", b=0))
    restored = registry.register(subject, record("a"), version=-1)
    assert (restored["id"], restored["version"]) == (first["id"], 3)
    body = {"schema": json.dumps(record("a", c=0)), "version": 9}
    assert registry.expect_error("POST", f"/subjects/{subject}/versions", body)[0] == 42201


def test_contexts_are_isolated(registry, subject, record):
    context = f".{subject}"
    version = registry.register(f":{context}:orders", record("a"))
    assert version["id"] == 1
    path = f"/contexts/{context}"
    assert registry.get(f"{path}/subjects") == [f":{context}:orders"]
    assert registry.get(f"{path}/subjects/orders/versions") == [1]
    assert registry.get(f"{path}/schemas/ids/1")["schema"] == version["schema"]
    assert context in registry.get("/contexts")
    registry.request("PUT", f"{path}/config", {"compatibility": "NONE"})
    effective = registry.get(f"/config/:{context}:orders?defaultToGlobal=true")
    assert effective["compatibilityLevel"] == "NONE"
    assert registry.expect_error("DELETE", path)[0] == 42211
    registry.request("DELETE", f"{path}/subjects/orders")
    registry.request("DELETE", f"{path}/subjects/orders?permanent=true")
    assert registry.request("DELETE", path).status_code == 204


def test_lists_are_paginated(registry, subject, record):
    for number in range(3):
        registry.register(f"{subject}-{number}", record("a"))
    path = f"/subjects?subjectPrefix={subject}-"
    assert registry.get(f"{path}&offset=1&limit=1") == [f"{subject}-1"]
    assert len(registry.get(f"{path}&limit=-1")) == 3
    listed = registry.get(f"/schemas?subjectPrefix={subject}-&latestOnly=true&limit=2")
    assert [entry["subject"] for entry in listed] == [f"{subject}-0", f"{subject}-1"]


@pytest.mark.parametrize(
    ("method", "path", "body", "code"),
    [
        ("GET", "/nowhere", None, 404),
        ("PUT", "/subjects", None, 405),
        ("GET", "/subjects/none/versions", None, 40401),
        ("GET", "/subjects/none/versions/1", None, 40401),
        ("GET", "/subjects/none/versions/0", None, 42202),
        ("GET", "/subjects/none/versions/abc", None, 42202),
        ("GET", "/schemas/ids/999999999", None, 40403),
        ("POST", "/subjects/none", AVRO_STRING, 40401),
        ("POST", "/subjects/none/versions", {}, 42201),
        ("POST", "/subjects/none/versions", {"schema": ""}, 42201),
        ("POST", "/subjects/none/versions", {"schema": '"no type"'}, 42201),
        ("POST", "/subjects/none/versions", {**AVRO_STRING, "schemaType": "XML"}, 42201),
        ("POST", "/subjects/__GLOBAL/versions", AVRO_STRING, 42208),
        ("POST", "/subjects/a%00b/versions", AVRO_STRING, 42208),
        ("DELETE", "/subjects/none", None, 40401),
        ("DELETE", "/config/none", None, 40401),
    ],
)
def test_error_codes_match_confluent(registry, method, path, body, code):
    assert registry.expect_error(method, path, body)[0] == code


def test_malformed_json_returns_400(registry):
    assert registry.expect_error("POST", "/subjects/a/versions", content=b"{")[0] == 400


def test_any_schema_is_compatible_with_a_missing_subject(registry):
    path = "/compatibility/subjects/none/versions"
    assert registry.request("POST", f"{path}/latest", AVRO_STRING).json() == {"is_compatible": True}
    assert registry.expect_error("POST", f"{path}/3", AVRO_STRING)[0] == 40402


@pytest.mark.parametrize(
    ("accept", "expected"),
    [
        (None, "application/vnd.schemaregistry.v1+json"),
        ("*/*", "application/vnd.schemaregistry.v1+json"),
        ("application/json", "application/json"),
        ("application/vnd.schemaregistry+json;q=0.9, application/json;q=0.5",
         "application/vnd.schemaregistry+json"),
        ("text/html", "application/vnd.schemaregistry.v1+json"),
    ],
)  # fmt: skip
def test_response_type_follows_the_accept_header(registry, accept, expected):
    headers = {"accept": accept} if accept else {}
    for path in ("/subjects", "/nowhere"):
        assert registry.request("GET", path, headers=headers).headers["content-type"] == expected


@pytest.mark.parametrize(
    "content_type",
    [
        "application/vnd.schemaregistry.v1+json",
        "application/json",
        "application/octet-stream",
        None,
    ],
)
def test_request_content_type_is_ignored(registry, subject, content_type):
    headers = {"content-type": content_type} if content_type else {}
    response = registry.request(
        "POST",
        f"/subjects/{subject}/versions",
        content=json.dumps(AVRO_STRING).encode(),
        headers=headers,
    )
    assert response.status_code == 200, response.text


def test_discovery_endpoints(registry):
    assert registry.get("/") == {}
    assert sorted(registry.get("/schemas/types")) == ["AVRO", "JSON", "PROTOBUF"]
    path = "/associations/resources/-/orders?resourceType=topic&associationType=value"
    assert registry.get(f"{path}&offset=0&limit=-1") == []
    assert registry.get("/v1/metadata/id")["id"]
    assert registry.get("/status/ready") == {}
