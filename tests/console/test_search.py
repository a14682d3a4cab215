"""Record search by substring and by filter expression."""

from __future__ import annotations

import io
import json
import re

import avro.schema
import httpx
import pytest
from avro.io import BinaryEncoder, DatumWriter
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from playwright.sync_api import expect

from support.nodes.devcluster import DevCluster

RECORDS, PARTITIONS = 1_000_000, 12
ORDER = """{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "long"}, {"name": "total", "type": "double"}]}"""


def search(page, text: str) -> None:
    page.get_by_label(re.compile("Filter")).fill(text)
    page.get_by_role("button", name="Search", exact=True).click()
    page.wait_for_load_state()


@pytest.fixture(scope="module")
def large_topic(bootstrap, admin) -> str:
    topic = "console-many"
    admin.create_topics([NewTopic(topic, PARTITIONS, 1)])[topic].result(60)
    producer = Producer({"bootstrap.servers": bootstrap, "queue.buffering.max.messages": 2_000_000})
    for number in range(RECORDS):
        producer.produce(topic, f'{{"n": {number}}}', f"c-{number}", number % PARTITIONS)
    assert producer.flush(120) == 0
    return topic


def test_search_finds_one_record_among_a_million(page, browser, large_topic, dev_cluster):
    page.goto(f"/topics/{large_topic}?start=oldest")
    search(page, 'key = "c-700001"')
    # The search continues automatically.
    expect(page.get_by_role("region", name="Records")).to_contain_text(
        '"n":700001', timeout=300_000
    )
    # The same URL works on another node and without JavaScript.
    base = dev_cluster.info["nodes"][1]["console"]
    with browser.new_context(base_url=base, java_script_enabled=False) as context:
        other = context.new_page()
        other.goto(page.url.partition(page.url.split("/")[2])[2])
        for _ in range(150):
            if "c-700001" in other.inner_text("#rows"):
                break
            other.get_by_role("link", name="Continue search").click()
            other.wait_for_load_state()
        expect(other.locator("#rows table")).to_contain_text("c-700001")


def test_the_newest_records_of_many_partitions_come_first(page, make_topic, bootstrap):
    topic = make_topic(partitions=60, retention_ms="-1")
    producer = Producer({"bootstrap.servers": bootstrap})
    for number in range(120):
        timestamp = 1_700_000_000_000 + number
        producer.produce(topic, f"v{number}", partition=number % 60, timestamp=timestamp)
    assert producer.flush(60) == 0
    page.goto(f"/topics/{topic}")
    seen = []
    for _ in range(3):
        seen += page.locator("#rows td:nth-child(4)").all_inner_texts()
        if (older := page.get_by_role("link", name="Older →")).count():
            older.click()
            page.wait_for_load_state()
    assert seen == [f"v{number}" for number in reversed(range(120))]


@pytest.mark.parametrize(
    ("query", "offsets"),
    [
        ("value.total > 100 and not value.test", ["2"]),
        ("value.id = 9223372036854775807", ["0"]),
        ("header.trace ~ '^7f' or value.tags contains red", ["0", "1"]),
        ("red shoes", ["1"]),
        ("size > 1kB", []),
        ("header.a = 1 and header.a = 3", ["4", "5"]),
        (f"value.big = {10**29 + 1}", ["5"]),
        (f"value.big > {10**29}", ["5"]),
        (f"value.huge[0] < {-(10**49)}", ["5"]),
        (f"value.huge contains {-(10**49)}", ["4"]),
    ],
)
def test_filter_selects_matching_records(page, orders, query, offsets):
    page.goto(f"/topics/{orders}?start=oldest")
    search(page, query)
    links = page.locator("#rows tbody tr td:nth-child(2)")
    expect(links).to_have_count(len(offsets))
    assert [text.split(" · ")[1] for text in links.all_inner_texts()] == offsets


@pytest.fixture(scope="module")
def orders(bootstrap, admin) -> str:
    topic = "console-orders"
    admin.create_topics([NewTopic(topic, 1, 1)])[topic].result(60)
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.produce(topic, json.dumps({"id": 2**63 - 1, "total": 5}), headers={"trace": "7f03"})
    producer.produce(topic, json.dumps({"id": 2**63 - 2, "tags": ["red"], "name": "red shoes"}))
    producer.produce(topic, json.dumps({"id": 1, "total": 100.5, "test": False}))
    producer.produce(topic, json.dumps({"id": 1, "total": 200, "test": True}))
    for digit in (0, 1):
        value = json.dumps({"big": 10**29 + digit, "huge": [-(10**49) - digit]})
        producer.produce(topic, value, headers=[("a", "1"), ("a", "3")])
    assert producer.flush(60) == 0
    return topic


def test_syntax_error_reports_its_position(page, orders):
    page.goto(f"/topics/{orders}")
    search(page, "value.total >> 5")
    expect(page.get_by_role("alert")).to_contain_text("at character 14: expected a value")


def test_filter_matches_avro_fields(page, make_topic, dev_cluster, bootstrap):
    topic = make_topic()
    registry = dev_cluster.info["nodes"][0]["registry"]
    subject = {"schema": ORDER}
    response = httpx.post(f"{registry}/subjects/{topic}-value/versions", json=subject, timeout=60)
    prefix = b"\0" + response.raise_for_status().json()["id"].to_bytes(4)
    schema = avro.schema.parse(ORDER)
    producer = Producer({"bootstrap.servers": bootstrap})
    for number in range(300):
        encoded = io.BytesIO()
        order = {"id": number, "total": number / 2}
        DatumWriter(schema).write(order, BinaryEncoder(encoded))
        producer.produce(topic, prefix + encoded.getvalue(), partition=0)
    assert producer.flush(60) == 0
    page.goto(f"/topics/{topic}?start=oldest")
    search(page, "value.id = 299 or value.total < 1")
    rows = page.locator("#rows tbody tr")
    expect(rows).to_have_count(3)
    expect(rows.last).to_contain_text('"id":299')


def test_masks_apply_to_pages_downloads_and_search(tmp_path, browser):
    masks = 'headrace.console.masks={"pay*": [value.card, header.token]}'
    cluster = DevCluster.up(tmp_path, 1, masks)
    try:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.create_topics([NewTopic("payments", 1, 1)])["payments"].result(60)
        producer = Producer({"bootstrap.servers": cluster.bootstrap})
        value = json.dumps({"card": "8155", "total": 1.50})
        producer.produce("payments", value, "k", headers={"token": "s3cret"})
        assert producer.flush(60) == 0
        with browser.new_context(base_url=cluster.info["nodes"][0]["console"]) as context:
            page = context.new_page()
            for path in ("", "/records/0/0", "/export?start=oldest"):
                text = context.request.get(f"/topics/payments{path}").text()
                assert "•••" in text
                assert "8155" not in text
                assert "s3cret" not in text
            page.goto("/topics/payments")
            search(page, "8155")
            expect(page.locator("#rows")).to_contain_text("No matching records")
            assert context.request.get("/topics/payments/produce?again=0-0").status == 403
    finally:
        cluster.down()
