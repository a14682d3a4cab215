"""Compare two brokers' responses field by field, masking cluster-specific values."""

from __future__ import annotations

import fnmatch
import re
import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

# These fields are replaced by placeholders, so only their presence is compared.
MASKED_FIELDS = {
    "ClusterId": "cluster id",
    "TopicId": "topic id",
    "Host": "host",
    "ClientHost": "host",
    "Port": "port",
    "MemberId": "member id",
    "Leader": "member id",
    "ProducerId": "producer id",
    "SessionId": "session id",
    "ErrorMessage": "text",
    "AcknowledgeErrorMessage": "text",
    "LogAppendTimeMs": "time",
    "LastTimestamp": "time",
    "StartTimestamp": "time",
    "TransactionStartTimeMs": "time",
    "ClientInstanceId": "client id",
    "SubscriptionId": "subscription",
    "IncarnationId": "uuid",
    "LogDir": "folder",
    "TotalBytes": "bytes",
    "UsableBytes": "bytes",
}
# Epochs start at different values, so only compare whether they are set.
EPOCHS = {"LeaderEpoch", "CurrentLeaderEpoch", "FinalizedFeaturesEpoch", "CoordinatorEpoch"}
# For these epochs, 0 also means unset.
GROUP_EPOCHS = {"MemberEpoch", "GroupEpoch", "AssignmentEpoch"}
# Sort keys of the list fields whose order is not significant.
UNORDERED = {
    "Topics": ("Name", "TopicName", "Topic", "TopicId", "Partitions"),
    "Responses": ("Name", "TopicName", "Topic", "TopicId", "ErrorCode"),
    "Partitions": ("PartitionIndex", "Partition", "Index"),
    "Configs": ("Name",),
    "ApiKeys": ("ApiKey",),
    "Groups": ("GroupId",),
    "SupportedFeatures": ("Name",),
    "FinalizedFeatures": ("Name",),
    "Results": ("Name", "TopicName", "User"),
    "Resources": ("ResourceType", "ResourceName", "PatternType"),
    "Acls": ("Principal", "Host", "Operation", "PermissionType"),
    "MatchingAcls": (
        "ResourceType",
        "ResourceName",
        "PatternType",
        "Principal",
        "Host",
        "Operation",
    ),
    "CredentialInfos": ("Mechanism",),
    "ConfigResources": ("ResourceType", "ResourceName"),
    "Entries": ("Entity",),
    "Entity": ("EntityType",),
    "Values": ("Key",),
    "ReplicaElectionResults": ("Topic",),
    "ActiveProducers": ("ProducerEpoch", "LastSequence"),
    "TransactionStates": ("TransactionalId",),
    "SubscribedTopicNames": (),
}
CONTROL = 0x20
BATCH = struct.Struct(">qiibIhiqqqhii")


@dataclass(frozen=True)
class Difference:
    """A field in which two responses differ."""

    step: str
    path: str
    ours: Any
    theirs: Any

    def __str__(self) -> str:
        return f"{self.step} | {self.path} | ours {self.ours!r} | Kafka {self.theirs!r}"


@dataclass(frozen=True)
class DocumentedDifference:
    """A row of differences.md: glob patterns for steps and fields, and the reason."""

    steps: str
    fields: str
    reason: str

    def covers(self, difference: Difference) -> bool:
        return any(
            fnmatch.fnmatchcase(difference.step, steps) for steps in self.steps.split(", ")
        ) and any(fnmatch.fnmatchcase(difference.path, path) for path in self.fields.split(", "))


def normalize(value: Any, name: str = "") -> Any:
    """Mask cluster-specific values and sort unordered lists."""
    if isinstance(value, dict):
        return {key: normalize(item, key) for key, item in value.items()}
    if isinstance(value, bytes):
        return batches(value) if name in {"Records", "RecordSet"} else value.hex()
    if isinstance(value, list):
        return sort_unordered([normalize(item, name) for item in value], UNORDERED.get(name))
    return mask(value, name)


def sort_unordered(items: list[Any], by: tuple[str, ...] | None) -> list[Any]:
    """Sort structs by the fields in `by`, or scalars by value; None keeps the order."""
    if by is not None and items and isinstance(items[0], dict):
        items.sort(key=lambda item: [str(item.get(key, "")).zfill(12) for key in by])
    elif by is not None and items and isinstance(items[0], str | int):
        items.sort()
    return items


