"""Reverts a change from the audit log, unless the value has changed again since."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from starlette.exceptions import HTTPException

from headrace.cluster.configs import SECURITY_PROPERTIES, ConfigChange, ConfigSource, ResourceType
from headrace.cluster.transport import TopicPartition
from headrace.console.pages.reassignments import replicas_of

if TYPE_CHECKING:
    from headrace.bridge.generated.models import Assignment
    from headrace.console.context import RequestContext

# By the kind in an audit event: the resource type, and the source of overrides set on it.
CONFIG_RESOURCES = {
    "topic": (ResourceType.TOPIC, ConfigSource.DYNAMIC_TOPIC_CONFIG),
    "node": (ResourceType.BROKER, ConfigSource.DYNAMIC_BROKER_CONFIG),
    "cluster": (ResourceType.BROKER, ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG),
    "client_metrics": (ResourceType.CLIENT_METRICS, ConfigSource.DYNAMIC_CLIENT_METRICS_CONFIG),
    "group": (ResourceType.GROUP, ConfigSource.DYNAMIC_GROUP_CONFIG),
}

Values = dict[str, tuple[Any, Any]]


def describe_changes(changed: dict[str, Any]) -> list[str]:
    """Return a line per value, such as `retention.ms: 604800000 → 3600000`."""
    return [
        f"{key}: {_format(old)} → {_format(new)}" for key, (old, new) in changed["values"].items()
    ]


def _format(value: Any) -> str:
    if value is None:
        return "default"
    return ", ".join(map(str, value)) if isinstance(value, list) else str(value) or "empty"


def _check_unchanged(key: str, current: Any, new: Any) -> None:
    if current != new:
        raise HTTPException(
            409, f"cannot revert: {key} has since changed from {_format(new)} to {_format(current)}"
        )


async def revert(context: RequestContext, changed: dict[str, Any]) -> str:
    """Revert a change and return a confirmation. Raises HTTPException or RequestError."""
    kind, name, values = changed["kind"], changed["name"], changed["values"]
    # Before 0.3.0, clients could write to the audit log while it was disabled.
    if protected := SECURITY_PROPERTIES.intersection(values):
        raise HTTPException(
            400,
            f"{min(protected)} is a security property and is not restored from the audit log; "
            "set it on the Cluster config page",
        )
    if kind in CONFIG_RESOURCES:
        await _revert_configs(context, kind, name, values)
    elif kind == "offsets":
        await _revert_offsets(context, name, values)
    elif kind == "replicas":
        await _revert_replicas(context, values)
    else:
        raise HTTPException(400, "this change cannot be reverted")
    return f"Reverted {', '.join(values)}."


async def _revert_configs(context: RequestContext, kind: str, name: str, values: Values) -> None:
    resource_type, source = CONFIG_RESOURCES[kind]
    configs = await context.admin.configs.describe(resource_type, name, keys=list(values))
    current = {
        entry["name"]: entry["value"] for entry in configs if entry["config_source"] == source
    }
    for key, (_, new) in values.items():
        _check_unchanged(key, current.get(key), new)
    changes = [ConfigChange(key, old, delete=old is None) for key, (old, _) in values.items()]
    await context.admin.configs.alter(resource_type, name, changes)


def _parse_tp(text: str) -> TopicPartition:
    topic, _, partition = text.rpartition("/")
    return TopicPartition(topic, int(partition))


async def _revert_offsets(context: RequestContext, group: str, values: Values) -> None:
    current = await context.admin.groups.committed_offsets(group)
    for key, (_, new) in values.items():
        _check_unchanged(f"{group} in {key}", current.get(_parse_tp(key)), new)
    await context.kafka.commit(group, {_parse_tp(key): old for key, (old, _) in values.items()})


async def _revert_replicas(context: RequestContext, values: Values) -> None:
    current = await replicas_of(context, {_parse_tp(key).topic for key in values})
    for key, (_, new) in values.items():
        _check_unchanged(key, current.get(_parse_tp(key)), new)
    await context.authorize("alter")
    changes: list[Assignment] = [
        {"topic": _parse_tp(key).topic, "partition": _parse_tp(key).partition, "replicas": old}
        for key, (old, _) in values.items()
    ]
    if errors := await context.cluster.reassignments.start_all(changes):
        raise HTTPException(409, "; ".join(errors[:3]))
