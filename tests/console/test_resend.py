"""Resending, redriving and exporting records."""

import json

import httpx
import pytest
from confluent_kafka import Producer
from playwright.sync_api import expect

from support.clients.readback import read_back
from support.nodes.devcluster import headrace

PROTO = 'syntax = "proto3"; message Money { int64 cents = 1; } message Order { int64 id = 1; }'
PRICE = {"type": "bytes", "logicalType": "decimal", "precision": 18, "scale": 2}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "price", "type": PRICE}]}


@pytest.fixture
def register(dev_cluster):
    def prefix_of(subject, schema, kind="AVRO"):
        url = f"{dev_cluster.info['nodes'][0]['registry']}/subjects/{subject}/versions"
        response = httpx.post(url, json={"schema": schema, "schemaType": kind}, timeout=60)
        return b"\0" + response.raise_for_status().json()["id"].to_bytes(4)

    return prefix_of


def write(bootstrap, topic, messages):
    producer = Producer({"bootstrap.servers": bootstrap})
    for message in messages:
        producer.produce(topic, **message)
    assert producer.flush(60) == 0


def read(bootstrap, topic):
    return [
        (partition, message.key(), message.value(), message.headers())
        for partition, records in sorted(read_back(bootstrap, topic).items())
        for message in records.values()
    ]


def submit(page, outcome="Record produced.", **fields):
    for name, text in fields.items():
        page.locator(f"[name={name}]").fill(text)
    page.get_by_role("button", name="Produce record").click()
    expect(page.locator("main")).to_contain_text(outcome)


def test_keys_stay_where_the_topic_has_them(page, make_topic, bootstrap):
    topic, custom = make_topic(partitions=6), make_topic(partitions=6)
    write(bootstrap, topic, [{"key": f"k{n}", "value": "old"} for n in range(20)])
    homes = {record[:2] for record in read(bootstrap, topic)}
    for number in range(3):
        page.goto(f"/topics/{topic}/produce")
        submit(page, key=f"k{number}", value="new")
    # A resend with another key goes to that key's partition.
    page.get_by_role("link", name="Edit and resend").click()
    submit(page, key="k9")
    assert {record[:2] for record in read(bootstrap, topic)} == homes
    write(bootstrap, custom, [{"key": f"k{n}", "value": "old", "partition": 5} for n in range(9)])
    page.goto(f"/topics/{custom}/produce?again=5-0")
    submit(page, value="new")
    assert {record[0] for record in read(bootstrap, custom)} == {5}
    page.goto(f"/topics/{custom}/produce")
    submit(page, "assumed", key="k", value="new")


def test_form_offers_any_subject_and_message(page, violations, make_topic, bootstrap, register):
    topic, other = make_topic(), make_topic()
    avro = register(f"{topic}-Order", json.dumps(ORDER))
    proto = register(f"any-{other}", PROTO, "PROTOBUF")
    page.goto(f"/topics/{topic}/produce")
    submit(page, "expected a number", value='{"price": "n/a"}')
    submit(page, value='{"price": "19.99"}')
    assert read(bootstrap, topic)[0][2] == avro + b"\4\x07\xcf"
    page.goto(f"/topics/{other}/produce")
    page.get_by_text("More schema options").last.click()
    assert not violations()
    submit(page, "Money, Order", value='{"id": 7}', value_subject=f"any-{other}", value_message="x")
    submit(page, value_message="Order")
    page.get_by_role("link", name="Edit and resend").click()
    submit(page)
    page.goto(f"/topics/{other}/produce")
    submit(page, value='{"id": 7}')
    assert [record[2] for record in read(bootstrap, other)] == [proto + b"\2\2\x08\7"] * 3


def test_dead_letters_are_redriven(page, violations, make_topic, bootstrap):
    source, queue = make_topic(partitions=2), make_topic()
    write(bootstrap, source, [{"key": "k", "value": "v", "partition": 1, "headers": {"h": "1"}}])

    def letter(offset):
        origin = {"topic": source, "partition": "1", "offset": str(offset), "message": "<b>no</b>"}
        return {"headers": {f"__dlq.errors.{name}": value for name, value in origin.items()}}

    write(bootstrap, queue, [letter(0), letter(50), letter(0), {"value": "other"}])
    page.goto(f"/topics/{queue}")
    page.get_by_role("link", name="Redrive 3 dead letters").click()
    expect(page.locator("main")).to_contain_text("Skip: the source no longer has the record")
    expect(page.locator("main")).to_contain_text("Skip: another dead letter stands for the same")
    expect(page.locator("main")).to_contain_text("<b>no</b>")
    assert not violations()
    page.get_by_role("button", name="Redrive 1 record").click()
    expect(page.locator("main")).to_contain_text("Sent 1 record back, and skipped 2.")
    page.goto(f"/topics/{queue}/records/0/0")
    page.get_by_role("link", name=f"Redrive to {source}").click()
    page.get_by_role("link", name="edit first").click()
    submit(page, value="fixed")
    assert read(bootstrap, source) == [(1, b"k", v, [("h", b"1")]) for v in (b"v", b"v", b"fixed")]


def test_search_results_are_exported_as_the_cli_does(page, make_topic, dev_cluster, register):
    topic, bootstrap = make_topic(), dev_cluster.bootstrap
    prefix = register(f"{topic}-value", json.dumps(ORDER))
    values = [prefix + b"\4" + (1000 + n).to_bytes(2) for n in range(5000)]
    write(bootstrap, topic, [{"key": b"\xff", "value": v, "headers": {"h": None}} for v in values])
    page.goto(f"/topics/{topic}?q=47.1")
    expect(page.locator("#rows tbody tr")).to_have_count(10)
    with page.expect_download() as download:
        page.get_by_role("link", name="Download all results").click()
    addresses = ("-b", bootstrap, "-r", dev_cluster.info["nodes"][0]["registry"])
    options = ("-e", "--decode", "--filter", "47.1", "--format", "json", *addresses)
    assert download.value.path().read_text() == headrace("topic", "consume", topic, *options)
    file, copy = str(download.value.path()), make_topic()
    headrace("topic", "produce", copy, "--input", "json", "-f", file, *addresses)
    assert read(bootstrap, copy) == read(bootstrap, topic)[3710:3720]
