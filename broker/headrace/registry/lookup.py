"""Schema lookups for data transforms."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from headrace.registry import names
from headrace.registry.errors import RegistryError

if TYPE_CHECKING:
    from headrace.registry.service import Registry
    from headrace.registry.state import State, Version

LATEST = -1


async def look_up(registry: Registry, request: dict[str, Any]) -> dict[str, Any]:
    """Find a schema by ID, `{"id": 7}`, or by subject and version, `{"version": ["s", -1]}`."""
    version = None
    try:
        # Catch up with the log only on a miss, or when the latest version is requested.
        is_latest = request.get("version", [""])[-1] == LATEST
        version = None if is_latest else _find(registry.log.state, request)
        version = version or _find(await registry.state(), request)
    except RegistryError:
        # The transform sees an unavailable registry as a missing schema.
        pass
    if version is None:
        return {"schema": None}
    content = version.content
    return {
        "schema": {
            "id": version.id,
            "version": version.number,
            "kind": content.type,
            "text": content.text,
            "references": [list(reference) for reference in content.references],
        }
    }


def _find(state: State, request: dict[str, Any]) -> Version | None:
    if "id" in request:
        return next(iter(state.versions_by_id(names.DEFAULT, request["id"])), None)
    subject, number = request["version"]
    subject = names.normalize(subject)
    return state.latest(subject) if number == LATEST else state.version(subject, number)
