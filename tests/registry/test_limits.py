"""Too large, too deep, too many: refused soon, while the node goes on answering."""

from __future__ import annotations

import json
import threading
import time

import httpx
import pytest

# A busy machine takes its time; a check that stops the event loop takes minutes.
SECONDS = 20
DEEP = 10_000


def references(count):
    return [{"name": f"a{n}", "subject": "many", "version": 1} for n in range(count)]


BODIES = {
    "deep Avro": {"schema": '{"type":"array","items":' * DEEP + '"int"' + "}" * DEEP},
    "deep JSON": {"schema": '{"not":' * DEEP + "{}" + "}" * DEEP, "schemaType": "JSON"},
    "deep Protobuf": {"schema": "message A {" * DEEP + "}" * DEEP, "schemaType": "PROTOBUF"},
    "10 MB": {"schema": json.dumps({"type": "enum", "name": "E", "doc": "x" * 10_000_000})},
    "1,000 references": {"schema": '"int"', "references": references(1_000)},
    "many parts": {
        "schema": json.dumps(
            {"properties": {f"p{n}": {"type": "integer", "maximum": n} for n in range(20_000)}}
        ),
        "schemaType": "JSON",
    },
}


@pytest.mark.parametrize("what", BODIES)
def test_what_is_too_large_is_refused_while_health_checks_are_answered(
    dev_cluster, registry, subject, what
):
    registry.register("many", '"int"')
    node = dev_cluster.info["nodes"][0]
    answers, done = [], threading.Event()

    def look() -> None:
        with httpx.Client(timeout=SECONDS) as client:
            while not (answers and done.is_set()):
                answers.append(client.get(f"http://{node['admin']}/v1/status/ready").status_code)
                time.sleep(0.05)

    looking = threading.Thread(target=look)
    looking.start()
    try:
        url = f"{node['registry']}/subjects/{subject}/versions"
        answer = httpx.post(url, json=BODIES[what], timeout=SECONDS)
    finally:
        done.set()
        looking.join()
    assert answer.status_code == 422, answer.text[:500]
    assert answer.json()["error_code"] in {42201, 42209}
    assert set(answers) == {200}


def test_backtracking_pattern_ends_at_its_cpu_limit(registry, subject):
    patterns = {"patternProperties": {"^(a|aa)+$": {"type": "string"}}}
    registry.register(subject, patterns, schemaType="JSON")
    schema = {"properties": {"a" * 80 + "!": {"type": "string"}}}
    body = {"schema": json.dumps(schema), "schemaType": "JSON"}
    code, message = registry.refusal("POST", f"/subjects/{subject}/versions", body)
    assert code == 409
    assert "CPU time" in message


def test_pattern_that_exhausts_the_worker_is_rejected(registry, subject):
    patterns = {"patternProperties": {"(((a{999}b){999}c){999}d){999}": {"type": "string"}}}
    registry.register(subject, patterns, schemaType="JSON")
    body = {"schema": '{"properties":{"a":{"type":"string"}}}', "schemaType": "JSON"}
    code, message = registry.refusal("POST", f"/subjects/{subject}/versions", body)
    assert code == 409
    assert "exceeded the limit" in message
