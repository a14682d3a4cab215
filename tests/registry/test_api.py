"""Confluent's API: what is answered, and by which numbers it is refused."""

from __future__ import annotations

import json
from urllib.parse import quote

import pytest
from records import eventually

AVRO_STRING = {"schema": '"string"'}


def test_a_schema_is_registered_once(registry, subject, record):
    first = registry.register(subject, record("a"))
    assert first["version"] == 1
    assert registry.register(subject, record("a"))["id"] == first["id"]
    other = registry.register(f"{subject}-other", record("a"))
    assert (other["id"], other["version"]) == (first["id"], 1), "the same schema keeps its id"
    second = registry.register(subject, record("a", b=0))
    assert second["version"] == 2
    assert second["id"] != first["id"]
    assert registry.get(f"/subjects/{subject}/versions") == [1, 2]
    found = registry.get(f"/subjects/{subject}/versions/latest")
    assert found["subject"] == subject
    assert found["schema"] == json.dumps(record("a", b=0), separators=(",", ":"))
    assert registry.get(f"/schemas/ids/{first['id']}/versions") == [
        {"subject": subject, "version": 1},
        {"subject": f"{subject}-other", "version": 1},
    ]
    assert registry.get(f"/schemas/guids/{first['guid']}")["schema"] == first["schema"]


def test_an_incompatible_schema_is_refused_with_the_field(registry, subject, record):
    registry.register(subject, record("a"))
    body = {"schema": json.dumps(record("a", "b"))}
    code, message = registry.refusal("POST", f"/subjects/{subject}/versions", body)
    assert code == 409
    assert message.startswith("Schema being registered is incompatible with an earlier schema")
    assert "'b'" in message
    answer = registry.ask(
        "POST", f"/compatibility/subjects/{subject}/versions/latest?verbose=True", body
    ).json()
    assert answer["is_compatible"] is False
    assert answer["messages"][-1] == "{compatibility: 'BACKWARD'}"


def test_names_may_hold_anything_that_people_type(registry):
    for name in ("a/b", "a b", "größe", "a:b", "a%2Fb", "a?b#c", "<b>&\"'"):
        registry.register(name, '"string"')
        assert registry.get(f"/subjects/{quote(name, safe='')}/versions") == [1]
        assert name in registry.get("/subjects")


def test_what_is_deleted_can_be_read_by_id_until_it_is_deleted_for_good(registry, subject, record):
    ids = [registry.register(subject, record("a", **more))["id"] for more in ({}, {"b": 0})]
    at = f"/subjects/{subject}"
    assert registry.refusal("DELETE", f"{at}?permanent=true")[0] == 40405
    assert registry.refusal("DELETE", f"{at}/versions/1?permanent=true")[0] == 40407
    assert registry.ask("DELETE", f"{at}/versions/1").json() == 1
    assert registry.refusal("DELETE", f"{at}/versions/1")[0] == 40406
    assert registry.refusal("GET", f"{at}/versions/1")[0] == 40402
    assert registry.get(f"{at}/versions/1?deleted=true")["deleted"] is True
    assert registry.ask("DELETE", at).json() == [2]
    assert registry.refusal("DELETE", at)[0] == 40404
    assert registry.refusal("GET", f"{at}/versions")[0] == 40401
    assert registry.get(f"/schemas/ids/{ids[0]}")
    assert registry.get(f"/schemas/ids/{ids[0]}/subjects") == []
    assert registry.get(f"{at}/versions?deletedOnly=true") == [1, 2]
    # back again: the same id as a new version
    again = registry.register(subject, record("a"))
    assert (again["id"], again["version"]) == (ids[0], 3)
    assert registry.get(f"{at}/versions?deleted=true") == [2, 3]
    registry.ask("DELETE", at)
    assert registry.ask("DELETE", f"{at}?permanent=true").json() == [2, 3]
    # a node looks for deletions every few seconds
    gone = f"/schemas/ids/{ids[1]}"
    eventually(lambda: registry.ask("GET", gone).status_code == 404, "the schema is gone")
    later = registry.register(subject, record("z"))
    assert later["version"] == 1
    assert later["id"] > max(ids), "no id comes back"


