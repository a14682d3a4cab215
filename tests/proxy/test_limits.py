"""What a node allows, and the answer to who wants more."""

from __future__ import annotations

import json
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
    "requests_per_s=50",
    "public_url=https://e.org/kafka/",
    f"allow_origins=['{SHOP}']",
)


@pytest.fixture(scope="module")
def limited(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProxyClient]:
    """One node with narrow limits and the topic `t`."""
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


def test_consumers(limited):
    made = [limited.consumer("g") for _ in range(2)]
    assert made[0].startswith("https://e.org/kafka/consumers/g/instances/")
    answer = limited.ask("POST", "/consumers/g", {})
    assert (answer.status_code, answer.headers["retry-after"]) == (429, "1")
    assert metric(limited, "headrace_http_proxy_consumers") == 2
    for consumer in made:
        limited.done("DELETE", consumer.replace("/kafka", ""))
    assert metric(limited, "headrace_http_proxy_consumers") == 0


def test_consumers_whose_clients_are_gone(tmp_path):
    """They end and leave their group; one that is read from stays, however long that takes."""
    cluster = DevCluster.up(tmp_path / "c", 1, "headrace.http_proxy.consumer_idle_s=2")
    headrace("topic", "create", "t", "--brokers", cluster.bootstrap)
    with ProxyClient([cluster.node(0)["proxy"]]) as client:
        client.metrics = f"http://{cluster.node(0)['admin']}/metrics"
        slow = client.consumer("g", "t", **{"consumer.request.timeout.ms": "6000"})
        for _ in range(3):
            client.consumer("g", "t")
        assert metric(client, "headrace_http_proxy_consumers") == 4
        assert client.get(f"{slow}/records") == []
        assert metric(client, "headrace_http_proxy_consumers") == 1
        eventually(lambda: metric(client, "headrace_http_proxy_consumers") == 0, "none is left")
        at = client.get("/v3/clusters")["data"][0]["metadata"]["self"]
        members = f"{at}/consumer-groups/g/consumers"
        eventually(lambda: client.get(members)["data"] == [], "the group is empty")
    cluster.down()


def test_pages_of_a_site_that_may(limited):
    """A browser asks first, and lets the page read the answer."""
    asking = {"origin": SHOP, "access-control-request-method": "POST"}
    allowed = limited.ask("OPTIONS", "/topics/t", headers=asking)
    assert allowed.headers["access-control-allow-origin"] == SHOP
    told = limited.ask("POST", "/topics/t", {"records": [{}]}, headers={"origin": SHOP})
    assert told.status_code == 200
    assert told.headers["access-control-allow-origin"] == SHOP
    other = {**asking, "origin": "https://other.example.com"}
    refused = limited.ask("OPTIONS", "/topics/t", headers=other)
    assert "access-control-allow-origin" not in refused.headers


def test_streams(limited):
    url = f"{limited.urls[0]}/events?topic=t"
    with httpx.stream("GET", url), httpx.stream("GET", url):
        eventually(lambda: metric(limited, "headrace_http_proxy_streams") == 2, "both are open")
        code, message = limited.refusal("GET", "/events?topic=t")
        assert (code, "2 event streams" in message) == (429, True)
    eventually(lambda: metric(limited, "headrace_http_proxy_streams") == 0, "both are closed")


def test_bodies(limited):
    body = json.dumps({"records": [{"value": "x" * (17 << 20)}]}).encode()
    options = {"headers": {"content-type": media("json")}}
    assert limited.refusal("POST", "/topics/t", content=body, **options)[0] == 413
    # without a length, as who does not know it sends it
    parts = (body[at : at + 100_000] for at in range(0, len(body), 100_000))
    assert limited.refusal("POST", "/topics/t", content=parts, **options)[0] == 413


def test_a_body_without_records_has_a_bounded_number_of_values(limited):
    code, message = limited.refusal("POST", "/consumers/g", {"name": [[]] * 300_000})
    assert (code, "524288 JSON values" in message) == (413, True)


def test_rate(limited):
    """In the end, since it leaves nothing for others."""
    answers = [limited.ask("GET", "/") for _ in range(200)]
    refused = [answer for answer in answers if answer.status_code == 429]
    assert refused
    assert refused[0].headers["retry-after"] == "1"
    assert "requests a second" in refused[0].json()["message"]
    eventually(lambda: limited.ask("GET", "/").status_code == 200, "time mends it")
