"""Disk fault injection: truncate or overwrite the files of a stopped node."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad
from support.nodes.nodeprocess import admin_get

if TYPE_CHECKING:
    from pathlib import Path

    from support.nodes.devcluster import DevCluster


def largest_segment(node_dir: Path) -> Path:
    """Return the node's largest log segment file."""
    files = [
        file
        for file in (node_dir / "data").rglob("*")
        if file.is_file()
        and not {"journal", "console"} & set(file.relative_to(node_dir / "data").parts)
    ]
    return max(files, key=lambda file: file.stat().st_size)


def wait_until_in_segment(directory: Path, value: bytes) -> None:
    """Wait until a running node has written a record to a segment below `directory`."""
    eventually(
        lambda: any(value in file.read_bytes() for file in directory.rglob("*.log")),
        "the record is in a segment",
    )


def truncate_half(file: Path) -> None:
    size = file.stat().st_size
    with file.open("r+b") as segment:
        segment.truncate(size // 2)


def overwrite(file: Path) -> None:
    size = file.stat().st_size
    with file.open("r+b") as segment:
        segment.seek(size // 2)
        segment.write(b"\xa5" * min(4096, size // 4))


def truncate_tail(file: Path, load: SteadyLoad) -> None:
    """Cut the file inside the last record. Each later election appends a batch without records."""
    position = file.read_bytes().rindex(load.acked[max(load.acked)])
    with file.open("r+b") as segment:
        segment.truncate(position)


def flip_bit(file: Path) -> None:
    position = file.stat().st_size // 2
    with file.open("r+b") as segment:
        segment.seek(position)
        byte = segment.read(1)[0]
        segment.seek(position)
        segment.write(bytes([byte ^ 0x10]))


def wait_until_replicated(cluster: DevCluster, load: SteadyLoad) -> None:
    """Wait until every node has all records. An acknowledgment needs only a majority."""

    def has_all(address: str) -> bool:
        replicas = admin_get(address, "/v1/replicas") or []
        return sum(r["high_watermark"] for r in replicas if r["topic"] == load.topic) == load.sent

    for node in cluster.info["nodes"]:
        eventually(partial(has_all, node["admin"]), f"node {node['id']} has all records")


def produce_and_stop(cluster: DevCluster, topic: str, records: int) -> SteadyLoad:
    """Produce records, then shut down cleanly so that the journal cannot restore them."""
    # Without a limit, the size of a batch depends on how long the producer was descheduled.
    with SteadyLoad(cluster.bootstrap, topic, batch_records=200) as load:
        load.wait_for(records)
    wait_until_replicated(cluster, load)
    cluster.down()
    return load
