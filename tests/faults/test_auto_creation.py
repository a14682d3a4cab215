"""Auto-creation serves producers but not commands that only read, and a refusal is reported."""

import json
import re
from pathlib import Path

import httpx
import pytest
from confluent_kafka import Producer
from kafka.protocol.metadata import MetadataRequest

from support.clients.anyrequest import send_request
from support.clients.rawkafka import RawConnection
from support.clients.records import eventually
from support.nodes.devcluster import DevCluster, headrace


@pytest.mark.node
def test_only_producing_creates_a_topic(tmp_path):
    up = headrace("dev", "up", "--nodes=1", f"--dir={tmp_path}", "--base-port=0", "--format=json")
    cluster = DevCluster(tmp_path, json.loads(up))
    try:
        for command in (["describe"], ["consume", "--until-end"]):
            with pytest.raises(AssertionError, match=r"\n.*misspelled"):
                headrace("topic", *command, "misspelled", "--brokers", cluster.bootstrap)
        producer, errors = Producer({"bootstrap.servers": cluster.bootstrap}), []
        producer.produce("orders", b"first", on_delivery=lambda error, _: errors.append(error))
        producer.flush(60)
        assert errors == [None]
        assert "misspelled" not in producer.list_topics(timeout=30).topics
        producer.list_topics("_schemas", timeout=30)
        described = headrace("topic", "describe", "_schemas", "--brokers", cluster.bootstrap)
        assert re.search(r"cleanup.policy\W+compact", described)
    finally:
        cluster.down()


def test_a_refusal_names_the_topic_and_the_client_on_every_node(start_cluster):
    cluster = start_cluster(2)
    refusing, other = cluster.node(0), cluster.node(1)
    topics = [{"name": "clicks"}]
    with RawConnection(refusing["kafka"]) as connection:
        for _ in range(3):
            send_request(
                connection, MetadataRequest, 9, topics=topics, allow_auto_topic_creation=True
            )
    with pytest.raises(AssertionError, match="misspelled"):
        headrace("topic", "describe", "misspelled", "--brokers", cluster.bootstrap)

    def missing():
        health = httpx.get(f"http://{other['admin']}/v1/cluster/health_overview").json()
        return health["missing_topics"]

    (entry,) = eventually(missing, "the other node's report")
    assert entry["topic"] == "clicks"
    assert entry["client_id"]
    health = headrace("cluster", "health", "--no-exit-code", "--admin", other["admin"])
    assert f"clicks, used by client {entry['client_id']}" in health
    eventually(lambda: "<td>clicks</td>" in httpx.get(other["console"]).text, "the console's card")
    lines = (Path(refusing["dir"]) / "log").read_text().splitlines()
    (warning,) = [line for line in lines if "clicks" in line]
    assert entry["client_id"] in warning
    assert "auto.create.topics.enable" in warning

    headrace("topic", "create", "clicks", "--brokers", cluster.bootstrap)
    eventually(lambda: not missing(), "the end of the report")
