"""A new cluster: what its first clients get."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import yaml
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from records import eventually

if TYPE_CHECKING:
    from pathlib import Path

SECONDS = 120


def addresses(folder: Path, nodes: int) -> list[str]:
    """Where the nodes will listen: their files are written before they are started."""
    found = []
    for file in folder.glob("*/node-*/headrace.yaml"):
        listener = yaml.safe_load(file.read_text())["headrace"]["kafka_api"][0]
        found.append(f"{listener['address']}:{listener['port']}")
    return found if len(found) == nodes else []


def test_clients_that_wait_for_the_cluster_get_topics_by_its_settings(start_cluster, tmp_path):
    settings = {
        "auto_create_topics_enable": "true",
        "num_partitions": "4",
        "default_replication_factor": "2",
    }
    with ThreadPoolExecutor() as pool:
        given = (f"headrace.{key}={value}" for key, value in settings.items())
        starting = pool.submit(start_cluster, 3, *given)
        at = eventually(lambda: addresses(tmp_path, 3), "the nodes' files", SECONDS)
        # both kinds connect again and again until a port opens, and ask at once
        admins, producers, made = [], [], []
        for number, address in enumerate(at):
            client = {
                "bootstrap.servers": address,
                "reconnect.backoff.ms": 10,
                "reconnect.backoff.max.ms": 10,
            }
            admins.append(AdminClient(client))
            topics = [NewTopic(f"made-{number}")]
            made += admins[-1].create_topics(topics, request_timeout=SECONDS).values()
            producers.append(Producer(client))
            producers[-1].produce(f"written-{number}", b"x")
        starting.result()
        for answer in made:
            answer.result(SECONDS)
        assert [producer.flush(SECONDS) for producer in producers] == [0, 0, 0]
    everywhere = AdminClient({"bootstrap.servers": ",".join(at)})
    shapes = {
        name: {len(partition.replicas) for partition in topic.partitions.values()}
        | {f"{len(topic.partitions)} partitions"}
        for name, topic in everywhere.list_topics(timeout=SECONDS).topics.items()
    }
    names = [f"{kind}-{number}" for kind in ("made", "written") for number in range(3)]
    assert shapes == {name: {2, "4 partitions"} for name in names}
