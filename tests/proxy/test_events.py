"""Server-sent events resume without gaps or duplicates."""

from __future__ import annotations

import json
from itertools import islice
from typing import TYPE_CHECKING, Any

import httpx
from confluent_kafka import Producer
from confluent_kafka.admin import NewPartitions

if TYPE_CHECKING:
    from collections.abc import Iterator


def events(url: str, **options: Any) -> Iterator[dict[str, str]]:
    """Yield the fields of each event. Closing the generator disconnects."""
    with httpx.stream("GET", url, timeout=60, **options) as response:
        assert response.status_code == 200, response.read()
        assert response.headers["content-type"].startswith("text/event-stream")
        fields: dict[str, str] = {}
        for line in response.iter_lines():
            if line:
                name, _, value = line.partition(":")
                fields[name] = value.removeprefix(" ")
            elif "data" in fields:
                yield fields
                fields = {}


def test_stream_resumes_exactly_on_another_node(proxy, make_topic):
    topic = make_topic(partitions=3)
    proxy.write(topic, *({"value": n, "partition": n % 3} for n in range(300)))
    seen, last, urls = [], "", proxy.urls * 10
    while len(seen) < 300:
        headers = {"last-event-id": last} if last else {}
        stream = events(f"{urls.pop()}/events?topic={topic}&from=earliest", headers=headers)
        for event in stream:
            seen.append(json.loads(event["data"])["value"])
            last = event["id"]
            if len(seen) % 37 == 0 or len(seen) == 300:
                stream.close()
    assert sorted(seen) == list(range(300))
    for partition in range(3):
        values = [value for value in seen if value % 3 == partition]
        assert values == sorted(values)


def test_multi_topic_stream_reports_invalid_json_and_continues(dev_cluster, proxy, make_topic):
    topics = [make_topic(retention_ms="-1") for _ in range(2)]
    producer = Producer({"bootstrap.servers": dev_cluster.bootstrap})
    producer.produce(topics[0], b"{", timestamp=1_000)
    producer.produce(topics[0], b"2", timestamp=2_000)
    producer.produce(topics[1], b"3", timestamp=3_000)
    producer.flush()
    query = "&".join(f"topic={topic}" for topic in topics)
    stream = events(f"{proxy.urls[0]}/events?{query}&from=earliest")
    received = [next(stream) for _ in range(3)]
    unreadable = next(event for event in received if event.get("event") == "unreadable")
    assert json.loads(unreadable["data"])["offset"] == 0
    values = [json.loads(event["data"]).get("value") for event in received]
    assert sorted(value for value in values if value) == [2, 3]
    stream.close()
    stream = events(f"{proxy.urls[0]}/events?{query}&from=1500&format=binary")
    assert {json.loads(next(stream)["data"])["value"] for _ in range(2)} == {"Mg==", "Mw=="}
    stream.close()


def test_topic_deletion_ends_the_stream_with_an_error_event(proxy, make_topic, admin):
    topic = make_topic()
    proxy.write(topic, {"value": 1})
    stream = events(f"{proxy.urls[0]}/events?topic={topic}&from=earliest")
    assert json.loads(next(stream)["data"])["value"] == 1
    admin.delete_topics([topic])[topic].result(60)
    last = next(stream)
    assert last["event"] == "error"
    assert json.loads(last["data"])["error_code"] == 40401
    assert next(stream, None) is None


def test_invalid_parameters_are_rejected(proxy, topic):
    assert proxy.expect_error("GET", "/events")[0] == 422
    assert proxy.expect_error("GET", "/events?topic=none")[0] == 40401
    assert proxy.expect_error("GET", f"/events?topic={topic}&from=yesterday")[0] == 422
    headers = {"last-event-id": "7"}
    assert proxy.expect_error("GET", f"/events?topic={topic}", headers=headers)[0] == 40002


def test_streams_read_added_partitions_and_end_with_their_topic(dev_cluster, proxy, admin, topic):
    urls = [
        f"{proxy.urls[0]}/events?topic={topic}",
        f"{dev_cluster.node(0)['console']}/topics/{topic}/follow",
    ]
    with proxy.http.stream("GET", urls[0]) as first, proxy.http.stream("GET", urls[1]) as second:
        streams = [islice(response.iter_lines(), 200) for response in (first, second)]
        for lines in streams:
            assert next(lines).startswith("retry:")
        admin.create_partitions([NewPartitions(topic, 2)])[topic].result(60)
        proxy.wait_for_partitions(topic, 2)
        proxy.write(topic, {"value": 1, "partition": 1})
        for lines in streams:
            record = json.loads(next(line[5:] for line in lines if line.startswith("data:")))
            assert (record["partition"], record["offset"]) == (1, 0)
        admin.delete_topics([topic])[topic].result(60)
        assert "event: error" in list(streams[0])
        assert "event: ended" in list(streams[1])


def test_a_wide_stream_resumes_from_plain_and_compact_ids(proxy, make_topic):
    # Long names make the ids long without hundreds of partitions.
    topics = [make_topic(partitions=2, replicas=1) for _ in range(8)]
    for topic in topics:
        proxy.write(topic, *({"value": n, "partition": n % 2} for n in range(6)))
    last_id = ";".join(f"{topic}:0=1,1=1" for topic in topics)
    received = []
    for url, count in zip(proxy.urls * 2, (1, 4, 3, 7, 8, 9), strict=True):
        stream = events(
            f"{url}/events", params={"topic": topics}, headers={"last-event-id": last_id}
        )
        for event in islice(stream, count):
            record, last_id = json.loads(event["data"]), event["id"]
            received.append((record["topic"], record["value"]))
            assert last_id.startswith("~")
        stream.close()
    assert sorted(received) == sorted((topic, n) for topic in topics for n in range(2, 6))
