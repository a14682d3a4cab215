"""Viewing a page must not raise the error rate that the overview shows."""

from __future__ import annotations

from contextlib import closing

import httpx
import pytest
from confluent_kafka import TopicPartition

from headrace.cli.clients.consumer import GroupConsumer

from support.nodes.devcluster import headrace


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_group_page_causes_no_kafka_errors(start_cluster, protocol):
    cluster = start_cluster(1, "headrace.offsets_topic_num_partitions=1")
    node = cluster.node(0)

    def error_counts() -> list[str]:
        lines = httpx.get(f"http://{node['admin']}/metrics", timeout=60).text.splitlines()
        return [line for line in lines if line.startswith("headrace_kafka_errors_total")]

    headrace("topic", "create", "orders", "--brokers", cluster.bootstrap)
    conf = {"bootstrap.servers": cluster.bootstrap, "group.id": "billing"}
    with closing(GroupConsumer(conf | {"group.protocol": protocol})) as consumer:
        consumer.subscribe(["orders"])
        while not consumer.assignment():
            consumer.poll(0.1)
        consumer.commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
        before = error_counts()
        response = httpx.get(f"{node['console']}/groups/billing", timeout=60)
        assert response.status_code == 200
        assert consumer.memberid() in response.text
        assert "The group has no lag." in response.text
        assert error_counts() == before
