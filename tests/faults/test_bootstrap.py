"""Clients that connect while a cluster is bootstrapping."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import yaml
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from support.clients.records import eventually

if TYPE_CHECKING:
    from pathlib import Path

SECONDS = 120


def addresses(directory: Path, nodes: int) -> list[str]:
    """Read the Kafka addresses from the config files, which exist before the nodes start."""
    brokers = []
    for file in directory.glob("*/node-*/headrace.yaml"):
        listener = yaml.safe_load(file.read_text())["headrace"]["kafka_api"][0]
        brokers.append(f"{listener['address']}:{listener['port']}")
    return brokers if len(brokers) == nodes else []


def test_topics_created_during_bootstrap_use_the_configured_defaults(start_cluster, tmp_path):
    settings = {
        "auto_create_topics_enable": "true",
        "num_partitions": "4",
        "default_replication_factor": "2",
    }
    with ThreadPoolExecutor() as pool:
        overrides = (f"headrace.{key}={value}" for key, value in settings.items())
        starting = pool.submit(start_cluster, 3, *overrides)
        brokers = eventually(lambda: addresses(tmp_path, 3), "the node config files exist", SECONDS)
        # The clients keep reconnecting and send their request as soon as a port opens.
        admins, producers, futures = [], [], []
        for number, address in enumerate(brokers):
            client = {
                "bootstrap.servers": address,
                "reconnect.backoff.ms": 10,
                "reconnect.backoff.max.ms": 10,
            }
            admins.append(AdminClient(client))
            topics = [NewTopic(f"made-{number}")]
            futures += admins[-1].create_topics(topics, request_timeout=SECONDS).values()
            producers.append(Producer(client))
            producers[-1].produce(f"written-{number}", b"x")
        starting.result()
        for future in futures:
            future.result(SECONDS)
        assert [producer.flush(SECONDS) for producer in producers] == [0, 0, 0]
    admin = AdminClient({"bootstrap.servers": ",".join(brokers)})
    eventually(lambda: len(admin.list_topics(timeout=SECONDS).topics) >= 6, "metadata propagates")
    layouts = {
        name: {len(partition.replicas) for partition in topic.partitions.values()}
        | {f"{len(topic.partitions)} partitions"}
        for name, topic in admin.list_topics(timeout=SECONDS).topics.items()
    }
    names = [f"{kind}-{number}" for kind in ("made", "written") for number in range(3)]
    assert layouts == {name: {2, "4 partitions"} for name in names}
