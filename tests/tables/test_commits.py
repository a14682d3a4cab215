"""Exactly once, upserts, maintenance and durable stops, with the worker in this process."""

import contextlib
import json
import os
import random
from pathlib import Path

import pytest
from pyiceberg.table.update import RemovePropertiesUpdate, SetSnapshotRefUpdate

from headrace_tables import history, maintenance, worker
from headrace_tables.errors import ConflictError, StopError, UnavailableError

from support.doubles.memorynode import NOW_MS, change, connect_json, fields_of
from support.inputs.seed import SEED, cases
from support.services.objectstores import seaweedfs_catalog

DAY_MS = 86_400_000
ROW = {"id": "int32", "text": "string"}


class InjectedError(Exception):
    pass


def key(number, kind="int32"):
    return connect_json({"id": kind}, {"id": number})


def produce_randomly(node, rng, count, expected):
    """Produce to random partitions, and note what the table and its error table must hold."""
    for _ in range(count):
        partition, name = rng.randrange(2), b"%d" % rng.randrange(20)
        position = partition, node.ends[partition]
        value = rng.choices([b'{"n":%d}' % rng.randrange(1000), None, b"bad"], [8, 2, 1])[0]
        node.produce(value, name, partition, NOW_MS + rng.randrange(2) * DAY_MS)
        is_upsert = node.entry.definition.mode == "upsert"
        identity = (partition, name) if is_upsert else position
        if value == b"bad":
            expected["errors"][position] = (*position, None)
        elif value is None and is_upsert:
            expected["rows"].pop(identity, None)
        else:
            expected["rows"][identity] = (*position, value and json.loads(value)["n"])


def check(node, expected):
    for part, rows in expected.items():
        stored = [(r["kafka_partition"], r["kafka_offset"], r.get("n")) for r in node.rows(part)]
        assert stored == sorted(rows.values()), part
    assert node.last_checkpoint["rows"] == len(expected["rows"])
    assert node.last_checkpoint["error_rows"] == len(expected["errors"])


@pytest.mark.random
@pytest.mark.parametrize("mode", ["append", "upsert"])
def test_crashes_lost_responses_and_a_second_worker_change_nothing(make_node, mode):
    rng, expected = random.Random(SEED), {"rows": {}, "errors": {}}
    node = make_node(2, mode=mode, columns={"n": "int"}, partition_by="day", snapshots=4)
    node.fetch_records = 6
    faults = {"crash": 0, "rival": 0}

    def step(session=None):
        with contextlib.suppress(InjectedError, ConflictError, FileNotFoundError):
            session = session or node.session()
            produce_randomly(node, rng, 8, expected)
            session.step()
            return session
        return None

    def interfere(method):
        if method in {"swap", "pointer"} and (dice := rng.random()) < 0.09:
            faults["crash" if dice < 0.05 else "rival"] += 1
            if dice < 0.05:
                raise InjectedError
            node.interfere = lambda _: None
            step()
            node.interfere = interfere

    # A worker that a rival has overtaken may find that its snapshot's files have expired.
    node._report = lambda **_: None
    node.interfere, session = interfere, None
    while min(faults.values()) < cases(sample=3, search=40):
        session = step(session)
    node.interfere = lambda _: None
    node.fetch_records = 1000
    node.copy()
    check(node, expected)


def test_an_overtaken_worker_commits_nothing(make_node):
    node = make_node(columns={"n": "int"})
    node.produce(b'{"n":1}')
    node.produce(b"bad")
    slow, fast = node.session(), node.session()

    def overtake(method):
        if method == "swap":
            node.interfere = lambda _: None
            fast.step()

    node.interfere = overtake
    with pytest.raises(ConflictError):
        slow.step()
    check(node, {"rows": {0: (0, 0, 1)}, "errors": {0: (0, 1, None)}})


def test_a_record_is_in_one_table_even_if_its_schema_appears_during_a_retry(make_node):
    node = make_node()
    node.produce(b"\0\0\0\0\1\2")
    session, swaps = node.session(), []

    def crash_between_the_commits(method):
        swaps.extend([method] * (method == "swap"))
        if len(swaps) == 2:
            raise InjectedError

    node.interfere = crash_between_the_commits
    with pytest.raises(InjectedError):
        session.step()
    node.interfere = lambda _: None
    node.register("AVRO", '"int"')
    node.produce(b"\0\0\0\0\1\4")
    node.copy()
    assert [row["value"] for row in node.rows()] == [2]
    assert [row["kafka_offset"] for row in node.rows("errors")] == [0]


