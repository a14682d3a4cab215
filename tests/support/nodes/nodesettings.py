"""The settings of a node that runs in the test's own process."""

from pathlib import Path
from typing import Any

from headrace.settings import Settings

from support.nodes.freeport import free_port


def small_node(data_directory: Path, **properties: Any) -> Settings:
    """Return a node with one shard and a small journal, on free ports of 127.0.0.1."""
    node = {
        "data_directory": str(data_directory),
        "rpc_server": {"address": "127.0.0.1", "port": free_port()},
        "kafka_api": [{"name": "a", "address": "127.0.0.1", "port": free_port()}],
        "admin": {"address": "127.0.0.1", "port": free_port()},
        "journal_bytes": 1 << 20,
        "shards": 1,
    }
    return Settings.model_validate({"headrace": node | properties})
