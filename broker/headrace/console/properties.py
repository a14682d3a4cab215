"""How topic and cluster properties are grouped, explained and edited."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from headrace.console.templating import config_hint
from headrace.readers.units import InvalidValueError, config_value

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

OVERRIDES = "Overrides"
# A property belongs to the first section whose pattern matches its name.
SECTIONS = {
    "Consumer groups": r"^consumer\.",
    "Share groups": r"^share\.(?!coordinator)",
    "Streams groups": r"^streams\.",
    "Tiered storage": r"remote\.|local\.retention|storage\.mode",
    "Retention and compaction": r"^(log\.)?(retention|delete\.ret)|clean|compaction",
    "Replication and durability": r"replica|leader|flush|caching|balancer|partition\.move",
    "Records and compression": r"message|compression",
    "Log segments": r"segment|index|log\.roll|preallocate",
    "Groups and transactions": r"group|offsets|transaction|producer\.id",
    "Security": r"auth|acl|audit|super|sasl|ssl|token",
    "Other": "",
}
BOOLEANS = ("true", "false")
# Without the "log." prefix of the cluster's defaults. The engine validates all values.
CHOICES = {
    "authorization": ("off", "report", "on"),
    "cleanup.policy": ("delete", "compact", "compact,delete"),
    "compression.type": ("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"),
    "message.timestamp.type": ("CreateTime", "LogAppendTime"),
}
# Listed with the cluster's properties, but set for one node at a time.
PER_NODE = frozenset({"controller.voter"})
UNIT_HELP = {
    ".ms": "Milliseconds, or a duration such as 30min or 7d.",
    ".bytes": "Bytes, or a size such as 500MB or 10GiB.",
}
RETENTION_KEYS = ["cleanup.policy", "retention.ms", "retention.bytes"]
# A smaller number without a unit was probably meant in a larger unit, and would delete records.
UNITLESS_RETENTION_MIN = {"ms": (3_600_000, "ms", "d"), "bytes": (1 << 20, "B", "GiB")}


@dataclass(frozen=True)
class Property:
    name: str
    value: str
    description: str
    is_override: bool
    is_read_only: bool = False

    @property
    def choices(self) -> list[str] | None:
        """Return the values to offer, including the current one; None for free text."""
        fallback = BOOLEANS if self.value in BOOLEANS else None
        choices = CHOICES.get(self.name.removeprefix("log."), fallback)
        return list(dict.fromkeys((*choices, self.value))) if choices else None

    @property
    def help(self) -> str:
        text = next((text for unit, text in UNIT_HELP.items() if self.name.endswith(unit)), "")
        if self.name.removeprefix("log.").startswith("retention."):
            return f"{text} Lowering it permanently deletes older records."
        return text


def form_value(key: str, text: str) -> str:
    """Convert a typed value to the form that the cluster stores. Raises InvalidValueError."""
    value = config_value(key, text)
    match = re.search(r"(?:retention|segment|roll|compaction\.lag)\.(ms|bytes)$", key)
    if match and re.fullmatch(r"[0-9]{1,9}", value) and not re.search(r"[A-Za-z]", text):
        minimum, base_unit, large_unit = UNITLESS_RETENTION_MIN[match[1]]
        if int(value) == 0 and key.removeprefix("log.") in RETENTION_KEYS:
            raise InvalidValueError(
                f"{key}: enter unlimited for no limit, or 0{base_unit} to keep no records"
            )
        if 0 < int(value) < minimum:
            examples = f"{value}{large_unit} or {value}{base_unit}"
            raise InvalidValueError(f"{key}: add a unit to {text}, such as {examples}")
    if key.endswith("retention.ms") and re.fullmatch(r"[0-9.]+ ?m", text):
        raise InvalidValueError(f"{key}: write minutes as {text}in, and months in days")
    return value


def sections(properties: Iterable[Property], search: str) -> dict[str, list[Property]]:
    """Group the properties that match a search by heading, with the overrides first."""
    grouped: dict[str, list[Property]] = {heading: [] for heading in (OVERRIDES, *SECTIONS)}
    for entry in sorted(properties, key=lambda entry: entry.name):
        if search.lower() in f"{entry.name} {entry.description}".lower():
            heading = next(name for name in SECTIONS if re.search(SECTIONS[name], entry.name))
            grouped[OVERRIDES if entry.is_override else heading].append(entry)
    return {heading: entries for heading, entries in grouped.items() if entries}


def describe_retention(config: Mapping[str, str]) -> str:
    """Summarize RETENTION_KEYS, as in `7 d or 10.0 GiB per partition`."""
    policy, limits = config["cleanup.policy"], []
    for key, unit, scope in (
        ("retention.ms", "ms", ""),
        ("retention.bytes", "B", " per partition"),
    ):
        limit = config_hint(key, config[key]) or f"{config[key]} {unit}"
        if "delete" in policy and limit != "unlimited":
            limits.append(limit + scope)
    parts = ["Compacted" if "compact" in policy else "", " or ".join(limits)]
    return ", ".join(filter(None, parts)) or "Unlimited"
