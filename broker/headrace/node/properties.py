"""Cluster properties in the node's configuration file.

Some headrace.yaml properties apply to the whole cluster. As in Apache Kafka, dynamic configuration
takes precedence: the engine stores the file's value, before serving clients, only if the cluster
has none. Differences are logged.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from headrace.errors import EngineError
from headrace.settings.cluster_keys import CLUSTER_KEYS

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated.models import ConfigProperty
    from headrace.settings.table import NodeSettings

log = logging.getLogger(__name__)


def file_values(node: NodeSettings) -> dict[str, str]:
    """Return the file's cluster properties as strings, by Kafka key."""
    values = {}
    for name, key in CLUSTER_KEYS.items():
        value = getattr(node, name)
        if value is not None:
            values[key] = str(value).lower() if isinstance(value, bool) else str(value)
    return values


async def warn_about_overrides(engine: EngineApi, node: NodeSettings) -> None:
    try:
        effective = await engine.cluster_config()
    except EngineError as error:
        log.warning("cannot compare the cluster properties with the configuration file: %s", error)
        return
    for text in overridden(effective, node):
        log.warning("%s", text)


def overridden(effective: list[ConfigProperty], node: NodeSettings) -> list[str]:
    """Return a message for each value in the file that the cluster overrides."""
    entries, configured = {entry["name"]: entry for entry in effective}, file_values(node)
    return [
        (
            f"headrace.{name} is {configured.get(key)} in the configuration file, "
            f"but the cluster has {key}={entries[key]['value']}, which takes precedence"
        )
        for name, key in CLUSTER_KEYS.items()
        if name in node.model_fields_set
        and entries[key]["source"] == "cluster"
        and entries[key]["value"] != configured.get(key)
    ]
