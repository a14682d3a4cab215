"""A node with few file descriptors keeps serving its partitions."""

import contextlib
import os
import resource
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from support.clients.records import eventually, read_partition
from support.nodes.devcluster import has_exited

SPARE_DESCRIPTORS = 200
SEGMENTS = 600
LIMIT = 1024


def test_more_segments_and_connections_than_descriptors(start_cluster):
    cluster = start_cluster(1)
    node, config = cluster.node(0), {"bootstrap.servers": cluster.bootstrap}
    limit = len(list(Path(f"/proc/{node['pid']}/fd").iterdir())) + SPARE_DESCRIPTORS
    resource.prlimit(node["pid"], resource.RLIMIT_NOFILE, (limit, limit))
    admin = AdminClient(config)
    topic = NewTopic("small", 1, 1, config={"internal.segment.bytes": "1024"})
    admin.create_topics([topic])["small"].result(60)
    producer, errors = Producer({**config, "batch.num.messages": 1}), []

    def write(numbers):
        for number in numbers:
            value = f"{number:0600}"
            producer.produce("small", value, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(120) == 0
        assert not any(errors)

    write(range(SEGMENTS // 2))
    assert len(list(Path(f"/proc/{node['pid']}/fd").iterdir())) < limit - SPARE_DESCRIPTORS // 4
    host, port = node["kafka"].rsplit(":", 1)
    log = Path(node["dir"]) / "log"
    with contextlib.ExitStack() as stack:
        for _ in range(SPARE_DESCRIPTORS):
            stack.enter_context(socket.create_connection((host, int(port)), 60))
        eventually(lambda: "too many open files" in log.read_text(), "a rejected connection")
        write(range(SEGMENTS // 2, SEGMENTS))

    assert len(list(Path(node["dir"]).rglob("*.log"))) > limit
    messages = read_partition(cluster.bootstrap, "small", SEGMENTS)
    assert [int(message.value()) for message in messages] == list(range(SEGMENTS))
    assert all(f"limit={limit}" in line for line in cluster.unexpected_log_lines())


def test_node_with_all_the_partitions_that_it_accepts_serves_clients_and_restarts(start_cluster):
    cluster = start_cluster(1)
    node, config = cluster.node(0), {"bootstrap.servers": cluster.bootstrap}
    resource.prlimit(node["pid"], resource.RLIMIT_NOFILE, (LIMIT, LIMIT))
    admin = AdminClient(config)
    small = NewTopic("small", 1, 1, config={"internal.segment.bytes": "1024"})
    admin.create_topics([small])["small"].result(60)
    producer = Producer({**config, "batch.num.messages": 1})
    for number in range(SEGMENTS):
        producer.produce("small", f"{number:0600}")
    assert producer.flush(120) == 0
    with pytest.raises(KafkaException, match="LimitNOFILE"):
        fill_with_partitions(admin)
    # A transaction that commits offsets creates both internal topics.
    transactional = Producer({**config, "transactional.id": "writer"})
    transactional.init_transactions(60)
    transactional.begin_transaction()
    group = Consumer({**config, "group.id": "reader"}).consumer_group_metadata()
    transactional.send_offsets_to_transaction([TopicPartition("small", 0, 1)], group, 60)
    transactional.commit_transaction(60)

    os.kill(node["pid"], signal.SIGTERM)
    eventually(lambda: has_exited(node["pid"]), "the node to stop")
    restart = ["dev", "up", "--dir", str(cluster.folder)]
    command = ["prlimit", f"--nofile={LIMIT}", sys.executable, "-m", "headrace", *restart]
    subprocess.run(command, check=True, timeout=120)
    cluster.restart_stopped()
    assert len(read_partition(cluster.bootstrap, "small", SEGMENTS)) == SEGMENTS
    assert not cluster.unexpected_log_lines()


def fill_with_partitions(admin):
    for number in range(LIMIT // 20):
        admin.create_topics([NewTopic(f"t{number}", 20, 1)])[f"t{number}"].result(60)
