"""Fixtures for raw protocol, cluster configuration and failover tests."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import pytest
from kafka.protocol.admin import IncrementalAlterConfigsRequest

from support.clients.anyrequest import send_request
from support.clients.rawkafka import RawConnection
from support.clients.records import eventually
from support.nodes.securedcluster import secured_cluster

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from support.nodes.devcluster import DevCluster

    MakeTopic = Callable[..., str]
    ConnectToLeader = Callable[[str], RawConnection]
    SetProperty = Callable[[str, str | None], None]

BROKERS, SET, DELETE = 4, 0, 1


@pytest.fixture(scope="module")
def secured(tmp_path_factory) -> Iterator[DevCluster]:
    """Run a secured cluster for one test module."""
    with secured_cluster(tmp_path_factory.mktemp("secured") / "cluster") as cluster:
        yield cluster


@pytest.fixture
def connect_to_leader(bootstrap: str) -> Iterator[ConnectToLeader]:
    """Yield a function that connects to the leader of a topic's partition 0."""
    opened: list[RawConnection] = []

    def connect(topic: str) -> RawConnection:
        with RawConnection(bootstrap.split(",", maxsplit=1)[0]) as any_broker:
            address = eventually(partial(any_broker.leader_of, topic), f"a leader of {topic}")
        opened.append(RawConnection(str(address)))
        return opened[-1]

    yield connect
    for connection in opened:
        connection.socket.close()


@pytest.fixture
def set_property(bootstrap: str) -> Iterator[SetProperty]:
    """Yield a function that sets a cluster property; restore the defaults on teardown."""
    changed: set[str] = set()

    def alter(key: str, value: str | None) -> None:
        change = {"name": key, "value": value, "config_operation": DELETE if value is None else SET}
        resource = {"resource_type": BROKERS, "resource_name": "", "configs": [change]}
        with RawConnection(bootstrap.split(",", maxsplit=1)[0]) as broker:
            fields = {"resources": [resource], "validate_only": False}
            (response,) = send_request(
                broker, IncrementalAlterConfigsRequest, 1, **fields
            ).responses
        assert response.error_code == 0, response.error_message
        changed.add(key)

    yield alter
    for key in sorted(changed):
        alter(key, None)


@pytest.fixture
def failover_cluster(
    dev_cluster: DevCluster,
    make_topic: MakeTopic,  # noqa: ARG001  delete topics only after the restart
) -> Iterator[DevCluster]:
    """Yield the shared cluster and restart any killed nodes on teardown.

    This must precede topic deletion: librdkafka sends DeleteTopics only to the last controller it
    knows, even if that node is down.
    """
    yield dev_cluster
    dev_cluster.restart_stopped()
