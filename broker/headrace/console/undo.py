"""Puts back what somebody has changed, unless it has changed again since."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from starlette.exceptions import HTTPException

from headrace.cluster.kafka import TopicPartition
from headrace.console.pages.moves import replicas_of
from headrace.console.pages.topics import DELETE, SET, check
from headrace.console.reading import committed
from headrace.web.login import SECURITY_PROPERTIES

if TYPE_CHECKING:
    from headrace.console.page import Asked

# Kafka's number of each kind of resource, and of what was set on it itself.
SETTINGS = {
    "topic": (2, 1), "node": (4, 2), "cluster": (4, 3), "client_metrics": (16, 7), "group": (32, 8),
}  # fmt: skip

Values = dict[str, tuple[Any, Any]]


def in_words(changed: dict[str, Any]) -> list[str]:
    """What has changed: `retention.ms: 604800000 → 3600000`."""
    return [f"{key}: {_word(old)} → {_word(new)}" for key, (old, new) in changed["values"].items()]


def _word(value: Any) -> str:
    if value is None:
        return "default"
    return ", ".join(map(str, value)) if isinstance(value, list) else str(value) or "empty"


def _still(key: str, now: Any, new: Any) -> None:
    """Raises HTTPException if somebody was there since."""
    if now != new:
        raise HTTPException(
            409, f"{key} is {_word(now)} by now, not {_word(new)}: nothing was put back"
        )


async def put_back(asked: Asked, changed: dict[str, Any]) -> str:
    """Undoes a change; returns what was done. Raises HTTPException or ProxyError."""
    kind, name, values = changed["kind"], changed["name"], changed["values"]
    # Before 0.3.0, clients could write to the audit log while it was disabled.
    if protected := SECURITY_PROPERTIES.intersection(values):
        raise HTTPException(
            400,
            f"{min(protected)} is a security property and is not restored from the audit log; "
            "set it on the Properties page",
        )
    if kind in SETTINGS:
        await _settings(asked, kind, name, values)
    elif kind == "offsets":
        await _offsets(asked, name, values)
    elif kind == "replicas":
        await _replicas(asked, values)
    else:
        raise HTTPException(400, "this cannot be put back")
    return f"{', '.join(values)}: as before."


async def _settings(asked: Asked, kind: str, name: str, values: Values) -> None:
    number, own = SETTINGS[kind]
    resource = {"resource_type": number, "resource_name": name}
    request = {
        "resources": [resource | {"configuration_keys": list(values)}],
        "include_synonyms": False,
        "include_documentation": False,
    }
    found = (await asked.kafka.call("DescribeConfigs", request))["results"][0]
    check(found, name)
    now = {one["name"]: one["value"] for one in found["configs"] if one["config_source"] == own}
    for key, (_, new) in values.items():
        _still(key, now.get(key), new)
    configs = [
        {"name": key, "config_operation": DELETE if old is None else SET, "value": old}
        for key, (old, _) in values.items()
    ]
    alter = {"resources": [resource | {"configs": configs}], "validate_only": False}
    check((await asked.kafka.call("IncrementalAlterConfigs", alter))["responses"][0], name)


def _place(text: str) -> TopicPartition:
    topic, _, partition = text.rpartition("/")
    return TopicPartition(topic, int(partition))


async def _offsets(asked: Asked, group: str, values: Values) -> None:
    now = await committed(asked, group)
    for key, (_, new) in values.items():
        _still(f"{group} in {key}", now.get(_place(key)), new)
    await asked.kafka.commit(group, {_place(key): old for key, (old, _) in values.items()})


async def _replicas(asked: Asked, values: Values) -> None:
    now = await replicas_of(asked, {_place(key).topic for key in values})
    for key, (_, new) in values.items():
        place = _place(key)
        _still(key, now.get((place.topic, place.partition)), new)
    await asked.need("alter")
    changes = [
        {"topic": _place(key).topic, "partition": _place(key).partition, "replicas": old}
        for key, (old, _) in values.items()
    ]
    answer = await asked.console.engine.call("reassign_each", {"changes": changes})
    if answer["refused"]:
        raise HTTPException(409, "; ".join(answer["refused"][:3]))
