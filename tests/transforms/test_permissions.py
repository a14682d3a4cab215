"""The user who deploys a transform needs read and write permission for as long as it runs."""

from __future__ import annotations

import json
import ssl

import httpx
import pytest

from support.clients.records import eventually
from support.inputs.guests import GUESTS
from support.nodes.devcluster import headrace
from support.nodes.securedcluster import PASSWORD, secured_cluster

DEFINITION = {"name": "anns", "input_topic": "orders", "output_topics": ["clean"]}


@pytest.fixture
def cluster(tmp_path):
    with secured_cluster(tmp_path / "cluster") as cluster:
        yield cluster


@pytest.mark.integration
def test_permissions_are_checked_at_deployment_and_at_run_time(cluster):
    admin = ("--admin", cluster.node(0)["admin"])
    tls_context = ssl.create_default_context(cafile=cluster.folder / "secured/ca.crt")
    base = f"{cluster.node(0)['admin']}/v1"
    ann = {"auth": ("ann", PASSWORD), "verify": tls_context, "timeout": 60}

    def acl(verb: str, *arguments: str) -> None:
        headrace("acl", verb, "ann", *arguments, *admin)

    body = (
        json.dumps(DEFINITION | {"environment": [{"key": "KEY", "value": "secret"}]}).encode()
        + (GUESTS / "identity.wasm").read_bytes()
    )

    def deploy() -> str:
        return httpx.post(f"{base}/transform/deploy", content=body, **ann).text

    def state() -> tuple[str, str | None]:
        (partition,) = httpx.get(f"{base}/transform", **ann).json()[0]["status"]
        return partition["state"], partition["error"]

    headrace("topic", "create", "orders", "clean", "--brokers", cluster.bootstrap)
    assert "User:ann needs ALTER on the cluster" in deploy()
    acl("create", "alter", "cluster")
    acl("create", "describe", "cluster")
    assert "User:ann is not authorized to read topic 'orders'" in deploy()
    acl("create", "read", "topic:orders")
    assert "User:ann is not authorized to write topic 'clean'" in deploy()
    acl("create", "write", "topic:clean")
    assert json.loads(deploy()) == {"revision": 1}
    eventually(lambda: state() == ("running", None), "the transform runs")
    acl("delete", "read", "topic:orders")
    message = "User:ann is not authorized to read topic 'orders'"
    eventually(lambda: state() == ("paused", message), "the transform pauses")
    acl("create", "read", "topic:orders")
    eventually(lambda: state() == ("running", None), "the transform resumes")

    def variables() -> list[dict[str, str]]:
        return httpx.get(f"{base}/transform", **ann).json()[0]["environment"]

    assert variables() == [{"key": "KEY", "value": "secret"}]
    acl("delete", "alter", "cluster")
    eventually(lambda: variables() == [{"key": "KEY", "value": "[redacted]"}], "values are hidden")
