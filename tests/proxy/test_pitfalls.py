"""Problems that users have reported with other Kafka HTTP proxies."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer

from support.clients.proxyclient import media
from support.clients.records import eventually

UNION = (
    '{"type":"record","name":"U","fields":[{"name":"a","type":["null","string"]},'
    '{"name":"b","type":"bytes"}]}'
)


def test_a_consumer_is_reached_through_every_node(proxy, topic, group):
    """Behind a load balancer, other proxies respond with 40403."""
    proxy.write(topic, {"value": 1})
    generated = proxy.consumer(group, topic)
    assert [record["value"] for record in proxy.read(generated, 1)] == [1]
    for url in proxy.urls:
        response = proxy.http.get(f"{url}/{generated.split('/', 3)[3]}/subscription")
        assert response.json() == {"topics": [topic]}
    named = proxy.consumer(group, topic, name="mine")
    for _ in proxy.urls:
        assert proxy.get(f"{named}/subscription") == {"topics": [topic]}
        assert proxy.expect_error("POST", f"/consumers/{group}", {"name": "mine"})[0] == 40902
    for consumer in (generated, named):
        proxy.expect_no_content("DELETE", consumer)


def test_first_poll_returns_records(proxy, topic, group):
    """The first poll waits for the group's assignment."""
    proxy.write(topic, {"value": "there"})
    consumer = proxy.consumer(group, topic, **{"consumer.request.timeout.ms": "30000"})
    first = proxy.get(f"{consumer}/records", headers={"accept": media("json")})
    assert [record["value"] for record in first] == ["there"]


def test_the_second_consumer_of_a_group_gets_its_share(proxy, make_topic, group):
    """The rebalance completes although the first consumer does not poll."""
    topic = make_topic(partitions=4)
    first = proxy.consumer(group, topic)
    eventually(lambda: len(proxy.get(f"{first}/assignments")["partitions"]) == 4, "one owner")
    second = proxy.consumer(group, topic)
    eventually(
        lambda: (
            [
                len(proxy.get(f"{consumer}/assignments")["partitions"])
                for consumer in (first, second)
            ]
            == [2, 2]
        ),
        "each consumer has two partitions",
    )
    proxy.expect_no_content("DELETE", first)
    eventually(lambda: len(proxy.get(f"{second}/assignments")["partitions"]) == 4, "rebalanced")


def test_new_consumer_has_no_subscription(proxy, group):
    consumer = proxy.consumer(group)
    assert proxy.get(f"{consumer}/subscription") == {"topics": []}
    code, message = proxy.expect_error("GET", f"{consumer}/records")
    assert (code, "subscribed" in message) == (40903, True)


def test_unreadable_record_is_reported_and_can_be_skipped(dev_cluster, proxy, topic, group):
    producer = Producer({"bootstrap.servers": dev_cluster.bootstrap})
    for value in (b"1", b"{no json", b"3"):
        producer.produce(topic, value)
    producer.flush()
    consumer = proxy.consumer(group, topic)
    assert [record["value"] for record in proxy.read(consumer, 1)] == [1]
    for _ in range(2):
        code, message = proxy.expect_error("GET", f"{consumer}/records")
        assert code == 40801
        assert f"{topic}-0, offset 1" in message
    next_position = {"topic": topic, "partition": 0, "offset": 2}
    proxy.expect_no_content("POST", f"{consumer}/positions", {"offsets": [next_position]})
    assert [record["value"] for record in proxy.read(consumer, 1)] == [3]


def test_concurrent_single_record_requests_get_distinct_offsets(proxy, topic):
    with ThreadPoolExecutor(32) as clients:
        responses = list(clients.map(lambda n: proxy.write(topic, {"value": n}), range(1_000)))
    assert {response["offsets"][0]["offset"] for response in responses} == set(range(1_000))


def test_deleted_consumer_leaves_its_group(proxy, topic, group):
    consumer = proxy.consumer(group, topic)
    eventually(lambda: proxy.get(f"{consumer}/assignments")["partitions"], "the consumer joins")
    proxy.expect_no_content("DELETE", consumer)
    assert proxy.expect_error("GET", f"{consumer}/records")[0] == 40403
    cluster = proxy.get("/v3/clusters")["data"][0]["metadata"]["self"]
    assert proxy.get(f"{cluster}/consumer-groups/{group}/consumers")["data"] == []


