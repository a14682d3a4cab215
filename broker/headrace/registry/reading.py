"""Texts into schemas, with all that they refer to. On threads of their own, and bounded."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from functools import lru_cache
from typing import TYPE_CHECKING, TypeVar

from headrace.registry import formats, names
from headrace.registry.content import Content, Reference
from headrace.registry.errors import INVALID_SCHEMA, TOO_LARGE, RegistryError
from headrace.registry.formats import InvalidSchemaError, Parsed, Referenced, Source

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from headrace.registry.models import ReferenceModel
    from headrace.registry.state import State, Version

T = TypeVar("T")

# Health checks share the interpreter: more threads would only take turns.
THREADS = 2
# All that a schema refers to, directly or not.
REFERENCED_MAX = 200
TEXT_CHARS_MAX = 900_000
REMEMBERED = 64


@lru_cache(maxsize=REMEMBERED)
def _parse(type_: str, text: str, referenced: tuple[Referenced, ...], is_new: bool) -> Parsed:
    parsed = formats.parse(type_, text, referenced, is_new=is_new)
    # a lone half of a surrogate pair is no text that can be stored
    parsed.text.encode()
    return parsed


class Reader:
    """Reads schemas beside the node's event loop."""

    def __init__(self) -> None:
        """Threads start with the first schema."""
        self._threads = ThreadPoolExecutor(THREADS, thread_name_prefix="schemas")

    async def run(self, work: Callable[[], T]) -> T:
        """Whatever takes longer. What goes wrong with a schema is a RegistryError."""
        loop = asyncio.get_running_loop()
        try:
            return await loop.run_in_executor(self._threads, work)
        except UnicodeEncodeError:
            why = "Invalid schema: it has characters that are none"
            raise RegistryError(INVALID_SCHEMA, why) from None
        except (InvalidSchemaError, RecursionError) as error:
            raise RegistryError(INVALID_SCHEMA, f"Invalid schema: {error}") from None

    async def parse(
        self, state: State, type_: str, text: str, references: tuple[Reference, ...]
    ) -> Parsed:
        """A schema that somebody sends. Raises RegistryError."""
        if len(text) > TEXT_CHARS_MAX:
            why = f"Schema is too large: it has {len(text)} characters, of {TEXT_CHARS_MAX} at most"
            raise RegistryError(TOO_LARGE, why)
        if not text.strip():
            raise RegistryError(INVALID_SCHEMA, "Invalid schema: Empty schema")
        referenced = tuple(_referenced(state, references))
        return await self.run(lambda: _parse(type_, text, referenced, True))

    def stored(self, state: State, content: Content) -> Parsed:
        """A schema that was registered. For use within `run`."""
        referenced = tuple(_referenced(state, content.references))
        return _parse(content.type, content.text, referenced, False)

    def close(self) -> None:
        """Waits for nothing."""
        self._threads.shutdown(wait=False, cancel_futures=True)


def source_of(state: State, version: Version) -> Source:
    """Return a stored schema with the texts of its references. Raise RegistryError."""
    content = version.content
    return Source(content.type, content.text, tuple(_referenced(state, content.references)))


def resolved(
    state: State, subject: str, references: Iterable[ReferenceModel]
) -> tuple[Reference, ...]:
    """What a new schema refers to, with versions in numbers. Raises RegistryError."""
    context, found = names.split(subject)[0], []
    for given in references:
        target = names.join(context, given.subject)
        if given.version == -1:
            version = state.latest(target)
        else:
            version = state.version(target, given.version)
        if version is None or version.deleted:
            why = (
                f"Invalid schema: it refers to version {given.version} of the subject "
                f"'{given.subject}', which does not exist"
            )
            raise RegistryError(INVALID_SCHEMA, why)
        found.append(Reference(given.name, given.subject, version.number))
    return tuple(found)


def _referenced(state: State, references: Iterable[Reference]) -> Iterable[Referenced]:
    """The texts behind references, what is needed first."""
    seen: set[tuple[str, str, int]] = set()
    found: list[Referenced] = []

    def walk(references: Iterable[Reference]) -> None:
        for reference in references:
            if reference in seen:
                continue
            seen.add(reference)
            if len(seen) > REFERENCED_MAX:
                why = f"Invalid schema: it refers to more than {REFERENCED_MAX} others"
                raise RegistryError(INVALID_SCHEMA, why)
            version = state.version(names.normal(reference.subject), reference.version)
            if version is None:
                why = (
                    f"Invalid schema: version {reference.version} of '{reference.subject}', to "
                    "which it refers, is gone"
                )
                raise RegistryError(INVALID_SCHEMA, why)
            walk(version.content.references)
            found.append(Referenced(reference.name, version.content.text))

    walk(references)
    return found
