"""Compatibility with the requests and responses in Redpanda's admin API documentation."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import httpx
import pytest
from confluent_kafka.admin import NewTopic

from headrace.admin.redpanda.unsupported import HINTS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

SETTLE_SECONDS = 60
REPLICA = {"node_id": int, "core": int}
PARTITION = {
    "ns": str,
    "topic": str,
    "partition_id": int,
    "leader_id": int,
    "raft_group_id": int,
    "replicas": [REPLICA],
    "disabled": bool,
}
MAINTENANCE = {
    "draining": bool,
    "finished": bool,
    "errors": bool,
    "partitions": int,
    "eligible": int,
    "transferring": int,
    "failed": int,
}
BROKER = {
    "node_id": int,
    "num_cores": int,
    "rack": str | None,
    "internal_rpc_address": str,
    "internal_rpc_port": int,
    "membership_status": str,
    "is_alive": bool,
    "recovery_mode_enabled": bool,
    "in_fips_mode": str,
    "disk_space": list,
    "version": str,
    "maintenance_status": MAINTENANCE,
}
HEALTH = {
    "is_healthy": bool,
    "unhealthy_reasons": list,
    "controller_id": int,
    "all_nodes": [int],
    "nodes_down": list,
    "nodes_in_recovery_mode": list,
    "leaderless_partitions": list,
    "leaderless_count": int,
    "under_replicated_partitions": list,
    "under_replicated_count": int,
    "bytes_in_cloud_storage": int,
}
RISKS = {
    "rf1_offline": list,
    "unavailable": list,
    "full_acks_produce_unavailable": list,
    "acks1_data_loss": list,
}
ENDPOINT = {"address": str, "port": int}

# TOPIC is replaced by a topic with three replicas. `[shape]` requires a non-empty list.
REQUESTS = [
    ("GET", "/v1/brokers", [BROKER]),
    ("GET", "/v1/brokers/1", BROKER),
    ("GET", "/v1/broker_uuids", [{"node_id": int, "uuid": str}]),
    ("GET", "/v1/cluster_view", {"version": int, "brokers": [BROKER]}),
    (
        "GET",
        "/v1/node_config",
        {
            "node_id": int,
            "rack": str | None,
            "advertised_rpc_api": ENDPOINT,
            "advertised_kafka_api": [ENDPOINT | {"name": str}],
        },
    ),
    ("GET", "/v1/maintenance", MAINTENANCE),
    ("GET", "/v1/broker/pre_restart_probe", {"risks": RISKS}),
    ("GET", "/v1/broker/post_restart_probe", {"load_reclaimed_pc": int}),
    ("GET", "/v1/status/ready", {"status": str}),
    ("GET", "/v1/cluster/uuid", {"cluster_uuid": str}),
    ("GET", "/v1/cluster/health_overview", HEALTH),
    ("GET", "/v1/cluster/partition_balancer/status", {"status": str}),
    ("GET", "/v1/cluster/partitions", [PARTITION]),
    ("GET", "/v1/cluster/partitions?with_internal=true&disabled=false", [PARTITION]),
    ("GET", "/v1/cluster/partitions?disabled=true", list),
    ("GET", "/v1/cluster/partitions/kafka/TOPIC", [PARTITION]),
    (
        "GET",
        "/v1/cluster_config/status",
        [
            {
                "node_id": int,
                "config_version": int,
                "restart": bool,
                "invalid": list,
                "unknown": list,
            }
        ],
    ),
    ("GET", "/v1/cluster_config?key=num.partitions", {"num.partitions": str}),
    ("PUT", "/v1/cluster_config?dry_run=1", {"config_version": int}),
    (
        "GET",
        "/v1/features",
        {"cluster_version": int, "node_latest_version": int, "features": list},
    ),
    ("GET", "/v1/features/license", {"loaded": bool}),
    (
        "GET",
        "/v1/features/enterprise",
        {"license_status": str, "violation": bool, "features": list},
    ),
    (
        "GET",
        "/v1/partitions",
        [
            {
                "ns": str,
                "topic": str,
                "partition_id": int,
                "core": int,
                "leader": int,
                "materialized": bool,
            }
        ],
    ),
    (
        "GET",
        "/v1/partitions/local_summary",
        {"count": int, "leaderless": int, "under_replicated": int},
    ),
    (
        "GET",
        "/v1/partitions/majority_lost?dead_nodes=1,2",
        [
            {
                "ntp": {"ns": str, "topic": str, "partition": int},
                "replicas": [REPLICA],
                "dead_nodes": [int],
            }
        ],
    ),
    ("GET", "/v1/partitions/redpanda/controller/0", PARTITION | {"status": str}),
    ("GET", "/v1/partitions/redpanda/TOPIC", [PARTITION]),
    ("GET", "/v1/partitions/redpanda/TOPIC/0", PARTITION),
    # Here replicas are node ids; `redpanda` has the objects.
    ("GET", "/v1/partitions/kafka/TOPIC/0", PARTITION | {"replicas": [int]}),
    ("GET", "/v1/security/users", list),
    ("GET", "/v1/security/roles", {"roles": list}),
    ("GET", "/v1/partitions/reconfigurations", list),
    ("POST", "/v1/cluster/cancel_reconfigurations", list),
    ("POST", "/v1/partitions/kafka/TOPIC/0/cancel_reconfiguration", None),
    ("POST", "/v1/partitions/rebalance_cores", None),
    ("POST", "/v1/cluster/partitions/kafka/TOPIC", None),
    ("PUT", "/v1/features/license", None),
    ("GET", "/v1/transactions", None),
    ("PUT", "/v1/config/log_level/kafka", None),
    ("POST", "/redpanda.core.admin.v2.BrokerService/ListBrokers", None),
]


def mismatches(value: object, shape: object, where: str = "response") -> Iterator[str]:
    """Yield the differences between `value` and `shape`."""
    if isinstance(shape, dict) and isinstance(value, dict):
        yield from (f"{where} lacks {key}" for key in shape if key not in value)
        for key in shape.keys() & value.keys():
            yield from mismatches(value[key], shape[key], f"{where}.{key}")
    elif isinstance(shape, list) and isinstance(value, list) and value:
        for index, item in enumerate(value):
            yield from mismatches(item, shape[0], f"{where}[{index}]")
    # bool is a subclass of int.
    elif (
        isinstance(shape, dict | list)
        or not isinstance(value, shape)
        or (shape is int and isinstance(value, bool))
    ):
        yield f"{where} is {value!r}, not {shape}"


@pytest.fixture(scope="module")
def node(dev_cluster) -> Iterator[httpx.Client]:
    with httpx.Client(base_url=f"http://{dev_cluster.node(0)['admin']}", timeout=30) as client:
        yield client


@pytest.fixture(scope="module")
def topic(admin, node) -> Iterator[str]:
    """A topic with three replicas, once it has leaders."""
    name = "redpanda-compatibility"
    admin.create_topics([NewTopic(name, 2, 3)])[name].result(30)
    eventually(lambda: all_have_leaders(node, name))
    yield name
    admin.delete_topics([name])[name].result(30)


def all_have_leaders(node: httpx.Client, topic: str) -> None:
    response = node.get(f"/v1/partitions/redpanda/{topic}")
    assert response.status_code == 200
    assert all(partition["leader_id"] >= 0 for partition in response.json())


def eventually(check: Callable[[], None]) -> None:
    """Retry `check` until it passes; raise its last AssertionError on timeout."""
    deadline = time.monotonic() + SETTLE_SECONDS
    while True:
        try:
            return check()
        except AssertionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


@pytest.mark.parametrize(
    ("method", "path", "shape"), REQUESTS, ids=[f"{method} {path}" for method, path, _ in REQUESTS]
)
def test_response_has_the_documented_shape(node, topic, method, path, shape):
    body = {"upsert": {"num.partitions": 1}, "remove": []} if method == "PUT" else None
    response = node.request(method, path.replace("TOPIC", topic), json=body)
    if shape is None:
        assert response.status_code in {404, 405}
        assert response.json()["code"] == response.status_code
        assert response.json()["message"] in {text for _, text in HINTS}
    else:
        assert response.status_code == 200, response.text
        assert not list(mismatches(response.json(), shape))


def test_rpk_can_reassign_and_transfer_leadership(node, topic):
    path = f"/v1/partitions/redpanda/{topic}/1"
    before = node.get(path).json()
    reordered = before["replicas"][::-1]
    assert node.post(f"{path}/replicas", json=reordered).status_code == 200

    def reassigned() -> None:
        assert node.get(path).json()["replicas"] == reordered

    eventually(reassigned)
    group = f"/v1/raft/{before['raft_group_id']}/transfer_leadership"
    for route in (f"{path}/transfer_leadership", group):
        leader = node.get(path).json()["leader_id"]
        target = next(r["node_id"] for r in reordered if r["node_id"] != leader)

        def transferred(route: str = route, target: int = target) -> None:
            response = node.post(route, params={"target": target})
            assert (response.status_code, response.json()) == (200, {"leader_id": target})

        eventually(transferred)


@pytest.mark.usefixtures("topic")
def test_decommission_requires_enough_remaining_nodes(node):
    rejected = node.put("/v1/brokers/1/decommission")
    assert rejected.status_code == 409
    assert "replicas, but only 2 nodes would remain" in rejected.json()["message"]
    assert node.put("/v1/brokers/1/recommission").status_code == 200
    assert node.post("/v1/partitions/rebalance").status_code == 200


def test_node_enters_and_exits_maintenance_mode(node):
    assert node.put("/v1/maintenance").status_code == 200
    try:
        assert node.get("/v1/maintenance").json()["draining"] is True
    finally:
        assert node.delete("/v1/maintenance").status_code == 200
    assert node.get("/v1/maintenance").json()["draining"] is False


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "/v1/partitions/redpanda/no-such-topic", 404),
        ("GET", "/v1/partitions/majority_lost?dead_nodes=one", 400),
        ("POST", "/v1/raft/999999/transfer_leadership", 404),
        ("POST", "/v1/partitions/kafka/t/0/replicas", 400),
    ],
)
def test_errors_have_the_status_as_their_code(node, method, path, status):
    invalid_json = b"\xff" if method == "POST" else None
    response = node.request(method, path, content=invalid_json)
    assert (response.status_code, response.json()["code"]) == (status, status)
    assert response.json()["message"]
