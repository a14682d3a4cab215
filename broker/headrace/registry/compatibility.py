"""Which earlier schemas a new one must get on with, and what it is told if it does not."""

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
    *(f"{way}{reach}" for way in ("BACKWARD", "FORWARD", "FULL") for reach in ("", "_TRANSITIVE")),
}
# An old schema that a message shows.
SHOWN_CHARS = 2_000


def level_of(state: State, subject: str) -> str:
    """The level that counts for a subject."""
    return str(state.setting(subject, "compatibilityLevel") or DEFAULT_LEVEL)


def to_compare(state: State, subject: str, metadata: dict[str, Any] | None) -> list[Version]:
    """The versions that a new schema is held against, the latest first."""
    versions = state.versions(subject)
    group = state.setting(subject, "compatibilityGroup")
    if group:
        # major versions live side by side in one subject
        wanted = _property(metadata, group)
        versions = [v for v in versions if _property(v.content.metadata, group) == wanted]
    if not level_of(state, subject).endswith("_TRANSITIVE"):
        versions = versions[-1:]
    return versions[::-1]


def _property(metadata: dict[str, Any] | None, name: str) -> str | None:
    found: str | None = ((metadata or {}).get("properties") or {}).get(name)
    return found


async def problems(
    reader: Reader, state: State, subject: str, new: Source, versions: Sequence[Version]
) -> list[str]:
    """What keeps a new schema from its place: nothing if it gets on with all versions."""
    level = level_of(state, subject)
    if level == "NONE":
        return []
    lenient = state.setting(subject, "compatibilityPolicy") == "LENIENT"
    for version in versions:
        if version.content.type != new.type:
            found = ["Incompatible because of different schema type"]
        else:
            found = await _differences(reader, state, new, version, level, lenient=lenient)
        if found:
            text = version.content.text
            shown = text if len(text) <= SHOWN_CHARS else f"{text[:SHOWN_CHARS]}…"
            return [
                *found,
                f"{{oldSchemaVersion: {version.number}}}",
                f"{{oldSchema: '{shown}'}}",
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
