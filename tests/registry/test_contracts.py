"""Metadata and rule sets."""

from __future__ import annotations

import json

import pytest

RULE = {"name": "positive", "type": "CEL", "mode": "WRITE", "expr": "message.a > 0"}
RULES = {"domainRules": [RULE]}


def test_contract_changes_without_a_schema(registry, subject):
    path = f"/subjects/{subject}/versions"
    assert registry.expect_error("POST", path, {"ruleSet": RULES})[0] == 42201
    first = registry.register(subject, {"title": subject}, schemaType="JSON")
    second = registry.call("POST", path, {"ruleSet": RULES})
    assert (second["version"], second["ruleSet"]) == (2, RULES)
    assert (second["schema"], second["schemaType"]) == (first["schema"], "JSON")
    assert registry.call("POST", path, {"ruleSet": RULES}) == second
    assert registry.call("POST", path, {"metadata": {"sensitive": ["a"]}})["ruleSet"] == RULES
    assert "ruleSet" not in registry.call("POST", path, {"ruleSet": {}})


def test_enable_at_is_part_of_the_schema_and_inherited(registry, subject, record):
    rules = {**RULES, "enableAt": "GATEWAY"}
    first = registry.register(subject, record("a"), ruleSet=RULES)
    body = {"schema": first["schema"], "ruleSet": rules}
    assert registry.expect_error("POST", f"/subjects/{subject}", body)[0] == 40403
    assert registry.register(subject, record("a"), ruleSet=rules)["guid"] != first["guid"]
    assert registry.register(subject, record("a", b=0))["ruleSet"] == rules


def test_version_property_follows_the_version_and_is_ignored_by_lookups(registry, subject, record):
    first = registry.register(subject, record("a"), version=-1)
    assert first["metadata"] == {"properties": {"confluent:version": "1"}}
    assert registry.register(subject, record("a"), version=-1) == first
    second = registry.register(subject, record("a", b=0))
    assert second["metadata"] == {"properties": {"confluent:version": "2"}}
    assert registry.register(subject, record("a")) == first
    body = {"schema": json.dumps(record("a")), "metadata": second["metadata"]}
    assert registry.expect_error("POST", f"/subjects/{subject}", body)[0] == 40403


@pytest.mark.parametrize(
    "rules",
    [
        {"domainRules": [{**RULE, "mode": "write"}]},
        {"domainRules": [{**RULE, "kind": "FILTER"}]},
        {"domainRules": [{**RULE, "onFailure": "DLQ,NONE"}]},
        {"encodingRules": [{**RULE, "mode": "UPDOWN"}]},
        {"migrationRules": [RULE]},
        {"domainRules": [RULE], "encodingRules": [RULE]},
        {**RULES, "enableAt": "BROKER"},
    ],
)
def test_invalid_rules_are_rejected_in_schemas_and_settings(registry, subject, rules):
    body = {"schema": '"int"', "ruleSet": rules}
    assert registry.expect_error("POST", f"/subjects/{subject}/versions", body)[0] == 42210
    for key in ("defaultRuleSet", "overrideRuleSet"):
        assert registry.expect_error("PUT", f"/config/{subject}", {key: rules})[0] == 42210
