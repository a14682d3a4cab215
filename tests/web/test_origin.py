"""Other sites can neither write to an HTTP listener nor read it through DNS rebinding."""

from __future__ import annotations

import httpx
import pytest

from headrace.settings.addresses import HttpListener
from headrace.web.origin import is_own_host

# A path to read and a path to write, by port.
PATHS = {
    "admin": ("/v1/brokers", "/v1/security/users"),
    "registry": ("/subjects", "/subjects/forged/versions"),
    "proxy": ("/topics", "/topics/forged"),
}
BROWSER = {"user-agent": "Mozilla/5.0 (X11; Linux x86_64)"}


@pytest.fixture(params=PATHS)
def urls(request, dev_cluster) -> list[str]:
    address = dev_cluster.info["nodes"][0][request.param].removeprefix("http://")
    return [f"http://{address}{path}" for path in PATHS[request.param]]


def test_cross_origin_writes_are_rejected(urls):
    with httpx.Client(timeout=60) as client:
        for headers in (
            {"origin": "http://foreign.example"},
            {"origin": "null"},
            {"origin": "http://["},
            {"origin": "http://127.0.0.1:1", "sec-fetch-site": "same-site"},
            {"sec-fetch-site": "cross-site"},
            {"origin": "http://rebound.example", "host": "rebound.example"},
        ):
            for method in ("POST", "PUT", "DELETE"):
                response = client.request(method, urls[1], content=b"{}", headers=headers)
                assert response.status_code == 403, (method, headers)


def test_same_origin_and_non_browser_requests_pass(urls):
    same_origin = {"origin": f"http://{httpx.URL(urls[1]).netloc.decode()}", **BROWSER}
    for headers in (same_origin, {"host": "service.example"}):
        assert httpx.get(urls[0], headers=headers, timeout=60).status_code == 200
        assert httpx.post(urls[1], content=b"{", headers=headers, timeout=60).status_code in {
            400,
            422,
        }


def test_dns_rebinding_is_rejected(urls):
    response = httpx.get(urls[0], headers={"host": "rebound.example", **BROWSER}, timeout=60)
    assert response.status_code == 403
    assert "allowed_hosts" in response.text


def test_own_host_names():
    listener = HttpListener(address="127.0.0.1", port=1, allowed_hosts=["Kafka.example"])
    for host in ("kafka.EXAMPLE.:80", "[::1]:1", "localhost:1", "public.example"):
        assert is_own_host(host, listener, "https://public.example/")
    for host in ("", "[", "localhost.example", "127.0.0.1.example", "a.kafka.example"):
        assert not is_own_host(host, listener)
