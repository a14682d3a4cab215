"""Dependencies, parameters and helpers shared by the registry's routes."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

from fastapi import Depends, Path, Query, Request
from pydantic import BeforeValidator

from headrace.registry import jobs, names
from headrace.registry.access import Caller
from headrace.registry.middleware import CONTEXT
from headrace.registry.reading import resolved, source_of
from headrace.registry.service import Registry
from headrace.registry.settings import resolve_alias
from headrace.web.auth import authenticate, client_host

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
    engine, login = request.app.state.engine, request.app.state.login
    header = request.headers.get("authorization", "")
    user = await authenticate(engine, header, client_host(request.scope), required=login)
    return Caller(engine, user, f"{request.method} {request.url.path}", enforce=login)


def context_of(request: Request) -> str:
    """Return the context from the path prefix, or the default context."""
    context = request.scope.get(CONTEXT, names.DEFAULT).strip(":")
    return context if context.startswith(".") else f".{context}"


def _subject(
    request: Request,
    subject: Annotated[
        str,
        Path(
            description="Subject name, optionally qualified as `:.context:subject`.", min_length=1
        ),
    ],
) -> str:
    return names.join(context_of(request), subject)


def _flag(value: Any) -> Any:
    """Parse a flag: `true` in any letter case is true, and everything else is false."""
    return value.lower() == "true" if isinstance(value, str) else value


IS_TRUE = BeforeValidator(_flag)

Service = Annotated[Registry, Depends(_registry)]
CurrentCaller = Annotated[Caller, Depends(_caller)]
Subject = Annotated[str, Depends(_subject)]
VersionText = Annotated[str, Path(description="Version number, or `latest` or -1.")]
Normalize = Annotated[
    bool,
    IS_TRUE,
    Query(description="Normalize the schema, so that insignificant ordering is ignored."),
]
Deleted = Annotated[bool, IS_TRUE, Query(description="Include soft-deleted entries.")]
DeletedOnly = Annotated[bool, IS_TRUE, Query(description="Return only soft-deleted entries.")]
Form = Annotated[
    str,
    Query(
        alias="format",
        description="`resolved` (AVRO), `serialized` or `ignore_extensions` (PROTOBUF).",
    ),
]
Offset = Annotated[int, Query(description="The number of results to skip.", ge=0, le=INT_MAX)]
Limit = Annotated[
    int, Query(description="The maximum number of results; 0 or -1: no limit.", ge=-1, le=INT_MAX)
]


async def authorize_subject(
    registry: Registry, caller: Caller, operation: str, subject: str, body: SchemaBody | None = None
) -> tuple[State, str]:
    """Authorize a request, and return the current state and the subject with its alias resolved.

    The caller also needs permission on the alias target and on referenced subjects. Raise
    RegistryError.
    """
    await caller.check(operation, subject)
    state = await registry.state()
    actual = resolve_alias(state, subject)
    if actual != subject:
        await caller.check(operation, actual)
    if body is not None:
        await caller.check_each("read", subjects_read(state, actual, body))
    return state, actual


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
    return list(islice(items, offset, None if limit <= 0 else offset + limit))


async def version_response(registry: Registry, version: Version, form: str = "") -> dict[str, Any]:
    content = version.content
    response: dict[str, Any] = {
        "subject": version.subject,
        "version": version.number,
        "id": version.id,
        "guid": content.guid,
        **content.parts(),
    }
    if form:
        source = source_of(registry.log.state, version)
        response["schema"] = await registry.reader.run(
            version.subject, jobs.formatted, source, form
        )
    if version.deleted:
        response["deleted"] = True
    return response
