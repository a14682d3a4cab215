"""Collects a schema's references and hands it to a worker process."""

from __future__ import annotations

import asyncio
import hashlib
import pickle
from collections import OrderedDict
from contextlib import suppress
from typing import TYPE_CHECKING, TypeVar, TypeVarTuple, cast

from headrace import workers
from headrace.registry import names
from headrace.registry.content import Content, Reference
from headrace.registry.errors import INVALID_SCHEMA, UNAVAILABLE, RegistryError
from headrace.registry.formats import InvalidSchemaError, Referenced, Source
from headrace.registry.jobs import MESSAGE_CHARS_MAX

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from headrace.registry.models import ReferenceModel
    from headrace.registry.state import State, Version

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

# Limits for the direct and indirect references of one schema.
REFERENCED_MAX = 200
REFERENCED_CHARS_MAX = 16_000_000
TEXT_CHARS_MAX = 900_000
# The CPU time limit of a job grows with its input, so a small runaway job ends early.
CPU_MIN_S, CPU_MAX_S = 3.0, 10.0
BYTES_PER_CPU_S = 20_000
CACHE_BYTES_MAX = 4 << 20
CACHE_ENTRY_OVERHEAD_BYTES = 512


class Reader:
    """Runs the functions of `jobs` in worker processes and caches their results."""

    def __init__(self) -> None:
        self._results: OrderedDict[bytes, tuple[object, int]] = OrderedDict()
        self._cached_bytes = 0

    async def run(self, subject: str, job: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
        """Return the job's result, which must not be modified. Raise RegistryError."""
        key, cpu_s = _describe(pickle.dumps((job, arguments)))
        # A long series of cache hits must not monopolize the event loop.
        await asyncio.sleep(0)
        if key in self._results:
            self._results.move_to_end(key)
            return cast("T", self._results[key][0])
        try:
            result = await workers.run(job, *arguments, key=("subject", subject), cpu_s=cpu_s)
        except (InvalidSchemaError, workers.LimitError) as error:
            raise invalid_schema(str(error)) from None
        except workers.BusyError as error:
            raise RegistryError(UNAVAILABLE, str(error)) from None
        size_bytes = len(pickle.dumps(result)) + CACHE_ENTRY_OVERHEAD_BYTES
        if key not in self._results and size_bytes <= CACHE_BYTES_MAX:
            self._results[key] = result, size_bytes
            self._cached_bytes += size_bytes
            while self._cached_bytes > CACHE_BYTES_MAX:
                self._cached_bytes -= self._results.popitem(last=False)[1][1]
        return result

    def close(self) -> None:
        """Drop the cached results."""
        self._results.clear()
        self._cached_bytes = 0


def _describe(request: bytes) -> tuple[bytes, float]:
    """Return the cache key and the CPU time limit of a job."""
    cpu_s = min(CPU_MIN_S + len(request) // BYTES_PER_CPU_S, CPU_MAX_S)
    return hashlib.sha256(request).digest(), cpu_s


def invalid_schema(reason: str) -> RegistryError:
    """Return error 42201. The reason may quote the schema, so it is shortened and escaped."""
    reason = reason[:MESSAGE_CHARS_MAX].encode(errors="backslashreplace").decode()
    return RegistryError(INVALID_SCHEMA, f"Invalid schema: {reason}")


def resolved(
    state: State, subject: str, references: Sequence[ReferenceModel]
) -> tuple[Reference, ...]:
    """Return a request's references, with version -1 replaced by the latest version."""
    if len(references) > REFERENCED_MAX:
        raise invalid_schema(f"it has more than {REFERENCED_MAX} references")
    result = []
    for reference in references:
        latest = state.latest(names.relative_to(subject, reference.subject))
        number = latest.number if latest and reference.version == -1 else reference.version
        result.append(Reference(reference.name, reference.subject, number))
    return tuple(result)


def check_references(state: State, subject: str, content: Content, *, is_new: bool) -> None:
    """Raise RegistryError for a missing reference. New schemas need live ones of their type."""
    for reference in content.references:
        target = state.version(names.relative_to(subject, reference.subject), reference.version)
        if target is None or (is_new and target.deleted):
            raise _missing(reference)
        if is_new and target.content.type != content.type:
            raise invalid_schema(
                f"reference '{reference.name}' has type {target.content.type}, not {content.type}"
            )


def _missing(reference: Reference) -> RegistryError:
    return invalid_schema(
        f"it refers to version {reference.version} of the subject '{reference.subject}', "
        "which does not exist"
    )


def source_of(state: State, version: Version) -> Source:
    """Return a stored schema with the texts of its references. Raise RegistryError."""
    return source_in(state, version.subject, version.content, is_stored=True)


def source_in(state: State, subject: str, content: Content, *, is_stored: bool) -> Source:
    """Return a schema with its references as seen from `subject`. Raise RegistryError."""
    references = legacy = _collect(subject, content, state.referenced)
    if is_stored and len(state.contexts) > 1:
        with suppress(RegistryError):
            legacy = _collect(subject, content, lambda _, to: state.legacy_referenced(to))
    return Source(content.type, content.text, references, () if legacy == references else legacy)


def _collect(
    subject: str, content: Content, find: Callable[[str, Reference], Version | None]
) -> tuple[Referenced, ...]:
    visited: set[tuple[str, str, int]] = set()
    texts: list[Referenced] = []

    def visit(parent: str, references: Iterable[Reference]) -> None:
        for reference in references:
            target = find(parent, reference)
            if target is None:
                raise _missing(reference)
            key = reference.name, target.subject, target.number
            if key in visited:
                continue
            visited.add(key)
            if len(visited) > REFERENCED_MAX:
                raise invalid_schema(f"it has more than {REFERENCED_MAX} references")
            visit(target.subject, target.content.references)
            texts.append(Referenced(reference.name, target.content.text))
            if sum(len(referenced.text) for referenced in texts) > REFERENCED_CHARS_MAX:
                raise invalid_schema(f"its references exceed {REFERENCED_CHARS_MAX} characters")

    visit(subject, content.references)
    return tuple(texts)
