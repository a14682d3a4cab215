"""Whoever deploys needs the rights of a consumer and a producer, for as long as it runs."""

from __future__ import annotations

import json
import ssl

import httpx
import pytest
from devcluster import headrace
from guests import GUESTS
from records import eventually
from securedcluster import PASSWORD, secured_cluster

CODE = (GUESTS / "identity.wasm").read_bytes()
ABOUT = {"name": "anns", "input_topic": "orders", "output_topics": ["clean"]}


@pytest.fixture
def cluster(tmp_path):
    with secured_cluster(tmp_path / "cluster") as cluster:
        yield cluster


def test_rights_count_while_it_runs(cluster):
    admin = ("--admin", cluster.node(0)["admin"])
    trusted = ssl.create_default_context(cafile=cluster.folder / "secured/ca.crt")
    base = f"{cluster.node(0)['admin']}/v1"
    ann = {"auth": ("ann", PASSWORD), "verify": trusted, "timeout": 60}

    def allow(verb: str, *rule: str) -> None:
        headrace("acl", verb, "ann", *rule, *admin)

    body = json.dumps(ABOUT | {"environment": [{"key": "KEY", "value": "secret"}]}).encode() + CODE

    def deploy() -> str:
        return httpx.post(f"{base}/transform/deploy", content=body, **ann).text

    def state() -> tuple[str, str | None]:
        (partition,) = httpx.get(f"{base}/transform", **ann).json()[0]["status"]
        return partition["state"], partition["error"]

    headrace("topic", "create", "orders", "clean", "--brokers", cluster.bootstrap)
    assert "User:ann may not alter the cluster" in deploy()
    allow("create", "alter", "cluster")
    allow("create", "describe", "cluster")
    assert "User:ann may not read topic 'orders'" in deploy()
    allow("create", "read", "topic:orders")
    assert "User:ann may not write topic 'clean'" in deploy()
    allow("create", "write", "topic:clean")
    assert json.loads(deploy()) == {"revision": 1}
    eventually(lambda: state() == ("running", None), "it runs")
    allow("delete", "read", "topic:orders")
    why = "User:ann may not read topic 'orders'"
    eventually(lambda: state() == ("paused", why), "it pauses without the right")
    allow("create", "read", "topic:orders")
    eventually(lambda: state() == ("running", None), "it goes on with it")

    def variables() -> list[dict[str, str]]:
        return httpx.get(f"{base}/transform", **ann).json()[0]["environment"]

    assert variables() == [{"key": "KEY", "value": "secret"}]
    allow("delete", "alter", "cluster")
    eventually(lambda: variables() == [{"key": "KEY", "value": "[redacted]"}], "values are hidden")
