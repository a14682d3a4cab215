"""Configuration, modes, and whether a schema gets on with earlier ones."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

from fastapi import APIRouter, Depends, Query, Request

from headrace.registry import names, settings
from headrace.registry.compatibility import DEFAULT_LEVEL
from headrace.registry.errors import NO_LEVEL, NO_MODE, RegistryError, no_subject
from headrace.registry.models import ConfigBody, ModeBody, SchemaBody
from headrace.registry.records import CONFIG, MODE
from headrace.registry.routes import (
    IS_TRUE,
    Normalize,
    Service,
    Subject,
    VersionText,
    Who,
    context_of,
    opened,
)

if TYPE_CHECKING:
    from headrace.registry.state import State

router = APIRouter(tags=["settings"])
ToGlobal = Annotated[
    bool, IS_TRUE, Query(description="If the subject has none of its own, what counts for it.")
]
Force = Annotated[bool, IS_TRUE, Query(description="Enter IMPORT mode and keep existing schemas.")]
Verbose = Annotated[bool, IS_TRUE, Query(description="With the reasons.")]


def _scope(request: Request) -> str:
    """Return the settings key of the context that the path names."""
    context = context_of(request)
    return "" if context == names.DEFAULT else f":{context}:"


Scope = Annotated[str, Depends(_scope)]


@router.get("/config", summary="Get the configuration of the context")
async def config(registry: Service, who: Who, scope: Scope) -> dict[str, Any]:
    """The level BACKWARD, unless it was changed."""
    await who.check("describe_configs")
    return {settings.LEVEL: DEFAULT_LEVEL, **settings.shown(await registry.state(), scope)}


@router.get("/config/{subject:quoted}", summary="What counts for a subject")
async def subject_config(
    registry: Service,
    who: Who,
    subject: Subject,
    defaultToGlobal: ToGlobal = False,
) -> dict[str, Any]:
    """Refused where the subject has nothing of its own, unless asked otherwise."""
    await who.check_scope("describe_configs", subject)
    state = await registry.state()
    if defaultToGlobal:
        return {settings.LEVEL: DEFAULT_LEVEL, **settings.shown(state, subject)}
    if subject not in state.configs:
        why = f"Subject '{subject}' does not have subject-level compatibility configured"
        raise RegistryError(NO_LEVEL, why)
    return state.configs[subject]


async def _change(registry: Service, scope: str, body: ConfigBody) -> dict[str, Any]:
    given = body.model_dump(exclude_unset=True)
    changed = await settings.change(registry.log, scope, given)
    return {("compatibility" if k == settings.LEVEL else k): v for k, v in changed.items()}


@router.put("/config", summary="Update the configuration of the context")
async def set_config(registry: Service, who: Who, scope: Scope, body: ConfigBody) -> dict[str, Any]:
    """What is absent stays."""
    await who.check("alter_configs")
    response = await _change(registry, scope, body)
    await who.note()
    return response


@router.put("/config/{subject:quoted}", summary="Change what counts for a subject")
async def set_subject_config(
    registry: Service, who: Who, subject: Subject, body: ConfigBody
) -> dict[str, Any]:
    """The subject need not exist."""
    await who.check_scope("alter_configs", subject)
    response = await _change(registry, subject, body)
    await who.note()
    return response


@router.delete("/config", summary="Delete the configuration of the context")
async def delete_config(registry: Service, who: Who, scope: Scope) -> dict[str, Any]:
    """Returns what was set."""
    await who.check("alter_configs")
    found = await settings.forget(registry.log, CONFIG, scope)
    await who.note()
    return found or {settings.LEVEL: DEFAULT_LEVEL}


@router.delete("/config/{subject:quoted}", summary="Take back what counts for a subject")
async def delete_subject_config(registry: Service, who: Who, subject: Subject) -> dict[str, Any]:
    """Returns what was set."""
    await who.check_scope("alter_configs", subject)
    found: dict[str, Any] | None = await settings.forget(registry.log, CONFIG, subject)
    if found is None:
        raise no_subject(subject)
    await who.note()
    return found


@router.get("/mode", summary="Get the mode of the context")
async def mode(registry: Service, who: Who, scope: Scope) -> dict[str, str]:
    """READWRITE, unless it was changed."""
    await who.check("describe_configs")
    return {"mode": settings.mode_of(await registry.state(), scope)}


@router.get("/mode/{subject:quoted}", summary="A subject's mode")
async def subject_mode(
    registry: Service,
    who: Who,
    subject: Subject,
    defaultToGlobal: ToGlobal = False,
) -> dict[str, str]:
    """Refused where the subject has none of its own, unless asked otherwise."""
    await who.check_scope("describe_configs", subject)
    state = await registry.state()
    if defaultToGlobal:
        return {"mode": settings.mode_of(state, subject)}
    if subject not in state.modes:
        why = f"Subject '{subject}' does not have subject-level mode configured"
        raise RegistryError(NO_MODE, why)
    return {"mode": state.modes[subject]}


@router.put("/mode", summary="Set the mode of the context")
async def set_mode(
    registry: Service, who: Who, scope: Scope, body: ModeBody, force: Force = False
) -> dict[str, str]:
    """READONLY takes no schema, IMPORT only such that bring their ids."""
    await who.check("alter_configs")
    response = {"mode": await settings.set_mode(registry.log, scope, body.mode, force=force)}
    await who.note()
    return response


@router.put("/mode/{subject:quoted}", summary="Change a subject's mode")
async def set_subject_mode(
    registry: Service, who: Who, subject: Subject, body: ModeBody, force: Force = False
) -> dict[str, str]:
    """The subject need not exist."""
    await who.check_scope("alter_configs", subject)
    response = {"mode": await settings.set_mode(registry.log, subject, body.mode, force=force)}
    await who.note()
    return response


@router.delete("/mode", summary="Delete the mode of the context")
async def delete_mode(registry: Service, who: Who, scope: Scope) -> dict[str, str]:
    """Returns what it was."""
    await who.check("alter_configs")
    response = {"mode": await settings.forget(registry.log, MODE, scope) or settings.READWRITE}
    await who.note()
    return response


@router.delete("/mode/{subject:quoted}", summary="Take back a subject's mode")
async def delete_subject_mode(registry: Service, who: Who, subject: Subject) -> dict[str, str]:
    """Returns what it was."""
    await who.check_scope("alter_configs", subject)
    found: str | None = await settings.forget(registry.log, MODE, subject)
    if found is None:
        raise no_subject(subject)
    await who.note()
    return {"mode": found}


async def _compare(
    registry: Service,
    where: tuple[State, str],
    body: SchemaBody,
    version: str | None,
    how: tuple[bool, bool],
) -> dict[str, Any]:
    normalize, verbose = how
    state, target = where
    try:
        found = await registry.compare(state, target, body, version, normalize=normalize)
    except RegistryError as error:
        if not verbose or error.status != 422:  # noqa: PLR2004
            raise
        found = [error.message]
    return {"is_compatible": not found, **({"messages": found} if verbose else {})}


@router.post(
    "/compatibility/subjects/{subject:quoted}/versions/{version:quoted}",
    summary="Whether a schema gets on with a version",
)
async def compatible_with(
    registry: Service,
    who: Who,
    subject: Subject,
    version: VersionText,
    body: SchemaBody,
    normalize: Normalize = False,
    verbose: Verbose = False,
) -> dict[str, Any]:
    """By the subject's level."""
    found = await opened(registry, who, "read", subject, body)
    return await _compare(registry, found, body, version, (normalize, verbose))


@router.post(
    "/compatibility/subjects/{subject:quoted}/versions",
    summary="Whether a schema could be registered",
)
async def compatible(
    registry: Service,
    who: Who,
    subject: Subject,
    body: SchemaBody,
    normalize: Normalize = False,
    verbose: Verbose = False,
) -> dict[str, Any]:
    """Held against the versions that the subject's level asks for."""
    found = await opened(registry, who, "read", subject, body)
    return await _compare(registry, found, body, None, (normalize, verbose))
