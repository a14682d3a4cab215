"""Racks and nodes that fail under load, with no operator."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import httpx
import yaml
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from support.clients.records import consume, eventually, produce
from support.clients.steadyload import SteadyLoad, leaders, make_topic
from support.nodes.devcluster import headrace
from support.nodes.forkedcli import run_cli
from support.nodes.nodeprocess import admin_get, is_healthy

SECONDS = 150
MOVES = "/v1/partitions/reconfigurations"
SMALL_INTERNAL_TOPICS = {
    "offsets.topic.num.partitions": "5",
    "transaction.state.log.num.partitions": "5",
}


def health(admin: str) -> dict:
    return eventually(lambda: admin_get(admin, "/v1/cluster/health_overview"), "health", SECONDS)


def configure(admin: str, properties: dict[str, str]) -> None:
    body = {"upsert": properties, "remove": []}
    httpx.put(f"http://{admin}/v1/cluster_config", json=body, timeout=60).raise_for_status()


def use_every_service(bootstrap: str, name: str) -> None:
    """Create a topic, write to it with two new producers, and read it in a new group."""
    make_topic(bootstrap, name, 1)
    produce(bootstrap, name, [b"idempotent"], **{"enable.idempotence": True})
    client = {"bootstrap.servers": bootstrap, "log_level": 0}
    producer = Producer({**client, "transactional.id": name})
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    producer.produce(name, b"transactional")
    producer.commit_transaction(SECONDS)
    settings = {"group.id": name, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with closing(Consumer(client | settings)) as consumer:
        consumer.subscribe([name])
        messages = consume(consumer, 2, SECONDS)
        assert [message.value() for message in messages] == [b"idempotent", b"transactional"]
        consumer.commit(messages[-1], asynchronous=False)


def test_any_rack_can_fail_once_an_existing_cluster_has_racks(start_cluster):
    racks = "aaabc"
    cluster = start_cluster(len(racks))
    admins = [node["admin"] for node in cluster.info["nodes"]]
    configure(admins[0], SMALL_INTERNAL_TOPICS)
    make_topic(cluster.bootstrap, "orders", 5)
    use_every_service(cluster.bootstrap, "before")
    cluster.down()
    for number, rack in enumerate(racks):
        file = cluster.folder / f"node-{number}" / "headrace.yaml"
        settings = yaml.safe_load(file.read_text())["headrace"]
        file.write_text(yaml.safe_dump({"headrace": settings | {"rack": rack}}))
    cluster.restart_stopped()
    assert "losing rack a would take" in run_cli("cluster", "health", "--admin", admins[0]).stdout
    with SteadyLoad(cluster.bootstrap, "orders", rate=200) as load:
        eventually(lambda: not health(admins[0])["quorum_risks"], "the replicas spread", SECONDS)
        # A partition that moves within a rack briefly has two of four replicas there.
        eventually(lambda: not admin_get(admins[0], MOVES), "the moves finish", SECONDS)
        configure(admins[0], {"partition.balancer.enable": "false"})
        eventually(lambda: not admin_get(admins[0], MOVES), "the moves finish", SECONDS)
        for rack in "abc":
            eventually(lambda: all(map(is_healthy, admins)), "a healthy cluster", SECONDS)
            lost = [number for number, name in enumerate(racks) if name == rack]
            for number in lost:
                cluster.kill(number)
            for admin in (admin for number, admin in enumerate(admins) if number not in lost):
                wait_for_failover(admin, lost)
            use_every_service(cluster.bootstrap, f"without-{rack}")
            load.wait_for(200)
            cluster.restart_stopped()
    load.check()


def wait_for_failover(admin: str, lost: list[int]) -> None:
    def has_failed_over() -> bool:
        state = health(admin)
        # Topics from an earlier outage are not spread, because the balancer is off.
        offline = [name for name in state["leaderless_partitions"] if "without-" not in name]
        return state["nodes_down"] == lost and state["controller_id"] is not None and not offline

    eventually(has_failed_over, f"leaders without nodes {lost}", SECONDS)


def test_a_lost_node_is_healed_and_refilled_when_it_returns(start_cluster):
    cluster = start_cluster(4)
    admin = cluster.node(1)["admin"]
    configure(admin, SMALL_INTERNAL_TOPICS)
    make_topic(cluster.bootstrap, "orders", 12)
    use_every_service(cluster.bootstrap, "before")

    def has_its_share() -> bool:
        partitions = admin_get(admin, "/v1/partitions/kafka/orders") or []
        replicas = sorted(node for partition in partitions for node in partition["replicas"])
        led = sorted(leaders(cluster.bootstrap, "orders").values())
        return (replicas, led) == (sorted([0, 1, 2, 3] * 9), sorted([0, 1, 2, 3] * 3))

    def reports(text: str) -> bool:
        return text in run_cli("cluster", "health", "--admin", admin).stdout

    with SteadyLoad(cluster.bootstrap, "orders", rate=200) as load:
        load.wait_for(200)
        cluster.kill(0)
        eventually(lambda: reports("healing starts within 15 min"), "the default delay", SECONDS)
        configure(admin, {"partition.healing.delay.ms": "10000"})
        eventually(lambda: reports("it holds no replicas"), "node 0 is healed", SECONDS)
        eventually(
            lambda: health(admin)["unhealthy_reasons"] == ["nodes_down"], "full ISRs", SECONDS
        )
        load.wait_for(200)
        cluster.restart_stopped()
        eventually(has_its_share, "node 0 has its share again", SECONDS, interval=1)
        load.wait_for(200)
    load.check()


def test_commands_explain_a_partition_with_one_replica(start_cluster):
    cluster = start_cluster(3)
    client = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    client.create_topics([NewTopic("single", 1, replica_assignment=[[2]])])["single"].result(60)
    produce(cluster.bootstrap, "single", [b"kept"])
    maintenance = ("cluster", "maintenance", "2", "--admin", cluster.node(0)["admin"])
    assert "only replica of kafka/single/0" in headrace(*maintenance)
    assert json.loads(headrace(*maintenance, "--format", "json"))["unreplicated"]
    cluster.kill(2)
    for node in (0, 1):
        admin = cluster.node(node)["admin"]
        eventually(lambda admin=admin: health(admin)["leaderless_count"], "no leader", SECONDS)
    brokers = cluster.bootstrap.split(",")[0]
    read = ("topic", "consume", "single", "--brokers", brokers, "--offset", "0", "--num", "1")
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(headrace, *read, "--timeout", str(SECONDS))
        error = run_cli(*read, "--timeout", "5").stderr
        assert all(part in error for part in ("single-0", "no leader", "headrace cluster health"))
        cluster.restart_stopped()
        assert "kept" in waiting.result()
