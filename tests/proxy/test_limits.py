"""Resource limits, rate limiting and CORS."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import TYPE_CHECKING

import httpx
import pytest

from headrace.proxy import protocol

from support.clients.proxyclient import ProxyClient, media
from support.clients.records import eventually
from support.nodes.devcluster import DevCluster, headrace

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
    lines = httpx.get(client.metrics, timeout=60).text.splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))


@pytest.mark.node
def test_consumer_limit_is_enforced(limited):
    consumers = [limited.consumer("g") for _ in range(2)]
    assert consumers[0].startswith("https://e.org/kafka/consumers/g/instances/")
    response = limited.request("POST", "/consumers/g", {})
    assert (response.status_code, response.headers["retry-after"]) == (429, "1")
    assert metric(limited, "headrace_http_proxy_consumers") == 2
    for consumer in consumers:
        limited.expect_no_content("DELETE", consumer.replace("/kafka", ""))
    assert metric(limited, "headrace_http_proxy_consumers") == 0


def test_a_node_expires_idle_consumers(start_cluster):
    """tests/cluster/test_consumer_expiry.py checks the rules with a manual clock."""
    node = start_cluster(1, "headrace.http_proxy.consumer_idle_s=1").node(0)
    with ProxyClient([node["proxy"]]) as client:
        client.metrics = f"http://{node['admin']}/metrics"
        consumer = client.consumer("g")
        eventually(lambda: metric(client, "headrace_http_proxy_consumers") == 0, "none is left")
        assert client.expect_error("GET", f"{consumer}/subscription")[0] == 40403


@pytest.mark.node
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


@pytest.mark.node
def test_stream_limit_is_enforced(limited):
    url = f"{limited.urls[0]}/events?topic=t"
    with httpx.stream("GET", url, timeout=60), httpx.stream("GET", url, timeout=60):
        eventually(lambda: metric(limited, "headrace_http_proxy_streams") == 2, "both are open")
        code, message = limited.expect_error("GET", "/events?topic=t")
        assert (code, "2 event streams" in message) == (429, True)
    eventually(lambda: metric(limited, "headrace_http_proxy_streams") == 0, "both are closed")


@pytest.mark.node
def test_oversized_body_is_rejected(limited):
    body = json.dumps({"records": [{"value": "x" * (17 << 20)}]}).encode()
    options = {"headers": {"content-type": media("json")}}
    assert limited.expect_error("POST", "/topics/t", content=body, **options)[0] == 413
    # Chunked, without Content-Length.
    parts = (body[start : start + 100_000] for start in range(0, len(body), 100_000))
    assert limited.expect_error("POST", "/topics/t", content=parts, **options)[0] == 413


@pytest.mark.node
def test_a_body_without_records_has_a_bounded_number_of_values(limited):
    code, message = limited.expect_error("POST", "/consumers/g", {"name": [[]] * 300_000})
    assert (code, "524288 JSON values" in message) == (413, True)


def test_rate_limit_is_enforced(start_cluster):
    cluster = start_cluster(1, "headrace.http_proxy.requests_per_s=1")
    with ProxyClient([cluster.node(0)["proxy"]]) as client:

        def rejection() -> httpx.Response | None:
            response = client.request("GET", "/")
            return response if response.status_code == 429 else None

        rejected = eventually(rejection, "two requests arrive within a second", interval=0)
        assert rejected.headers["retry-after"] == "1"
        assert "requests per second" in rejected.json()["message"]
        eventually(lambda: client.request("GET", "/").status_code == 200, "the bucket refills")


def test_each_caller_has_a_bucket_of_one_second(monkeypatch):
    limiter = protocol.RateLimiter(2)
    for now, waits in ((0, [0, 0, 0.5]), (0.25, [0.25]), (0.5, [0, 0.5]), (60, [0, 0, 0.5])):
        monkeypatch.setattr(protocol, "time", SimpleNamespace(monotonic=lambda now=now: now))
        for caller in ("ann", "bob"):
            assert [limiter.wait_s(caller) for _ in waits] == waits
