"""What a link copies from a Headrace source, and what it leaves alone."""

from __future__ import annotations

import json

import httpx
import pytest
from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import NewPartitions

from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.devcluster import headrace
from support.nodes.linking import run, wait


def test_records_keep_their_offsets_timestamps_and_headers(link):
    topic = link.topic(partitions=2)
    link.source.send(topic, 30, compression_type="zstd", enable_idempotence=True)
    link.source.send(topic, 20, partition=1)
    wait(link.source.admin.delete_records([TopicPartition(topic, 1, 7)]))
    link.topic("private")
    created = link.create("--exclude", "*.private")
    assert [t["name"] for t in created["topics"]] == [topic]
    link.source.send(topic, 5)
    link.wait_for_end(topic, 35)
    link.wait_for_end(topic, 20, partition=1)
    assert len(link.wait_until_equal(topic)) == 35 + 13
    assert link.target.bounds(topic, 1) == (7, 20)
    status = link.json("status")
    assert (status["health"], status["lag"], status["problems"]) == ("healthy", 0, [])
    assert f"{topic}  mirroring" in link.run("status", "--partitions")
    assert "1 mirroring" in run("list", "--admin", link.admin)[1]

    wait(link.source.admin.delete_records([TopicPartition(topic, 0, 33)]))
    eventually(lambda: link.target.bounds(topic) == (33, 35), "the log start offset follows")


def test_aborted_transactions_stay_hidden(link):
    topic = link.topic()
    link.source.transaction(topic, "committed").commit_transaction(WAIT_SECONDS)
    link.source.transaction(topic, "aborted").abort_transaction(WAIT_SECONDS)
    link.create()
    link.source.transaction(topic, "later").commit_transaction(WAIT_SECONDS)
    link.wait_for_end(topic, 6)
    visible = link.target.records(topic, "read_committed")
    assert [record[0] for record in visible.values()] == [b"committed", b"later"]
    assert len(link.wait_until_equal(topic)) == 3


def test_compaction_gaps_are_kept(link):
    compaction = {"segment_ms": "100", "min_cleanable_dirty_ratio": "0"}
    topic = link.topic(cleanup_policy="compact", **compaction)

    def has_gaps():
        link.source.send(topic, 9, batch_num_messages=2)
        return (0, 0) not in link.source.records(topic)

    eventually(has_gaps, "the source has compacted the topic")
    link.source.alter(topic, {"min.compaction.lag.ms": "3600000"})
    link.create()
    link.wait_for_end(topic, link.source.bounds(topic)[1])
    assert (0, 0) not in link.wait_until_equal(topic)
    link.run("pause")
    link.source.alter(topic, {"min.compaction.lag.ms": "0"})
    end = link.source.bounds(topic)[1]
    eventually(lambda: has_gaps() and (0, end) not in link.source.records(topic), "a new gap")
    link.run("resume")
    link.run("switch", "--force")
    assert link.problems() == {}, "values that were only overwritten are no reason to stop"


def test_tombstone_that_expires_during_a_pause_stops_the_topic(link):
    compaction = {"segment_ms": "100", "min_cleanable_dirty_ratio": "0"}
    topic = link.topic(cleanup_policy="compact", delete_retention_ms="100", **compaction)
    producer = Producer(link.source.config)

    def write(value):
        producer.produce(topic, value, "deleted")
        assert producer.flush(WAIT_SECONDS) == 0

    def has_key(side):
        return any(key == b"deleted" for _, key, *_ in side.records(topic).values())

    def is_compacted_away():
        link.source.send(topic, 3)
        return not has_key(link.source)

    def catch_up():
        link.wait_for_end(topic, link.source.bounds(topic)[1])

    write("value")
    link.create()
    catch_up()
    link.run("pause")
    write(None)
    eventually(is_compacted_away, "the source has removed the tombstone")
    link.run("resume")
    for _ in range(2):
        error = eventually(lambda: link.json("status")["topics"][0]["error"], "the topic stops")
        assert f"headrace link resync {topic}" in error
        assert "tombstone" in link.refusal("switch", "--force")
        link.run("resume")

    assert run("resync", topic, "-a", link.admin)[0] == 2, "it needs a confirmation"
    link.resync(topic)
    catch_up()
    link.run("switch", "--force")
    assert not has_key(link.target)


