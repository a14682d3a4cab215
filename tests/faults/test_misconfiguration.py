"""Misconfiguration is rejected with a message that says what to change."""

from __future__ import annotations

import resource
import shutil
import socket
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from support.nodes.nodeprocess import start_and_expect_exit

USAGE = 2


@pytest.fixture
def stopped_node(start_cluster) -> Path:
    """Return the directory of a stopped single-node cluster's node."""
    cluster = start_cluster(1)
    cluster.down()
    return Path(cluster.node(0)["dir"])


def replace(file: Path, old: str, new: str) -> None:
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new, 1))


def test_misspelled_key_error_suggests_the_correct_key(stopped_node):
    config = stopped_node / "headrace.yaml"
    replace(config, "data_directory:", "data_directry:")
    completed = start_and_expect_exit(config)
    assert completed.returncode == USAGE
    assert "data_directry" in completed.stderr
    assert "data_directory" in completed.stderr
    assert "headrace.yaml" in completed.stderr


@pytest.mark.parametrize(("role", "offset"), [("kafka_api", 0), ("rpc_server", 1), ("admin", 2)])
def test_port_conflict_error_names_the_port(start_cluster, role, offset):
    cluster = start_cluster(1)
    cluster.down()
    node = cluster.node(0)
    port = int(node["kafka"].rsplit(":", 1)[1]) + offset
    with socket.create_server(("127.0.0.1", port)):
        completed = start_and_expect_exit(Path(node["dir"]) / "headrace.yaml")
    assert completed.returncode == 1, completed.stderr
    assert str(port) in completed.stderr, f"{role}: {completed.stderr}"
    assert "in use" in completed.stderr


def test_data_directory_of_another_cluster_is_rejected(start_cluster):
    ours, theirs = start_cluster(3), start_cluster(1)
    theirs.down()
    foreign_data = Path(theirs.node(0)["dir"]) / "data"
    files_before = {file.name for file in foreign_data.rglob("*")}
    ours.kill(2)
    data_dir = Path(ours.node(2)["dir"]) / "data"
    backup = data_dir.rename(data_dir.with_name("kept"))
    shutil.copytree(foreign_data, data_dir)
    completed = start_and_expect_exit(Path(ours.node(2)["dir"]) / "headrace.yaml")
    assert completed.returncode == 1, completed.stderr
    assert "cluster" in completed.stderr
    assert str(data_dir) in completed.stderr
    assert {file.name for file in data_dir.rglob("*")} == files_before, "nothing was touched"
    # The node starts again with its own data.
    shutil.rmtree(data_dir)
    backup.rename(data_dir)
    ours.restart_stopped()


def test_data_directory_in_use_is_rejected(start_cluster):
    cluster = start_cluster(1)
    directory = Path(cluster.node(0)["dir"])
    text = (directory / "headrace.yaml").read_text()
    copy = directory / "second.yaml"
    for role, offset in (("kafka", 0), ("rpc", 1), ("admin", 2)):
        port = int(cluster.node(0)["kafka"].rsplit(":", 1)[1]) + offset
        assert str(port) in text, role
        text = text.replace(str(port), str(port + 500))
    copy.write_text(text)
    completed = start_and_expect_exit(copy)
    assert completed.returncode == 1
    assert "in use by another process" in completed.stderr
    cluster.restart_stopped()


def test_topic_exceeding_the_open_file_limit_is_rejected(start_cluster):
    """A node that ran out of file descriptors could not even act as controller."""
    cluster = start_cluster(1)
    pid = cluster.node(0)["pid"]
    files = len(list(Path(f"/proc/{pid}/fd").iterdir()))
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (files + 200, files + 200))
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    with pytest.raises(KafkaException, match="raise LimitNOFILE") as rejected:
        admin.create_topics([NewTopic("large", 1000, 1)])["large"].result(60)
    assert rejected.value.args[0].code() == KafkaError.INVALID_PARTITIONS
    admin.create_topics([NewTopic("small", 5, 1)])["small"].result(60)
    with pytest.raises(KafkaException, match="raise LimitNOFILE"):
        admin.create_partitions([NewPartitions("small", 1000)])["small"].result(60)
