"""Setting, changing and losing a bucket."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import httpx
import pytest

from support.clients.records import eventually, produce
from support.nodes.freeport import free_port
from support.nodes.linking import Link
from support.services.objectstores import CREDENTIALS, KEY_ID, SECRET, Operator, s3_url

METRICS_PAGE = Path(__file__).parents[2] / "docs" / "operate" / "metrics.md"
TIERED = ("remote.storage.enable=true", "local.retention.bytes=1", "internal.segment.bytes=4096")


def create_tiered(cli: Operator, topic: str, status: int = 0) -> str:
    return cli("topic", "create", topic, *(f"--topic-config={c}" for c in TIERED), status=status)


def fill(cli: Operator, topic: str) -> None:
    produce(cli.cluster.bootstrap, topic, [bytes(1000)] * 20, batch_num_messages=2)
    eventually(lambda: cli.topic(topic)["remote_only_records"], "records leave the disk")


def test_set_up_errors_say_what_is_wrong_and_show_no_secret(start_cluster, moto, tmp_path):
    cli = Operator(start_cluster(2, "headrace.log_level=debug"))
    cli("cluster", "config", "--set=audit.log.enable=true")

    def refusal(url: object) -> str:
        return cli("storage", "set", url, status=3)

    assert "headrace storage set URL" in create_tiered(cli, "early", status=3)
    assert "has no bucket" in cli("storage", "flush", status=3)
    assert "needs credentials: put AWS_ACCESS_KEY_ID" in refusal(s3_url(moto))
    cli.write_credentials(f"{CREDENTIALS}{SECRET}\n")
    assert "storage-credentials: line 3 is not NAME=value" in refusal(s3_url(moto))
    cli.write_credentials()
    assert "NoSuchBucket" in refusal(s3_url(moto, bucket="missing"))
    assert "refused" in refusal(s3_url(f"http://127.0.0.1:{free_port()}"))
    assert "is not an accessible directory" in refusal(tmp_path / "missing")
    # Each node runs in its own directory, so this path is like a mount that they do not share.
    for node in cli.cluster.info["nodes"]:
        Path(node["dir"], "unshared").mkdir()
    assert "all nodes must share the location" in refusal("/proc/self/cwd/unshared")
    with_secrets = (
        s3_url(moto, bucket=f"{KEY_ID}:{SECRET}@records"),
        f"{s3_url(moto)}&secret_access_key={SECRET}",
    )
    for url in with_secrets:
        assert "must not contain credentials" in refusal(url)
    restore = cli("cluster", "restore", "--from", with_secrets[0], status=3)
    assert "must not contain credentials" in restore

    url = s3_url(moto, "set-up")
    assert "would back up" in cli("storage", "set", url, "--dry-run")
    assert cli.json("storage", "status")["url"] is None
    assert cli.json("storage", "set", url)["checked_nodes"] == [0, 1]
    assert "nothing to change" in cli("storage", "set", url)

    def audit_log() -> str:
        events = (value for value, *_ in cli.kafka.records("__audit_log").values())
        text = b"".join(events).decode()
        return text if "set-up" in text else ""

    assert SECRET not in eventually(audit_log, "the change is audited") + cli.logs()
    assert not cli.cluster.unexpected_log_lines()


@pytest.mark.integration
def test_wrong_secret_is_refused_until_the_file_is_corrected(start_cluster, seaweedfs):
    cli = Operator(start_cluster(1))
    cli.write_credentials(CREDENTIALS.replace(SECRET, f"{SECRET}-typo"))
    assert "SignatureDoesNotMatch" in cli("storage", "set", s3_url(seaweedfs), status=3)
    cli.write_credentials()
    admin = f"http://{cli.cluster.node(0)['admin']}/v1/storage"
    body = {"url": s3_url(seaweedfs)}
    eventually(lambda: httpx.put(admin, json=body, timeout=60).is_success, "the file is read again")
    assert SECRET not in cli.logs()


def test_outage_is_reported_and_a_bucket_can_be_moved(start_cluster, tmp_path):
    cli, old, new = Operator(start_cluster(1)), tmp_path / "old", tmp_path / "new"
    page = f"{cli.cluster.node(0)['console']}/storage"
    assert "No bucket yet" in httpx.get(page, timeout=60).text
    assert not cli.metrics()
    old.mkdir()
    cli.use_bucket(old)
    cli("topic", "create", "idle")
    create_tiered(cli, "orders")
    fill(cli, "orders")
    cli("storage", "flush")
    metrics = cli.metrics()
    assert set(metrics) == set(re.findall(r"`headrace_storage_(\w+)`", METRICS_PAGE.read_text()))
    assert min(metrics["uploaded_bytes_total"], metrics["bucket_bytes"]) > 20_000
    assert metrics["unsaved_seconds"] == metrics["damaged_partitions"] == metrics["contested"] == 0

    old.rename(tmp_path / "unmounted")
    old.touch()
    cli.kafka.send("orders", 1)
    eventually(lambda: cli.topic("orders")["error"], "the upload fails")
    rising = ("unsaved_seconds", "unsaved_bytes", "request_failures_total")
    eventually(lambda: all(cli.metrics()[name] for name in rising), "the metrics show the outage")
    status = cli("storage", "status")
    assert "old, in orders/0" in status
    assert status.index("\norders  tiered, failing") < status.index("\nidle")
    assert all(text in httpx.get(page).text for text in ("Failing", "orders/0", str(old)))
    assert "did not finish" in cli("storage", "flush", "--timeout=1", status=1)
    old.unlink()
    (tmp_path / "unmounted").rename(old)
    cli("storage", "flush")
    records = cli.kafka.records("orders")

    new.mkdir()
    for command in (("unset",), ("set", new)):
        assert "keeps records in the current bucket" in cli("storage", *command, status=3)
    cli("cluster", "config", "--set=remote.log.copy.disable=true")
    assert "excludes" in cli("storage", "flush")
    shutil.copytree(old, new, dirs_exist_ok=True)
    assert "uploads continue there" in cli("storage", "set", new)
    cli("cluster", "config", "--unset=remote.log.copy.disable")
    old.rename(tmp_path / "retired")
    cli.cluster.kill(0)
    cli.cluster.restart_stopped()
    assert cli.kafka.records("orders") == records

    turn_off = ("topic", "alter", "orders", "--set=remote.storage.enable=false")
    assert "remote.log.delete.on.disable=true" in cli(*turn_off, status=3)
    cli(*turn_off, "--set=remote.log.delete.on.disable=true")
    eventually(lambda: cli.kafka.bounds("orders")[0], "the remote records are deleted")
    assert "objects were not deleted" in cli("storage", "unset")
    assert any(path.is_file() for path in new.rglob("*"))


@pytest.mark.long
def test_mirror_is_tiered_once_it_has_a_bucket_and_stays_so(start_cluster, tmp_path):
    source, target = (Operator(start_cluster(1)) for _ in range(2))
    source.use_bucket(tmp_path)
    create_tiered(source, "old.orders")
    fill(source, "old.orders")
    link = Link("old", source.kafka, target.cluster)
    link.create()
    assert len(link.wait_until_equal("old.orders")) == 20
    assert link.problems() == {"config_not_copied": ["old.orders"]}

    target.use_bucket(tmp_path)
    link.sync()
    eventually(lambda: target.topic("old.orders")["is_tiered"], "the mirror is tiered")
    switches = {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}
    source.kafka.alter(
        "old.orders", switches | {"local.retention.bytes": None, "segment.ms": "99999"}
    )
    link.sync()
    eventually(lambda: link.target.settings("old.orders")["segment.ms"] == "99999", "the next sync")
    settings = link.target.settings("old.orders")
    assert [settings[key] for key in (*switches, "local.retention.bytes")] == ["true", "false", "1"]
