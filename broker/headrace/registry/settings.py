"""Configuration and modes at the subject, context and global level."""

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
from headrace.registry.records import CONFIG, MODE, SCHEMA, Key, to_json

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
ENUM_SETTINGS = {
    LEVEL: ("compatibility level", LEVELS),
    "compatibilityPolicy": ("compatibility policy", {"STRICT", "LENIENT"}),
}
# The settings other than the compatibility level.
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
    """Return metadata or rules as JSON, with sets sorted and empty parts removed."""
    if model is None:
        return None
    return _ordered(model.model_dump(exclude_none=True)) or None


def _ordered(value: dict[str, Any]) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for key, inner in value.items():
        if key in {"tags", "properties", "params"} and isinstance(inner, dict):
            normalized: Any = {
                k: sorted(set(v)) if isinstance(v, list) else v for k, v in sorted(inner.items())
            }
        elif key in {"tags", "sensitive"}:
            normalized = sorted(set(inner))
        elif isinstance(inner, list):
            normalized = [_ordered(rule) for rule in inner]
        else:
            normalized = inner
        if normalized not in ({}, []):
            fields[key] = normalized
    return fields


def resolve_alias(state: State, subject: str) -> str:
    """Return the target if the subject is an alias, or else the subject itself."""
    alias = state.configs.get(subject, {}).get("alias")
    return names.join(names.split(subject)[0], alias) if alias else subject


def effective_mode(state: State, subject: str) -> str:
    modes = [state.modes[scope] for scope in state.scopes(subject) if scope in state.modes]
    # Set with PUT /mode, the override is the one setting that applies to all contexts.
    if READONLY_OVERRIDE in (state.modes.get(""), *modes):
        return READONLY_OVERRIDE
    return modes[0] if modes else READWRITE


def check_writable(state: State, subject: str) -> None:
    """Raise RegistryError if the subject or context is read-only."""
    if effective_mode(state, subject) in {READONLY, READONLY_OVERRIDE}:
        scope = f"Subject {subject}" if subject else "The registry"
        raise RegistryError(NOT_PERMITTED, f"{scope} is in read-only mode")


def effective_config(state: State, subject: str) -> dict[str, Any]:
    """Return the effective configuration of a subject, including inherited values."""
    config = {key: state.setting(subject, key) for key in (LEVEL, *KEYS)}
    return {key: value for key, value in config.items() if value is not None}


async def change(log: SchemaLog, subject: str, updates: dict[str, Any]) -> dict[str, Any]:
    """Update settings, where null removes one. Return those in effect. Raise RegistryError."""
    changes = _validate(updates)
    for key in ("defaultRuleSet", "overrideRuleSet"):
        check_rules(changes.get(key))

    async def decide(state: State) -> tuple[list[Change], dict[str, Any]]:
        check_writable(state, subject)
        value = {**state.configs.get(subject, {}), **changes}
        value = {key: inner for key, inner in value.items() if inner is not None}
        record = {"subject": subject, **value} if subject else value
        return [state.put(Key(CONFIG, subject), record)], value

    await log.change(decide)
    return {**changes, LEVEL: DEFAULT_LEVEL, **effective_config(log.state, subject)}


def _validate(updates: dict[str, Any]) -> dict[str, Any]:
    changes: dict[str, Any] = {}
    for key, value in updates.items():
        name = LEVEL if key == "compatibility" else key
        if name != LEVEL and name not in KEYS:
            continue
        is_removed = value is None or (value == "" and name in {"alias", "compatibilityGroup"})
        changes[name] = None if is_removed else _validate_value(name, value)
    try:
        to_json(changes).encode()
    except UnicodeEncodeError:
        raise RegistryError(INVALID_LEVEL, "a setting contains an unpaired surrogate") from None
    return changes


def _validate_value(key: str, value: Any) -> Any:
    def invalid(reason: str) -> RegistryError:
        return RegistryError(INVALID_LEVEL, reason)

    if key in ENUM_SETTINGS:
        label, choices = ENUM_SETTINGS[key]
        choice = value.upper() if isinstance(value, str) else None
        if choice not in choices:
            raise invalid(f"Invalid {label}. Valid values are {', '.join(sorted(choices))}")
        return choice
    if key in {"normalize", "validateFields"}:
        if not isinstance(value, bool):
            raise invalid(f"{key} must be true or false")
        if key == "validateFields" and value:
            raise invalid(
                "validateFields is not supported: fields are not checked against metadata"
            )
        return value
    if key in {"alias", "compatibilityGroup"}:
        if not isinstance(value, str) or not value.isprintable():
            raise invalid(f"{key} must be a printable string")
        return names.check(value) if key == "alias" else value
    model = Metadata if key.endswith("Metadata") else RuleSet
    try:
        return plain(model.model_validate(value))
    except ValidationError as error:
        raise RegistryError(INVALID_RULES, f"{key}: {error.errors()[0]['msg']}") from None


async def set_mode(log: SchemaLog, subject: str, mode: str, *, force: bool) -> str:
    """Set the mode and return it in uppercase. Raise RegistryError."""
    new_mode = mode.upper()
    if new_mode not in MODES:
        choices = ", ".join(MODES)
        raise RegistryError(INVALID_MODE, f"Invalid mode. Valid values are {choices}")

    async def decide(state: State) -> tuple[list[Change], str]:
        value = {"subject": subject, "mode": new_mode} if subject else {"mode": new_mode}
        changes = [state.put(Key(MODE, subject), value)]
        if new_mode == IMPORT and not force and effective_mode(state, subject) != IMPORT:
            purged = _purged_by_import(state, subject)
            for version in purged:
                changes += state.remove(Key(SCHEMA, version.subject, version.number))
            for context in {names.split(version.subject)[0] for version in purged}:
                await log.persist_last_id(context)
        return changes, new_mode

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


async def delete(log: SchemaLog, kind: str, subject: str) -> Any:
    """Delete a configuration or mode, and return its previous value or None."""

    async def decide(state: State) -> tuple[list[Change], Any]:
        if kind == CONFIG:
            check_writable(state, subject)
        previous = (state.configs if kind == CONFIG else state.modes).get(subject)
        return state.remove(Key(kind, subject)) if previous is not None else [], previous

    return await log.change(decide)
