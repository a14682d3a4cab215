"""REST v3: the cluster as resources, changed and read back by links alone."""

from __future__ import annotations

import json
import socket
from urllib.parse import urlsplit

import pytest
from records import eventually


@pytest.fixture
def cluster(proxy) -> str:
    """Its address."""
    found = proxy.get("/v3/clusters")
    assert found["kind"] == "KafkaClusterList"
    return str(found["data"][0]["metadata"]["self"])


def test_links_lead_to_what_they_name(proxy, cluster, topic, group):
    """Each link from the cluster on, to three steps from there."""
    proxy.write(topic, {"value": 1})
    consumer = proxy.consumer(group, topic)
    proxy.read(consumer, 1)
    assert proxy.ask("POST", f"{consumer}/offsets").status_code == 200
    known, seen = {cluster}, set()

    def links(node):
        if isinstance(node, dict):
            for key, value in node.items():
                if key in {"related", "self"} and isinstance(value, str):
                    yield value
                else:
                    yield from links(value)
        elif isinstance(node, list):
            for one in node:
                yield from links(one)

    for _ in range(3):
        for url in sorted(known - seen):
            # other tests' topics and groups come and go
            if url == cluster or not {topic, group, "brokers"}.isdisjoint(url.split("/")[6:8]):
                known |= set(links(proxy.get(url)))
            seen.add(url)
    kinds = {url.split("/")[6] for url in seen if len(url.split("/")) > 6}
    assert kinds >= {"topics", "brokers", "consumer-groups", "acls", "broker-configs"}
    proxy.done("DELETE", consumer)


def test_a_topics_life(proxy, cluster, unique):
    name = unique("made")
    body = {
        "topic_name": name,
        "partitions_count": 2,
        "replication_factor": 3,
        "configs": [{"name": "retention.ms", "value": 60000}],
    }
    tried = proxy.ask("POST", f"{cluster}/topics", {**body, "validate_only": True})
    assert (tried.status_code, tried.json()["partitions_count"]) == (200, 2)
    assert proxy.refusal("GET", f"{cluster}/topics/{name}")[0] == 40401
    made = proxy.ask("POST", f"{cluster}/topics", body)
    assert (made.status_code, made.json()["replication_factor"]) == (201, 3)
    at = made.headers["location"]
    eventually(lambda: proxy.ask("GET", at).status_code == 200, "every node knows it")
    assert proxy.refusal("POST", f"{cluster}/topics", body)[0] == 40002
    setting = f"{at}/configs/retention.ms"
    assert proxy.get(setting)["value"] == "60000"
    proxy.done("PUT", setting, {"value": "70000"})
    eventually(lambda: proxy.get(setting)["value"] == "70000", "it is changed")
    changes = [{"name": "retention.ms", "operation": "DELETE"}, {"name": "nonsense", "value": 1}]
    assert proxy.refusal("POST", f"{at}/configs:alter", {"data": changes})[0] == 40002
    assert proxy.get(setting)["value"] == "70000", "all or none"
    proxy.done("POST", f"{at}/configs:alter", {"data": changes[:1]})
    eventually(lambda: proxy.get(setting)["is_default"], "it has its default")
    grown = proxy.ask("PATCH", at, {"partitions_count": 4})
    assert grown.status_code == 200
    eventually(lambda: len(proxy.get(f"{at}/partitions")["data"]) == 4, "it has grown")
    replicas = proxy.get(f"{at}/partitions/3/replicas")["data"]
    assert sorted(one["broker_id"] for one in replicas) == [0, 1, 2]
    proxy.done("DELETE", at)
    eventually(lambda: proxy.ask("GET", at).status_code == 404, "it is gone")


def test_lag(proxy, cluster, topic, group):
    proxy.write(topic, *({"value": number} for number in range(10)))
    consumer = proxy.consumer(group, topic)
    proxy.read(consumer, 10)
    offsets = [{"topic": topic, "partition": 0, "offset": 3}]
    proxy.ask("POST", f"{consumer}/offsets", {"offsets": offsets})
    at = f"{cluster}/consumer-groups/{group}"
    lag = proxy.get(f"{at}/lags")["data"][0]
    assert (lag["current_offset"], lag["log_end_offset"], lag["lag"]) == (4, 10, 6)
    assert proxy.get(f"{at}/lag-summary")["total_lag"] == 6
    member = proxy.get(f"{at}/consumers")["data"][0]
    assert lag["consumer_id"] == member["consumer_id"]
    assigned = proxy.get(member["assignments"]["related"])["data"]
    assert [one["topic_name"] for one in assigned] == [topic]
    assert proxy.get(at)["state"] == "STABLE"
    proxy.done("DELETE", consumer)
    assert proxy.refusal("GET", f"{cluster}/consumer-groups/none")[0] == 40405


def test_rules(proxy, cluster, unique):
    name = unique("rule")
    rule = {
        "resource_type": "topic",
        "resource_name": name,
        "pattern_type": "LITERAL",
        "principal": "User:ann",
        "host": "*",
        "operation": "READ",
        "permission": "ALLOW",
    }
    assert proxy.ask("POST", f"{cluster}/acls", rule).status_code == 201
    found = f"{cluster}/acls?resource_type=TOPIC&resource_name={name}"
    eventually(lambda: len(proxy.get(found)["data"]) == 1, "it is there")
    shown = proxy.get(found)["data"][0]
    assert {key: shown[key] for key in rule} == {**rule, "resource_type": "TOPIC"}
    code, message = proxy.refusal("DELETE", f"{cluster}/acls?resource_name={name}")
    assert (code, "permission" in message) == (422, True)
    every = f"&pattern_type=ANY&operation=ANY&permission=ANY&resource_name={name}"
    gone = proxy.ask("DELETE", f"{cluster}/acls?resource_type=ANY{every}")
    assert [one["resource_name"] for one in gone.json()["data"]] == [name]
    eventually(lambda: proxy.get(found)["data"] == [], "it is gone")


