"""Parse quota entities (`user:ann`) and limits (`producer_byte_rate=10MiB`)."""

from typing import Any

from headrace.units import InvalidValueError, byte_count

ENTITY_TYPES = {"user": "user", "client_id": "client_id", "client": "client_id", "ip": "ip"}
# `byte_count` returns this for "unlimited".
UNLIMITED = "-1"
BYTE_RATES = {"producer_byte_rate", "consumer_byte_rate"}


def parse_entity(components: list[str]) -> dict[str, str]:
    """Convert `TYPE:NAME` components to an admin API entity, or raise InvalidValueError."""
    entity = {}
    for component in components:
        prefix, _, name = component.partition(":")
        entity_type = ENTITY_TYPES.get(prefix.strip().lower().replace("-", "_"))
        if entity_type is None or not name:
            raise InvalidValueError(f"{component}: expected user:NAME, client:ID or ip:ADDRESS")
        entity[entity_type] = name
    if not entity or ("ip" in entity and len(entity) > 1):
        raise InvalidValueError(
            "invalid quota entity: expected user:NAME, client:ID, both, or ip:ADDRESS"
        )
    return entity


def parse_limits(raw_limits: dict[str, Any]) -> dict[str, Any]:
    """Normalize limit names and units. An empty or unlimited value becomes None."""
    limits = {}
    for key, value in raw_limits.items():
        name = key.strip().lower().replace("-", "_").replace(".", "_")
        text = "" if value is None else str(value).strip()
        text = byte_count(name, text) if name in BYTE_RATES else text
        limits[name] = None if text in {"", UNLIMITED} else text
    return limits


def format_entity(entity: dict[str, Any]) -> str:
    """Format an entity in the syntax that `parse_entity` accepts."""
    labels = {"user": "user", "client_id": "client", "ip": "ip"}
    return " ".join(f"{label}:{entity[key]}" for key, label in labels.items() if entity.get(key))
