"""What a failover reports, and how the old primary rejoins."""

from __future__ import annotations

import json
import resource
import subprocess
import sys
from base64 import b64decode
from unittest import mock

import httpx
import pytest
from confluent_kafka import Producer

from headrace.cli.link import commands

from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.devcluster import headrace
from support.nodes.linking import Link, Side, run

# A transaction timeout that outlasts restarts on a busy machine.
LONG_MS = 600_000


@pytest.fixture
def back(link, source_cluster):
    """Return the link of the same name in the other direction."""
    with Link(link.name, link.target, source_cluster).removed_afterward() as reverse:
        yield reverse


def write(side, topic, **values):
    producer = Producer(side.config)
    for key, value in values.items():
        producer.produce(topic, value, key)
    assert producer.flush(WAIT_SECONDS) == 0


def state(side, topic):
    return {key: value for value, key, *_ in side.records(topic).values()}


def snapshot(cluster, directory):
    """Return a function that restores a cluster as it is now."""
    cluster.down()
    subprocess.run(["cp", "-a", "--sparse=always", cluster.folder, directory / "copy"], check=True)
    cluster.restart_stopped()

    def restore():
        cluster.folder.rename(directory / "lost")
        (directory / "copy").rename(cluster.folder)
        cluster.restart_stopped()

    return restore


def saved_values(file):
    return [b64decode(json.loads(line)["value"]) for line in file.read_text().splitlines()]


def test_failback_saves_exactly_the_committed_records_that_are_missing(link, back, tmp_path):
    topic, equal, file = link.topic(), link.topic("equal"), tmp_path / "saved.jsonl"
    options = ("--from", link.target.bootstrap, "--save", file)
    link.source.send(equal, 3)
    straddling = link.source.transaction(topic, "straddling")
    link.source.send(topic, 2)
    assert "has no link to this one" in back.refusal("failback", *options)
    link.create("--standby")
    assert "has taken no topic over" in back.refusal("failback", *options)
    link.wait_for_end(topic, 3)
    link.wait_for_end(equal, 3)
    link.run("pause")
    straddling.commit_transaction(WAIT_SECONDS)
    link.source.transaction(topic, "aborted").abort_transaction(WAIT_SECONDS)
    link.source.send(topic, 1)
    assert f"open transactions were aborted in {topic}-0" in link.run("failover", "--yes")
    link.target.send(topic, 4)
    link.target.send(equal, 1)

    assert "DIVERGED AT" in back.run("failback", *options, "--dry-run")
    assert "--yes" in back.run("failback", *options, status=2)
    # The state after an interruption: read-only, with nothing deleted.
    body = {"servers": [link.target.bootstrap]}
    httpx.post(f"http://{back.admin}/v1/links/{back.name}/failback", json=body, timeout=60)
    assert back.states() == {topic: "diverged", equal: "mirroring"}
    assert link.source.attempt(topic)[0].name() == "POLICY_VIOLATION"
    assert run("resync", topic, "--yes", "-a", back.admin)[0] == 3
    file.write_text("earlier records")
    assert "exists" in back.run("failback", *options, "--yes", status=2)
    file.unlink()

    assert back.json("failback", *options, "--yes")["recopied"] == [topic]
    assert saved_values(file) == [b"straddling", b"value-0"]
    assert "nothing to change" in back.run("failback", *options, "--yes")
    assert run("replay", file, "--brokers", link.target.bootstrap) == (0, "produced 2 records\n")
    for name, end in ((topic, 10), (equal, 4)):
        back.wait_for_end(name, end)
        back.wait_until_equal(name)

    back.run("switch", "--force", "--no-reverse")
    assert "has taken it over since" in back.refusal("failback", *options)
    file.write_text(file.read_text() + "{}\n")
    status, output = run("replay", file, "--brokers", link.source.bootstrap)
    assert (status, "line 3" in output, link.source.bounds(topic)) == (2, True, (0, 10))


