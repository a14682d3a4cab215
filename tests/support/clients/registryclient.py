"""Test client for the schema registry."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import quote

from support.clients.nodesclient import NodesClient


class RegistryClient(NodesClient):
    def register(self, subject: str, schema: Any, **fields: Any) -> dict[str, Any]:
        text = schema if isinstance(schema, str) else json.dumps(schema)
        path = f"/subjects/{quote(subject, safe='')}/versions"
        response = self.request("POST", path, {"schema": text, **fields})
        assert response.status_code == 200, response.text
        registered: dict[str, Any] = response.json()
        return registered

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Return the response body of a request that must succeed."""
        response = self.request(method, path, body)
        assert response.status_code == 200, response.text
        return response.json()