def mask(value: Any, name: str) -> Any:
    """Replace a cluster-specific value with a placeholder."""
    is_set = isinstance(value, int) and value >= 0
    if name in MASKED_FIELDS and value not in {None, "", -1, 0} and not is_nil(value):
        return f"<{MASKED_FIELDS[name]}>"
    if name == "Key" and isinstance(value, str):
        return re.sub(":[A-Za-z0-9_-]{22}:", ":<topic id>:", value)
    if (name in EPOCHS and is_set) or (name in GROUP_EPOCHS and is_set and value != 0):
        return "<epoch>"
    return value


def is_nil(value: Any) -> bool:
    return isinstance(value, str) and value.replace("-", "") == "0" * 32


def batches(data: bytes) -> list[dict[str, Any]]:
    """Decode record batches, masking the leader epoch and producer ID."""
    decoded = []
    position = 0
    while len(data) - position >= BATCH.size:
        head = BATCH.unpack_from(data, position)
        base, length, _, magic, _, attributes, delta, first, last, producer, epoch, seq, n = head
        end = position + 12 + length
        records = data[position + BATCH.size : end]
        if attributes & CONTROL:
            # Transaction markers contain the coordinator's timestamp and epoch.
            first = last = "<time>"
            records = records[:-5] + b"****" + records[-1:]
        elif b"__dlq.errors." in records:
            # Dead letters have the broker's timestamp.
            first = last = "<time>"
        decoded.append(
            {
                "base_offset": base,
                "magic": magic,
                "attributes": attributes,
                "last_offset_delta": delta,
                "times": [first, last],
                "producer": ["<id>" if producer >= 0 else -1, epoch, seq],
                "count": n,
                "records": records.hex(),
            }
        )
        position = end
    return decoded


def differences(step: str, ours: Any, theirs: Any) -> list[Difference]:
    """Return all differences between two responses to the same request."""
    return list(_walk(step, "", normalize(ours), normalize(theirs)))


def _walk(step: str, path: str, ours: Any, theirs: Any) -> Iterator[Difference]:
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key in [*ours, *(key for key in theirs if key not in ours)]:
            child_path = f"{path}.{key}" if path else key
            yield from _walk(step, child_path, ours.get(key, "(none)"), theirs.get(key, "(none)"))
    elif isinstance(ours, list) and isinstance(theirs, list):
        name = key_field(ours, theirs)
        if name:
            mine, other = ({item[name]: item for item in side} for side in (ours, theirs))
            for key in sorted({*mine, *other}, key=str):
                child_path = f"{path}[{key}]"
                yield from _walk(
                    step, child_path, mine.get(key, "(none)"), other.get(key, "(none)")
                )
        elif len(ours) != len(theirs):
            yield Difference(step, path, ours, theirs)
        else:
            for index, (mine, other) in enumerate(zip(ours, theirs, strict=True)):
                yield from _walk(step, f"{path}[{index}]", mine, other)
    elif ours != theirs or type(ours) is not type(theirs):
        yield Difference(step, path, ours, theirs)


def key_field(ours: list[Any], theirs: list[Any]) -> str | None:
    """Return a field that uniquely identifies the items within each list, if any."""
    items = [*ours, *theirs]
    for name in ("ApiKey", "Name"):
        if items and all(isinstance(item, dict) and name in item for item in items):
            unique = all(len({i[name] for i in side}) == len(side) for side in (ours, theirs))
            if unique:
                return name
    return None


def read_documented(text: str) -> list[DocumentedDifference]:
    """Parse the table rows that have three columns, the first two in backticks."""
    rows = re.findall(r"(?m)^\| `([^|]+)` \| `([^|]+)` \| ([^|]+?) *\|$", text)
    return [DocumentedDifference(*row) for row in rows]


def unexplained(
    observed: Iterable[Difference], documented: list[DocumentedDifference]
) -> tuple[list[str], list[str]]:
    """Return the undocumented differences and the rows that match nothing."""
    matched: set[DocumentedDifference] = set()
    undocumented = []
    for difference in observed:
        rows = [row for row in documented if row.covers(difference)]
        matched.update(rows)
        if not rows:
            undocumented.append(str(difference))
    return undocumented, [f"{row.steps} | {row.fields}" for row in documented if row not in matched]