def test_failover_reports_what_it_knew_before_a_restart(start_cluster, link_name):
    primary, standby = start_cluster(1), start_cluster(1)
    link = Link(link_name, Side(primary.bootstrap), standby)
    topic, conflict = link.topic(), link.target.create(link.topic("conflict"))
    link.source.send(topic, 3)
    link.create("--standby")
    link.wait_for_end(topic, 3)
    standby.kill(0)
    link.source.send(topic, 5)
    late = link.topic("late")
    primary.kill(0)
    standby.restart_stopped()
    link.wait_for_end(topic, 3)
    assert not link.json("status")["lag_known"]

    output = link.run("failover", "--yes")
    assert "not mirrored: unknown" in output
    assert conflict in output
    assert link.problems()["topic_conflict"] == [conflict]
    (loss,) = link.json("status")["failover"]
    assert (loss["end"], loss["records"], loss["exact"]) == (3, None, False)
    primary.restart_stopped()
    eventually(lambda: "not mirrored: 5 records" in link.run("status"), "the loss is known")
    link.source.send(topic, 2)
    eventually(lambda: "not mirrored: 7 records" in link.run("status"), "later writes count")
    eventually(lambda: late in link.problems().get("not_mirrored", ()), "the new topic is named")


def test_failback_keeps_a_topic_that_only_the_promoted_cluster_has_written(link, back, tmp_path):
    topics = [link.topic(str(number)) for number in range(6)]
    link.create("--standby")
    link.run("failover", "--yes")
    for topic in topics:
        link.target.send(topic, 2)
    result = back.json("failback", "--from", link.target.bootstrap, "--save", tmp_path / "f", "-y")
    assert (result["topics"], result["recopied"], result["saved"]) == (topics, [], 0)


@pytest.mark.parametrize("has_stopped", [False, True])
def test_failback_restores_deletions_whose_tombstones_expired(link, back, tmp_path, has_stopped):
    compaction = {"segment_ms": "100", "min_cleanable_dirty_ratio": "0"}
    topic = link.topic(cleanup_policy="compact", delete_retention_ms="100", **compaction)

    def is_compacted_away():
        write(link.source, topic, changed="new")
        return state(link.source, topic).keys() == {b"kept", b"changed"}

    write(link.source, topic, kept="old", changed="old", deleted="old", rewritten="old")
    link.create("--standby")
    link.wait_for_end(topic, 4)
    link.run("pause")
    write(link.source, topic, deleted=None, rewritten=None)
    eventually(is_compacted_away, "the source has removed the tombstones")
    if has_stopped:
        link.run("resume")
        eventually(lambda: link.json("status")["topics"][0]["error"], "the topic stops")
    link.run("failover", "--yes")
    # The new value is hidden until this transaction has timed out.
    blocker = Producer(
        link.target.config | {"transactional.id": topic, "transaction.timeout.ms": 5000}
    )
    blocker.init_transactions(WAIT_SECONDS)
    blocker.begin_transaction()
    blocker.produce(topic, None, "other")
    blocker.flush(WAIT_SECONDS)
    write(link.target, topic, rewritten="new")

    file = tmp_path / "saved.jsonl"
    back.run("failback", "--from", link.target.bootstrap, "--save", file, "--yes", "--intact")
    assert run("replay", file, "--brokers", link.target.bootstrap)[0] == 0
    live = {key: value for key, value in state(link.target, topic).items() if value}
    assert live == {b"kept": b"old", b"changed": b"new", b"rewritten": b"new"}


def test_failback_infers_no_tombstone_that_it_has_saved(link, back, tmp_path):
    topic = link.topic(cleanup_policy="compact")
    write(link.source, topic, kept="old", deleted="old", recreated="old")
    link.create("--standby")
    link.wait_for_end(topic, 3)
    link.run("pause")
    write(link.source, topic, deleted=None, recreated=None)
    write(link.source, topic, recreated="new")
    link.run("failover", "--yes")

    file = tmp_path / "saved.jsonl"
    back.run("failback", "--from", link.target.bootstrap, "--save", file, "--yes", "--intact")
    saved = [json.loads(line) for line in file.read_text().splitlines()]
    assert [(line["offset"], "inferred" in line) for line in saved] == [
        (offset, False) for offset in (3, 4, 5)
    ]


