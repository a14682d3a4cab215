"""Resource limits, rate limiting and CORS."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import httpx
import pytest
from devcluster import DevCluster, headrace
from proxyclient import ProxyClient, media
from records import eventually

if TYPE_CHECKING:
    from collections.abc import Iterator

SHOP = "https://shop.example.com"
LIMITS = (
    "consumers_max=2",
    "streams_max=2",
    "public_url=https://e.org/kafka/",
    f"allow_origins=['{SHOP}']",
)


@pytest.fixture(scope="module")
def limited(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProxyClient]:
    """Start one node with low limits and the topic `t`."""
    settings = [f"headrace.http_proxy.{limit}" for limit in LIMITS]
    cluster = DevCluster.up(tmp_path_factory.mktemp("limited") / "cluster", 1, *settings)
    headrace("topic", "create", "t", "--brokers", cluster.bootstrap)
    with ProxyClient([cluster.node(0)["proxy"]]) as client:
        client.metrics = f"http://{cluster.node(0)['admin']}/metrics"
        yield client
    assert not cluster.unexpected_log_lines()
    cluster.down()


def metric(client: ProxyClient, name: str) -> float:
    lines = httpx.get(client.metrics).text.splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))


def test_consumer_limit_is_enforced(limited):
    consumers = [limited.consumer("g") for _ in range(2)]
    assert consumers[0].startswith("https://e.org/kafka/consumers/g/instances/")
    response = limited.request("POST", "/consumers/g", {})
    assert (response.status_code, response.headers["retry-after"]) == (429, "1")
    assert metric(limited, "headrace_http_proxy_consumers") == 2
    for consumer in consumers:
        limited.expect_no_content("DELETE", consumer.replace("/kafka", ""))
    assert metric(limited, "headrace_http_proxy_consumers") == 0


def test_idle_consumers_expire_and_leave_their_group(tmp_path):
    """A consumer with a poll in flight is not idle, however long the poll takes."""
    cluster = DevCluster.up(tmp_path / "c", 1, "headrace.http_proxy.consumer_idle_s=5")
    headrace("topic", "create", "t", "--brokers", cluster.bootstrap)
    with ProxyClient([cluster.node(0)["proxy"]]) as client:
        client.metrics = f"http://{cluster.node(0)['admin']}/metrics"
        slow = client.consumer("g", "t", **{"consumer.request.timeout.ms": "30000"})
        with ThreadPoolExecutor(1) as pool:
            poll = pool.submit(client.get, f"{slow}/records")
            # These are younger than the polling consumer, and yet they expire first.
            for _ in range(3):
                client.consumer("g", "t")
            eventually(lambda: metric(client, "headrace_http_proxy_consumers") == 1, "one is left")
            assert not poll.done()
            client.request("POST", "/topics/t", {"records": [{}]}).raise_for_status()
            assert len(poll.result()) == 1
        eventually(lambda: metric(client, "headrace_http_proxy_consumers") == 0, "none is left")
        cluster_url = client.get("/v3/clusters")["data"][0]["metadata"]["self"]
        members = f"{cluster_url}/consumer-groups/g/consumers"
        eventually(lambda: client.get(members)["data"] == [], "the group is empty")
    cluster.down()


def test_cors_allows_only_configured_origins(limited):
    preflight = {"origin": SHOP, "access-control-request-method": "POST"}
    allowed = limited.request("OPTIONS", "/topics/t", headers=preflight)
    assert allowed.headers["access-control-allow-origin"] == SHOP
    response = limited.request("POST", "/topics/t", {"records": [{}]}, headers={"origin": SHOP})
    assert response.status_code == 200
    assert response.headers["access-control-allow-origin"] == SHOP
    other = {**preflight, "origin": "https://other.example.com"}
    rejected = limited.request("OPTIONS", "/topics/t", headers=other)
    assert "access-control-allow-origin" not in rejected.headers


def test_stream_limit_is_enforced(limited):
    url = f"{limited.urls[0]}/events?topic=t"
    with httpx.stream("GET", url), httpx.stream("GET", url):
        eventually(lambda: metric(limited, "headrace_http_proxy_streams") == 2, "both are open")
        code, message = limited.expect_error("GET", "/events?topic=t")
        assert (code, "2 event streams" in message) == (429, True)
    eventually(lambda: metric(limited, "headrace_http_proxy_streams") == 0, "both are closed")


def test_oversized_body_is_rejected(limited):
    body = json.dumps({"records": [{"value": "x" * (17 << 20)}]}).encode()
    options = {"headers": {"content-type": media("json")}}
    assert limited.expect_error("POST", "/topics/t", content=body, **options)[0] == 413
    # Chunked, without Content-Length.
    parts = (body[start : start + 100_000] for start in range(0, len(body), 100_000))
    assert limited.expect_error("POST", "/topics/t", content=parts, **options)[0] == 413


def test_a_body_without_records_has_a_bounded_number_of_values(limited):
    code, message = limited.expect_error("POST", "/consumers/g", {"name": [[]] * 300_000})
    assert (code, "524288 JSON values" in message) == (413, True)


def test_rate_limit_is_enforced(tmp_path):
    cluster = DevCluster.up(tmp_path / "c", 1, "headrace.http_proxy.requests_per_s=1")
    with ProxyClient([cluster.node(0)["proxy"]]) as client:
        responses = [client.request("GET", "/") for _ in range(100)]
        rejected = [response for response in responses if response.status_code == 429]
        assert rejected
        assert rejected[0].headers["retry-after"] == "1"
        assert "requests per second" in rejected[0].json()["message"]
        eventually(lambda: client.request("GET", "/").status_code == 200, "the bucket refills")
    cluster.down()
