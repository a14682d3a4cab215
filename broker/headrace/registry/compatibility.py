"""Checks a new schema against the earlier versions of its subject."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from headrace.registry import jobs
from headrace.registry.errors import INVALID_SCHEMA, RegistryError
from headrace.registry.reading import source_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from headrace.registry.formats import Source
    from headrace.registry.reading import Reader
    from headrace.registry.state import State, Version

DEFAULT_LEVEL = "BACKWARD"
LEVELS = {
    "NONE",
    *(
        f"{direction}{suffix}"
        for direction in ("BACKWARD", "FORWARD", "FULL")
        for suffix in ("", "_TRANSITIVE")
    ),
}
# The maximum length of an earlier schema quoted in an error.
EXCERPT_CHARS = 2_000


def effective_level(state: State, subject: str) -> str:
    return str(state.setting(subject, "compatibilityLevel") or DEFAULT_LEVEL)


def versions_to_check(state: State, subject: str, metadata: dict[str, Any] | None) -> list[Version]:
    """Return the versions that a new schema must be compatible with, newest first."""
    versions = state.versions(subject)
    group = state.setting(subject, "compatibilityGroup")
    if group:
        # A compatibility group lets incompatible major versions share a subject.
        group_value = _property(metadata, group)
        versions = [v for v in versions if _property(v.content.metadata, group) == group_value]
    if not effective_level(state, subject).endswith("_TRANSITIVE"):
        versions = versions[-1:]
    return versions[::-1]


def _property(metadata: dict[str, Any] | None, name: str) -> str | None:
    value: str | None = ((metadata or {}).get("properties") or {}).get(name)
    return value


async def problems(
    reader: Reader, state: State, subject: str, new: Source, versions: Sequence[Version]
) -> list[str]:
    """Return the messages for the first incompatible version, or an empty list."""
    level = effective_level(state, subject)
    if level == "NONE":
        return []
    lenient = state.setting(subject, "compatibilityPolicy") == "LENIENT"
    for version in versions:
        if version.content.type != new.type:
            messages = ["Incompatible because of different schema type"]
        else:
            messages = await _differences(reader, state, new, version, level, lenient=lenient)
        if messages:
            text = version.content.text
            excerpt = text if len(text) <= EXCERPT_CHARS else f"{text[:EXCERPT_CHARS]}…"
            return [
                *messages,
                f"{{oldSchemaVersion: {version.number}}}",
                f"{{oldSchema: '{excerpt}'}}",
                f"{{compatibility: '{level}'}}",
            ]
    return []


async def _differences(
    reader: Reader, state: State, new: Source, version: Version, level: str, *, lenient: bool
) -> list[str]:
    try:
        old = source_of(state, version)
        return await reader.run(version.subject, jobs.compare, new, old, level, lenient)
    except RegistryError as error:
        if error.code != INVALID_SCHEMA:
            raise
        reason = error.message.removeprefix("Invalid schema: ")
        return [f"cannot compare with version {version.number}: {reason}"]