@pytest.mark.parametrize(
    ("body", "named"),
    [
        ({"fetch.min.bytes": "many"}, "fetch.min.bytes"),
        ({"auto.commit.enable": "perhaps"}, "auto.commit.enable"),
        ({"auto.offset.reset": "oldest"}, "auto.offset.reset"),
        ({"format": "xml"}, "format"),
        ({"formt": "json"}, "formt"),
    ],
)
def test_validation_error_names_the_field(proxy, group, body, named):
    code, message = proxy.expect_error("POST", f"/consumers/{group}", body)
    assert code == 42204
    assert named in message
    code, message = proxy.expect_error(
        "GET", f"/consumers/{group}/instances/x/records?timeout=soon"
    )
    assert code == 422
    assert "timeout" in message


def test_numbers_and_booleans_are_accepted_as_strings(proxy, group):
    """Confluent's examples send them as strings."""
    body = {"format": "JSON", "auto.offset.reset": "EARLIEST", "auto.commit.enable": "false"}
    assert proxy.consumer(group, **body, **{"fetch.min.bytes": "1"})


def test_unambiguous_avro_union_needs_no_tag(proxy, topic):
    """Bytes use ISO-8859-1, as in Avro's JSON encoding."""
    values = [{"a": "x", "b": "\u00ff\u0000"}, {"a": {"string": "x"}, "b": "\u00ff\u0000"}]
    records = [{"value": value} for value in values]
    response = proxy.write(topic, *records, form="avro", value_schema=UNION)
    assert [entry["error_code"] for entry in response["offsets"]] == [None, None]
    path = f"/topics/{topic}/partitions/0/records?offset=1&timeout=30000"
    fetched = proxy.get(path, headers={"accept": media("avro")})
    assert [record["value"] for record in fetched] == values[1:]


def test_new_consumer_resumes_from_the_committed_offset(proxy, topic, group):
    proxy.write(topic, *({"value": number} for number in range(10)))
    first = proxy.consumer(group, topic, **{"auto.commit.enable": "false"})
    assert len(proxy.read(first, 10)) == 10
    offsets = [{"topic": topic, "partition": 0, "offset": 3}]
    assert proxy.request("POST", f"{first}/offsets", {"offsets": offsets}).status_code == 200
    proxy.expect_no_content("DELETE", first)
    second = proxy.consumer(group, topic)
    assert [record["value"] for record in proxy.read(second, 6)] == [4, 5, 6, 7, 8, 9]


def test_produce_does_not_create_topics(proxy):
    code, message = proxy.expect_error("POST", "/topics/tpyo", {"records": [{"value": "QQ=="}]})
    assert (code, "tpyo" in message) == (40401, True)
    assert "tpyo" not in proxy.get("/topics")


def test_record_larger_than_max_bytes_is_returned(proxy, topic, group):
    """As in a Kafka fetch, it is returned alone. Other proxies return empty lists forever."""
    proxy.write(topic, {"value": "x" * 50_000}, {"value": 2})
    consumer = proxy.consumer(group, topic, **{"consumer.request.timeout.ms": "30000"})
    path, accept = f"{consumer}/records?max_bytes=1000", {"accept": media("json")}
    assert [len(record["value"]) for record in proxy.get(path, headers=accept)] == [50_000]
    assert [record["value"] for record in proxy.get(path, headers=accept)] == [2]


def test_commit_without_a_body_covers_only_returned_records(proxy, topic, group):
    proxy.write(topic, *({"value": "x" * 1_000} for _ in range(10)))
    consumer = proxy.consumer(group, topic, **{"auto.commit.enable": "false"})
    assert proxy.request("POST", f"{consumer}/offsets").status_code == 200, "nothing was read yet"
    records = proxy.get(f"{consumer}/records?max_bytes=3500", headers={"accept": media("json")})
    while not records:
        records = proxy.get(f"{consumer}/records?max_bytes=3500", headers={"accept": media("json")})
    assert len(records) < 10
    assert proxy.request("POST", f"{consumer}/offsets").status_code == 200
    request = {"partitions": [{"topic": topic, "partition": 0}]}
    committed = proxy.get(f"{consumer}/offsets", json=request)["offsets"]
    assert [entry["offset"] for entry in committed] == [len(records)]


def test_poll_returns_as_soon_as_a_record_arrives(proxy, topic, group):
    consumer = proxy.consumer(group, topic, **{"consumer.request.timeout.ms": "30000"})
    eventually(lambda: proxy.get(f"{consumer}/assignments")["partitions"], "the consumer joins")
    with ThreadPoolExecutor(1) as reader:
        # The HTTP timeout is shorter than the consumer's, so a full wait would fail.
        options = {"headers": {"accept": media("json")}, "timeout": 20}
        poll = reader.submit(proxy.get, f"{consumer}/records", **options)
        proxy.write(topic, {"value": 1})
        assert [record["value"] for record in poll.result()] == [1]
