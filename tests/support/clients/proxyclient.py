"""Test client for the HTTP proxy."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from support.clients.nodesclient import NodesClient
from support.clients.records import eventually

if TYPE_CHECKING:
    from collections.abc import Callable

    import httpx


def media(form: str) -> str:
    return f"application/vnd.kafka.{form}.v2+json"


class ProxyClient(NodesClient):
    def request(self, method: str, path: str, body: Any = None, **options: Any) -> httpx.Response:
        """Send a request to the next node, ignoring the host if `path` is a full URL."""
        parts = urlsplit(path)
        path = parts.path + (f"?{parts.query}" if parts.query else "")
        return super().request(method, path, body, **options)

    def expect_no_content(self, method: str, path: str, body: Any = None, **options: Any) -> None:
        response = self.request(method, path, body, **options)
        assert response.status_code == 204, response.text

    def write(self, topic: str, *records: Any, form: str = "json", **body: Any) -> dict[str, Any]:
        response = self.request(
            "POST",
            f"/topics/{topic}",
            {"records": list(records), **body},
            headers={"content-type": media(form)},
        )
        assert response.status_code == 200, response.text
        produced: dict[str, Any] = response.json()
        return produced

    def wait_for_all_nodes(self, condition: Callable[[], Any], description: str) -> None:
        """Wait until a condition that sends one request holds on every node."""
        eventually(lambda: all(condition() for _ in self.urls), description)

    def wait_for_partitions(self, topic: str, count: int) -> None:
        """Wait until the metadata of every node has that many partitions."""
        path = f"/topics/{topic}/partitions"
        self.wait_for_all_nodes(lambda: len(self.get(path)) == count, "metadata propagates")

    def consumer(self, group: str, *topics: str, **options: Any) -> str:
        """Create a consumer, subscribe it, and return its base URI."""
        options = {"format": "json", "auto.offset.reset": "earliest"} | options
        response = self.request("POST", f"/consumers/{group}", options)
        assert response.status_code == 200, response.text
        base_uri = str(response.json()["base_uri"])
        if topics:
            self.expect_no_content("POST", f"{base_uri}/subscription", {"topics": topics})
        return base_uri

    def read(self, consumer: str, count: int, form: str = "json") -> list[dict[str, Any]]:
        """Poll until at least `count` records have arrived."""
        records: list[dict[str, Any]] = []
        for _ in range(60):
            records += self.get(f"{consumer}/records", headers={"accept": media(form)})
            if len(records) >= count:
                return records
        raise AssertionError(f"{len(records)} of {count} records arrived")
