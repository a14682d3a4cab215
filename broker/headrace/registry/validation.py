"""Answers the engine's questions about producers' schemas, for topics that take no others.

The engine keeps the answers. It is told when schemas were deleted.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Any

from headrace.errors import EngineError
from headrace.registry import jobs, names
from headrace.registry.errors import RegistryError
from headrace.registry.formats import PROTOBUF
from headrace.registry.reading import source_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from headrace.bridge.client import EngineApi
    from headrace.registry.service import Registry
    from headrace.registry.state import State, Version

log = logging.getLogger(__name__)

WAIT_MS = 20_000
POLL_INTERVAL_S = 2.0
PAUSE_S = 1.0

Verdict = bool | list[tuple[int, ...]]


async def answer(registry: Registry, engine: EngineApi) -> None:
    """Answers for as long as the node lives."""
    while True:
        try:
            question = await engine.call("schema_question", {"wait_ms": WAIT_MS})
            if question is not None:
                verdict = await _judge(registry, question)
                await engine.call("schema_answer", {"question": question, "verdict": verdict})
        except (EngineError, RegistryError) as error:
            # it is asked again
            log.info("a producer's schema cannot be looked up: %s", error)
            await asyncio.sleep(PAUSE_S)


async def tell_deletions(registry: Registry, engine: EngineApi) -> None:
    """Has the engine ask again after a deletion."""
    told = (registry.log.state, 0)
    while True:
        await asyncio.sleep(POLL_INTERVAL_S)
        state = registry.log.state
        if told != (state, state.deletions):
            try:
                await engine.call("schema_forget")
                told = (state, state.deletions)
            except EngineError as error:
                log.info("the engine cannot be told of deletions: %s", error)


async def _judge(registry: Registry, question: dict[str, Any]) -> Verdict:
    """Whether the schema is registered where the topic wants it; for Protobuf, which messages."""
    # only what is missing may be new
    return await _known(registry, registry.log.state, question) or await _known(
        registry, await registry.state(), question
    )


async def _known(registry: Registry, state: State, question: dict[str, Any]) -> Verdict:
    found = _find(state, question["schema"])
    if found is None:
        return False
    subject = _subject(question)
    if question["subject"] == "topic":
        return _has(state, subject(""), found)
    messages = await registry.reader.run(found.subject, jobs.record_names, source_of(state, found))
    fine = [path for path, name in messages.items() if _has(state, subject(name), found)]
    return fine if found.content.type == PROTOBUF else bool(fine)


def _find(state: State, schema: dict[str, Any]) -> Version | None:
    if "id" in schema:
        return next(iter(state.holders(names.DEFAULT, schema["id"])), None)
    return next((version for _, version in state.by_guid(bytes.fromhex(schema["guid"]))), None)


def _subject(question: dict[str, Any]) -> Callable[[str], str]:
    """The subject for a record's name."""
    topic = question["topic"]
    part = "key" if question["is_key"] else "value"
    return {
        "topic": lambda _: f"{topic}-{part}",
        "record": lambda name: name,
        "topic_record": lambda name: f"{topic}-{name}",
    }[question["subject"]]


def _has(state: State, subject: str, wanted: Version) -> bool:
    """Whether the subject holds the schema, not deleted."""
    return any(v.content.digest == wanted.content.digest for v in state.versions(subject))