@pytest.mark.parametrize("records_per_commit", [1, 100])
def test_debezium_changes_with_a_composite_key_whose_type_widens(make_node, records_per_commit):
    node = make_node(mode="upsert")
    node.fetch_records = records_per_commit

    def send(op, shop, number, kind="int32", text=None):
        identity = {"shop": shop, "id": number}
        fields = {"shop": "string", "id": kind}
        after = None if op == "d" else identity | {"text": text}
        value = change(fields | {"text": "string"}, op, after, identity if op == "d" else None)
        node.produce(value, connect_json(fields, identity))

    for shop, number in (("a", 1), ("a", 2), ("b", 1), ("b", 2)):
        send("r", shop, number, text="old")
    send("d", "a", 2)
    send("u", "b", 1, "int64", "new")
    node.produce(None, connect_json({"shop": "string", "id": "int64"}, {"shop": "b", "id": 2}))
    node.produce(change(ROW, "c", {"id": 9}))
    node.produce(change(ROW, "c", {"id": 9}), b"another format")
    node.copy()
    assert [tuple(fields_of(row).values()) for row in node.rows()] == [
        ("a", 1, "old"),
        ("b", 1, "new"),
    ]
    first, second = (row["kafka_error"] for row in node.rows("errors"))
    assert "no key" in first
    assert "not in the format connect" in second


def test_debezium_changes_without_schemas(make_node):
    node = make_node(mode="upsert", columns={"id": "int"})
    for op, number in (("c", 1), ("c", 2), ("d", 1)):
        after = None if op == "d" else {"id": number}
        value = {"before": None, "after": after, "source": {}, "op": op, "ts_ms": 0}
        node.produce(json.dumps(value).encode(), b'{"id":%d}' % number)
    node.copy()
    assert [(fields_of(row), row["kafka_value"]) for row in node.rows()] == [({"id": 2}, None)]


def test_registered_keys_match_across_schema_ids(make_node):
    node = make_node(mode="upsert", raw=True)
    node.produce(b"old", node.register("AVRO", '"int"') + b"\2")
    node.copy()
    node.produce(b"new", node.register("AVRO", '"long"') + b"\2")
    node.copy()
    assert [row["kafka_value"] for row in node.rows()] == [b"new"]


def delete_records(node):
    node.produce(None, key(1))
    node.starts[0] = node.ends[0]


def truncate_log(node):
    node.truncate(0)


def reuse_offsets(node):
    node.truncate(0)
    for number in (2, 3):
        node.produce(change(ROW, "c", {"id": number}), key(number))


def recover_compacted_partition(node):
    node.description["tombstone_retention_ms"] = DAY_MS
    node.records[0].clear()
    node.truncate(1, history.EPOCHS_PER_RECOVERY)


def roll_back(node):
    table = node.session().writer.rows
    first = table.metadata.current_snapshot_id
    node.produce(change(ROW, "c", {"id": 1}), key(1))
    node.copy()
    table.reload()
    table.update([SetSnapshotRefUpdate(ref_name="main", type="branch", snapshot_id=first)])


def delete_rows(node):
    table = node.session().writer.rows
    table.commit([], table.files(), summary={}, properties={})


def expire_tombstone(node):
    node.description["tombstone_retention_ms"] = -1
    node.ends[0] += 1


def add_partition(node):
    node.description["partitions"] += 1


LOSSES = {
    "offsets 1 to 1 of partition 0 were deleted": delete_records,
    "partition 0 has lost offsets 0 to 0": truncate_log,
    "other records have taken them": reuse_offsets,
    "was recovered and no longer has offset 0": recover_compacted_partition,
    "rolled the table back": roll_back,
    "another writer has changed the rows": delete_rows,
    "may have removed a tombstone": expire_tombstone,
    "keys have moved": add_partition,
    "REPLICA IDENTITY": lambda node: node.produce(
        change(ROW, "u", {"id": 1, "text": "__debezium_unavailable_value"}), key(1)
    ),
    # Debezium reports a new primary key as a delete and a create.
    "an update omits a large value": lambda node: node.produce(
        change(ROW, "c", {"id": 2, "text": "__debezium_unavailable_value"}),
        key(2),
        headers=[("__debezium.oldkey", key(1))],
    ),
    "omits a large value": lambda node: node.produce(
        change(ROW, "u", {"id": 2, "text": "__debezium_unavailable_value"}, {"id": 1}), key(1)
    ),
    "the key has changed": lambda node: node.produce(
        change(ROW, "c", {"id": 1}), key("1", "string")
    ),
}


