"""Schema lookups for topics with broker-side schema validation.

The engine caches the verdicts, so it is notified when schemas are deleted.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from headrace.errors import EngineError
from headrace.registry import jobs, names
from headrace.registry.errors import RegistryError
from headrace.registry.formats import PROTOBUF
from headrace.registry.reading import source_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated.models import SchemaLookup, SchemaRef
    from headrace.registry.service import Registry
    from headrace.registry.state import State, Version

log = logging.getLogger(__name__)

WAIT_MS = 20_000
POLL_INTERVAL_S = 2.0
RETRY_INTERVAL_S = 1.0

Verdict = bool | list[list[int]]


async def serve_requests(registry: Registry, engine: EngineApi) -> None:
    """Respond to the engine's validation requests until canceled."""
    while True:
        try:
            request = await engine.next_schema_lookup(wait_ms=WAIT_MS)
            if request is not None:
                # Catch up with the log only on a miss.
                verdict = await _verdict(registry, registry.log.state, request)
                verdict = verdict or await _verdict(registry, await registry.state(), request)
                await engine.complete_schema_lookup(lookup=request, verdict=verdict)
        except (EngineError, RegistryError) as error:
            # The engine repeats the request.
            log.info("schema validation lookup failed: error=%s", error)
            await asyncio.sleep(RETRY_INTERVAL_S)


async def invalidate_on_deletion(registry: Registry, engine: EngineApi) -> None:
    """Clear the engine's cached verdicts after every deletion."""
    notified = (registry.log.state, 0)
    while True:
        await asyncio.sleep(POLL_INTERVAL_S)
        state = registry.log.state
        if notified != (state, state.deletions):
            try:
                await engine.clear_schema_cache()
                notified = (state, state.deletions)
            except EngineError as error:
                log.info("cannot clear the schema validation cache: error=%s", error)


async def _verdict(registry: Registry, state: State, request: SchemaLookup) -> Verdict:
    """Return whether the schema is valid for the topic or, for Protobuf, which messages are."""
    version = _find(state, request["schema"])
    if version is None:
        return False
    subject = _name_strategy(request)
    if request["subject"] == "topic":
        return _is_registered(state, subject(""), version)
    messages = await registry.reader.run(
        version.subject, jobs.record_names, source_of(state, version)
    )
    allowed = [
        list(path)
        for path, name in messages.items()
        if _is_registered(state, subject(name), version)
    ]
    return allowed if version.content.type == PROTOBUF else bool(allowed)


def _find(state: State, schema: SchemaRef) -> Version | None:
    if "id" in schema:
        return next(iter(state.versions_by_id(names.DEFAULT, schema["id"])), None)
    return next((version for _, version in state.by_guid(bytes.fromhex(schema["guid"]))), None)


def _name_strategy(request: SchemaLookup) -> Callable[[str], str]:
    """Return the topic's subject name strategy, which maps a record name to a subject."""
    topic = request["topic"]
    part = "key" if request["is_key"] else "value"
    return {
        "topic": lambda _: f"{topic}-{part}",
        "record": lambda name: name,
        "topic_record": lambda name: f"{topic}-{name}",
    }[request["subject"]]


def _is_registered(state: State, subject: str, version: Version) -> bool:
    """Return whether the subject has a version of the schema that is not deleted."""
    return any(v.content.digest == version.content.digest for v in state.versions(subject))
