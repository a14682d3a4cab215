"""The text output of the storage and restore commands."""

import itertools
import time
from typing import Any

from headrace.cli.output import escape, pairs, table
from headrace.cli.times import format_span, format_time
from headrace.readers.units import format_size
from headrace.words import abridged, counted, plural

NO_BUCKET = "none; set one with: headrace storage set URL"
# The counts of a cluster restore's report.
METADATA = {
    "settings": "cluster setting",
    "users": "user",
    "acls": "ACL",
    "roles": "role",
    "quotas": "quota",
    "groups": "group",
}
# An unreachable bucket fails every topic in the same way.
ERRORS_MAX = 5
# Tolerated between this host and the cluster.
CLOCK_SKEW_MS = 60_000


def describe_check(check: dict[str, Any], *, dry_run: bool) -> str:
    url, nodes = escape(check["url"]), check["checked_nodes"]
    checked = f"{plural('node', len(nodes))} {', '.join(map(str, nodes))}"
    lines = [f"{checked} can write, read, list and delete objects in {url}"]
    if check["url"] == check["previous_url"]:
        lines.append("nothing to change: the cluster already uses this bucket")
    elif check["keeps_objects"]:
        verb = "would continue" if dry_run else "continue"
        lines.append(f"it has the cluster's objects, so uploads {verb} there")
    elif dry_run:
        lines.append("would back up all topics to it")
    else:
        lines.append("backing up all topics; see the progress with: headrace storage status")
    return "\n".join(lines)


def describe_status(status: dict[str, Any]) -> str:
    topics = status["topics"]
    if status["url"] is None:
        topics = [topic for topic in topics if topic["restoring_partitions"]]
    blocks = [pairs(_summary(status) if status["url"] else [("bucket", NO_BUCKET)])]
    if topics:
        headers = ("TOPIC", "STATE", "NOT UPLOADED", "OLDEST", "IN BUCKET", "LOCAL", "REMOTE ONLY")
        blocks.append(table(headers, [_status_row(topic) for topic in topics], headers[2:]))
    errors = [escape(f"{topic['name']}, {topic['error']}") for topic in topics if topic["error"]]
    if len(errors) > ERRORS_MAX:
        errors[ERRORS_MAX:] = [f"and {len(errors) - ERRORS_MAX} more; --format json lists all"]
    return "\n\n".join(filter(None, [*blocks, "\n".join(errors)]))


def _summary(status: dict[str, Any]) -> list[tuple[str, str]]:
    waiting = [topic for topic in status["topics"] if topic["unsaved_age_ms"] is not None]
    oldest = "none"
    if worst := max(waiting, key=lambda topic: topic["unsaved_age_ms"], default=None):
        partition = f"{worst['name']}/{worst['unsaved_partition']}"
        oldest = f"{format_span(worst['unsaved_age_ms'])} old, in {partition}"
    elif any(topic["is_paused"] or topic["offline_partitions"] for topic in status["topics"]):
        oldest = "none, apart from paused topics and offline partitions"
    age_ms = status["checkpoint_age_ms"]
    lines = {
        "bucket": status["url"],
        "cluster": status["cluster_uuid"],
        "oldest record not uploaded": oldest,
        "last checkpoint": "none yet" if age_ms is None else f"{format_span(age_ms)} ago",
        "next checkpoint": status["waiting_for"],
        "restore points": _restore_points(status),
        "error": status["error"],
    }
    return [(name, value) for name, value in lines.items() if value]


def _restore_points(status: dict[str, Any]) -> str | None:
    retention_ms, oldest_ms = status["backup_retention_ms"], status["oldest_point_ms"]
    if not retention_ms:
        return "none; set remote.backup.retention.ms to keep them"
    kept = "kept forever" if retention_ms < 0 else f"kept for {format_span(retention_ms)}"
    return kept if oldest_ms is None else f"since {_point(oldest_ms)}, {kept}"


def describe_history(history: dict[str, Any], *, lists_all: bool) -> str:
    summary = pairs([("bucket", history["url"]), ("cluster", history["cluster_uuid"])])
    points = [_point(point_ms) for point_ms in history["points_ms"]]
    if not points:
        hint = "they are kept for remote.backup.retention.ms, from the next checkpoint on"
        return f"{summary}\n\nno restore points; {hint}"
    if lists_all:
        return f"{summary}\n\n{table(('RESTORE POINT',), [[point] for point in points])}"
    days = (list(day) for _, day in itertools.groupby(points, lambda point: point.split()[0]))
    rows = [[day[0], day[-1], len(day)] for day in days]
    hint = "restore one with --at TIME; list each with --all"
    return "\n\n".join([summary, table(("FIRST", "LAST", "RESTORE POINTS"), rows), hint])


def verified_so_far(total: dict[str, Any]) -> str:
    return f"read {format_size(total['bytes'])} in {counted(total['partitions'], 'partition')}"


