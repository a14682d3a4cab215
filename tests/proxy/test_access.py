"""Authentication, ACLs and quotas apply to the proxy as they do to Kafka clients."""

from __future__ import annotations

import contextlib
import json
import ssl
from pathlib import Path
from typing import TYPE_CHECKING

import httpx
import pytest

from support.clients.proxyclient import ProxyClient
from support.clients.records import eventually
from support.nodes.devcluster import headrace
from support.nodes.securedcluster import PASSWORD, TOPIC, secured_cluster

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from support.nodes.devcluster import DevCluster

pytestmark = pytest.mark.node

ADMIN_GROUP = "mine"


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevCluster]:
    with secured_cluster(tmp_path_factory.mktemp("secured")) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def as_user(secured: DevCluster) -> Iterator[Callable[..., ProxyClient]]:
    urls = [secured.node(0)["proxy"]]
    tls_context = ssl.create_default_context(cafile=secured.folder / "secured/ca.crt")
    with contextlib.ExitStack() as clients:
        yield lambda auth: clients.enter_context(ProxyClient(urls, auth=auth, verify=tls_context))


@pytest.fixture(scope="module")
def superuser(secured: DevCluster, as_user: Callable[..., ProxyClient]) -> ProxyClient:
    with Path(secured.info["client"]).open() as lines:
        config = dict(line.strip().split("=", 1) for line in lines)
    return as_user((config["sasl.username"], config["sasl.password"]))


def test_authentication_is_required(as_user):
    for auth in (None, ("ann", "wrong")):
        client = as_user(auth)
        for path in ("/topics", f"/events?topic={TOPIC}", "/v3/clusters"):
            assert client.expect_error("GET", path)[0] == 40101
        assert client.expect_error("POST", f"/topics/{TOPIC}", {"records": [{}]})[0] == 40101
        assert client.get("/status/ready") == {}


def test_acls_are_enforced(secured, as_user):
    ann, admin = as_user(("ann", PASSWORD)), secured.node(0)["admin"]
    cluster = "/v3/clusters/" + ann.get("/v3/clusters")["data"][0]["cluster_id"]
    record = {"records": [{"value": "QQ=="}]}

    def status(method: str, path: str, body=None) -> int:
        return ann.request(method, path, body).status_code

    def allow(*acl: str) -> None:
        headrace("acl", "create", "ann", *acl, "--admin", admin)

    assert ann.get("/topics") == []
    assert ann.expect_error("POST", f"/topics/{TOPIC}", record)[0] == 40301
    assert ann.expect_error("GET", f"/topics/{TOPIC}")[0] == 40301
    assert ann.expect_error("GET", f"/events?topic={TOPIC}")[0] == 40301
    assert ann.expect_error("POST", f"{cluster}/topics", {"topic_name": "own"})[0] == 40301
    assert ann.expect_error("GET", f"{cluster}/acls")[0] == 40301
    allow("write", f"topic:{TOPIC}")
    eventually(lambda: status("POST", f"/topics/{TOPIC}", record) == 200, "ann writes")
    assert ann.get("/topics") == [TOPIC]
    path = f"/topics/{TOPIC}/partitions/0/records?offset=0"
    assert ann.expect_error("GET", path)[0] == 40301
    allow("read", f"topic:{TOPIC}")
    eventually(lambda: status("GET", path) == 200, "ann reads")
    # The group needs its own ACL.
    consumer = ann.consumer("others", TOPIC)
    eventually(lambda: status("GET", f"{consumer}/records") == 403, "access to the group is denied")


def test_consumer_is_visible_only_to_its_creator(superuser, as_user):
    consumer = superuser.consumer(ADMIN_GROUP, TOPIC)
    assert superuser.get(f"{consumer}/subscription") == {"topics": [TOPIC]}
    assert as_user(("ann", PASSWORD)).expect_error("GET", f"{consumer}/records")[0] == 40403
    superuser.expect_no_content("DELETE", consumer)


def test_produce_quota_throttles_http_clients(secured, as_user):
    admin = secured.node(0)["admin"]
    ann = as_user(("ann", PASSWORD))
    headrace("acl", "create", "ann", "write", f"topic:{TOPIC}", "--admin", admin)
    headrace("quota", "set", "user:ann", "producer_byte_rate=20000", "--admin", admin)

    def throttled() -> float:
        tls_context = ssl.create_default_context(cafile=secured.folder / "secured/ca.crt")
        name = "headrace_kafka_throttled_seconds_total "
        nodes = [node["admin"] for node in secured.info["nodes"]]
        texts = [
            httpx.get(f"{node}/metrics", verify=tls_context, timeout=60).text for node in nodes
        ]
        lines = [line for text in texts for line in text.splitlines() if line.startswith(name)]
        return sum(float(line.split()[1]) for line in lines)

    before = throttled()
    # Exceed the ten-second burst allowance in one request, so that it cannot refill in between.
    for size in (220_000, 1):
        ann.write(TOPIC, {"value": "x" * size})
    assert throttled() > before
    headrace("quota", "delete", "user:ann", "--admin", admin)


@pytest.mark.parametrize("change", ["delete", "password"])
def test_streams_and_consumers_end_with_their_credentials(secured, superuser, as_user, change):
    name, admin = f"user-{change}", secured.node(0)["admin"]
    users = f"{admin}/v1/security/users"
    superuser.http.post(users, json={"username": name, "password": PASSWORD}).raise_for_status()
    for resource in (f"topic:{TOPIC}", f"group:{name}"):
        headrace("acl", "create", name, "all", resource, "--admin", admin)
    user, rotated = as_user((name, PASSWORD)), as_user((name, "a new password"))
    cluster = superuser.get("/v3/clusters")["data"][0]["metadata"]["self"]
    consumers = [user.consumer(name, TOPIC) for _ in range(2)]

    def members() -> int:
        response = superuser.request("GET", f"{cluster}/consumer-groups/{name}/consumers")
        return len(response.json().get("data", []))

    eventually(lambda: members() == 2, "both consumers join")
    with user.http.stream("GET", f"{user.urls[0]}/events?topic={TOPIC}") as events:
        lines = events.iter_lines()

        def body() -> Iterator[bytes]:
            yield b'{"value": {"type": "JSON", "data": "before"}}'
            assert "before" in next(line for line in lines if line.startswith("data:"))
            user.get(f"{consumers[0]}/subscription")
            if change == "delete":
                superuser.http.delete(f"{users}/{name}").raise_for_status()
            else:
                update = {"password": "a new password"}
                superuser.http.put(f"{users}/{name}", json=update).raise_for_status()
                rotated.get(f"{consumers[0]}/subscription")
            yield b'{"value": {"type": "JSON", "data": "after"}}'

        reports = user.http.post(f"{cluster}/topics/{TOPIC}/records", content=body()).text
        assert [json.loads(line)["error_code"] for line in reports.splitlines()] == [200, 40101]
        superuser.write(TOPIC, {"value": "secret"})
        last = next(line for line in lines if line.startswith("data:"))
        assert json.loads(last[5:])["error_code"] == 40101
        assert not any(lines)
    remaining = 0 if change == "delete" else 1
    eventually(lambda: members() == remaining, "consumers with revoked credentials leave")
    if remaining:
        rotated.expect_no_content("DELETE", consumers[0])