def test_records_are_reported_while_the_connection_stays_open(cluster, topic):
    """Each before the next is sent; the stream ends at what is no JSON."""
    url = urlsplit(f"{cluster}/topics/{topic}/records")
    with socket.create_connection((url.hostname, url.port), 60) as connection:
        head = (
            f"POST {url.path} HTTP/1.1\r\nhost: {url.netloc}\r\ntransfer-encoding: chunked\r\n\r\n"
        )
        connection.sendall(head.encode())
        answer = connection.makefile("rb")

        def send(text: str) -> None:
            connection.sendall(f"{len(text):x}\r\n{text}\r\n".encode())

        def report() -> dict:
            size = int(answer.readline(), 16)
            text = answer.read(size)
            answer.readline()
            return json.loads(text)

        send('{"value":{"type":"STRING","data":"eins"}}')
        assert answer.readline().startswith(b"HTTP/1.1 200")
        while answer.readline().strip():
            pass
        first = report()
        assert (first["error_code"], first["offset"], first["value"]["size"]) == (200, 0, 4)
        send('{"value":{"type":"BINARY","data":"?"}}{"value":{"ty')
        assert report()["error_code"] == 42203
        send('pe":"JSON","data":[1]}, "timestamp":"2026-01-31T12:00:00Z"}')
        third = report()
        assert (third["offset"], third["timestamp"]) == (1, "2026-01-31T12:00:00.000Z")
        send("}")
        assert report()["error_code"] == 400
        assert answer.readline().strip() == b"0"


def test_a_batch_tells_of_each_entry(proxy, cluster, topic):
    entries = [
        {"id": "a", "value": {"type": "STRING", "data": "x"}},
        {"id": "b", "partition_id": 9, "value": {"type": "STRING", "data": "x"}},
    ]
    at = f"{cluster}/topics/{topic}/records:batch"
    told = proxy.ask("POST", at, {"entries": entries})
    assert told.status_code == 207
    assert [one["id"] for one in told.json()["successes"]] == ["a"]
    assert [one["id"] for one in told.json()["failures"]] == ["b"]
    assert proxy.refusal("POST", at, {"entries": entries[:1] * 2})[0] == 40002
    assert proxy.refusal("POST", at, {"entries": []})[0] == 422


def test_another_cluster_is_not_found(proxy, cluster):
    other = f"{cluster.rpartition('/')[0]}/other/topics"
    assert proxy.refusal("GET", other)[0] == 404


def test_lags_and_assignments_link_to_themselves(proxy, cluster, topic, group):
    proxy.write(topic, {"value": 1})
    consumer = proxy.consumer(group, topic)
    proxy.read(consumer, 1)
    assert proxy.ask("POST", f"{consumer}/offsets").status_code == 200
    base = f"{cluster}/consumer-groups/{group}"
    (member,) = proxy.get(f"{base}/consumers")["data"]
    for collection in (f"{base}/lags", member["assignments"]["related"]):
        (item,) = proxy.get(collection)["data"]
        assert item["metadata"]["self"].endswith(f"/{topic}/partitions/0")
        assert proxy.http.get(item["metadata"]["self"]).json() == item
        assert proxy.refusal("GET", f"{collection}/{topic}/partitions/1")[0] == 404
    proxy.done("DELETE", consumer)


def test_configs_of_several_resources(proxy, cluster, topic):
    configs = proxy.get(f"{cluster}/brokers/-/configs")["data"]
    assert len({config["broker_id"] for config in configs}) == 3
    path = f"{cluster}/topics/-/configs:alter"

    def change(name: str, config: str) -> dict:
        return {"topic_name": name, "configs": [{"name": config, "value": "7654321"}]}

    proxy.done("POST", path, {"data": [change(topic, "retention.bytes")], "validate_only": True})
    changes = [change("missing", "retention.ms"), change(topic, "retention.ms")]
    response = proxy.ask("POST", path, {"data": changes})
    assert response.status_code == 207
    assert [failure["topic_name"] for failure in response.json()["failures"]] == ["missing"]

    def altered() -> list[str]:
        configs = proxy.get(f"{cluster}/topics/{topic}/configs")["data"]
        return [config["name"] for config in configs if config["value"] == "7654321"]

    assert eventually(altered, "the change is applied") == ["retention.ms"]


def test_records_are_stored_in_request_order(proxy, cluster, topic):
    path = f"{cluster}/topics/{topic}/records"
    # A schema lookup must not let later records overtake.
    types = [{"type": "AVRO", "schema": '"int"'}, {"type": "JSON"}]
    records = [{"value": {**types[n % 2], "data": n}} for n in range(2_500)]
    body = "".join(map(json.dumps, records)) + "}"
    *reports, last = map(json.loads, proxy.ask("POST", path, content=body).text.splitlines())
    assert last["error_code"] == 400
    entries = [{"id": str(n), **records[n]} for n in range(10)]
    for _ in range(10):
        reports += proxy.ask("POST", f"{path}:batch", {"entries": entries}).json()["successes"]
    assert [report["offset"] for report in reports] == list(range(2_600))


def test_a_trailing_slash_is_ignored(proxy, cluster, topic):
    for path in ("/", "/topics/", f"/topics/{topic}/partitions/", "/v3/clusters/", f"{cluster}/"):
        proxy.get(path)
    assert proxy.write(f"{topic}/", {"value": 1})["offsets"][0]["offset"] == 0
    record = {"value": {"type": "JSON", "data": 2}}
    assert proxy.ask("POST", f"{cluster}/topics/{topic}/records/", record).json()["offset"] == 1
