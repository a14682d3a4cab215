"""Parses transform logs, which are stored as OpenTelemetry JSON."""

from __future__ import annotations

import json
from dataclasses import dataclass

# The topic that Redpanda's tools read. Records are keyed by transform name.
LOGS_TOPIC = "_redpanda.transform_logs"
# OpenTelemetry's severity number for warnings.
WARNING = 13


@dataclass(frozen=True)
class Line:
    """A log line, with the position of the record that was being processed."""

    at_ms: int
    node: int | None
    partition: int | None
    offset: int | None
    severity: int
    text: str

    @property
    def is_warning(self) -> bool:
        """Whether the line went to standard error or was logged at warning level or above."""
        return self.severity >= WARNING


def parse_line(value: bytes) -> Line:
    """Parse a record's value. Raise ValueError, KeyError or TypeError if it is malformed."""
    entry = json.loads(value)
    attributes = {pair["key"]: pair["value"].get("intValue") for pair in entry["attributes"]}
    return Line(
        entry["timeUnixNano"] // 1_000_000,
        attributes.get("node"),
        attributes.get("partition"),
        attributes.get("offset"),
        entry["severityNumber"],
        entry["body"]["stringValue"],
    )
