"""Configuration and modes, of a subject, of a context or of everything."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pydantic import BaseModel, ValidationError

from headrace.registry import names
from headrace.registry.compatibility import DEFAULT_LEVEL, LEVELS
from headrace.registry.contracts import check_rules
from headrace.registry.errors import (
    INVALID_LEVEL,
    INVALID_MODE,
    INVALID_RULES,
    NOT_PERMITTED,
    RegistryError,
    still_referenced,
)
from headrace.registry.models import Metadata, RuleSet
from headrace.registry.records import CONFIG, MODE, SCHEMA, Key, text_of

if TYPE_CHECKING:
    from headrace.registry.log import SchemaLog
    from headrace.registry.records import Change
    from headrace.registry.state import State, Version

READWRITE = "READWRITE"
READONLY = "READONLY"
READONLY_OVERRIDE = "READONLY_OVERRIDE"
IMPORT = "IMPORT"
MODES = (READWRITE, READONLY, READONLY_OVERRIDE, IMPORT)
LEVEL = "compatibilityLevel"
WORDS = {
    LEVEL: ("compatibility level", LEVELS),
    "compatibilityPolicy": ("compatibility policy", {"STRICT", "LENIENT"}),
}
# What can be set beside the level.
KEYS = (
    "alias",
    "normalize",
    "validateFields",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
    "compatibilityGroup",
    "compatibilityPolicy",
)


def plain(model: BaseModel | None) -> dict[str, Any] | None:
    """Metadata or rules without what is empty; names and tags in order, as they are a set."""
    if model is None:
        return None
    return _ordered(model.model_dump(exclude_none=True)) or None


def _ordered(value: dict[str, Any]) -> dict[str, Any]:
    out: dict[str, Any] = {}
    for key, inner in value.items():
        if key in {"tags", "properties", "params"} and isinstance(inner, dict):
            found: Any = {name: inner[name] for name in sorted(inner)}
            found = {k: sorted(set(v)) if isinstance(v, list) else v for k, v in found.items()}
        elif key in {"tags", "sensitive"}:
            found = sorted(set(inner))
        elif isinstance(inner, list):
            found = [_ordered(one) for one in inner]
        else:
            found = inner
        if found not in ({}, []):
            out[key] = found
    return out


# -- what counts --


def target(state: State, subject: str) -> str:
    """The subject that this one is an alias of, or itself."""
    alias = state.configs.get(subject, {}).get("alias")
    return names.join(names.split(subject)[0], alias) if alias else subject


def mode_of(state: State, subject: str) -> str:
    """The mode that counts for a subject."""
    modes = [state.modes[scope] for scope in state.scopes(subject) if scope in state.modes]
    # Set with PUT /mode, the override is the one setting that applies to all contexts.
    if READONLY_OVERRIDE in (state.modes.get(""), *modes):
        return READONLY_OVERRIDE
    return modes[0] if modes else READWRITE


def check_writable(state: State, subject: str) -> None:
    """Raises RegistryError if nothing may be changed there."""
    if mode_of(state, subject) in {READONLY, READONLY_OVERRIDE}:
        raise RegistryError(
            NOT_PERMITTED, f"Subject {subject or 'of any name'} is in read-only mode"
        )


# -- what is set --


def shown(state: State, subject: str) -> dict[str, Any]:
    """All that counts for a subject, wherever it was set."""
    found = {key: state.setting(subject, key) for key in (LEVEL, *KEYS)}
    return {key: value for key, value in found.items() if value is not None}


async def change(log: SchemaLog, subject: str, given: dict[str, Any]) -> dict[str, Any]:
    """Update settings, where null removes one. Return those in effect. Raise RegistryError."""
    changes = _checked(given)
    for key in ("defaultRuleSet", "overrideRuleSet"):
        check_rules(changes.get(key))
        await log.check_storable(changes.get(key))

    async def decide(state: State) -> tuple[list[Change], dict[str, Any]]:
        check_writable(state, subject)
        value = {**state.configs.get(subject, {}), **changes}
        value = {key: inner for key, inner in value.items() if inner is not None}
        record = {"subject": subject, **value} if subject else value
        return [state.put(Key(CONFIG, subject), record)], value

    await log.change(decide)
    return {**changes, LEVEL: DEFAULT_LEVEL, **shown(log.state, subject)}


def _checked(given: dict[str, Any]) -> dict[str, Any]:
    out: dict[str, Any] = {}
    for key, value in given.items():
        name = LEVEL if key == "compatibility" else key
        if name != LEVEL and name not in KEYS:
            continue
        is_removed = value is None or (value == "" and name in {"alias", "compatibilityGroup"})
        out[name] = None if is_removed else _value(name, value)
    try:
        text_of(out).encode()
    except UnicodeEncodeError:
        raise RegistryError(INVALID_LEVEL, "a setting contains an unpaired surrogate") from None
    return out


def _value(key: str, value: Any) -> Any:
    def refuse(why: str) -> RegistryError:
        return RegistryError(INVALID_LEVEL, why)

    if key in WORDS:
        called, known = WORDS[key]
        word = value.upper() if isinstance(value, str) else None
        if word not in known:
            raise refuse(f"Invalid {called}. Valid values are {', '.join(sorted(known))}")
        return word
    if key in {"normalize", "validateFields"}:
        if not isinstance(value, bool):
            raise refuse(f"{key} is true or false")
        if key == "validateFields" and value:
            raise refuse("validateFields is not supported: fields are not checked against metadata")
        return value
    if key in {"alias", "compatibilityGroup"}:
        if not isinstance(value, str) or not value.isprintable():
            raise refuse(f"{key} is a name")
        return names.check(value) if key == "alias" else value
    model = Metadata if key.endswith("Metadata") else RuleSet
    try:
        return plain(model.model_validate(value))
    except ValidationError as error:
        raise RegistryError(INVALID_RULES, f"{key}: {error.errors()[0]['msg']}") from None


async def set_mode(log: SchemaLog, subject: str, mode: str, *, force: bool) -> str:
    """Sets the mode. Raises RegistryError."""
    wanted = mode.upper()
    if wanted not in MODES:
        known = ", ".join(MODES)
        raise RegistryError(INVALID_MODE, f"Invalid mode. Valid values are {known}")

    async def decide(state: State) -> tuple[list[Change], str]:
        value = {"subject": subject, "mode": wanted} if subject else {"mode": wanted}
        changes = [state.put(Key(MODE, subject), value)]
        if wanted == IMPORT and not force and mode_of(state, subject) != IMPORT:
            purged = _purged_by_import(state, subject)
            for version in purged:
                changes += state.remove(Key(SCHEMA, version.subject, version.number))
            for context in {names.split(version.subject)[0] for version in purged}:
                await log.keep_ids(context)
        return changes, wanted

    return await log.change(decide)


def _purged_by_import(state: State, scope: str) -> list[Version]:
    """Return the soft-deleted versions in a scope. Raise RegistryError if any version is in use."""
    versions = [v for name in state.subjects if _covers(scope, name) for v in state.subjects[name]]
    for version in versions:
        if not version.deleted:
            reason = (
                f"Cannot import since found existing subjects, such as '{version.subject}': "
                "delete them, or set force=true"
            )
            raise RegistryError(NOT_PERMITTED, reason)
        legacy = (other for other in state.legacy_referrers(version) if other.is_legacy)
        for referrer in (*state.referrers(version), *legacy):
            if not _covers(scope, referrer.subject):
                raise still_referenced(version, referrer)
    return versions


def _covers(scope: str, subject: str) -> bool:
    context, name = names.split(scope)
    if scope == names.GLOBAL:
        return True
    return names.split(subject)[0] == context if not name else subject == scope


async def forget(log: SchemaLog, kind: str, subject: str) -> Any:
    """Takes back what was set, and returns it; none: nothing was."""

    async def decide(state: State) -> tuple[list[Change], Any]:
        if kind == CONFIG:
            check_writable(state, subject)
        found = (state.configs if kind == CONFIG else state.modes).get(subject)
        return state.remove(Key(kind, subject)) if found is not None else [], found

    return await log.change(decide)
