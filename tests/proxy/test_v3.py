"""REST v3: resources, links and streaming produce."""

from __future__ import annotations

import json
import socket
from urllib.parse import urlsplit

import pytest

from support.clients.records import eventually


@pytest.fixture
def cluster(proxy) -> str:
    """Return the cluster's URL."""
    clusters = proxy.get("/v3/clusters")
    assert clusters["kind"] == "KafkaClusterList"
    return str(clusters["data"][0]["metadata"]["self"])


def test_all_links_resolve(proxy, cluster, topic, group):
    """Follow links up to three levels from the cluster resource."""
    proxy.write(topic, {"value": 1})
    consumer = proxy.consumer(group, topic)
    proxy.read(consumer, 1)
    assert proxy.request("POST", f"{consumer}/offsets").status_code == 200
    discovered, visited = {cluster}, set()

    def links(node):
        if isinstance(node, dict):
            for key, value in node.items():
                if key in {"related", "self"} and isinstance(value, str):
                    yield value
                else:
                    yield from links(value)
        elif isinstance(node, list):
            for child in node:
                yield from links(child)

    for _ in range(3):
        for url in sorted(discovered - visited):
            # Other tests create and delete their topics and groups concurrently.
            if url == cluster or not {topic, group, "brokers"}.isdisjoint(url.split("/")[6:8]):
                discovered |= set(links(proxy.get(url)))
            visited.add(url)
    kinds = {url.split("/")[6] for url in visited if len(url.split("/")) > 6}
    assert kinds >= {"topics", "brokers", "consumer-groups", "acls", "broker-configs"}
    proxy.expect_no_content("DELETE", consumer)


def test_topic_lifecycle(proxy, cluster, unique):
    name = unique("created")
    body = {
        "topic_name": name,
        "partitions_count": 2,
        "replication_factor": 3,
        "configs": [{"name": "retention.ms", "value": 60000}],
    }
    validated = proxy.request("POST", f"{cluster}/topics", {**body, "validate_only": True})
    assert (validated.status_code, validated.json()["partitions_count"]) == (200, 2)
    assert proxy.expect_error("GET", f"{cluster}/topics/{name}")[0] == 40401
    created = proxy.request("POST", f"{cluster}/topics", body)
    assert (created.status_code, created.json()["replication_factor"]) == (201, 3)
    url = created.headers["location"]
    proxy.wait_for_all_nodes(
        lambda: proxy.request("GET", url).status_code == 200, "the topic exists"
    )
    assert proxy.expect_error("POST", f"{cluster}/topics", body)[0] == 40002
    config_url = f"{url}/configs/retention.ms"
    assert proxy.get(config_url)["value"] == "60000"
    proxy.expect_no_content("PUT", config_url, {"value": "70000"})
    proxy.wait_for_all_nodes(
        lambda: proxy.get(config_url)["value"] == "70000", "the config is updated"
    )
    changes = [{"name": "retention.ms", "operation": "DELETE"}, {"name": "nonsense", "value": 1}]
    assert proxy.expect_error("POST", f"{url}/configs:alter", {"data": changes})[0] == 40002
    assert proxy.get(config_url)["value"] == "70000", "the alteration is atomic"
    proxy.expect_no_content("POST", f"{url}/configs:alter", {"data": changes[:1]})
    proxy.wait_for_all_nodes(lambda: proxy.get(config_url)["is_default"], "the config is reset")
    grown = proxy.request("PATCH", url, {"partitions_count": 4})
    assert grown.status_code == 200
    proxy.wait_for_all_nodes(
        lambda: len(proxy.get(f"{url}/partitions")["data"]) == 4, "partitions are added"
    )
    replicas = proxy.get(f"{url}/partitions/3/replicas")["data"]
    assert sorted(replica["broker_id"] for replica in replicas) == [0, 1, 2]
    proxy.expect_no_content("DELETE", url)
    proxy.wait_for_all_nodes(
        lambda: proxy.request("GET", url).status_code == 404, "the deletion is visible"
    )


def test_lag(proxy, cluster, topic, group):
    proxy.write(topic, *({"value": number} for number in range(10)))
    consumer = proxy.consumer(group, topic)
    proxy.read(consumer, 10)
    offsets = [{"topic": topic, "partition": 0, "offset": 3}]
    proxy.request("POST", f"{consumer}/offsets", {"offsets": offsets})
    url = f"{cluster}/consumer-groups/{group}"
    lag = proxy.get(f"{url}/lags")["data"][0]
    assert (lag["current_offset"], lag["log_end_offset"], lag["lag"]) == (4, 10, 6)
    assert proxy.get(f"{url}/lag-summary")["total_lag"] == 6
    member = proxy.get(f"{url}/consumers")["data"][0]
    assert lag["consumer_id"] == member["consumer_id"]
    assigned = proxy.get(member["assignments"]["related"])["data"]
    assert [entry["topic_name"] for entry in assigned] == [topic]
    assert proxy.get(url)["state"] == "STABLE"
    proxy.expect_no_content("DELETE", consumer)
    assert proxy.expect_error("GET", f"{cluster}/consumer-groups/none")[0] == 40405