def describe_verification(total: dict[str, Any]) -> str:
    summary = [
        ("bucket", total["url"]),
        ("cluster", total["cluster_uuid"]),
        ("complete up to", _checkpoint(total["checkpoint_ms"])),
    ]
    lines, count = [escape(problem) for problem in total["problems"]], total["problem_count"]
    verdict = f"found {counted(count, 'problem')}" if count else "nothing is missing or corrupt"
    return "\n\n".join(
        [pairs(summary), "\n".join([*lines, f"{verified_so_far(total)}; {verdict}"])]
    )


def _status_row(topic: dict[str, Any]) -> list[Any]:
    age_ms = topic["unsaved_age_ms"]
    return [
        topic["name"],
        _state(topic),
        format_size(topic["unsaved_bytes"]) if topic["unsaved_bytes"] else None,
        None if age_ms is None else format_span(age_ms),
        format_size(topic["uploaded_bytes"]),
        format_size(topic["local_bytes"]),
        _records(topic["remote_only_records"]) if topic["remote_only_records"] else None,
    ]


def _state(topic: dict[str, Any]) -> str:
    if topic["restoring_partitions"]:
        states = [f"restoring, {_records(topic['restore_remaining_records'])} left"]
    else:
        states = ["tiered" if topic["is_tiered"] else "", "paused" if topic["is_paused"] else ""]
    if topic["offline_partitions"]:
        states.append(f"{counted(topic['offline_partitions'], 'partition')} offline")
    if topic["error"]:
        states.append("failing")
    return ", ".join(filter(None, states)) or "backup"


def describe_skipped(topics: list[dict[str, Any]]) -> list[str]:
    return [
        f"topic '{topic['name']}' lacks up to {_records(count)}, whose objects are damaged"
        for topic in topics
        if (count := topic["restore_skipped_records"])
    ]


def describe_restore(
    report: dict[str, Any], choice: dict[str, Any] | None, *, is_complete: bool
) -> str:
    """`choice` is the topic of the request, or None for a cluster restore."""
    topics, checkpoint_ms = report["topics"], report["checkpoint_ms"]
    summary = [
        ("bucket", report["url"]),
        ("source cluster", report["cluster_uuid"]),
        ("metadata saved", _time(report["backup_ms"])),
        ("complete up to", _checkpoint(checkpoint_ms)),
    ]
    summary.append(("transactions", _transactions(topics)))
    if choice and choice["until_ms"] is not None:
        until = _time(choice["until_ms"])
        summary.append(("until", f"{until}; later records and commits are left out"))
    headers = ("TOPIC", "PARTITIONS", "REPLICAS", "OFFSETS", "IN BUCKET", "NEWEST IN BUCKET")
    lines = [f"warning: {escape(warning)}" for warning in report["warnings"]]
    if choice and not _offset_count(topics[0]):
        until = "" if choice["until_ms"] is None else " up to that time"
        lines.append(f"warning: the backup has no records of this topic{until}")
    verb = "would restore" if report["dry_run"] else "restored" if is_complete else "restoring"
    lines.append(f"{verb} {_subject(report, choice)}")
    rows = [_restore_row(topic) for topic in topics]
    return "\n\n".join(
        [pairs(summary), *([table(headers, rows, ["IN BUCKET"])] if rows else []), "\n".join(lines)]
    )


def _subject(report: dict[str, Any], choice: dict[str, Any] | None) -> str:
    if choice:
        renamed = f" as {choice['new_name']}" if choice["new_name"] else ""
        return escape(f"topic {choice['name']}{renamed}, without committed offsets")
    counts = [counted(report[key], noun) for key, noun in METADATA.items() if report[key]]
    return ", ".join([counted(len(report["topics"]), "topic"), *counts])


def _transactions(topics: list[dict[str, Any]]) -> str:
    if names := [topic["name"] for topic in topics if topic["aborts_transactions"]]:
        return f"open ones are aborted, as are those committed after that time in {abridged(names)}"
    return "open ones are aborted; committed ones in the bucket are kept"


def _restore_row(topic: dict[str, Any]) -> list[Any]:
    return [
        topic["name"],
        len(topic["offsets"]),
        topic["replication_factor"],
        _offset_count(topic),
        format_size(topic["bytes"]),
        None if topic["newest_ms"] is None else format_time(topic["newest_ms"]),
    ]


def _offset_count(topic: dict[str, Any]) -> int:
    return sum(end - start for start, end in topic["offsets"])


def _records(count: int) -> str:
    return f"{count:,} {plural('record', count)}"


def _checkpoint(unix_ms: int | None) -> str:
    return _time(unix_ms) if unix_ms else "unknown: no checkpoint"


def _point(unix_ms: int) -> str:
    """Round up, so that --at selects this restore point with the printed time."""
    return format_time(unix_ms + 999)


def _time(unix_ms: int) -> str:
    age_ms = time.time() * 1000 - unix_ms
    age = "in the future" if age_ms < -CLOCK_SKEW_MS else f"{format_span(age_ms)} ago"
    return f"{format_time(unix_ms)} ({age})"