@pytest.mark.parametrize("reason", LOSSES)
def test_a_loss_stops_the_table_until_it_is_accepted(make_node, reason):
    node = make_node(mode="upsert")
    node.produce(change(ROW, "c", {"id": 1}), key(1))
    node.copy()
    LOSSES[reason](node)
    pointer = node.pointers["rows"]
    for _ in range(2):
        with pytest.raises(StopError, match=f"{reason}.*--accept-loss"):
            node.session().step()
    assert node.pointers["rows"] == pointer
    node.accept_loss()
    node.description["tombstone_retention_ms"] = None
    node.copy()
    node.produce(change(ROW, "c", {"id": 7}), key("7", "string") if "key has" in reason else key(7))
    node.copy()
    assert [row["id"] for row in node.rows()].count(7) == 1
    assert node.last_checkpoint["losses"] == ["a loss"]


@pytest.mark.parametrize("end", [0, 1])
def test_a_running_worker_notices_reused_offsets(make_node, end):
    node = make_node(raw=True)
    node.produce(b"copied")
    # A transaction marker.
    node.ends[0] += 1
    session = node.session()
    session.step()

    def recover_during_the_fetch(method):
        if method == "fetch":
            node.interfere = lambda _: None
            node.truncate(end)
            for _ in range(3):
                node.produce(b"new")

    node.interfere = recover_during_the_fetch
    with pytest.raises(StopError, match="other records have taken them"):
        session.step()
    assert len(node.rows()) == 1


def test_lost_records_that_were_not_committed_yet_are_discarded(make_node, monkeypatch):
    node = make_node(raw=True)
    node.produce(b"kept")
    node.copy()
    node.produce(b"lost")
    monkeypatch.setattr(worker, "BATCH_BYTES", 1 << 20)
    entry, requests = node.entry, []
    slow = entry.definition.model_copy(update={"commit_interval_ms": DAY_MS})
    node.entry = entry.model_copy(update={"definition": slow})
    session, node.entry = node.session(), entry

    def recover_after_the_fetch(method):
        requests.append(method)
        # The first fetch verifies the partition, and the second reads it.
        if method == "bounds" and requests.count("fetch") >= 4:
            node.interfere = lambda _: None
            node.truncate(1)
            node.produce(b"new")

    node.interfere = recover_after_the_fetch
    with pytest.raises(ConflictError):
        session.step()
    node.copy()
    assert [row["kafka_value"] for row in node.rows()] == [b"kept", b"new"]


@pytest.mark.parametrize("removal", ["retention", "compaction"])
def test_a_new_leader_is_harmless_if_the_last_record_was_removed(make_node, removal):
    node = make_node(raw=True)
    node.description["tombstone_retention_ms"] = DAY_MS if removal == "compaction" else None
    node.produce(b"1")
    node.copy()
    # A recovery that the table has verified does not matter later.
    node.truncate(1, history.EPOCHS_PER_RECOVERY)
    node.session().step()
    node.records[0].clear()
    node.starts[0] = int(removal == "retention")
    node.truncate(1)
    node.produce(b"2")
    node.copy()
    assert len(node.rows()) == 2


def test_a_gap_is_harmless_while_tombstones_are_retained(make_node, monkeypatch):
    node, clock = make_node(mode="upsert", raw=True), [worker.now_ms()]
    monkeypatch.setattr(worker, "now_ms", lambda: clock[0])
    node.description["tombstone_retention_ms"] = DAY_MS
    node.produce(b"1", b"a")
    node.copy()
    # Each idle step records that the table is still complete.
    for _ in range(4):
        clock[0] += DAY_MS // 2
        node.session().step()
    node.ends[0] += 5
    node.produce(b"2", b"b")
    node.copy()
    assert len(node.rows()) == 2


def test_a_recreated_topic_or_lost_progress_stops_the_table(make_node):
    node = make_node(raw=True)
    node.produce(b"1")
    node.copy()
    session = node.session()
    node.description["id"] = "second"
    node.produce(b"of another topic")
    with pytest.raises(StopError, match="was recreated"):
        session.step()
    node.description["id"] = "first"
    session.writer.rows.update([RemovePropertiesUpdate(removals=["headrace.progress"])])
    with pytest.raises(StopError, match="has removed the property"):
        node.session()
    assert len(node.rows()) == 1


def test_an_append_table_follows_new_partitions(make_node):
    node = make_node(raw=True)
    node.produce(b"1")
    node.copy()
    add_partition(node)
    node.produce(b"2", partition=1)
    node.copy()
    assert [row["kafka_partition"] for row in node.rows()] == [0, 1]


