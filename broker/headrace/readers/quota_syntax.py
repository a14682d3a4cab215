"""Parse quota entities (`user:ann`) and limits (`producer_byte_rate=10MiB`)."""

import re
from typing import Any

from headrace.readers.acl_syntax import WILDCARD_CERTIFICATE, check_address
from headrace.readers.units import InvalidValueError, parse_byte_rate, parse_number

ENTITY_TYPES = {"user": "user", "client_id": "client_id", "client": "client_id", "ip": "ip"}
NO_LIMIT = {"", "-1", "unlimited", "infinite", "forever"}
BYTE_RATES = {"producer_byte_rate", "consumer_byte_rate"}
OTHER_UNITS = {
    "request_percentage": "%",
    "controller_mutation_rate": "/s",
    "connection_creation_rate": "/s",
}


def parse_entity(components: list[str]) -> dict[str, str]:
    """Convert `TYPE:NAME` components to an admin API entity, or raise InvalidValueError."""
    entity = {}
    for component in components:
        prefix, _, name = component.partition(":")
        entity_type = ENTITY_TYPES.get(prefix.strip().lower().replace("-", "_"))
        if entity_type is None or not name:
            raise InvalidValueError(f"{component}: expected user:NAME, client:ID or ip:ADDRESS")
        if entity_type in entity:
            raise InvalidValueError(f"{component}: a quota has one {prefix}; set each separately")
        entity[entity_type] = name
    if not entity or ("ip" in entity and len(entity) > 1):
        raise InvalidValueError(
            "invalid quota entity: expected user:NAME, client:ID, both, or ip:ADDRESS"
        )
    return entity


def check_entity(entity: dict[str, str]) -> None:
    """Raise InvalidValueError if a new quota would not match the clients that it seems to name."""
    check_address(entity.get("ip", "*"))
    for name in entity.values():
        is_certificate = "=" in name or WILDCARD_CERTIFICATE.fullmatch(name)
        if not is_certificate and re.search(r"^\s|\s$|,|.\*|\*.", name):
            raise InvalidValueError(
                f"invalid quota entity {name!r}: expected one whole name or *; separate user:NAME "
                "and client:ID with a space"
            )


def parse_limits(raw_limits: dict[str, Any]) -> dict[str, Any]:
    """Normalize limit names and units. An empty or unlimited value becomes None."""
    limits: dict[str, str | None] = {}
    for key, value in raw_limits.items():
        name = key.strip().lower().replace("-", "_").replace(".", "_")
        text = "" if value is None else str(value).strip()
        if name not in BYTE_RATES and name not in OTHER_UNITS:
            names = ", ".join(sorted([*BYTE_RATES, *OTHER_UNITS]))
            raise InvalidValueError(f"unknown limit {key!r}; valid limits: {names}")
        if text.lower() in NO_LIMIT:
            limits[name] = None
        elif name in BYTE_RATES:
            limits[name] = str(parse_byte_rate(name, text))
        else:
            limits[name] = str(parse_number(name, text, OTHER_UNITS[name])).removesuffix(".0")
    return limits


def format_entity(entity: dict[str, Any]) -> str:
    """Format an entity in the syntax that `parse_entity` accepts."""
    labels = {"user": "user", "client_id": "client", "ip": "ip"}
    return " ".join(f"{label}:{entity[key]}" for key, label in labels.items() if entity.get(key))
