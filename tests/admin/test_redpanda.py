"""What Redpanda's documentation says that its admin API is asked and answers, asked of a node."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import httpx
import pytest
from confluent_kafka.admin import NewTopic

from headrace.admin.redpanda.missing import INSTEAD

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

SETTLE_SECONDS = 30
PLACE = {"node_id": int, "core": int}
PARTITION = {
    "ns": str,
    "topic": str,
    "partition_id": int,
    "leader_id": int,
    "raft_group_id": int,
    "replicas": [PLACE],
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

# TOPIC is a topic with three replicas. A list with one shape must not be empty.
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
                "replicas": [PLACE],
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


def misfits(value: object, shape: object, where: str = "answer") -> Iterator[str]:
    """What of `value` is not as `shape` says."""
    if isinstance(shape, dict) and isinstance(value, dict):
        yield from (f"{where} lacks {key}" for key in shape if key not in value)
        for key in shape.keys() & value.keys():
            yield from misfits(value[key], shape[key], f"{where}.{key}")
    elif isinstance(shape, list) and isinstance(value, list) and value:
        for index, item in enumerate(value):
            yield from misfits(item, shape[0], f"{where}[{index}]")
    # To Python, true is a number.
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
    name = "asked-for-by-redpandas-tools"
    admin.create_topics([NewTopic(name, 2, 3)])[name].result(30)
    eventually(lambda: all_led(node, name))
    yield name
    admin.delete_topics([name])[name].result(30)


def all_led(node: httpx.Client, topic: str) -> None:
    found = node.get(f"/v1/partitions/redpanda/{topic}")
    assert found.status_code == 200
    assert all(partition["leader_id"] >= 0 for partition in found.json())


def eventually(check: Callable[[], None]) -> None:
    """Repeats `check` until it holds; its last AssertionError counts."""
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
def test_a_documented_request_has_its_answer(node, topic, method, path, shape):
    body = {"upsert": {"num.partitions": 1}, "remove": []} if method == "PUT" else None
    answer = node.request(method, path.replace("TOPIC", topic), json=body)
    if shape is None:
        assert answer.status_code in {404, 405}
        assert answer.json()["code"] == answer.status_code
        assert answer.json()["message"] in {text for _, text in INSTEAD}
    else:
        assert answer.status_code == 200, answer.text
        assert not list(misfits(answer.json(), shape))


def test_a_partition_and_its_leadership_move_as_rpk_asks(node, topic):
    path = f"/v1/partitions/redpanda/{topic}/1"
    before = node.get(path).json()
    turned = before["replicas"][::-1]
    assert node.post(f"{path}/replicas", json=turned).status_code == 200

    def moved() -> None:
        assert node.get(path).json()["replicas"] == turned

    eventually(moved)
    group = f"/v1/raft/{before['raft_group_id']}/transfer_leadership"
    for way in (f"{path}/transfer_leadership", group):
        leader = node.get(path).json()["leader_id"]
        target = next(r["node_id"] for r in turned if r["node_id"] != leader)

        def sent(way: str = way, target: int = target) -> None:
            answer = node.post(way, params={"target": target})
            assert (answer.status_code, answer.json()) == (200, {"leader_id": target})

        eventually(sent)


@pytest.mark.usefixtures("topic")
def test_a_node_leaves_only_if_others_can_hold_its_replicas(node):
    refused = node.put("/v1/brokers/1/decommission")
    assert refused.status_code == 409
    assert "replicas, and 2 nodes would stay" in refused.json()["message"]
    assert node.put("/v1/brokers/1/recommission").status_code == 200
    assert node.post("/v1/partitions/rebalance").status_code == 200


def test_a_node_takes_itself_out_of_service_and_back(node):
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
    no_json = b"\xff" if method == "POST" else None
    answer = node.request(method, path, content=no_json)
    assert (answer.status_code, answer.json()["code"]) == (status, status)
    assert answer.json()["message"]
