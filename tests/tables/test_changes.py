"""An upsert table either equals the source of Debezium's changes, or stops."""

import json
from io import BytesIO

import fastavro
import pytest

from headrace_tables.errors import StopError

from support.doubles.memorynode import change, connect_json

ROW = {"id": "int32"}
ZONED = "io.debezium.time.ZonedTimestamp"


def key(number):
    return connect_json(ROW, {"id": number})


def insert(node, *numbers, partition=0):
    for number in numbers:
        node.produce(change(ROW, "c", {"id": number}), key(number), partition)


def ids(node):
    return sorted(row["id"] for row in node.rows())


@pytest.mark.parametrize("records_per_commit", [1, 2, 3, 100])
def test_a_truncation_removes_the_earlier_rows(make_node, records_per_commit):
    node = make_node(mode="upsert")
    insert(node, 1, 2, 3)
    node.copy()
    insert(node, 1)
    node.copy()
    node.fetch_records = records_per_commit
    insert(node, 4, 5)
    node.produce(change(ROW, "t"))
    insert(node, 2, 5)
    node.copy()
    assert ids(node) == [2, 5]
    node.produce(change(ROW, "t"))
    node.copy()
    assert ids(node) == node.rows("errors") == []
    assert node.last_checkpoint["files"] == 0


@pytest.mark.parametrize(
    ("partitions", "identity"), [(2, {}), (1, {"__dbz__physicalTableIdentifier": "shard"})]
)
def test_a_truncation_of_unknown_rows_stops_the_table(make_node, partitions, identity):
    node = make_node(partitions, mode="upsert")
    fields = ROW | dict.fromkeys(identity, "string")
    node.produce(change(ROW, "c", {"id": 1}), connect_json(fields, {"id": 1} | identity))
    node.copy()
    node.produce(change(ROW, "t"))
    with pytest.raises(StopError, match=r"truncated.*new topic"):
        node.copy()
    node.accept_loss()
    node.copy()
    assert ids(node) == [1]


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("is_committed", [False, True])
def test_a_key_in_two_partitions_stops_a_table_that_is_newer(make_node, is_committed, is_deleted):
    node = make_node(12, mode="upsert")
    insert(node, 1, 2, 3, partition=1)
    if is_committed:
        node.copy()
    node.produce(None if is_deleted else change(ROW, "u", {"id": 1}), key(1), 11)
    with pytest.raises(StopError, match=r"keys have moved.*new topic") as stopped:
        node.copy()
    node.accept_loss(str(stopped.value).rpartition("; ")[0])
    node.copy()
    insert(node, 2, partition=11)
    node.copy()
    assert ids(node).count(2) == 2


def connect_change(_, op, after, before):
    fields = ROW | {"until": {"type": "string", "name": ZONED}}
    return change(fields, op, after, before)


def avro_change(node, op, after, before):
    until = {"name": "until", "type": {"type": "string", "connect.name": ZONED}}
    row = {"type": "record", "name": "Value", "fields": [{"name": "id", "type": "int"}, until]}
    types = {"before": ["null", row], "after": ["null", "Value"], "source": "null", "op": "string"}
    fields = [{"name": name, "type": kind} for name, kind in types.items()]
    schema, data = {"type": "record", "name": "Envelope", "fields": fields}, BytesIO()
    value = {"before": before, "after": after, "source": None, "op": op}
    fastavro.schemaless_writer(data, schema, value)
    return node.register("AVRO", json.dumps(schema)) + data.getvalue()


@pytest.mark.parametrize("encode", [connect_change, avro_change])
def test_an_old_value_that_cannot_be_stored_does_not_reject_a_change(make_node, encode):
    node = make_node(mode="upsert")
    for number in (1, 2):
        valid, invalid = ({"id": number, "until": t} for t in ("2027-01-01T00:00:00Z", "infinity"))
        node.produce(encode(node, "c", valid, None), key(number))
        node.produce(encode(node, "u", invalid, valid), key(number))
        after = valid | {"until": "2028-01-01T00:00:00Z"} if number == 1 else None
        node.produce(encode(node, "u" if after else "d", after, invalid), key(number))
    node.copy()
    assert [(row["id"], row["until"].year) for row in node.rows()] == [(1, 2028)]
    assert [row["kafka_offset"] for row in node.rows("errors")] == [1, 4]
