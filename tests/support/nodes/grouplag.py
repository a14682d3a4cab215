"""Commit offsets, and read a group's lag from each interface."""

from __future__ import annotations

import contextlib
import io
import json
from typing import TYPE_CHECKING, Any

import httpx
from confluent_kafka import Consumer, Producer, TopicPartition
from prometheus_client.parser import text_string_to_metric_families

from headrace.cli.app import run

from support.clients.records import WAIT_SECONDS

if TYPE_CHECKING:
    from collections.abc import Iterable


def cli(*args: object) -> str:
    """Run the CLI in this process and return its output."""
    with contextlib.redirect_stdout(io.StringIO()) as output:
        assert run([str(arg) for arg in args]) == 0
    return output.getvalue()


def cli_json(*args: object) -> Any:
    return json.loads(cli(*args, "--format", "json"))


def commit(bootstrap: str, group: str, topic: str, *offsets: int) -> None:
    """Commit one offset for each of a topic's first partitions."""
    partitions = [TopicPartition(topic, index, offset) for index, offset in enumerate(offsets)]
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group})
    # Waits for the coordinator.
    consumer.committed(partitions, WAIT_SECONDS)
    consumer.commit(offsets=partitions, asynchronous=False)
    consumer.close()


def fill(producer: Producer, topic: str, *counts: int, **record: Any) -> None:
    """Produce a number of records to each of a topic's first partitions."""
    producer.list_topics(topic, WAIT_SECONDS)
    for partition, count in enumerate(counts):
        for _ in range(count):
            producer.produce(topic, partition=partition, **{"value": b"x" * 100, **record})
    assert producer.flush(WAIT_SECONDS) == 0


def begin_transaction(bootstrap: str, transactional_id: str) -> Producer:
    config = {"transactional.id": transactional_id, "transaction.timeout.ms": 600_000}
    producer = Producer({"bootstrap.servers": bootstrap, **config})
    producer.init_transactions(WAIT_SECONDS)
    producer.begin_transaction()
    return producer


def get(address: str, path: str) -> httpx.Response:
    url = f"http://{address.removeprefix('http://')}{path}"
    return httpx.get(url, timeout=WAIT_SECONDS).raise_for_status()


def metric(nodes: Iterable[dict[str, Any]], name: str, **labels: str) -> list[float]:
    """Return the values of a metric's matching series."""
    lines = [line for node in nodes for line in get(node["admin"], "/metrics").text.splitlines()]
    text = "\n".join(line for line in lines if line.startswith(name))
    return [
        sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
        if sample.name == name and labels.items() <= sample.labels.items()
    ]


def proxy_lags(node: dict[str, Any], group: str) -> list[int | None]:
    cluster_id = get(node["proxy"], "/v3/clusters").json()["data"][0]["cluster_id"]
    lags = get(node["proxy"], f"/v3/clusters/{cluster_id}/consumer-groups/{group}/lags").json()
    return [entry["lag"] for entry in lags["data"]]
