"""The produce form, on topics with schemas."""

from __future__ import annotations

import json

import httpx
import pytest
from playwright.sync_api import expect

from support.clients.readback import read_back

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
# The schema, and the payload of {"id": 1} by the format's specification.
FORMATS = {
    "AVRO": (json.dumps(ORDER), b"\x02"),
    "PROTOBUF": ('syntax = "proto3"; message Order { int32 id = 1; }', b"\x00\x08\x01"),
    "JSON": ('{"properties": {"id": {"type": "integer"}}}', b'{"id":1}'),
}


@pytest.fixture
def register(dev_cluster):
    def prefix_of(subject, schema, kind="AVRO"):
        url = f"{dev_cluster.info['nodes'][0]['registry']}/subjects/{subject}/versions"
        response = httpx.post(url, json={"schema": schema, "schemaType": kind}, timeout=60)
        return b"\0" + response.raise_for_status().json()["id"].to_bytes(4)

    return prefix_of


def produce(page, outcome="Record produced.", **fields):
    for label, text in fields.items():
        page.get_by_role("textbox", name=label).fill(text)
    page.get_by_role("button", name="Produce record").click()
    expect(page.locator("main")).to_contain_text(outcome)


def written(bootstrap, topic):
    return [(record.key(), record.value()) for record in read_back(bootstrap, topic)[0].values()]


@pytest.mark.parametrize("kind", FORMATS)
def test_form_uses_the_schemas(page, violations, make_topic, bootstrap, register, *, kind):
    topic, (schema, payload) = make_topic(), FORMATS[kind]
    key = register(f"{topic}-key", '"string"') + b"\x02k"
    value = register(f"{topic}-value", schema, kind) + payload
    page.goto(f"/topics/{topic}/produce")
    produce(page, "the value does not match schema", key='"k"', value='{"id": "x"}')
    assert not violations()
    produce(page, value='{"id": 1}')
    page.get_by_role("link", name="Edit and resend").click()
    produce(page)
    page.get_by_role("link", name="Edit and resend").click()
    page.get_by_role("checkbox", name="tombstone").check()
    produce(page)
    assert written(bootstrap, topic) == [(key, value), (key, value), (key, None)]


def test_resend_keeps_the_schema_unless_another_is_chosen(page, make_topic, bootstrap, register):
    topic = make_topic()
    first = register(f"{topic}-value", json.dumps(ORDER)) + b"\x02"
    page.goto(f"/topics/{topic}/produce")
    produce(page, value='{"id": 1}')
    fields = [*ORDER["fields"], {"name": "n", "type": "int", "default": 0}]
    register(f"{topic}-value", json.dumps(ORDER | {"fields": fields}))
    page.get_by_role("link", name="Edit and resend").click()
    produce(page, "does not match", value="{")
    produce(page, value='{"id": 1}')
    page.get_by_role("link", name="Edit and resend").click()
    page.get_by_label("Value format").select_option(label="Plain text, without a schema")
    produce(page, value="text")
    assert [value for _, value in written(bootstrap, topic)] == [first, first, b"text"]
