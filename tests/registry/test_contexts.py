"""References, lookups and settings across contexts."""

from __future__ import annotations

import json

import pytest

pytestmark = pytest.mark.node


def avro(name, *types):
    fields = [{"name": f"f{index}", "type": kind} for index, kind in enumerate(types)]
    return {"type": "record", "name": name, "fields": fields}


def reference(name, subject, version=1):
    return {"name": name, "subject": subject, "version": version}


def test_references_resolve_in_the_context_of_each_referring_subject(registry, subject):
    leaf, middle = f":.{subject}:{subject}", f":.{subject}:middle"
    registry.register(subject, avro("Leaf", "boolean"))
    registry.register(leaf, avro("Leaf", "double"))
    user = registry.register(middle, avro("Middle", "Leaf"), references=[reference("L", subject)])
    registry.register(f"{subject}-top", avro("Top", "Middle"), references=[reference("M", middle)])
    resolved = registry.get(f"/subjects/{subject}-top/versions/1/schema?format=resolved")
    assert resolved == avro("Top", avro("Middle", avro("Leaf", "double")))
    assert registry.get(f"/subjects/{leaf}/versions/1/referencedby") == [user["id"]]
    assert registry.expect_error("DELETE", f"/subjects/{leaf}")[0] == 42206
    assert registry.call("DELETE", f"/subjects/{subject}") == [1]


def test_new_reference_needs_the_same_context_and_type(registry, subject):
    registry.register(subject, avro("Leaf"))
    body = {"schema": '{"type":"string"}', "references": [reference("Leaf", subject)]}
    assert registry.expect_error("POST", f"/subjects/:.{subject}:a/versions", body)[0] == 42201
    body["schemaType"] = "JSON"
    assert registry.expect_error("POST", f"/subjects/{subject}-json/versions", body)[0] == 42201


def test_first_version_of_a_referenced_name_wins(registry, subject):
    for version, kind in ((1, "int"), (2, "long")):
        registry.register(subject, avro("Common", kind))
        references = [reference("Common", subject, version)]
        registry.register(
            f"{subject}-{version}", avro(f"P{version}", "Common"), references=references
        )
    references = [reference(f"P{version}", f"{subject}-{version}") for version in (1, 2)]
    top = registry.register(f"{subject}-top", avro("Top", "P1", "P2"), references=references)
    resolved = registry.get(f"/schemas/ids/{top['id']}/schema?format=resolved")
    assert resolved == avro("Top", avro("P1", avro("Common", "int")), avro("P2", "Common"))


def test_unqualified_subject_is_found_in_another_context(registry, subject, record):
    registry.register(f"{subject}-default", '"int"')
    stored = registry.register(f":.{subject}:{subject}", record("a"))
    assert registry.get(f"/schemas/ids/1?subject={subject}")["schema"] == stored["schema"]
    assert registry.get(f"/subjects/{subject}/versions/latest")["guid"] == stored["guid"]
    body = {"schema": json.dumps(record("a"))}
    assert registry.call("POST", f"/subjects/{subject}", body)["guid"] == stored["guid"]
    assert registry.expect_error("GET", f"/subjects/:.other:{subject}/versions/1")[0] == 40401
    assert registry.expect_error("DELETE", f"/subjects/{subject}")[0] == 40401


@pytest.mark.parametrize(
    ("path", "key", "built_in", "default_context", "all_contexts"),
    [
        ("/config", "compatibility", "BACKWARD", "NONE", "FULL"),
        ("/mode", "mode", "READWRITE", "IMPORT", "READONLY"),
    ],
)
def test_setting_without_a_subject_applies_to_the_default_context(
    own_registry, *, path, key, built_in, default_context, all_contexts
):
    def effective():
        responses = (own_registry.get(f"{path}/{s}?defaultToGlobal=true") for s in ("a", ":.x:a"))
        return [value for response in responses for value in response.values()]

    own_registry.register(":.x:a", '"int"')
    own_registry.call("PUT", path, {key: default_context})
    assert effective() == [default_context, built_in]
    own_registry.call("PUT", f"{path}/:.__GLOBAL:", {key: all_contexts})
    assert effective() == [default_context, all_contexts]
    own_registry.call("DELETE", path)
    assert effective() == [all_contexts, all_contexts]
    own_registry.call("DELETE", f"{path}/:.__GLOBAL:")


def test_readonly_override_applies_everywhere(own_registry):
    own_registry.call("PUT", "/mode/:.x:b", {"mode": "READWRITE"})
    own_registry.call("PUT", "/mode", {"mode": "READONLY_OVERRIDE"})
    assert own_registry.get("/mode") == {"mode": "READONLY_OVERRIDE"}
    assert (
        own_registry.expect_error("POST", "/subjects/:.x:b/versions", {"schema": '"int"'})[0]
        == 42205
    )
    own_registry.call("DELETE", "/mode")


def test_global_context_holds_no_schemas(registry):
    path = "/subjects/:.__GLOBAL:a/versions"
    assert registry.expect_error("POST", path, {"schema": '"int"'})[0] == 42208


def test_settings_are_deleted_with_the_last_version(registry, subject):
    registry.call("PUT", f"/config/{subject}", {"compatibility": "NONE"})
    registry.call("PUT", f"/mode/{subject}", {"mode": "READWRITE"})
    registry.register(subject, '"int"')
    registry.register(subject, '"string"')
    registry.call("DELETE", f"/subjects/{subject}")
    for version, status in ((1, 200), (2, 404)):
        registry.call("DELETE", f"/subjects/{subject}/versions/{version}?permanent=true")
        for setting in ("config", "mode"):
            assert registry.request("GET", f"/{setting}/{subject}").status_code == status


def test_empty_values_in_requests(registry, subject):
    registry.register(subject, '"int"')
    assert registry.call("PUT", f"/config/{subject}", {}) == {"compatibility": "BACKWARD"}
    registry.call("PUT", f"/config/{subject}", {"alias": "missing"})
    registry.call("PUT", f"/config/{subject}", {"alias": ""})
    assert registry.get(f"/subjects/{subject}/versions?limit=0") == [1]
    for body in ({}, {"schema": ""}):
        assert registry.expect_error("POST", f"/subjects/{subject}", body)[0] == 40403
        assert registry.expect_error("POST", f"/subjects/{subject}/versions", body)[0] == 42201
