"""The registry's paths, by what they are about."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

from fastapi import Depends, Path, Query, Request
from pydantic import BeforeValidator

from headrace.registry import jobs, names
from headrace.registry.access import Caller
from headrace.registry.frame import CONTEXT
from headrace.registry.reading import resolved, source_of
from headrace.registry.service import Registry
from headrace.registry.settings import target

if TYPE_CHECKING:
    from collections.abc import Iterable

    from headrace.registry.models import SchemaBody
    from headrace.registry.state import State, Version

T = TypeVar("T")
INT_MAX = 2**31 - 1


def _registry(request: Request) -> Registry:
    registry: Registry = request.app.state.registry
    return registry


async def _caller(request: Request) -> Caller:
    state = request.app.state
    return await Caller.of(request, state.engine, login=state.login)


def context_of(request: Request) -> str:
    """The context that the path names; the default one if it names none."""
    given = request.scope.get(CONTEXT, names.DEFAULT).strip(":")
    return given if given.startswith(".") else f".{given}"


def _subject(
    request: Request,
    subject: Annotated[
        str, Path(description="The subject; in other contexts `:.context:subject`.", min_length=1)
    ],
) -> str:
    return names.join(context_of(request), subject)


def _flag(value: Any) -> Any:
    """Python's clients send True; what is not true is false."""
    return value.lower() == "true" if isinstance(value, str) else value


IS_TRUE = BeforeValidator(_flag)

Service = Annotated[Registry, Depends(_registry)]
Who = Annotated[Caller, Depends(_caller)]
Subject = Annotated[str, Depends(_subject)]
VersionText = Annotated[str, Path(description="A number, `latest` or -1.")]
Normalize = Annotated[
    bool, IS_TRUE, Query(description="Compare what is written in another order as the same.")
]
Deleted = Annotated[
    bool, IS_TRUE, Query(description="With those that were deleted, but not for good.")
]
DeletedOnly = Annotated[
    bool, IS_TRUE, Query(description="Only those that were deleted, but not for good.")
]
Form = Annotated[
    str,
    Query(
        alias="format",
        description="`resolved` (AVRO), `serialized` or `ignore_extensions` (PROTOBUF).",
    ),
]
Offset = Annotated[int, Query(description="Leave out so many.", ge=0, le=INT_MAX)]
Limit = Annotated[
    int, Query(description="The maximum number of results; 0 or -1: no limit.", ge=-1, le=INT_MAX)
]


async def opened(
    registry: Registry, who: Caller, operation: str, subject: str, body: SchemaBody | None = None
) -> tuple[State, str]:
    """The newest state, and the subject that is meant: another one, if this is its alias.

    Whoever may set an alias, or refer to a schema, gets no right to what is behind it by that.
    Raises RegistryError.
    """
    await who.check(operation, subject)
    state = await registry.state()
    meant = target(state, subject)
    if meant != subject:
        await who.check(operation, meant)
    if body is not None:
        await who.check_each("read", subjects_read(state, meant, body))
    return state, meant


def subjects_read(state: State, subject: str, body: SchemaBody) -> set[str]:
    """Return the subjects whose schemas a request body makes use of."""
    subjects = set() if body.has_schema else {subject}
    for reference in resolved(state, subject, body.references):
        version = state.referenced(subject, reference)
        subjects.add(version.subject if version else names.relative_to(subject, reference.subject))
        # A restored schema may depend on the default context's subject of that name.
        if body.guid and (legacy := state.legacy_referenced(reference)):
            subjects.add(legacy.subject)
    return subjects


def page(items: Iterable[T], offset: int, limit: int) -> list[T]:
    """A part of a list."""
    return list(islice(items, offset, None if limit <= 0 else offset + limit))


async def shown(registry: Registry, version: Version, form: str = "") -> dict[str, Any]:
    """A version with all of its parts."""
    content = version.content
    found: dict[str, Any] = {
        "subject": version.subject,
        "version": version.number,
        "id": version.id,
        "guid": content.guid,
        **content.parts(),
    }
    if form:
        source = source_of(registry.log.state, version)
        found["schema"] = await registry.reader.run(version.subject, jobs.formatted, source, form)
    if version.deleted:
        found["deleted"] = True
    return found
