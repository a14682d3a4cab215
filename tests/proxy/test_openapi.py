"""Property-based tests generated from /openapi.json."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest
import schemathesis

from headrace.bridge.peers import Peers
from headrace.proxy.app import create_app
from headrace.proxy.service import Proxy
from headrace.settings.addresses import ProxyListener
from headrace.tables.service import Tables

from support.doubles.fakeengine import FakeEngine
from support.inputs.fuzzing import configuration
from support.nodes.devcluster import DevCluster, headrace

if TYPE_CHECKING:
    from collections.abc import Iterator

listener = ProxyListener(address="127.0.0.1", port=8082)
engine = FakeEngine()
peers = Peers(engine)
app = create_app(Proxy(engine, peers, None, listener, Tables(engine, peers, Path())))
schema = schemathesis.openapi.from_dict(app.openapi(), config=configuration())
# These responses never end.
STREAMS = ("/events",)


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Start a dedicated cluster, because the requests change its topics and configuration."""
    cluster = DevCluster.up(tmp_path_factory.mktemp("described") / "cluster", 1)
    headrace("topic", "create", "t", "--brokers", cluster.bootstrap)
    yield cluster.info["nodes"][0]["proxy"]
    cluster.down()
    assert not cluster.unexpected_log_lines()


@pytest.mark.node
@pytest.mark.random
@schema.exclude(path=STREAMS).parametrize()
def test_no_request_causes_a_server_error(case, url):
    # Generated topic names almost never exist.
    if "topic" in case.path_parameters and len(case.path_parameters["topic"]) % 2:
        case.path_parameters["topic"] = "t"
    wait_ms = str((case.query or {}).get("timeout", ""))
    if wait_ms.isdecimal() and int(wait_ms) > 1000:
        # A fetch without records waits for the whole timeout.
        case.query["timeout"] = 1000
    response = case.call(base_url=url, timeout=60)
    assert response.status_code < 500, response.text
    if response.status_code >= 400:
        assert response.json().keys() == {"error_code", "message"}


def test_every_operation_and_parameter_has_a_description():
    for path, methods in app.openapi()["paths"].items():
        for method, operation in methods.items():
            assert operation["description"], f"{method} {path}"
            for parameter in operation.get("parameters", ()):
                assert parameter.get("description"), f"{method} {path}: {parameter['name']}"
