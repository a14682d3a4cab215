"""Routes for configuration, modes and compatibility checks."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

from fastapi import APIRouter, Depends, Query, Request

from headrace.registry import names, settings
from headrace.registry.compatibility import DEFAULT_LEVEL
from headrace.registry.errors import (
    LEVEL_NOT_CONFIGURED,
    MODE_NOT_CONFIGURED,
    RegistryError,
    subject_not_found,
)
from headrace.registry.models import ConfigBody, ModeBody, SchemaBody
from headrace.registry.records import CONFIG, MODE
from headrace.registry.routes import (
    IS_TRUE,
    CurrentCaller,
    Normalize,
    Service,
    Subject,
    VersionText,
    authorize_subject,
    context_of,
)

if TYPE_CHECKING:
    from headrace.registry.state import State

router = APIRouter(tags=["settings"])
DefaultToGlobal = Annotated[
    bool,
    IS_TRUE,
    Query(description="Fall back to the inherited value if the subject has no override."),
]
Force = Annotated[bool, IS_TRUE, Query(description="Enter IMPORT mode and keep existing schemas.")]
Verbose = Annotated[bool, IS_TRUE, Query(description="Include the reasons for an incompatibility.")]


def _scope(request: Request) -> str:
    """Return the settings key of the context that the path names."""
    context = context_of(request)
    return "" if context == names.DEFAULT else f":{context}:"


Scope = Annotated[str, Depends(_scope)]


@router.get("/config", summary="Get the configuration of the context")
async def config(registry: Service, caller: CurrentCaller, scope: Scope) -> dict[str, Any]:
    """The default compatibility level is BACKWARD."""
    await caller.check("describe_configs")
    return {
        settings.LEVEL: DEFAULT_LEVEL,
        **settings.effective_config(await registry.state(), scope),
    }


@router.get("/config/{subject:quoted}", summary="Get the configuration of a subject")
async def subject_config(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    defaultToGlobal: DefaultToGlobal = False,
) -> dict[str, Any]:
    """Return 404 if the subject has no override, unless `defaultToGlobal` is set."""
    await caller.check_scope("describe_configs", subject)
    state = await registry.state()
    if defaultToGlobal:
        return {settings.LEVEL: DEFAULT_LEVEL, **settings.effective_config(state, subject)}
    if subject not in state.configs:
        reason = f"Subject '{subject}' does not have subject-level compatibility configured"
        raise RegistryError(LEVEL_NOT_CONFIGURED, reason)
    return state.configs[subject]


async def _change(
    registry: Service, caller: CurrentCaller, scope: str, body: ConfigBody
) -> dict[str, Any]:
    updates = body.model_dump(exclude_unset=True)
    changed = await settings.change(registry.log, scope, updates)
    await caller.audit()
    return {("compatibility" if k == settings.LEVEL else k): v for k, v in changed.items()}


@router.put("/config", summary="Update the configuration of the context")
async def set_config(
    registry: Service, caller: CurrentCaller, scope: Scope, body: ConfigBody
) -> dict[str, Any]:
    """Omitted settings are unchanged."""
    await caller.check("alter_configs")
    return await _change(registry, caller, scope, body)


@router.put("/config/{subject:quoted}", summary="Update the configuration of a subject")
async def set_subject_config(
    registry: Service, caller: CurrentCaller, subject: Subject, body: ConfigBody
) -> dict[str, Any]:
    """The subject need not exist."""
    await caller.check_scope("alter_configs", subject)
    return await _change(registry, caller, subject, body)


@router.delete("/config", summary="Delete the configuration of the context")
async def delete_config(registry: Service, caller: CurrentCaller, scope: Scope) -> dict[str, Any]:
    """Return the previous configuration."""
    await caller.check("alter_configs")
    previous = await settings.delete(registry.log, CONFIG, scope)
    await caller.audit()
    return previous or {settings.LEVEL: DEFAULT_LEVEL}


@router.delete("/config/{subject:quoted}", summary="Delete the configuration of a subject")
async def delete_subject_config(
    registry: Service, caller: CurrentCaller, subject: Subject
) -> dict[str, Any]:
    """Return the previous configuration."""
    await caller.check_scope("alter_configs", subject)
    previous: dict[str, Any] | None = await settings.delete(registry.log, CONFIG, subject)
    if previous is None:
        raise subject_not_found(subject)
    await caller.audit()
    return previous


@router.get("/mode", summary="Get the mode of the context")
async def mode(registry: Service, caller: CurrentCaller, scope: Scope) -> dict[str, str]:
    """The default mode is READWRITE."""
    await caller.check("describe_configs")
    return {"mode": settings.effective_mode(await registry.state(), scope)}


@router.get("/mode/{subject:quoted}", summary="Get the mode of a subject")
async def subject_mode(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    defaultToGlobal: DefaultToGlobal = False,
) -> dict[str, str]:
    """Return 404 if the subject has no override, unless `defaultToGlobal` is set."""
    await caller.check_scope("describe_configs", subject)
    state = await registry.state()
    if defaultToGlobal:
        return {"mode": settings.effective_mode(state, subject)}
    if subject not in state.modes:
        reason = f"Subject '{subject}' does not have subject-level mode configured"
        raise RegistryError(MODE_NOT_CONFIGURED, reason)
    return {"mode": state.modes[subject]}


@router.put("/mode", summary="Set the mode of the context")
async def set_mode(
    registry: Service, caller: CurrentCaller, scope: Scope, body: ModeBody, force: Force = False
) -> dict[str, str]:
    """READONLY rejects all changes. IMPORT accepts only schemas with an explicit ID."""
    await caller.check("alter_configs")
    response = {"mode": await settings.set_mode(registry.log, scope, body.mode, force=force)}
    await caller.audit()
    return response


@router.put("/mode/{subject:quoted}", summary="Set the mode of a subject")
async def set_subject_mode(
    registry: Service, caller: CurrentCaller, subject: Subject, body: ModeBody, force: Force = False
) -> dict[str, str]:
    """The subject need not exist."""
    await caller.check_scope("alter_configs", subject)
    response = {"mode": await settings.set_mode(registry.log, subject, body.mode, force=force)}
    await caller.audit()
    return response


@router.delete("/mode", summary="Delete the mode of the context")
async def delete_mode(registry: Service, caller: CurrentCaller, scope: Scope) -> dict[str, str]:
    """Return the previous mode."""
    await caller.check("alter_configs")
    response = {"mode": await settings.delete(registry.log, MODE, scope) or settings.READWRITE}
    await caller.audit()
    return response


@router.delete("/mode/{subject:quoted}", summary="Delete the mode of a subject")
async def delete_subject_mode(
    registry: Service, caller: CurrentCaller, subject: Subject
) -> dict[str, str]:
    """Return the previous mode."""
    await caller.check_scope("alter_configs", subject)
    previous: str | None = await settings.delete(registry.log, MODE, subject)
    if previous is None:
        raise subject_not_found(subject)
    await caller.audit()
    return {"mode": previous}


async def _compare(
    registry: Service,
    resolved: tuple[State, str],
    body: SchemaBody,
    version: str | None,
    flags: tuple[bool, bool],
) -> dict[str, Any]:
    normalize, verbose = flags
    state, target = resolved
    try:
        messages = await registry.compare(state, target, body, version, normalize=normalize)
    except RegistryError as error:
        if not verbose or error.http_status != 422:  # noqa: PLR2004
            raise
        messages = [error.message]
    return {"is_compatible": not messages, **({"messages": messages} if verbose else {})}


@router.post(
    "/compatibility/subjects/{subject:quoted}/versions/{version:quoted}",
    summary="Check compatibility with a version",
)
async def compatible_with(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    version: VersionText,
    body: SchemaBody,
    normalize: Normalize = False,
    verbose: Verbose = False,
) -> dict[str, Any]:
    """Use the subject's compatibility level."""
    resolved = await authorize_subject(registry, caller, "read", subject, body)
    return await _compare(registry, resolved, body, version, (normalize, verbose))


@router.post(
    "/compatibility/subjects/{subject:quoted}/versions",
    summary="Check compatibility with a subject",
)
async def compatible(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    body: SchemaBody,
    normalize: Normalize = False,
    verbose: Verbose = False,
) -> dict[str, Any]:
    """Check the schema against every version that the subject's compatibility level requires."""
    resolved = await authorize_subject(registry, caller, "read", subject, body)
    return await _compare(registry, resolved, body, None, (normalize, verbose))
