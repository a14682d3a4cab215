"""Format the results of link commands. Everything that comes from the source is escaped."""

from typing import Any

from headrace.cli.operation import watch_hint
from headrace.cli.output import escape, pairs, table
from headrace.cli.times import format_span, format_time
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
    copied += ["ACLs", "roles"] * link["sync_acls"] + ["quotas"] * link["sync_quotas"]
    age_ms = link["synced_ms_ago"]
    synced = "not yet" if age_ms is None else f"{format_span(age_ms)} ago"
    summary = [
        ("Link", f"{link['name']} ({link['mode']})"),
        ("Health", link["health"]),
        ("Source", f"{','.join(link['servers'])} ({security})"),
        ("Cluster ID", link["source_cluster_id"]),
        ("Selection", patterns),
        ("Topics", _topic_states(link)),
        ("Lag", _total_lag(link)),
        ("Synced", f"{synced} ({', '.join(copied)})"),
    ]
    for label, key in (("Groups here", "moved_groups"), ("Groups at source", "source_groups")):
        summary += [(label, abridged(link[key]))] if link.get(key) else []
    sections = [
        pairs(summary),
        _partitions(link) if by_partition else _topics(link),
        losses(link["failover"]) if link.get("failover") else "",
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
    lines = [f"{verb} {topics(result['topics'])}", losses(result["partitions"])]
    if result["paused"]:
        lines.append(
            f"paused link {name}; keep it until the old primary has run: headrace link failback"
        )
    return "\n".join(lines)


def losses(partitions: list[Json]) -> str:
    """List where each partition was promoted, and what is known to be missing."""
    missing = counted(sum(p["records"] or 0 for p in partitions), "record")
    if all(p["exact"] for p in partitions):
        missing += " of these partitions"
    else:
        at_least = f", but at least {missing}" if any(p["records"] for p in partitions) else ""
        missing = f"unknown{at_least}; the source may have accepted more since the last contact"
    rows = [
        (
            *(p[key] for key in ("topic", "partition", "end", "source_end")),
            _at_least(p["records"], is_exact=p["exact"]),
            _time(p["contact_ms"]),
        )
        for p in partitions
    ]
    headers = ("TOPIC", "PARTITION", "END", "SOURCE END", "MISSING", "LAST CONTACT")
    lines = [f"not mirrored: {missing}", table(headers, rows)]
    if aborted := [
        f"{p['topic']}-{p['partition']}" for p in partitions if p["aborted_transactions"]
    ]:
        lines.append(f"open transactions were aborted in {abridged(aborted)}")
    return "\n".join(lines)


def warnings(result: Json) -> list[str]:
    return [escape(f"warning: {warning}") for warning in result["warnings"]]


def _divergence(result: Json) -> list[str]:
    rows = [
        (
            p["topic"],
            p["partition"],
            p["diverged_at"],
            p["end"],
            max(0, p["end"] - p["diverged_at"]),
        )
        for p in result["partitions"]
        if p["end"] != p["diverged_at"] or p["aborted"]
    ]
    headers = ("TOPIC", "PARTITION", "DIVERGED AT", "END HERE", "NOT MIRRORED")
    lines = [
        table(headers, rows)
        if rows
        else "the promoted cluster has every record of the topics that it took over"
    ]
    if result["saved"]:
        lines.append(f"saved {counted(result['saved'], 'record')} to {result['file']}")
    return lines


def failback_question(result: Json) -> str:
    mirrors = "a read-only mirror" if len(result["topics"]) == 1 else "read-only mirrors"
    question = f"Make {topics(result['topics'])} {mirrors}"
    if result["recopied"]:
        question += ", save the records that were not mirrored, and DELETE "
        question += f"{topics(result['recopied'])} here to copy anew"
    return "\n".join([*_divergence(result), *warnings(result), f"{question}?"])


def failed_back(name: str, result: Json, *, dry_run: bool) -> str:
    if not result["topics"]:
        return "nothing to change: no topic of this cluster remains to fail back"
    verb = "would mirror" if dry_run else "now mirrors"
    lines = [*_divergence(result), f"standby link {name} {verb} {topics(result['topics'])}"]
    if result["recopied"]:
        verb = "would copy" if dry_run else "copying"
        hint = f"; {watch_hint(result['operation'])}" if result["operation"] else ""
        lines.append(f"{verb} {topics(result['recopied'])} anew{hint}")
    if result["saved"]:
        command = f"headrace link replay {result['file']}"
        lines.append(f"to restore the saved records, run on the promoted cluster: {command}")
    return "\n".join(lines)


def _at_least(count: int | None, *, is_exact: bool) -> int | str | None:
    return count if is_exact else f"at least {count}" if count else "unknown"


def _lag(entry: Json) -> int | str | None:
    return _at_least(entry["lag"], is_exact=entry["lag_known"])


def _total_lag(link: Json) -> str:
    if link["topics"] and not link["topic_states"].keys() - {"switched", "failed_over"}:
        return "-"
    records = counted(link["lag"], "record")
    if not link["lag_known"]:
        records = f"at least {records}" if link["lag"] else "unknown"
    return f"{records}, {format_span(link['lag_ms'])}"


def _time(unix_ms: int | None) -> str:
    return "unknown" if unix_ms is None else format_time(unix_ms)


def _state(topic: Json) -> str:
    is_verifying = any(partition["verifying"] for partition in topic["partitions"])
    detail = " (stopped)" if topic["error"] else " (verifying)" if is_verifying else ""
    return f"{topic['state']}{detail}"


def _lags(topic: Json, entry: Json) -> tuple[int | str | None, ...]:
    is_final = topic["state"] in {"switched", "failed_over"}
    return (None, None) if is_final else (_lag(entry), format_span(entry["lag_ms"]))


def _topic_states(link: Json) -> str:
    counts = [f"{number} {state}" for state, number in link["topic_states"].items()]
    failed = f" ({link['failed_topics']} stopped by an error)" if link["failed_topics"] else ""
    return (", ".join(counts) or "none") + failed


def _topics(link: Json) -> str:
    rows = [
        (topic["name"], _state(topic), topic["partition_count"], *_lags(topic, topic))
        for topic in link["topics"]
    ]
    return table(("TOPIC", "STATE", "PARTITIONS", "LAG", "TIME LAG"), rows) if rows else ""


def _partitions(link: Json) -> str:
    keys = ("partition", "leader_id", "end", "source_end")
    rows = [
        (topic["name"], topic["state"], *(p[key] for key in keys), *_lags(topic, p))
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
            f"{format_span(min(writer['idle_ms'] for writer in writers))} ago",
        )
        for (topic, producer_id), writers in sorted(writes.items())
    ]
    listing = table(("TOPIC", "PRODUCER ID", "RECORDS", "LAST WRITE"), rows)
    return f"Producers that write directly to the source:\n{listing}" if rows else ""


def _problem(problem: Json) -> str:
    resources = f"{abridged(problem['resources'])}: " if problem["resources"] else ""
    return escape(f"{problem['severity']}: {resources}{problem['message']}")