def test_failback_infers_a_deletion_that_happens_before_its_confirmation(link, back, tmp_path):
    topic = link.topic(cleanup_policy="compact")
    write(link.source, topic, key="old")
    link.create("--standby")
    link.wait_for_end(topic, 1)
    link.run("failover", "--yes")
    for value in (None, "recreated"):
        write(link.source, topic, key=value)

    def is_compacted_away():
        write(link.source, topic, other="new")
        return b"key" not in state(link.source, topic)

    def delete_before_confirming(_question):
        write(link.source, topic, key=None)
        quickly = {"segment.ms": "100", "delete.retention.ms": "100"}
        link.source.alter(topic, quickly | {"min.cleanable.dirty.ratio": "0"})
        eventually(is_compacted_away, "the source has removed the tombstone")

    file = tmp_path / "saved.jsonl"
    with mock.patch.object(commands, "confirm", delete_before_confirming):
        back.run("failback", "--from", link.target.bootstrap, "--save", file, "--intact")
    assert run("replay", file, "--brokers", link.target.bootstrap)[0] == 0
    assert state(link.target, topic) == {b"key": None, b"other": b"new"}


def test_failback_finds_offsets_that_the_primary_has_lost_and_reused(
    start_cluster, link_name, tmp_path
):
    primary, standby = start_cluster(1), start_cluster(1)
    link = Link(link_name, Side(primary.bootstrap), standby)
    # After two lost records, its log ends before, at or after the standby's.
    strays = {link.topic(keys, cleanup_policy="compact"): keys for keys in ("x", "xy", "xyz")}
    for topic in strays:
        write(link.source, topic, a="shared")
    # It ends with another marker at the same offset, or has other records at that of the marker.
    marker, shifted = link.topic("marker"), link.topic("shifted")
    producers = [link.source.transaction(topic, "payment", LONG_MS) for topic in (marker, shifted)]
    restore = snapshot(primary, tmp_path)
    link.create("--standby")
    for producer, topic in zip(producers, (marker, shifted), strict=True):
        producer.commit_transaction(WAIT_SECONDS)
        link.wait_for_end(topic, 2)
    for topic in strays:
        write(link.source, topic, b="lost", c="lost")
        link.wait_for_end(topic, 3)
    primary.down()
    link.run("failover", "--yes")
    restore()
    for topic, keys in strays.items():
        write(link.source, topic, **dict.fromkeys(keys, "stray"))
    write(link.source, shifted, x="stray")
    for topic in (marker, shifted):
        successor = Producer(link.source.config | {"transactional.id": f"{topic}-payment"})
        successor.init_transactions(WAIT_SECONDS)

    options = ("--from", standby.bootstrap, "--save", tmp_path / "f", "--yes")
    result = Link(link_name, link.target, primary).json("failback", *options)
    assert sorted(result["recopied"]) == sorted([*strays, marker, shifted])
    assert saved_values(tmp_path / "f") == [b"stray"] * 7


def test_failback_saves_a_transaction_that_only_the_restored_primary_has_committed(
    start_cluster, link_name, tmp_path
):
    primary, standby = start_cluster(1), start_cluster(1)
    link = Link(link_name, Side(primary.bootstrap), standby)
    topic = link.topic()
    producer = link.source.transaction(topic, "payment", LONG_MS)
    restore = snapshot(primary, tmp_path)
    link.create("--standby")
    successor = Producer(link.source.config | {"transactional.id": f"{topic}-payment"})
    successor.init_transactions(WAIT_SECONDS)
    link.wait_for_end(topic, 2)
    primary.down()
    link.run("failover", "--yes")
    restore()
    producer.commit_transaction(WAIT_SECONDS)
    back = Link(link_name, link.target, primary)
    back.run("failback", "--from", standby.bootstrap, "--save", tmp_path / "f", "--yes")
    assert saved_values(tmp_path / "f") == [b"payment"]


