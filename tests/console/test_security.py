"""Origin and host checks, security headers and read-only modes."""

from __future__ import annotations

from http import HTTPStatus

import httpx
import pytest

from support.nodes.devcluster import DevCluster


@pytest.fixture(scope="module")
def console(dev_cluster) -> str:
    return dev_cluster.info["nodes"][0]["console"]


def test_cross_origin_post_is_rejected(console):
    form = {"name": "forged"}
    same_site = {"origin": "http://127.0.0.1:1", "sec-fetch-site": "same-site"}
    for headers in (
        {},
        {"origin": "https://evil.example"},
        same_site,
        {"sec-fetch-site": "cross-site"},
    ):
        response = httpx.post(f"{console}/topics", data=form, headers=headers, timeout=60)
        assert response.status_code == HTTPStatus.FORBIDDEN
    assert "forged" not in httpx.get(f"{console}/topics", timeout=60).text


def test_unknown_host_is_rejected(console):
    response = httpx.get(console, headers={"host": "evil.example"}, timeout=60)
    assert response.status_code == HTTPStatus.MISDIRECTED_REQUEST


def test_security_headers_are_set(console):
    headers = httpx.get(console, timeout=60).headers
    assert "default-src 'none'" in headers["content-security-policy"]
    assert headers["cache-control"] == "no-store"
    assert headers["x-content-type-options"] == "nosniff"


@pytest.mark.node
@pytest.mark.parametrize(("mode", "shows_records"), [("read_only", True), ("no_payloads", False)])
def test_restricted_modes_reject_changes(tmp_path, mode, shows_records):
    cluster = DevCluster.up(tmp_path, 1, f"headrace.console.mode={mode}")
    try:
        console = cluster.info["nodes"][0]["console"]
        same_origin = {"sec-fetch-site": "same-origin"}
        response = httpx.post(
            f"{console}/topics", data={"name": "new"}, headers=same_origin, timeout=60
        )
        assert response.status_code == HTTPStatus.FORBIDDEN
        assert "Create topic" not in httpx.get(f"{console}/topics", timeout=60).text
        record = httpx.get(f"{console}/topics/none/records/0/0", timeout=60)
        assert (record.status_code == HTTPStatus.FORBIDDEN) is not shows_records
    finally:
        cluster.down()
