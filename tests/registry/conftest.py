"""Registry clients and unique names."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any

import pytest

from support.clients.registryclient import RegistryClient
from support.nodes.devcluster import DevCluster

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

SERIAL = itertools.count()


@pytest.fixture(scope="module")
def registry(dev_cluster: DevCluster) -> Iterator[RegistryClient]:
    """A client that rotates through the nodes, which checks read-after-write across them."""
    with RegistryClient([node["registry"] for node in dev_cluster.info["nodes"]]) as client:
        yield client


@pytest.fixture(scope="module")
def own_registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RegistryClient]:
    """A single node, for tests that change global settings or need a second registry."""
    cluster = DevCluster.up(tmp_path_factory.mktemp("registry") / "cluster", 1)
    try:
        with RegistryClient([cluster.node(0)["registry"]]) as client:
            yield client
    finally:
        cluster.down()


@pytest.fixture
def subject() -> str:
    return f"subject-{next(SERIAL)}"


@pytest.fixture
def record() -> Callable[..., dict[str, Any]]:
    """A factory for Avro records with int fields and a name unique to the test."""
    name = f"Record{next(SERIAL)}"

    def make(*fields: str, **defaults: int) -> dict[str, Any]:
        required = [{"name": field, "type": "int"} for field in fields]
        optional = [
            {"name": key, "type": "int", "default": value} for key, value in defaults.items()
        ]
        return {"type": "record", "name": name, "fields": required + optional}

    return make
