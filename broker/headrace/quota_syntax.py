"""Whose limits, and which, as people write them: `user:ann`, `producer_byte_rate=10MiB`."""

from typing import Any

from headrace.cli.errors import USAGE, CliError
from headrace.units import byte_count

KINDS = {"user": "user", "client_id": "client_id", "client": "client_id", "ip": "ip"}
# What `byte_count` makes of "unlimited".
UNLIMITED = "-1"
BYTE_RATES = {"producer_byte_rate", "consumer_byte_rate"}


def who(words: list[str]) -> dict[str, str]:
    """`user:ann` as the admin API has it. Raises CliError."""
    found = {}
    for word in words:
        kind, _, name = word.partition(":")
        key = KINDS.get(kind.strip().lower().replace("-", "_"))
        if key is None or not name:
            raise CliError(f"{word}: write user:NAME, client:ID or ip:ADDRESS", USAGE)
        found[key] = name
    if not found or ("ip" in found and len(found) > 1):
        raise CliError("whose quota? Write user:NAME, client:ID, both, or ip:ADDRESS", USAGE)
    return found


def limits(given: dict[str, Any]) -> dict[str, Any]:
    """Limits as people write them. What is empty is none."""
    found = {}
    for key, value in given.items():
        name = key.strip().lower().replace("-", "_").replace(".", "_")
        text = "" if value is None else str(value).strip()
        text = byte_count(name, text) if name in BYTE_RATES else text
        found[name] = None if text in {"", UNLIMITED} else text
    return found


def name_of(entity: dict[str, Any]) -> str:
    """Whose it is, as commands take it."""
    words = {"user": "user", "client_id": "client", "ip": "ip"}
    return " ".join(f"{word}:{entity[key]}" for key, word in words.items() if entity.get(key))
