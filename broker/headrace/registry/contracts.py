"""Data contracts: the metadata and rule set that accompany a schema."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from headrace.registry.content import ENABLE_AT, RULE_LISTS, digest_of
from headrace.registry.errors import INVALID_RULES, RegistryError

if TYPE_CHECKING:
    from headrace.registry.state import State

VERSION_PROPERTY = "confluent:version"
# The last mode of each group applies in both directions.
MIGRATION_MODES = ("UPGRADE", "DOWNGRADE", "UPDOWN")
DOMAIN_MODES = ("WRITE", "READ", "WRITEREAD")
ENVIRONMENTS = ("ALL", "CLIENT", "GATEWAY", "SERVER", "NONE")


class Contract(NamedTuple):
    """Metadata and rules in their JSON form."""

    metadata: dict[str, Any] | None = None
    rules: dict[str, Any] | None = None

    @property
    def version(self) -> str | None:
        """The value of the `confluent:version` property."""
        value: str | None = ((self.metadata or {}).get("properties") or {}).get(VERSION_PROPERTY)
        return value

    def with_version(self, number: int) -> Contract:
        """Return a copy with `confluent:version` set."""
        layer = {"properties": {VERSION_PROPERTY: str(number)}}
        return Contract(_merge(self.metadata, layer), self.rules)

    def with_settings(self, state: State, subject: str) -> Contract:
        """Return a copy with the subject's configured defaults and overrides applied."""

        def merge(name: str, own: dict[str, Any] | None) -> dict[str, Any] | None:
            default = state.setting(subject, f"default{name}")
            return _merge(default, own, state.setting(subject, f"override{name}"))

        return Contract(merge("Metadata", self.metadata), merge("RuleSet", self.rules))

    def key(self, *, ignore_enable_at: bool = False) -> bytes:
        """Return a hash for lookups, which ignore `confluent:version` and empty parts."""
        metadata, rules = dict(self.metadata or {}), dict(self.rules or {})
        metadata["properties"] = dict(metadata.get("properties") or {})
        metadata["properties"].pop(VERSION_PROPERTY, None)
        if ignore_enable_at:
            rules.pop(ENABLE_AT, None)
        return digest_of("", (), metadata, rules)


def _merge(*layers: dict[str, Any] | None) -> dict[str, Any] | None:
    """Later layers take precedence. Rules are matched by name."""
    merged: dict[str, Any] = {}
    for layer in layers:
        for key, value in (layer or {}).items():
            if not value:
                continue
            if isinstance(value, dict):
                merged[key] = dict(sorted({**merged.get(key, {}), **value}.items()))
            elif key in RULE_LISTS:
                by_name = {rule["name"]: rule for rule in (*merged.get(key, ()), *value)}
                merged[key] = list(by_name.values())
            elif isinstance(value, list):
                merged[key] = sorted({*merged.get(key, ()), *value})
            else:
                merged[key] = value
    return merged or None


def check_rules(rules: dict[str, Any] | None) -> None:
    """Raise RegistryError for a rule set that Confluent's clients cannot load or run."""
    if rules is None:
        return
    if rules.get(ENABLE_AT, "ALL") not in ENVIRONMENTS:
        raise _invalid(f"{ENABLE_AT} must be one of {', '.join(ENVIRONMENTS)}")
    names = set()
    for group in RULE_LISTS:
        modes = MIGRATION_MODES if group == "migrationRules" else DOMAIN_MODES
        for rule in rules.get(group, ()):
            name, mode = rule["name"], rule.get("mode", "WRITEREAD")
            if name in names:
                raise _invalid(f"duplicate rule name '{name}'")
            names.add(name)
            if mode not in modes:
                raise _invalid(f"the mode of '{name}' in {group} must be one of {', '.join(modes)}")
            if mode != modes[-1] and "," in rule.get("onSuccess", "") + rule.get("onFailure", ""):
                raise _invalid(f"rule '{name}' can only have two actions in mode {modes[-1]}")


def _invalid(reason: str) -> RegistryError:
    return RegistryError(INVALID_RULES, f"Invalid rule set: {reason}")
