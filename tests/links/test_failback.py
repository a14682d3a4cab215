"""What a failover reports, and how the old primary rejoins."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from base64 import b64decode

import httpx
import pytest
from confluent_kafka import Producer
from devcluster import headrace
from linking import Link, Side, run
from records import WAIT_SECONDS, eventually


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


def test_replay_that_fails_leaves_the_remaining_records(link, tmp_path):
    open_topic, strict = link.topic(), link.topic("strict", cleanup_policy="compact")
    record = {"partition": 0, "timestamp": 1, "key": None, "value": "YQ==", "headers": []}
    lines = [json.dumps({"topic": name, **record}) for name in (open_topic, strict)]
    (tmp_path / "f").write_text("\n".join(lines))
    status, output = run("replay", tmp_path / "f", "--brokers", link.source.bootstrap)
    assert (status, "line 2 failed after 1 record" in output) == (3, True)
    assert (tmp_path / "f.remaining").read_text().splitlines() == lines[1:]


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
    back.run("failback", "--from", link.target.bootstrap, "--save", file, "--yes")
    assert run("replay", file, "--brokers", link.target.bootstrap)[0] == 0
    live = {key: value for key, value in state(link.target, topic).items() if value}
    assert live == {b"kept": b"old", b"changed": b"new", b"rewritten": b"new"}


def test_failback_finds_offsets_that_the_primary_has_lost_and_reused(
    start_cluster, link_name, tmp_path
):
    primary, standby = start_cluster(1), start_cluster(1)
    link = Link(link_name, Side(primary.bootstrap), standby)
    # After two lost records, its log ends before, at or after the standby's.
    strays = {link.topic(keys, cleanup_policy="compact"): keys for keys in ("x", "xy", "xyz")}
    for topic in strays:
        write(link.source, topic, a="shared")
    primary.down()
    subprocess.run(["cp", "-a", "--sparse=always", primary.folder, tmp_path / "copy"], check=True)
    primary.restart_stopped()
    link.create("--standby")
    for topic in strays:
        write(link.source, topic, b="lost", c="lost")
        link.wait_for_end(topic, 3)
    primary.down()
    link.run("failover", "--yes")
    primary.folder.rename(tmp_path / "lost")
    (tmp_path / "copy").rename(primary.folder)
    primary.restart_stopped()
    for topic, keys in strays.items():
        write(link.source, topic, **dict.fromkeys(keys, "stray"))

    options = ("--from", standby.bootstrap, "--save", tmp_path / "f", "--yes")
    result = Link(link_name, link.target, primary).json("failback", *options)
    assert result["recopied"] == sorted(strays)
    assert saved_values(tmp_path / "f") == [b"stray"] * 6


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


def test_failback_names_the_records_that_it_cannot_save(link, back):
    topic = link.topic()
    link.create("--standby")
    link.run("failover", "--yes")
    link.source.send(topic, 3)
    headrace("topic", "trim", topic, "--before", "2", "--brokers", link.source.bootstrap)
    output = back.run("failback", "--from", link.target.bootstrap, "--dry-run")
    assert f"{topic}-0 (offsets 0 to 1)" in output


def test_a_replay_that_is_terminated_accounts_for_every_record(link, tmp_path):
    topic, count = link.topic(), 60_000
    record = {"partition": 0, "timestamp": 0, "key": None, "value": "YQ==", "headers": []}
    (tmp_path / "f").write_text(f"{json.dumps({'topic': topic, **record})}\n" * count)
    (tmp_path / "f.remaining").touch()
    command = [sys.executable, "-m", "headrace", "link", "replay", tmp_path / "f"]
    with subprocess.Popen([*command, "--brokers", link.source.bootstrap]) as process:
        eventually(lambda: link.source.bounds(topic)[1], "the first records", interval=0.01)
        process.send_signal(signal.SIGTERM)
    remaining = (tmp_path / "f.remaining").read_text().splitlines()
    assert link.source.bounds(topic)[1] + len(remaining) == count