def test_new_topics_partitions_and_settings_follow(link):
    throttle = "leader.replication.throttled.replicas"
    topic = link.topic(retention_ms="999000000", segment_ms="86400000", **{throttle: "0:0"})
    link.create()
    settings = link.target.settings(topic)
    assert (settings["retention.ms"], settings[throttle]) == ("999000000", "")
    assert link.problems() == {"config_not_copied": [topic]}

    link.target.alter(topic, {throttle: "*"})
    link.source.alter(topic, {"retention.ms": "-1", "segment.ms": None})
    wait(link.source.admin.create_partitions([NewPartitions(topic, 3)]))
    link.source.send(topic, 4, partition=2)
    later = link.topic("later")
    link.wait_for_end(topic, 4, partition=2)
    link.wait_for_end(later, 0)
    settings = link.target.settings(topic)
    assert (settings["retention.ms"], settings["segment.ms"]) == ("-1", "604800000")
    assert settings[throttle] == "*", "the throttle of a reassignment here is kept"


def test_inherited_retention_is_copied(link, source_cluster):
    url = f"http://{source_cluster.node(0)['admin']}/v1/cluster_config"
    httpx.put(url, json={"upsert": {"log.retention.ms": "-1"}}, timeout=60).raise_for_status()
    try:
        topic = link.topic()
        assert link.plan()["topics"][0]["configs"] == {"retention.ms": "-1"}
        link.create()
        assert link.target.settings(topic)["retention.ms"] == "-1"
    finally:
        httpx.put(url, json={"remove": ["log.retention.ms"]}, timeout=60).raise_for_status()


def test_local_topic_of_the_same_name_is_never_touched(link):
    topic = link.topic(partitions=2, retention_ms="1000000")
    link.source.send(topic, 3)
    link.source.commit(link.name, topic, 1)
    link.target.create(topic)
    link.target.send(topic, 2)
    plan = link.plan()
    assert (plan["result"], plan["blockers"][0]["resources"]) == ("blocked", [topic])
    assert link.create()["health"] == "degraded"
    assert link.problems() == {"topic_conflict": [topic]}
    assert (link.target.partitions()[topic], link.target.bounds(topic)) == (1, (0, 2))
    assert link.target.settings(topic)["retention.ms"] == "604800000"
    assert link.target.committed(link.name, topic) < 0
    link.target.delete(topic)
    link.sync()
    link.wait_for_end(topic, 3)


def test_writes_are_forwarded_and_changes_refused(link):
    topic = link.topic()
    link.create()
    assert link.target.send(topic, 2) == [0, 1]
    assert link.source.send(topic, 1) == [2]
    assert link.target.send(topic, 2, enable_idempotence=True) == [3, 4]
    assert len(link.wait_until_equal(topic)) == 5
    for change in (
        lambda: wait(link.target.admin.create_partitions([NewPartitions(topic, 2)])),
        lambda: wait(link.target.admin.delete_records([TopicPartition(topic, 0, 1)])),
        lambda: link.target.transaction(topic, "refused").commit_transaction(WAIT_SECONDS),
    ):
        with pytest.raises(KafkaException):
            change()
    assert link.source.bounds(topic) == link.target.bounds(topic) == (0, 5)
    assert "still mirrors" in link.refusal("delete", "--yes")


def test_pause_stops_copying_until_resume(link):
    topic = link.topic()
    link.create()
    link.run("pause")
    assert link.json("status")["health"] == "paused"
    assert "is paused" in link.refusal("switch", "--force")
    (error,) = link.target.attempt(topic, message_timeout_ms=1000)
    assert error.code() == KafkaError._MSG_TIMED_OUT
    link.source.send(topic, 2)
    link.run("resume")
    link.wait_for_end(topic, 2)


def test_recreated_topic_stops_without_losing_records(link):
    topic = link.topic()
    link.source.send(topic, 5)
    link.create()
    link.wait_for_end(topic, 5)
    before = link.target.records(topic)
    link.source.delete(topic)
    link.topic(retention_ms="999000000")
    link.source.send(topic, 8)
    link.sync()
    eventually(lambda: link.problems().get("topic_stopped") == [topic], "the topic stops")
    assert topic in link.refusal("switch", "--force")
    assert link.target.records(topic) == before
    assert link.target.settings(topic)["retention.ms"] == "604800000"
    preview = link.json("failover", "--dry-run")
    assert preview["partitions"][0]["records"] is None
    assert "recreated" in preview["warnings"][0]

    link.resync(topic)
    assert link.target.settings(topic)["retention.ms"] == "999000000"
    link.wait_for_end(topic, 8)
    link.sync()
    assert link.problems() == {}


