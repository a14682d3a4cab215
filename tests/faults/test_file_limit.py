"""A node with few file descriptors keeps serving its partitions."""

import contextlib
import resource
import socket
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from records import eventually, read_partition

SPARE_DESCRIPTORS = 200
SEGMENTS = 600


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
