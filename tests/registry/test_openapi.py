"""Fuzzes the registry with requests generated from its OpenAPI description."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
import schemathesis

from headrace.registry.app import create_app
from headrace.registry.service import Registry

from support.doubles.fakeengine import FakeEngine
from support.inputs.fuzzing import configuration
from support.nodes.devcluster import DevCluster

if TYPE_CHECKING:
    from collections.abc import Iterator

engine = FakeEngine()
app = create_app(Registry(engine), engine, login=False)
schema = schemathesis.openapi.from_dict(app.openapi(), config=configuration())


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A dedicated registry, because the requests change global settings."""
    cluster = DevCluster.up(tmp_path_factory.mktemp("described") / "cluster", 1)
    yield cluster.info["nodes"][0]["registry"]
    cluster.down()


@pytest.mark.node
@pytest.mark.random
@schema.parametrize()
def test_no_request_causes_a_server_error(case, url):
    response = case.call(base_url=url, timeout=60)
    assert response.status_code < 500, response.text
    if response.status_code >= 400:
        assert response.json().keys() == {"error_code", "message"}


def test_every_operation_is_documented():
    for path, methods in app.openapi()["paths"].items():
        for method, operation in methods.items():
            assert operation["description"], f"{method} {path}"
            for parameter in operation.get("parameters", ()):
                assert parameter.get("description"), f"{method} {path}: {parameter['name']}"