def test_schemas_are_served_by_the_registry(link, source_cluster, target_cluster):
    def registry(cluster, method, path, **options):
        address = cluster.node(0)["registry"].removeprefix("http://")
        return httpx.request(method, f"http://{address}{path}", timeout=WAIT_SECONDS, **options)

    def register(cluster, subject, kind):
        body = {"schema": json.dumps(kind)}
        return registry(cluster, "POST", f"/subjects/{subject}/versions", json=body)

    first = register(source_cluster, "first", "string").json()["id"]
    link.create("--topic", "_schemas")
    eventually(
        lambda: registry(target_cluster, "GET", f"/schemas/ids/{first}").is_success,
        "the registry serves the mirrored schema",
    )
    refusal = register(target_cluster, "second", "long").json()
    assert (refusal["error_code"], "link switch" in refusal["message"]) == (42205, True)
    link.run("switch", "--force", "--no-reverse")
    assert register(target_cluster, "second", "long").json()["id"] > first


def test_plan_shows_the_way_back_and_changes_nothing(link):
    plain = link.topic("plain", 2)
    link.source.send(plain, 4)
    link.topic("compacted", cleanup_policy="compact")
    link.topic("stamped", message_timestamp_type="LogAppendTime")
    link.source.transaction(link.topic("transactional"), "a").commit_transaction(WAIT_SECONDS)
    plan = link.plan()
    assert (plan["result"], plan["target_checked"]) == ("ready", True)
    assert [(t["way_back"], t["way_back_limits"]) for t in plan["topics"]] == [
        ("at risk", ["compaction"]),
        ("yes", []),
        ("yes", ["LogAppendTime"]),
        ("no", ["transactions"]),
    ]
    assert (plan["topics"][1]["partitions"], plan["topics"][1]["records"]) == (2, 4)
    assert {"credentials", "transactional_ids"} <= {f["code"] for f in plan["not_copied"]}
    assert plain not in link.target.partitions()
    status, text = run("plan", "--from", link.source.bootstrap, "--topic", plain, "-a", link.admin)
    assert (status, "WAY BACK" in text) == (0, True)


def test_update_and_apply(link, tmp_path):
    first, second = link.topic("first"), link.topic("second")
    manifest = tmp_path / "links.yaml"

    def apply(*options, **fields):
        entry = {"name": link.name, "from": link.source.bootstrap, "topics": [first], **fields}
        manifest.write_text(json.dumps({"links": [entry]}))
        status, output = run("apply", manifest, *options, "-a", link.admin, "--format", "json")
        return json.loads(output)["changes"] if status == 0 else output

    assert apply("--dry-run") == apply() == [f"create link {link.name}"]
    assert apply() == apply("--dry-run") == []
    assert apply("--dry-run", acls=False) == apply(acls=False) == [f"update link {link.name}"]
    for emptied in (None, []):
        assert "`topics` is empty" in apply(topics=emptied)
    assert "not a regular expression" in apply(exclude=[".*-pii"])
    assert "mode cannot change" in apply(standby=True)
    assert link.json("update") == {"changes": []}
    assert f"now also mirrors {second}" in link.run("update", "--topic", second)
    assert link.states() == {first: "mirroring", second: "mirroring"}
    assert link.json("status")["sync_acls"] is False
    assert "exists" in link.refusal("create", "--from", link.source.bootstrap)


def test_link_to_itself_is_refused(link):
    assert "this cluster" in link.refusal("create", "--from", link.target.bootstrap)
    assert link.name not in headrace("link", "list", "--admin", link.admin)


def test_exclusion_that_reads_as_a_regular_expression_holds_topics_back(link):
    public, private = link.topic(), link.topic("pii-users")
    options = ("--exclude", f"{link.name}.pii-.*")
    assert link.plan(*options)["blockers"][0]["resources"] == [private]
    link.create(*options)
    assert (link.states(), link.problems()) == (
        {public: "mirroring"},
        {"pattern_ambiguous": [private]},
    )


def test_deleted_transaction_marker_stops_the_topic(link):
    topic = link.topic()
    link.create()
    producer = link.source.transaction(topic, "aborted")
    link.wait_for_end(topic, 1)
    link.run("pause")
    producer.abort_transaction(WAIT_SECONDS)
    eventually(lambda: link.source.bounds(topic) == (0, 2), "the marker is written")
    link.source.send(topic, 5)
    wait(link.source.admin.delete_records([TopicPartition(topic, 0, 2)]))
    link.run("resume")
    assert "marker" in eventually(lambda: link.json("status")["topics"][0]["error"], "it stops")
    link.resync(topic)
    link.wait_for_end(topic, 7)
    assert len(link.target.records(topic, "read_committed")) == 5