def test_references_hold_each_other(registry, subject, record):
    inner = registry.register(f"{subject}-inner", record("a"))
    name = record("a")["name"]
    outer = {"type": "record", "name": f"{name}Outer", "fields": [{"name": "in", "type": name}]}
    needs = [{"name": name, "subject": f"{subject}-inner", "version": -1}]
    found = registry.register(subject, outer, references=needs)
    assert found["references"] == [{**needs[0], "version": 1}]
    assert registry.get(f"/subjects/{subject}-inner/versions/1/referencedby") == [found["id"]]
    assert registry.refusal("DELETE", f"/subjects/{subject}-inner")[0] == 42206
    whole = registry.get(f"/subjects/{subject}/versions/1?format=resolved")
    assert json.loads(whole["schema"])["fields"][0]["type"]["name"] == name
    inlined = registry.ask("POST", f"/subjects/{subject}", {"schema": whole["schema"]})
    assert inlined.json()["id"] == found["id"], "it is the same, written otherwise"
    registry.ask("DELETE", f"/subjects/{subject}")
    assert registry.ask("DELETE", f"/subjects/{subject}-inner").json() == [1]
    # stored schemas go on with what was deleted, new ones cannot begin with it
    assert registry.get(f"/schemas/ids/{found['id']}?format=resolved")
    body = {"schema": json.dumps(outer), "references": needs}
    assert registry.refusal("POST", f"/subjects/{subject}-new/versions", body)[0] == 42201
    assert inner["id"]


def test_levels_are_looked_for_from_the_subject_outwards(registry, subject, record):
    at = f"/config/{subject}"
    assert registry.refusal("GET", at)[0] == 40408
    assert registry.get(f"{at}?defaultToGlobal=true")["compatibilityLevel"] == "BACKWARD"
    assert registry.ask("PUT", at, {"compatibility": "none"}).json() == {"compatibility": "NONE"}
    registry.register(subject, record("a"))
    registry.register(subject, '"string"')
    assert registry.refusal("PUT", at, {"compatibility": "SIDEWAYS"})[0] == 42203
    assert registry.refusal("PUT", at, {"validateFields": True})[0] == 42203
    assert registry.ask("DELETE", at).json() == {"compatibilityLevel": "NONE"}
    body = {"schema": json.dumps(record("a"))}
    assert registry.ask("POST", f"/subjects/{subject}/versions", body).status_code == 200
    body = {"schema": json.dumps(record("a", "b"))}
    assert registry.refusal("POST", f"/subjects/{subject}/versions", body)[0] == 409


def test_major_versions_live_side_by_side(registry, subject, record):
    registry.ask("PUT", f"/config/{subject}", {"compatibilityGroup": "major"})

    def major(number):
        return {"metadata": {"properties": {"major": str(number)}}}

    registry.register(subject, record("a"), **major(1))
    registry.register(subject, record("other"), **major(2))
    registry.register(subject, record("a", b=0), **major(1))
    body = {"schema": json.dumps(record("a", "c")), **major(1)}
    assert registry.refusal("POST", f"/subjects/{subject}/versions", body)[0] == 409
    found = registry.get(f"/subjects/{subject}/metadata?key=major&value=2")
    assert found["version"] == 2


def test_metadata_and_rules_are_stored_and_merged(registry, subject, record):
    rules = {"domainRules": [{"name": "checkA", "type": "CEL", "expr": "message.a > 0"}]}
    default = {"properties": {"owner": "data"}}
    registry.ask("PUT", f"/config/{subject}", {"defaultMetadata": default})
    found = registry.register(subject, record("a"), ruleSet=rules, metadata=None)
    assert found["ruleSet"]["domainRules"][0]["expr"] == "message.a > 0"
    assert found["metadata"] == default
    body = {"schema": json.dumps(record("a")), "ruleSet": rules}
    assert registry.ask("POST", f"/subjects/{subject}", body).json()["version"] == 1


def test_an_alias_stands_for_its_subject(registry, subject, record):
    registry.register(subject, record("a"))
    registry.ask("PUT", f"/config/{subject}-alias", {"alias": subject})
    assert registry.get(f"/subjects/{subject}-alias/versions/latest")["subject"] == subject
    assert registry.register(f"{subject}-alias", record("a", b=0))["version"] == 2
    assert registry.get(f"/subjects/{subject}/versions") == [1, 2]


def test_modes_close_a_subject_or_let_ids_in(registry, subject, record):
    at, body = f"/subjects/{subject}/versions", {"schema": json.dumps(record("a"))}
    assert registry.refusal("GET", f"/mode/{subject}")[0] == 40409
    assert registry.refusal("PUT", f"/mode/{subject}", {"mode": "FORWARD"})[0] == 42204
    registry.ask("PUT", f"/mode/{subject}", {"mode": "READONLY"})
    assert registry.refusal("POST", at, body)[0] == 42205
    assert registry.refusal("PUT", f"/config/{subject}", {"compatibility": "NONE"})[0] == 42205
    registry.ask("PUT", f"/mode/{subject}", {"mode": "IMPORT"})
    assert registry.refusal("POST", at, body)[0] == 42205, "an import brings its ids"
    found = registry.register(subject, record("a"), id=500_000, version=7)
    assert (found["id"], found["version"]) == (500_000, 7)
    assert registry.register(subject, record("a"), id=500_000, version=7) == found
    other = {"schema": json.dumps(record("b")), "id": 500_000}
    assert registry.refusal("POST", at, other)[0] == 42205
    assert registry.ask("DELETE", f"/mode/{subject}").json() == {"mode": "IMPORT"}
    assert registry.refusal("POST", at, {**body, "id": 9})[0] == 42205
    assert registry.register(subject, record("a", b=0))["id"] > 500_000


