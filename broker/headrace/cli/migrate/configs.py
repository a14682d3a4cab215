"""Compare the source's topic, group and broker configuration with Headrace's."""

import asyncio
from collections import defaultdict
from collections.abc import Mapping

from headrace.cli.migrate.findings import Default, Finding, Findings, count
from headrace.cli.migrate.reference import Reference, has_no_effect
from headrace.cluster.configs import ResourceType
from headrace.links.configs import RENAMED
from headrace.source.configs import is_same, with_current_names
from headrace.source.inventory import Config, Group, Inventory, Topic

# Headrace caps this default at the number of nodes, so the one reference node cannot show it.
REPLICATION_FACTOR_KEY, REPLICATION_FACTOR = "default.replication.factor", 3
# Principals can be the credentials of the source.
UNQUOTED = {"super.users"}
RETENTION_KEYS = {"log.retention.ms", "log.retention.bytes", "log.cleanup.policy"}
LARGER_UNITS_MS = {"minutes": 60_000, "hours": 3_600_000}


async def check_overrides(inventory: Inventory, reference: Reference, findings: Findings) -> None:
    """Report the topic and group overrides that Headrace rejects or ignores."""
    await _check_rejected(ResourceType.TOPIC, inventory.topics, reference, findings)
    await _check_rejected(ResourceType.GROUP, inventory.groups, reference, findings)
    ignored = {key for key, entry in reference.topic_configs.items() if has_no_effect(entry)}
    keys_by_topic = {
        name: [
            key for key, config in topic.configs.items() if config.is_override and key in ignored
        ]
        for name, topic in inventory.topics.items()
    }
    if names := [name for name, keys in keys_by_topic.items() if keys]:
        keys = ", ".join(sorted({key for name in names for key in keys_by_topic[name]}))
        message = f"Overrides on {count(len(names), 'topic')} will have no effect: {keys}."
        findings.warnings.append(Finding("topic_config_ignored", message, names))


async def _check_rejected(
    kind: ResourceType,
    resources: Mapping[str, Topic | Group],
    reference: Reference,
    findings: Findings,
) -> None:
    overrides: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    for name, resource in resources.items():
        for key, config in with_current_names(resource.configs).items():
            if config.is_override and key != RENAMED:
                overrides[key][config.value or ""].append(name)
    noun = kind.name.lower()
    for key, names_by_value in sorted(overrides.items()):
        results = await asyncio.gather(
            *(reference.reject_config(kind, {key: value}) for value in names_by_value)
        )
        reasons = dict(zip(names_by_value, results, strict=True))
        if rejected := [value for value, reason in reasons.items() if reason]:
            names = sorted(name for value in rejected for name in names_by_value[value])
            message = f"Headrace rejects an override on {count(len(names), noun)}: "
            message += f"{reasons[rejected[0]]}. Change it, or do not copy it."
            findings.blockers.append(Finding(f"{noun}_config_rejected", message, names))


async def compare_defaults(
    inventory: Inventory, reference: Reference, findings: Findings
) -> list[Default]:
    """Return the defaults that differ, starting with those that most topics inherit."""
    values, inheriting = _source_defaults(inventory, reference)
    defaults = []
    for key, source_values in sorted(values.items()):
        entry = reference.broker_configs[key]
        ours = entry["value"]
        if key == REPLICATION_FACTOR_KEY:
            ours = str(min(REPLICATION_FACTOR, len(inventory.brokers)))
        different = sorted((v for v in source_values if not is_same(v, ours)), key=str)
        # Read-only keys identify the node, such as its listeners.
        if not different or entry["read_only"] or has_no_effect(entry):
            continue
        topics = sum(inheriting[key, value] for value in different)
        if key in UNQUOTED:
            different = [None]
        defaults.append(Default(key, different, ours, topics))
    for default in defaults:
        if default.key in RETENTION_KEYS and default.topics:
            message = f"The default {default.key} differs and applies to "
            message += f"{count(default.topics, 'topic')}. A link keeps their value, but new "
            message += "topics get Headrace's, which decides when records are deleted."
            findings.warnings.insert(0, Finding("inherited_retention", message))
    await _check_rejected_defaults(defaults, reference, findings)
    return sorted(defaults, key=lambda default: -default.topics)


async def _check_rejected_defaults(
    defaults: list[Default], reference: Reference, findings: Findings
) -> None:
    accepted: dict[str, str] = {}
    doubtful: dict[str, str] = {}
    for default in defaults:
        for value in filter(None, default.source):
            change = {default.key: value}
            if await reference.reject_config(ResourceType.BROKER, change):
                doubtful |= change
            else:
                accepted |= change
    for key, value in doubtful.items():
        # A value can depend on another one, such as a timeout on its maximum.
        if reason := await reference.reject_config(ResourceType.BROKER, accepted | {key: value}):
            message = f"Headrace rejects a default of the source: {reason}."
            findings.warnings.append(Finding("default_rejected", message))


def _source_defaults(
    inventory: Inventory, reference: Reference
) -> tuple[dict[str, set[str | None]], dict[tuple[str, str | None], int]]:
    """Return the values by Headrace's cluster key, and how many topics inherit each."""
    values: dict[str, set[str | None]] = defaultdict(set)
    inheriting: dict[tuple[str, str | None], int] = defaultdict(int)
    for configs in map(with_current_names, inventory.broker_configs.values()):
        for key in configs.keys() & reference.broker_configs.keys():
            value = _broker_value(configs, key)
            if value is not None or configs[key].is_override:
                values[key].add(value)
    # Topics show their defaults even if the brokers cannot be described.
    cluster_keys = {
        key: synonym["name"]
        for key, entry in reference.topic_configs.items()
        for synonym in entry["synonyms"]
        if synonym["name"] in reference.broker_configs
    }
    for topic in inventory.topics.values():
        for key, config in with_current_names(topic.configs).items():
            if key in cluster_keys and not config.is_override and config.value is not None:
                values[cluster_keys[key]].add(config.value)
                inheriting[cluster_keys[key], config.value] += 1
    return values, inheriting


def _broker_value(configs: dict[str, Config], key: str) -> str | None:
    """Return a value, with fallbacks such as `log.retention.hours` for `log.retention.ms`."""
    if configs[key].value is None and key.endswith(".ms"):
        for unit, factor in LARGER_UNITS_MS.items():
            config = configs.get(f"{key.removesuffix('ms')}{unit}")
            if config and config.value and config.value.removeprefix("-").isdecimal():
                return str(max(-1, int(config.value) * factor))
    return configs[key].value
