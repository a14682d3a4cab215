"""Fixtures for the HTTP proxy of a development cluster."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

import pytest

from support.clients.proxyclient import ProxyClient

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from support.nodes.devcluster import DevCluster

SERIAL = itertools.count()


@pytest.fixture(scope="module")
def proxy(dev_cluster: DevCluster) -> Iterator[ProxyClient]:
    with ProxyClient([node["proxy"] for node in dev_cluster.info["nodes"]]) as client:
        yield client


@pytest.fixture
def group() -> str:
    """Return a unique group ID."""
    return f"proxy-group-{next(SERIAL)}"


@pytest.fixture
def topic(make_topic: Callable[..., str]) -> str:
    """Create a topic with one partition."""
    return make_topic(retention_ms="-1")
