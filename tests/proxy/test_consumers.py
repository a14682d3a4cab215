"""REST consumers commit only processed records, read every partition and have unique names."""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewPartitions

from support.clients.records import eventually


def partitions(topic: str, count: int) -> dict:
    return {"partitions": [{"topic": topic, "partition": index} for index in range(count)]}


def test_a_rebalance_commits_only_records_before_the_latest_poll(proxy, make_topic, group):
    topic = make_topic(partitions=2)
    first = proxy.consumer(group, topic)
    proxy.write(topic, *({"value": "processed", "partition": index} for index in range(2)))
    proxy.read(first, 2)
    proxy.write(topic, *({"value": "in progress", "partition": index} for index in range(2)))
    owner = "/".join(first.split("/")[:3])
    for index in range(2):
        url = f"{owner}/topics/{topic}/partitions/{index}/records?offset=1"
        eventually(lambda url=url: proxy.http.get(url).json(), "the owner has the record")
    assert len(proxy.read(first, 1)) == 2
    second = proxy.consumer(group, topic)
    assert [record["value"] for record in proxy.read(second, 1)] == ["in progress"]
    for consumer in (first, second):
        proxy.expect_no_content("DELETE", consumer)


def test_auto_commit_follows_a_seek_backwards(proxy, topic, group):
    proxy.write(topic, *({"value": number} for number in range(3)))
    first = proxy.consumer(group, topic)
    proxy.read(first, 3)
    seek = {"offsets": [{"topic": topic, "partition": 0, "offset": 1}]}
    proxy.expect_no_content("POST", f"{first}/positions", seek)
    proxy.expect_no_content("DELETE", first)
    second = proxy.consumer(group, topic)
    assert [record["value"] for record in proxy.read(second, 2)] == [1, 2]
    proxy.expect_no_content("DELETE", second)


def test_records_of_an_abandoned_poll_are_returned_again(proxy, topic, group):
    consumer = proxy.consumer(group, **{"consumer.request.timeout.ms": 5_000})
    proxy.expect_no_content("POST", f"{consumer}/assignments", partitions(topic, 1))
    url = urlsplit(consumer)
    with socket.create_connection((url.hostname, url.port), 60) as connection:
        connection.sendall(
            f"GET {url.path}/records HTTP/1.1\r\nhost: {url.netloc}\r\n\r\n".encode()
        )
        proxy.get(f"{consumer}/assignments")
        connection.shutdown(socket.SHUT_WR)
        connection.recv(1)
    proxy.write(topic, {"value": 1})
    records = eventually(lambda: proxy.get(f"{consumer}/records?timeout=100"), "the record arrives")
    assert [record["value"] for record in records] == [1]
    proxy.expect_no_content("DELETE", consumer)


def test_commit_metadata_is_stored_through_every_node(proxy, topic, group):
    consumer = proxy.consumer(group)
    for offset, url in enumerate(proxy.urls):
        entry = {"topic": topic, "partition": 0, "offset": offset, "metadata": url}
        path = f"{urlsplit(consumer).path}/offsets"
        assert proxy.http.post(url + path, json={"offsets": [entry]}).status_code == 200
        stored = proxy.request("GET", path, partitions(topic, 1)).json()
        assert stored == {"offsets": [entry | {"offset": offset + 1}]}
    proxy.expect_no_content("DELETE", consumer)


def test_an_added_partition_is_read_from_its_start(proxy, admin, topic, group):
    proxy.write(topic, {"value": "old"})
    consumer = proxy.consumer(group, topic, **{"auto.offset.reset": "latest"})
    eventually(lambda: proxy.get(f"{consumer}/assignments")["partitions"], "the consumer joins")
    admin.create_partitions([NewPartitions(topic, 2)])[topic].result(60)
    proxy.wait_for_partitions(topic, 2)
    proxy.write(topic, {"value": "new", "partition": 1})
    assert [record["value"] for record in proxy.read(consumer, 1)] == ["new"]
    proxy.expect_no_content("DELETE", consumer)


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_backlog_starves_no_partition(proxy, make_topic, group, replicas):
    topic, backlog = make_topic(partitions=6, replicas=replicas), 200
    proxy.write(topic, *({"value": n, "partition": n % 6} for n in range(6 * backlog)))
    consumer = proxy.consumer(group)
    proxy.expect_no_content("POST", f"{consumer}/assignments", partitions(topic, 6))
    waiting = set(range(6))
    for _ in range(backlog):
        records = proxy.get(f"{consumer}/records?max_bytes=1")
        assert len(records) <= 1, "max_bytes applies across brokers"
        waiting -= {record["partition"] for record in records}
        if not waiting:
            break
    assert not waiting
    proxy.expect_no_content("DELETE", consumer)


def test_out_of_range_partitions_are_reset(proxy, admin, make_topic, group):
    topic = make_topic(partitions=6, replicas=1)
    proxy.write(topic, *({"value": n, "partition": n % 6} for n in range(12)))
    consumer = proxy.consumer(group)
    proxy.expect_no_content("POST", f"{consumer}/assignments", partitions(topic, 6))
    for deletion in admin.delete_records([TopicPartition(topic, n, 1) for n in range(5)]).values():
        deletion.result(60)
    assert sorted(record["value"] for record in proxy.read(consumer, 7)) == list(range(5, 12))
    proxy.expect_no_content("DELETE", consumer)


@pytest.mark.parametrize("name", ["worker", None])
def test_a_recreated_consumer_is_found_through_every_node(proxy, group, name):
    for owner in proxy.urls:
        created = proxy.http.post(f"{owner}/consumers/{group}", json={"name": name})
        name = created.json()["instance_id"]
        path = f"/consumers/{group}/instances/{name}"
        for url in proxy.urls:
            assert proxy.http.get(f"{url}{path}/subscription").status_code == 200
        assert proxy.http.delete(owner + path).status_code == 204


def test_exactly_one_concurrent_creation_succeeds(proxy, group):
    def create(url: str) -> int:
        return proxy.http.post(f"{url}/consumers/{group}", json={"name": "worker"}).status_code

    with ThreadPoolExecutor(6) as pool:
        for _ in range(10):
            assert sorted(pool.map(create, proxy.urls * 2)) == [200] + [409] * 5
            proxy.expect_no_content("DELETE", f"/consumers/{group}/instances/worker")
