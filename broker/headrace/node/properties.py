"""Cluster properties in the node's configuration file.

Some properties of headrace.yaml hold for the whole cluster (Kafka's broker settings). The cluster
keeps its own values in the controller; a file's value counts where the cluster has none, as a
broker's file stands below dynamic configuration in Apache Kafka. The engine sets it before it
serves anybody. Where both have one and differ, the log says so: nothing is silently ignored.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any

from headrace.errors import EngineError

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.settings.table import NodeSettings

log = logging.getLogger(__name__)

# The property in headrace.yaml: Kafka's key.
CLUSTER_KEYS = {
    "auto_create_topics_enable": "auto.create.topics.enable",
    "num_partitions": "num.partitions",
    "default_replication_factor": "default.replication.factor",
    "min_insync_replicas": "min.insync.replicas",
    "message_max_bytes": "message.max.bytes",
    "log_segment_bytes": "log.segment.bytes",
    "log_segment_ms": "log.roll.ms",
    "log_retention_ms": "log.retention.ms",
    "log_retention_bytes": "log.retention.bytes",
    "log_index_interval_bytes": "log.index.interval.bytes",
    "offsets_topic_num_partitions": "offsets.topic.num.partitions",
    "offsets_topic_replication_factor": "offsets.topic.replication.factor",
    "offsets_retention_minutes": "offsets.retention.minutes",
    "group_initial_rebalance_delay_ms": "group.initial.rebalance.delay.ms",
    "group_min_session_timeout_ms": "group.min.session.timeout.ms",
    "group_max_session_timeout_ms": "group.max.session.timeout.ms",
}


def file_values(node: NodeSettings) -> dict[str, str]:
    """The file's cluster properties by Kafka's keys, as text."""
    values = {}
    for name, key in CLUSTER_KEYS.items():
        value = getattr(node, name)
        if value is not None:
            values[key] = str(value).lower() if isinstance(value, bool) else str(value)
    return values


async def tell_differences(engine: EngineApi, node: NodeSettings) -> None:
    """Warns of each value that the file gives and the cluster has otherwise."""
    try:
        in_force = await engine.call("cluster_config")
    except EngineError as error:
        log.warning("the cluster's properties cannot be compared with the file's: %s", error)
        return
    for text in overridden(in_force, node):
        log.warning("%s", text)


def overridden(in_force: list[dict[str, Any]], node: NodeSettings) -> list[str]:
    """What the file gives and the cluster has otherwise, a line each."""
    entries, wanted = {entry["name"]: entry for entry in in_force}, file_values(node)
    return [
        f"headrace.{name} is {wanted.get(key)} in the configuration file, but the cluster has "
        f"{key}={entries[key]['value']}, which counts"
        for name, key in CLUSTER_KEYS.items()
        if name in node.model_fields_set
        and entries[key]["source"] == "cluster"
        and entries[key]["value"] != wanted.get(key)
    ]