def test_failback_asks_whether_offsets_that_it_cannot_compare_were_lost(
    start_cluster, link_name, tmp_path
):
    primary, standby = start_cluster(1), start_cluster(1)
    link, file = Link(link_name, Side(primary.bootstrap), standby), tmp_path / "f"
    compact = {"cleanup_policy": "compact", "segment_ms": "100", "min_cleanable_dirty_ratio": "0"}
    here, there = link.topic("here", **compact), link.topic("there", **compact)
    stamped = link.topic("stamped", message_timestamp_type="LogAppendTime")
    topics = sorted([here, there, stamped, trimmed := link.topic("trimmed")])
    for topic in topics:
        write(link.source, topic, a="shared")
    restore = snapshot(primary, tmp_path)
    link.create("--standby")
    for topic in topics:
        write(link.source, topic, b="lost", c="lost")
        link.wait_for_end(topic, 3)
    primary.down()
    link.run("failover", "--yes")
    restore()
    for topic in (here, there, trimmed):
        write(link.source, topic, x="stray", y="stray")
    write(link.source, stamped, b="lost", c="lost")
    headrace("topic", "trim", trimmed, "--before", "3", "--brokers", standby.bootstrap)

    def is_compacted():
        write(link.source, here, x="stray", y="stray")
        write(link.target, there, b="new", c="new")
        return not {(0, 1), (0, 2)} & {*link.source.records(here), *link.target.records(there)}

    eventually(is_compacted, "compaction has hidden the reused offsets")
    back = Link(link_name, link.target, primary)
    options = ("--from", standby.bootstrap, "--save", file, "--yes")
    assert back.json("failback", *options, "--dry-run")["uncompared"] == [f"{t}-0" for t in topics]
    assert "pass --restored" in back.run("failback", *options, status=2)
    body = {"servers": [standby.bootstrap]}
    url = f"http://{back.admin}/v1/links/{back.name}/failback"
    assert "pass --restored" in httpx.post(url, json=body, timeout=60).text
    assert link.source.send(trimmed, 1) == [3]

    assert sorted(back.json("failback", *options, "--restored")["recopied"]) == topics
    saved = [json.loads(line) for line in file.read_text().splitlines()]
    assert not [record for record in saved if record.get("inferred")]
    for topic, offsets in ((there, [1, 2]), (stamped, [1, 2]), (trimmed, [0, 1, 2, 3])):
        assert [record["offset"] for record in saved if record["topic"] == topic] == offsets


def test_failback_of_some_topics_leaves_the_others_mirrored(link, back, tmp_path):
    moved, kept = link.topic("moved"), link.topic("kept")
    link.create("--standby")
    link.run("failover", "--topic", moved, "--yes")
    assert "already failed over" in link.refusal("failover", "--topic", moved, "--yes")
    options = ("--from", link.target.bootstrap, "--save", tmp_path / "f", "--yes")
    assert kept not in back.run("failback", *options)
    # The sync that finds this topic has also seen the other.
    link.target.create(late := f"{link.name}.late")
    eventually(lambda: late in back.states(), "the link has synced")
    assert "topic_conflict" not in back.problems()
    link.source.delete(kept)
    link.target.create(later := f"{link.name}.later")
    eventually(lambda: later in back.states(), "the link has synced again")
    assert kept not in link.source.partitions()


def test_a_repeated_failover_pauses_the_link_if_the_first_did_not(link):
    link.topic()
    link.create("--standby")
    link.run("failover", "--yes")
    assert "headrace link status" in link.refusal("failover", "--yes")
    link.run("resume")
    assert link.json("failover", "--yes")["paused"]