def test_an_older_schema_can_come_back_as_the_latest(registry, subject, record):
    first = registry.register(subject, record("a"))
    registry.register(subject, record("a", b=0))
    back = registry.register(subject, record("a"), version=-1)
    assert (back["id"], back["version"]) == (first["id"], 3)
    body = {"schema": json.dumps(record("a", c=0)), "version": 9}
    assert registry.refusal("POST", f"/subjects/{subject}/versions", body)[0] == 42201


def test_contexts_are_registries_of_their_own(registry, subject, record):
    context = f".{subject}"
    inside = registry.register(f":{context}:orders", record("a"))
    assert inside["id"] == 1
    at = f"/contexts/{context}"
    assert registry.get(f"{at}/subjects") == [f":{context}:orders"]
    assert registry.get(f"{at}/subjects/orders/versions") == [1]
    assert registry.get(f"{at}/schemas/ids/1")["schema"] == inside["schema"]
    assert context in registry.get("/contexts")
    registry.ask("PUT", f"{at}/config", {"compatibility": "NONE"})
    effective = registry.get(f"/config/:{context}:orders?defaultToGlobal=true")
    assert effective["compatibilityLevel"] == "NONE"
    assert registry.refusal("DELETE", at)[0] == 42211
    registry.ask("DELETE", f"{at}/subjects/orders")
    registry.ask("DELETE", f"{at}/subjects/orders?permanent=true")
    assert registry.ask("DELETE", at).status_code == 204


def test_lists_come_in_pages(registry, subject, record):
    for number in range(3):
        registry.register(f"{subject}-{number}", record("a"))
    at = f"/subjects?subjectPrefix={subject}-"
    assert registry.get(f"{at}&offset=1&limit=1") == [f"{subject}-1"]
    assert len(registry.get(f"{at}&limit=-1")) == 3
    listed = registry.get(f"/schemas?subjectPrefix={subject}-&latestOnly=true&limit=2")
    assert [one["subject"] for one in listed] == [f"{subject}-0", f"{subject}-1"]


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
def test_refusals_have_confluent_s_numbers(registry, method, path, body, code):
    assert registry.refusal(method, path, body)[0] == code


def test_json_that_is_none_is_400(registry):
    assert registry.refusal("POST", "/subjects/a/versions", content=b"{")[0] == 400


def test_a_subject_that_does_not_exist_takes_any_schema(registry):
    at = "/compatibility/subjects/none/versions"
    assert registry.ask("POST", f"{at}/latest", AVRO_STRING).json() == {"is_compatible": True}
    assert registry.refusal("POST", f"{at}/3", AVRO_STRING)[0] == 40402


@pytest.mark.parametrize(
    ("accept", "given"),
    [
        (None, "application/vnd.schemaregistry.v1+json"),
        ("*/*", "application/vnd.schemaregistry.v1+json"),
        ("application/json", "application/json"),
        ("application/vnd.schemaregistry+json;q=0.9, application/json;q=0.5",
         "application/vnd.schemaregistry+json"),
        ("text/html", "application/vnd.schemaregistry.v1+json"),
    ],
)  # fmt: skip
def test_answers_have_the_type_that_a_client_likes(registry, accept, given):
    headers = {"accept": accept} if accept else {}
    for path in ("/subjects", "/nowhere"):
        assert registry.ask("GET", path, headers=headers).headers["content-type"] == given


@pytest.mark.parametrize(
    "sent",
    [
        "application/vnd.schemaregistry.v1+json",
        "application/json",
        "application/octet-stream",
        None,
    ],
)
def test_bodies_are_read_whatever_they_are_called(registry, subject, sent):
    headers = {"content-type": sent} if sent else {}
    answer = registry.ask(
        "POST",
        f"/subjects/{subject}/versions",
        content=json.dumps(AVRO_STRING).encode(),
        headers=headers,
    )
    assert answer.status_code == 200, answer.text


def test_what_clients_ask_first_is_answered(registry):
    assert registry.get("/") == {}
    assert sorted(registry.get("/schemas/types")) == ["AVRO", "JSON", "PROTOBUF"]
    at = "/associations/resources/-/orders?resourceType=topic&associationType=value"
    assert registry.get(f"{at}&offset=0&limit=-1") == []
    assert registry.get("/v1/metadata/id")["id"]
    assert registry.get("/status/ready") == {}