@pytest.mark.parametrize(("unit", "files"), [("none", 1), ("month", 3), ("day", 4), ("hour", 5)])
def test_readers_prune_partitions_correctly(make_node, unit, files):
    node = make_node(raw=True, partition_by=unit)
    for time_ms in (-1, 0, DAY_MS - 1, DAY_MS, 31 * DAY_MS):
        node.produce(b"", time_ms=time_ms)
    node.copy()
    table = node.table()
    assert len(list(table.scan().plan_files())) == files
    for condition, count in (
        ("< '1970-01-02T00:00:00+00:00'", 2),
        (">= '1970-02-01T00:00:00+00:00'", 1),
        ("is null", 1),
    ):
        assert table.scan(row_filter=f"kafka_ts {condition}").to_arrow().num_rows == count


def stored_files(directory: Path) -> list[Path]:
    return [path for path in directory.rglob("*") if path.is_file()]


@pytest.mark.parametrize("commits", [25, pytest.param(1000, marks=pytest.mark.integration)])
@pytest.mark.parametrize("mode", ["append", "upsert"])
def test_files_and_metadata_stay_bounded(make_node, tmp_path, mode, commits):
    rng, expected = random.Random(0), {"rows": {}, "errors": {}}
    node = make_node(2, mode=mode, columns={"n": "int"}, snapshots=4)
    session = node.session()
    for _ in range(commits):
        produce_randomly(node, rng, 6, expected)
        session.step()
        assert node.last_checkpoint["files"] <= 2 * maintenance.FAN_IN + 2
        assert len(stored_files(tmp_path)) < 150
        assert Path(node.pointers["rows"].removeprefix("file://")).stat().st_size < 20_000
    check(node, expected)
    for snapshot in node.table().snapshots():
        node.table().scan(snapshot_id=snapshot.snapshot_id).to_arrow()


@pytest.mark.integration
def test_metadata_stays_bounded_in_a_catalog_that_deletes_none(make_node, tmp_path):
    node = make_node(raw=True, catalog="lake", snapshots=4)
    node.entry = node.entry.model_copy(update={"url": None})
    node.files["catalogs"] = tmp_path / "catalogs.yaml"
    with seaweedfs_catalog(tmp_path) as (_, lake):
        node.files["catalogs"].write_text(json.dumps({"lake": lake}))
        session = node.session()
        for _ in range(40):
            node.produce(b"1")
            session.step()
        table = session.writer.rows
        assert node.last_checkpoint["rows"] == 40
        files = {url for url, _ in table.store.list(table.metadata.location)}
        assert {url for url in files if url.endswith(".json")} == {
            table.version.location,
            *(entry.metadata_file for entry in table.metadata.metadata_log),
        }
        assert len(files) < 70
    with pytest.raises(UnavailableError, match=r"request to catalog lake failed .*; check the"):
        node.session()


def test_a_file_that_is_mostly_deleted_is_rewritten(make_node):
    node, rng = make_node(mode="upsert", raw=True), random.Random(0)
    values = {b"%d" % number: rng.randbytes(1000) for number in range(2000)}
    for name, value in values.items():
        node.produce(value, name)
    node.copy()
    for name in list(values)[::2]:
        node.produce(None, name)
        del values[name]
    node.copy()
    assert node.last_checkpoint["files"] == 1
    assert {row["kafka_key"]: row["kafka_value"] for row in node.rows()} == values


def test_only_old_unreachable_files_are_swept(make_node, tmp_path):
    node = make_node(columns={"n": "int"})
    for value in (b'{"n":1}', b"bad"):
        node.produce(value)
        node.copy()
    needed = stored_files(tmp_path)
    old, recent = tmp_path / "rows/data/old.parquet", tmp_path / "rows/data/recent.parquet"
    old.touch()
    for path in (*needed, old):
        os.utime(path, (0, 0))
    recent.touch()
    node.session().writer.maintain(sweeps=True)
    assert set(stored_files(tmp_path)) == {*needed, recent}


def test_a_foreign_file_outside_the_table_is_not_read(make_node, tmp_path):
    node = make_node(mode="upsert", raw=True)
    node.produce(b"1", b"a")
    node.copy()
    table = node.session().writer.rows
    (file,) = table.files()
    outside = type(file)(*(file[index] for index in range(len(file))))
    outside[1], outside.spec_id = f"file://{tmp_path}/rows/../other.parquet", 0
    table.commit([outside], summary={}, properties={}, is_rewrite=True)
    node.produce(b"2", b"a")
    with pytest.raises(StopError, match="outside the table's location"):
        node.copy()
