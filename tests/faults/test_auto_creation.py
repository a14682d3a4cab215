"""A development cluster creates a topic for a producer, but not for commands that only read."""

import json
import re

import pytest
from confluent_kafka import Producer
from devcluster import DevCluster, headrace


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