def test_a_full_disk_leaves_only_whole_records_in_the_file(link, back, tmp_path):
    topic, file = link.topic(), tmp_path / "f"
    link.create("--standby")
    link.run("failover", "--yes")
    for _ in range(3):
        write(link.source, topic, key="v" * 200_000)
    options = ("--from", link.target.bootstrap, "--save", file, "--yes", "--admin", back.admin)
    process = subprocess.run(
        [sys.executable, "-m", "headrace", "link", "failback", back.name, *options],
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (400_000, 400_000)),
        capture_output=True,
        text=True,
        check=False,
    )
    assert f"{file}: File too large; no record was deleted" in process.stderr
    assert saved_values(file) == [b"v" * 200_000]


def test_an_abandoned_failback_keeps_its_fork(link, back, tmp_path):
    topic = link.topic(cleanup_policy="compact")
    write(link.source, topic, a="shared")
    link.create("--standby")
    link.wait_for_end(topic, 1)
    link.run("failover", "--yes")
    write(link.source, topic, b="primary", c="primary")
    write(link.target, topic, d="promoted")
    body = {"servers": [link.target.bootstrap]}
    httpx.post(f"http://{back.admin}/v1/links/{back.name}/failback", json=body, timeout=60)
    assert "--topic TOPIC" in back.refusal("failover", "--yes")
    back.run("failover", "--topic", topic, "--yes")
    link.run("failback", "--from", link.source.bootstrap, "--save", tmp_path / "f", "--yes")
    assert saved_values(tmp_path / "f") == [b"promoted"]


def test_a_failback_resumes_once_its_abandoned_topic_has_failed_back(link, back, tmp_path):
    abandoned, other = link.topic("abandoned"), link.topic("other")
    link.create("--standby")
    link.run("failover", "--yes")
    for topic in (abandoned, other):
        write(link.source, topic, a="primary")
        write(link.target, topic, b="promoted")
    body = {"servers": [link.target.bootstrap]}
    httpx.post(f"http://{back.admin}/v1/links/{back.name}/failback", json=body, timeout=60)
    back.run("failover", "--topic", abandoned, "--yes")
    options = ("--from", link.target.bootstrap, "--save", tmp_path / "other", "--yes")
    assert "has taken it over since" in back.refusal("failback", *options)
    link.run("failback", "--from", link.source.bootstrap, "--save", tmp_path / "abandoned", "--yes")
    back.run("failback", *options)
    assert saved_values(tmp_path / "abandoned") == [b"promoted"]
    assert saved_values(tmp_path / "other") == [b"primary"]


def test_failback_names_the_records_that_it_cannot_save(link, back):
    topic = link.topic()
    link.create("--standby")
    link.run("failover", "--yes")
    link.source.send(topic, 3)
    headrace("topic", "trim", topic, "--before", "2", "--brokers", link.source.bootstrap)
    output = back.run("failback", "--from", link.target.bootstrap, "--dry-run")
    assert f"{topic}-0 (offsets 0 to 1)" in output


def test_a_loss_in_one_partition_puts_the_uncompared_offsets_of_all_in_doubt(
    start_cluster, link_name, tmp_path
):
    primary, standby = start_cluster(1), start_cluster(1)
    link, file = Link(link_name, Side(primary.bootstrap), standby), tmp_path / "f"
    differs, hidden = link.topic("differs"), link.topic("hidden")
    for topic in (differs, hidden):
        write(link.source, topic, a="shared")
    restore = snapshot(primary, tmp_path)
    link.create("--standby")
    for topic in (differs, hidden):
        write(link.source, topic, b="lost")
        link.wait_for_end(topic, 2)
    primary.down()
    link.run("failover", "--yes")
    restore()
    for topic, start in ((differs, "1"), (hidden, "2")):
        write(link.source, topic, x="stray")
        headrace("topic", "trim", topic, "--before", start, "--brokers", standby.bootstrap)
    back = Link(link_name, link.target, primary)
    options = ("--from", standby.bootstrap, "--save", file, "--yes")
    assert f"{differs}-0: this cluster has lost" in back.refusal("failback", *options, "--intact")
    output = back.run("failback", *options)
    assert f"{differs}-0, {hidden}-0: the first saved records could not be compared" in output
    assert saved_values(file) == [b"shared", b"stray"] * 2
