"""A failback that is interrupted resumes its file, and one that is canceled cannot."""

from __future__ import annotations

import json
from unittest import mock

import httpx
import pytest
from confluent_kafka import Producer

from headrace.cli.clients.admin import AdminApi
from headrace.cli.errors import CliError

from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.devcluster import headrace
from support.nodes.linking import Link, run

QUICK_COMPACTION = {
    "segment.ms": "100",
    "delete.retention.ms": "100",
    "min.cleanable.dirty.ratio": "0",
}


@pytest.fixture
def back(link, source_cluster):
    with Link(link.name, link.target, source_cluster).removed_afterward() as reverse:
        yield reverse


def write(side, topic, *records):
    producer = Producer(side.config)
    for key, value in records:
        producer.produce(topic, value, key)
    assert producer.flush(WAIT_SECONDS) == 0


def fail_back(back, *options, status=0):
    return back.run(
        "failback", "--from", back.source.bootstrap, "--yes", "--intact", *options, status=status
    )


def interrupted(back, *options, at=lambda path, _: path.endswith("/resync")):
    post = AdminApi.post

    def fail(api, path, body=None):
        if at(path, body):
            raise CliError("interrupted")
        return post(api, path, body)

    with mock.patch.object(AdminApi, "post", fail):
        fail_back(back, *options, status=1)


def operation(back):
    listed = json.loads(headrace("operation", "list", "-a", back.admin, "--format=json"))
    return [entry for entry in listed if entry["subject"] == back.name][-1]


def test_a_file_that_ends_at_any_byte_is_completed(link, back, tmp_path):
    table, events = link.topic("table", cleanup_policy="compact"), link.topic("events")
    write(link.source, table, ("expired", "old"), ("deleted", "old"))
    link.create("--standby")
    link.wait_for_end(table, 2)
    link.run("failover", "--yes")
    write(link.source, table, ("expired", None))
    link.source.alter(table, QUICK_COMPACTION)

    def is_compacted_away():
        write(link.source, table, ("other", "new"))
        return b"expired" not in {key for _, key, *_ in link.source.records(table).values()}

    eventually(is_compacted_away, "the source has removed the tombstone")
    link.source.alter(table, {"delete.retention.ms": "3600000"})
    write(link.source, table, ("deleted", None))
    link.source.send(events, 3)
    file = tmp_path / "saved.jsonl"
    interrupted(back, "--save", file)
    complete = file.read_bytes()
    assert json.loads(complete.splitlines()[-1])["inferred"]
    assert operation(back)["phase"] == "saving"

    first = complete.index(b"\n") + 1
    for size in (0, 5, first - 1, first, first + 40, len(complete) // 2, len(complete) - 1):
        file.write_bytes(complete[:size])
        interrupted(back, "--save", file)
        assert file.read_bytes() == complete, size

    # One topic has already been replaced, so the file has the only copy of its records.
    body = {"topics": [events], "discard_diverged": True}
    httpx.post(f"http://{back.admin}/v1/links/{back.name}/resync", json=body, timeout=60)
    assert f"saved {len(complete.splitlines())} records" in fail_back(back, "--save", file)
    assert file.read_bytes() == complete
    assert "is done" in headrace("operation", "watch", str(operation(back)["id"]), "-a", back.admin)
    back.wait_until_equal(table)


def test_a_file_is_resumed_and_replayed_once_whatever_happens_in_between(link, back, tmp_path):
    saved, empty, file = link.topic("a"), link.topic("b"), tmp_path / "saved.jsonl"
    link.create("--standby")
    link.run("failover", "--yes")
    link.source.send(saved, 2)
    link.source.transaction(empty, "aborted").abort_transaction(WAIT_SECONDS)
    replay = ("replay", file, "--brokers", link.target.bootstrap)
    interrupted(back, "--save", file, at=lambda _, body: body.get("topic") == empty)
    assert "is incomplete" in run(*replay)[1]
    mistyped = Link(f"{back.name}x", back.source, back.cluster)
    assert "repeat it with that name" in fail_back(mistyped, "--save", file, status=3)

    interrupted(back, "--save", file)
    assert run(*replay) == (0, "produced 2 records\n")
    body = {"topics": [saved], "discard_diverged": True}
    httpx.post(f"http://{back.admin}/v1/links/{back.name}/resync", json=body, timeout=60)
    assert f"saved 2 records to {file}" in fail_back(back, "--save", file)
    file.write_text(file.read_text().splitlines()[0])
    assert "were replayed before" in run(*replay)[1]
    assert not file.with_suffix(".jsonl.failback").exists()


def test_retention_waits_until_the_records_are_saved(link, back, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    topic = link.topic()
    link.create("--standby")
    link.run("failover", "--yes")
    link.source.send(topic, 3)
    interrupted(back)
    (file,) = tmp_path.glob("unmirrored-*.jsonl")
    file.write_bytes(file.read_bytes().splitlines(keepends=True)[0])
    link.source.alter(topic, {"retention.ms": "1"})
    # Retention has run twice once it has emptied two other topics, one after the other.
    for number in range(2):
        witness = link.source.create(f"witness{number}.{link.name}", retention_ms="1")
        link.source.send(witness, 1)
        eventually(lambda w=witness: link.source.bounds(w) == (1, 1), "retention has run")
        link.source.delete(witness)

    assert f"saved 3 records to {file.name}" in fail_back(back)


def test_a_canceled_failback_makes_its_topics_writable_and_its_file_obsolete(link, back, tmp_path):
    topic, file = link.topic(), tmp_path / "saved.jsonl"
    link.create("--standby")
    link.run("failover", "--yes")
    link.source.send(topic, 1)
    interrupted(back, "--save", file)
    fences = {topic: json.loads(file.read_text())["fence"]}
    output = headrace("operation", "cancel", str(operation(back)["id"]), "-y", "-a", back.admin)
    assert f"made topic {topic} writable" in output
    eventually(lambda: link.source.attempt(topic) == [1], "the topic is writable")

    assert "exists" in fail_back(back, "--save", file, status=2)
    interrupted(back, "--save", tmp_path / "second.jsonl")
    assert "exists" in fail_back(back, "--save", file, status=2)
    body = {"topics": [topic], "discard_diverged": True, "fences": fences}
    response = httpx.post(f"http://{back.admin}/v1/links/{back.name}/resync", json=body, timeout=60)
    assert "has changed since" in response.text
    query = {"topic": topic, "partition": 0, "diverged_at": 0, "aborted": [], "end": 1}
    url = f"http://{back.admin}/v1/links/{back.name}/unmirrored"
    assert httpx.post(url, json=query | {"fence": fences[topic]}, timeout=60).status_code == 409
    assert "saved 2 records" in fail_back(back, "--save", tmp_path / "second.jsonl")