def test_acl_lifecycle(proxy, cluster, unique):
    name = unique("rule")
    acl = {
        "resource_type": "topic",
        "resource_name": name,
        "pattern_type": "LITERAL",
        "principal": "User:ann",
        "host": "*",
        "operation": "READ",
        "permission": "ALLOW",
    }
    assert proxy.request("POST", f"{cluster}/acls", acl).status_code == 201
    search_url = f"{cluster}/acls?resource_type=TOPIC&resource_name={name}"
    proxy.wait_for_all_nodes(lambda: len(proxy.get(search_url)["data"]) == 1, "the ACL exists")
    listed = proxy.get(search_url)["data"][0]
    assert {key: listed[key] for key in acl} == {**acl, "resource_type": "TOPIC"}
    code, message = proxy.expect_error("DELETE", f"{cluster}/acls?resource_name={name}")
    assert (code, "permission" in message) == (422, True)
    filters = f"&pattern_type=ANY&operation=ANY&permission=ANY&resource_name={name}"
    deleted = proxy.request("DELETE", f"{cluster}/acls?resource_type=ANY{filters}")
    assert [entry["resource_name"] for entry in deleted.json()["data"]] == [name]
    proxy.wait_for_all_nodes(lambda: proxy.get(search_url)["data"] == [], "the deletion is visible")


def test_records_are_reported_while_the_connection_stays_open(cluster, topic):
    """Each report arrives before the next record is sent. Malformed JSON ends the stream."""
    url = urlsplit(f"{cluster}/topics/{topic}/records")
    with socket.create_connection((url.hostname, url.port), 60) as connection:
        head = (
            f"POST {url.path} HTTP/1.1\r\nhost: {url.netloc}\r\ntransfer-encoding: chunked\r\n\r\n"
        )
        connection.sendall(head.encode())
        response = connection.makefile("rb")

        def send(text: str) -> None:
            connection.sendall(f"{len(text):x}\r\n{text}\r\n".encode())

        def report() -> dict:
            size = int(response.readline(), 16)
            text = response.read(size)
            response.readline()
            return json.loads(text)

        send('{"value":{"type":"STRING","data":"text"}}')
        assert response.readline().startswith(b"HTTP/1.1 200")
        while response.readline().strip():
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
        assert response.readline().strip() == b"0"


def test_batch_reports_each_entry(proxy, cluster, topic):
    entries = [
        {"id": "a", "value": {"type": "STRING", "data": "x"}},
        {"id": "b", "partition_id": 9, "value": {"type": "STRING", "data": "x"}},
    ]
    url = f"{cluster}/topics/{topic}/records:batch"
    response = proxy.request("POST", url, {"entries": entries})
    assert response.status_code == 207
    assert [entry["id"] for entry in response.json()["successes"]] == ["a"]
    assert [entry["id"] for entry in response.json()["failures"]] == ["b"]
    assert proxy.expect_error("POST", url, {"entries": entries[:1] * 2})[0] == 40002
    assert proxy.expect_error("POST", url, {"entries": []})[0] == 422


def test_another_cluster_is_not_found(proxy, cluster):
    other = f"{cluster.rpartition('/')[0]}/other/topics"
    assert proxy.expect_error("GET", other)[0] == 404


def test_lags_and_assignments_link_to_themselves(proxy, cluster, topic, group):
    proxy.write(topic, {"value": 1})
    consumer = proxy.consumer(group, topic)
    proxy.read(consumer, 1)
    assert proxy.request("POST", f"{consumer}/offsets").status_code == 200
    base = f"{cluster}/consumer-groups/{group}"
    (member,) = proxy.get(f"{base}/consumers")["data"]
    for collection in (f"{base}/lags", member["assignments"]["related"]):
        (item,) = proxy.get(collection)["data"]
        assert item["metadata"]["self"].endswith(f"/{topic}/partitions/0")
        assert proxy.http.get(item["metadata"]["self"]).json() == item
        assert proxy.expect_error("GET", f"{collection}/{topic}/partitions/1")[0] == 404
    proxy.expect_no_content("DELETE", consumer)


def test_configs_of_several_resources(proxy, cluster, topic):
    configs = proxy.get(f"{cluster}/brokers/-/configs")["data"]
    assert len({config["broker_id"] for config in configs}) == 3
    path = f"{cluster}/topics/-/configs:alter"

    def change(name: str, config: str) -> dict:
        return {"topic_name": name, "configs": [{"name": config, "value": "7654321"}]}

    proxy.expect_no_content(
        "POST", path, {"data": [change(topic, "retention.bytes")], "validate_only": True}
    )
    changes = [change("missing", "retention.ms"), change(topic, "retention.ms")]
    response = proxy.request("POST", path, {"data": changes})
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
    *reports, last = map(json.loads, proxy.request("POST", path, content=body).text.splitlines())
    assert last["error_code"] == 400
    entries = [{"id": str(n), **records[n]} for n in range(10)]
    for _ in range(10):
        reports += proxy.request("POST", f"{path}:batch", {"entries": entries}).json()["successes"]
    assert [report["offset"] for report in reports] == list(range(2_600))


def test_a_trailing_slash_is_ignored(proxy, cluster, topic):
    for path in ("/", "/topics/", f"/topics/{topic}/partitions/", "/v3/clusters/", f"{cluster}/"):
        proxy.get(path)
    assert proxy.write(f"{topic}/", {"value": 1})["offsets"][0]["offset"] == 0
    record = {"value": {"type": "JSON", "data": 2}}
    assert proxy.request("POST", f"{cluster}/topics/{topic}/records/", record).json()["offset"] == 1
