"""Format the results of link commands. Everything that comes from the source is escaped."""

from typing import Any

from headrace.cli.output import escape, pairs, table
from headrace.units import format_duration
from headrace.words import abridged, counted

Json = dict[str, Any]


def topics(names: list[str]) -> str:
    return f"topic {names[0]}" if len(names) == 1 else f"{len(names)} topics ({abridged(names)})"


def links(entries: list[Json]) -> str:
    rows = [
        (
            link["name"],
            link["mode"],
            "paused" if link["paused"] else "active",
            ",".join(link["servers"]),
            _topic_states(link),
        )
        for link in entries
    ]
    return table(("NAME", "MODE", "STATE", "SOURCE", "TOPICS"), rows)


def created(link: Json) -> str:
    name, names = link["name"], [topic["name"] for topic in link["topics"]]
    summary = f"created link {name}, which mirrors {topics(names) if names else 'no topic yet'}"
    hint = f"follow its progress with: headrace link status {name}"
    return "\n".join([summary, *map(_problem, link["problems"]), hint])


def status(link: Json, *, by_partition: bool) -> str:
    security = " ".join(filter(None, (link["protocol"], link["mechanism"])))
    patterns = ", ".join(link["include"]) or "all"
    if link["exclude"]:
        patterns += f", except {', '.join(link['exclude'])}"
    copied = ["topic settings", "committed offsets"]
    copied += ["ACLs"] * link["sync_acls"] + ["quotas"] * link["sync_quotas"]
    age_ms = link["synced_ms_ago"]
    synced = "not yet" if age_ms is None else f"{_duration(age_ms)} ago"
    summary = [
        ("Link", f"{link['name']} ({link['mode']})"),
        ("Health", link["health"]),
        ("Source", f"{','.join(link['servers'])} ({security})"),
        ("Cluster ID", link["source_cluster_id"]),
        ("Selection", patterns),
        ("Topics", _topic_states(link)),
        ("Lag", f"{counted(link['lag'], 'record')}, {_duration(link['lag_ms'])}"),
        ("Synced", f"{synced} ({', '.join(copied)})"),
    ]
    sections = [
        pairs(summary),
        _partitions(link) if by_partition else _topics(link),
        _writers(link),
        "\n".join(map(_problem, link["problems"])),
    ]
    return "\n\n".join(filter(None, sections))


def switched(name: str, result: Json, *, dry_run: bool) -> str:
    owner = "back to the source" if result["state"] == "mirroring" else "to this cluster"
    subject = f"{topics(result['topics'])} {owner}"
    if dry_run:
        return f"ready to switch {subject}"
    lines = [f"switched {subject}"]
    if result["pause_ms"] is not None:
        lines.append(f"writes were paused for {result['pause_ms']} ms")
    if result["state"] == "reversed":
        lines.append(
            f"new records are copied to the source until: headrace link end-reverse {name}"
        )
    return "\n".join(lines)


def failed_over(name: str, result: Json, *, dry_run: bool) -> str:
    verb = "would fail over" if dry_run else "failed over"
    lines = [f"{verb} {topics(result['topics'])}", losses(result)]
    if result["paused"]:
        lines.append(f"paused link {name}; delete it with: headrace link delete {name}")
    return "\n".join(lines)


def losses(result: Json) -> str:
    """List the partitions that lack records, or for which that is unknown."""
    partitions = result["partitions"]
    rows = [
        (p["topic"], p["partition"], p["end"], p["source_end"], p["records"])
        for p in partitions
        if p["records"] != 0
    ]
    missing = sum(p["records"] or 0 for p in partitions)
    summary = f"not mirrored: {counted(missing, 'record')} up to the source's last known end"
    if unknown := sum(p["records"] is None for p in partitions):
        summary += f"; unknown for {counted(unknown, 'partition')}"
    lines = [summary]
    if rows:
        lines.append(table(("TOPIC", "PARTITION", "END", "SOURCE END", "MISSING"), rows))
    lag_ms = max((p["lag_ms"] or 0 for p in partitions), default=0)
    period = f"in the last {_duration(lag_ms)}" if lag_ms else "after the last fetch"
    lines.append(f"records that the source accepted {period} may be missing too")
    return "\n".join(lines)


def _duration(milliseconds: int) -> str:
    seconds = milliseconds / 1000
    return f"{milliseconds} ms" if 0 < seconds < 1 else format_duration(seconds)


def _topic_states(link: Json) -> str:
    counts = [f"{number} {state}" for state, number in link["topic_states"].items()]
    failed = f" ({link['failed_topics']} stopped by an error)" if link["failed_topics"] else ""
    return (", ".join(counts) or "none") + failed


def _topics(link: Json) -> str:
    rows = [
        (
            topic["name"],
            topic["state"] + (" (stopped)" if topic["error"] else ""),
            topic["partition_count"],
            topic["lag"],
            _duration(topic["lag_ms"]),
        )
        for topic in link["topics"]
    ]
    return table(("TOPIC", "STATE", "PARTITIONS", "LAG", "TIME LAG"), rows) if rows else ""


def _partitions(link: Json) -> str:
    keys = ("partition", "leader_id", "end", "source_end", "lag")
    rows = [
        (topic["name"], topic["state"], *(p[key] for key in keys), _duration(p["lag_ms"]))
        for topic in link["topics"]
        for p in topic["partitions"]
    ]
    headers = ("TOPIC", "STATE", "PARTITION", "LEADER", "END", "SOURCE END", "LAG", "TIME LAG")
    return table(headers, rows) if rows else ""


def _writers(link: Json) -> str:
    """List the producers that have yet to move. On a standby link, all of them are expected."""
    writes: dict[tuple[str, int], list[Json]] = {}
    for topic in link["topics"] if link["mode"] == "migration" else ():
        for partition in topic["partitions"]:
            for writer in partition["writers"]:
                writes.setdefault((topic["name"], writer["producer_id"]), []).append(writer)
    rows = [
        (
            topic,
            "not idempotent" if producer_id < 0 else str(producer_id),
            sum(writer["records"] for writer in writers),
            f"{_duration(min(writer['idle_ms'] for writer in writers))} ago",
        )
        for (topic, producer_id), writers in sorted(writes.items())
    ]
    listing = table(("TOPIC", "PRODUCER ID", "RECORDS", "LAST WRITE"), rows)
    return f"Producers that write directly to the source:\n{listing}" if rows else ""


def _problem(problem: Json) -> str:
    resources = f"{abridged(problem['resources'])}: " if problem["resources"] else ""
    return escape(f"{problem['severity']}: {resources}{problem['message']}")
