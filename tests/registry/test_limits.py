"""Oversized and expensive schemas are rejected while the node stays responsive."""

from __future__ import annotations

import json
import threading
import time

import httpx
import pytest

# Generous for a busy machine; a check that blocked the event loop would take minutes.
TIMEOUT_S = 60
DEPTH = 10_000


def references(count):
    return [{"name": f"a{n}", "subject": "many", "version": 1} for n in range(count)]


BODIES = {
    "deep Avro": {"schema": '{"type":"array","items":' * DEPTH + '"int"' + "}" * DEPTH},
    "deep JSON": {"schema": '{"not":' * DEPTH + "{}" + "}" * DEPTH, "schemaType": "JSON"},
    "deep Protobuf": {"schema": "message A {" * DEPTH + "}" * DEPTH, "schemaType": "PROTOBUF"},
    "10 MB": {"schema": json.dumps({"type": "enum", "name": "E", "doc": "x" * 10_000_000})},
    "1,000 references": {"schema": '"int"', "references": references(1_000)},
    "many parts": {
        "schema": json.dumps(
            {"properties": {f"p{n}": {"type": "integer", "maximum": n} for n in range(20_000)}}
        ),
        "schemaType": "JSON",
    },
}


@pytest.mark.parametrize("case", BODIES)
def test_oversized_schema_is_rejected_while_health_checks_pass(
    dev_cluster, registry, subject, case
):
    registry.register("many", '"int"')
    node = dev_cluster.info["nodes"][0]
    statuses, done = [], threading.Event()

    def poll_health() -> None:
        with httpx.Client(timeout=TIMEOUT_S) as client:
            while not (statuses and done.is_set()):
                statuses.append(client.get(f"http://{node['admin']}/v1/status/ready").status_code)
                time.sleep(0.05)

    poller = threading.Thread(target=poll_health)
    poller.start()
    try:
        url = f"{node['registry']}/subjects/{subject}/versions"
        response = httpx.post(url, json=BODIES[case], timeout=TIMEOUT_S)
    finally:
        done.set()
        poller.join()
    assert response.status_code == 422, response.text[:500]
    assert response.json()["error_code"] in {42201, 42209}
    assert set(statuses) == {200}


def test_backtracking_pattern_ends_at_its_cpu_limit(registry, subject):
    patterns = {"patternProperties": {"^(a|aa)+$": {"type": "string"}}}
    registry.register(subject, patterns, schemaType="JSON")
    schema = {"properties": {"a" * 80 + "!": {"type": "string"}}}
    body = {"schema": json.dumps(schema), "schemaType": "JSON"}
    code, message = registry.expect_error("POST", f"/subjects/{subject}/versions", body)
    assert code == 409
    assert "CPU time" in message


def test_pattern_that_exhausts_the_worker_is_rejected(registry, subject):
    patterns = {"patternProperties": {"(((a{999}b){999}c){999}d){999}": {"type": "string"}}}
    registry.register(subject, patterns, schemaType="JSON")
    body = {"schema": '{"properties":{"a":{"type":"string"}}}', "schemaType": "JSON"}
    code, message = registry.expect_error("POST", f"/subjects/{subject}/versions", body)
    assert code == 409
    assert "exceeded the limit" in message
