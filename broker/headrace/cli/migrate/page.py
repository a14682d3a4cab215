"""Format a migration report as one page. Everything from the source is escaped and shortened."""

import textwrap
from collections.abc import Sequence

from headrace.cli.migrate.findings import Default, Finding, count
from headrace.cli.migrate.report import Clients, Compatible, Data, Gap, Report
from headrace.cli.output import escape, table
from headrace.readers.units import format_duration, format_size
from headrace.source.configs import NO_LIMIT

PAGE_LINES, COLUMNS = 60, 100
NAME_CHARS, VALUE_CHARS, MESSAGE_CHARS = 40, 18, 280
NAMES_SHOWN, GROUP_TYPES_SHOWN = 3, 5
ENTRIES_MAX = 20
SECTIONS = {"acls": "ACLs", "users": "SCRAM users"}


def render(report: Report, *, show_all: bool = False) -> str:
    """Shorten the longest lists, and blockers last, until the report fits on a page."""
    if show_all:
        return "\n".join(_lines(report, None, None))
    limits = [(ENTRIES_MAX, limit) for limit in range(ENTRIES_MAX, 2, -1)]
    limits += [(limit, min(limit, 3)) for limit in range(ENTRIES_MAX, 0, -1)]
    for blockers, others in limits:
        if len(lines := _lines(report, blockers, others)) <= PAGE_LINES:
            break
    return "\n".join(lines)


def format_findings(findings: list[Finding]) -> list[str]:
    return _list(list(map(_finding, findings)), None)


def format_gaps(gaps: list[Gap]) -> list[str]:
    return _list(_gaps(gaps), None)


def _lines(report: Report, blockers_max: int | None, others_max: int | None) -> list[str]:
    source = report.source
    sections = {
        "Blockers": _list(list(map(_finding, report.blockers)), blockers_max),
        "Not checked": _list(_gaps(report.not_checked), others_max),
        "Warnings": _list(list(map(_finding, report.warnings)), others_max),
        "Different defaults, and the topics that inherit them": _defaults(
            report.defaults, others_max
        ),
        "Compatible": _wrap(_compatible(report.compatible)),
        "Clients": _clients(report.clients),
        "Data": _data(report.data),
    }
    sizes = {
        "broker": source.brokers,
        "topic": source.topics,
        "partition": source.partitions,
        "group": source.groups,
    }
    lines = [
        f"Source: {_short(source.address, 54)}, cluster {_short(source.cluster_id or '-', 28)}",
        f"Found:  {', '.join(count(number, noun) for noun, number in sizes.items())}",
        f"Result: {_result(report)}",
    ]
    for title, section in sections.items():
        lines += ["", title, *section] if section else []
    return lines


def _result(report: Report) -> str:
    parts = [count(len(report.blockers), "blocker"), count(len(report.warnings), "warning")]
    parts.append(count(len(report.defaults), "different default"))
    unread = " in what could be read" if report.not_checked else ""
    return f"{report.result}: {', '.join(parts)}{unread}"


def _short(text: str, limit: int = NAME_CHARS) -> str:
    text = escape(text)
    return text if len(text) <= limit else f"{text[: limit - 3]}..."


def _names(names: Sequence[str], details: Sequence[str] = ()) -> str:
    shown = [_short(name) or '""' for name in names[:NAMES_SHOWN]]
    if details:
        shown = [f"{name} ({detail})" for name, detail in zip(shown, details, strict=False)]
    more = len(names) - len(shown)
    return ", ".join(shown) + (f" and {more:,} more" if more else "")


def _wrap(text: str, bullet: str = "") -> list[str]:
    return textwrap.wrap(
        text,
        COLUMNS,
        initial_indent=f"  {bullet}",
        subsequent_indent=" " * (2 + len(bullet)),
        break_on_hyphens=False,
    )


def _more(total: int, limit: int | None) -> list[str]:
    hidden = 0 if limit is None else total - limit
    return [f"  ... and {hidden:,} more; list them with --all"] if hidden > 0 else []


def _list(entries: list[str], limit: int | None) -> list[str]:
    lines = [line for entry in entries[:limit] for line in _wrap(entry, "- ")]
    return lines + _more(len(entries), limit)


def _finding(finding: Finding) -> str:
    names = f" [{_names(finding.resources)}]" if finding.resources else ""
    return _short(finding.message, MESSAGE_CHARS) + names


def _gaps(gaps: list[Gap]) -> list[str]:
    """Return one entry for each reason, with all the sections that it affects."""
    entries = []
    for reason in dict.fromkeys(gap.reason for gap in gaps):
        same = [gap for gap in gaps if gap.reason == reason]
        sections = ", ".join(SECTIONS.get(g.section, g.section.replace("_", " ")) for g in same)
        resources = list(dict.fromkeys(name for gap in same for name in gap.resources))
        message = f"{sections[0].upper()}{sections[1:]}: {reason}."
        entries.append(_finding(Finding("", message, resources)))
    return entries


def _defaults(defaults: list[Default], limit: int | None) -> list[str]:
    if not defaults:
        return []
    rows = [
        (
            default.key,
            _short(", ".join(_value(default.key, v) for v in default.source), VALUE_CHARS),
            _short(_value(default.key, default.headrace), VALUE_CHARS),
            default.topics or None,
        )
        for default in defaults[:limit]
    ]
    lines = table(("KEY", "SOURCE", "HEADRACE", "TOPICS"), rows).split("\n")
    return [f"  {line}" for line in lines] + _more(len(defaults), limit)


def _value(key: str, value: str | None) -> str:
    if value is None:
        return "(hidden)"
    if value in NO_LIMIT or (value == "-1" and key.endswith((".ms", ".bytes"))):
        return "unlimited"
    if key.endswith(".ms") and value.isdecimal() and int(value):
        for unit, factor in {"d": 86_400_000, "h": 3_600_000, "min": 60_000, "s": 1000}.items():
            if int(value) % factor == 0:
                return f"{int(value) // factor}{unit}"
    return value or "(empty)"


def _compatible(compatible: Compatible) -> str:
    types = list(compatible.groups_by_type.items())[:GROUP_TYPES_SHOWN]
    counts = {
        "topic": compatible.topics,
        **{f"{_short(kind, VALUE_CHARS)} group": number for kind, number in types},
        "ACL": compatible.acls,
        "quota": compatible.quotas,
    }
    listed = ", ".join(count(number, noun) for noun, number in counts.items() if number)
    return f"No blocker for {listed}." if listed else ""


def _clients(clients: Clients) -> list[str]:
    seen = "No group members were seen."
    if clients.members:
        counts = [f"{members:,}" for members in clients.client_ids.values()]
        seen = f"{count(clients.members, 'group member')} on {count(clients.hosts, 'host')}. "
        seen += f"Client IDs: {_names(list(clients.client_ids), counts)}."
    unknown = (
        "The Kafka API reveals neither client versions nor clients outside groups, such as "
        "producers. Kafka's socket-server-metrics count connections by clientSoftwareVersion."
    )
    return _wrap(seen) + _wrap(unknown)


def _data(data: Data) -> list[str]:
    at_least = "at least " if data.is_lower_bound else ""
    records = ""
    if data.records is not None:
        records = f"; offsets span {at_least}{count(data.records, 'record')}"
    if data.bytes is None or data.replicated_bytes is None:
        return _wrap(f"The size and the copy time are unknown{records}.")
    sizes = f"{format_size(data.bytes)}, or {format_size(data.replicated_bytes)} with replicas"
    lines = _wrap(f"Size: {at_least}{sizes}{records}")
    if largest := {name: size for name, size in data.bytes_by_topic.items() if size}:
        details = [format_size(size) for size in largest.values()]
        lines += _wrap(f"Largest: {_names(list(largest)[:NAMES_SHOWN], details)}")
    written = data.write_bytes_per_s
    rate = "not measured, taken as 0" if written is None else f"{format_size(written)}/s"
    times = ", ".join(
        f"{'never catches up' if e.seconds is None else format_duration(e.seconds)} "
        f"at {format_size(e.bytes_per_s).replace('.0 ', ' ')}/s"
        for e in data.estimates
    )
    label = "Minimum copy time" if data.is_lower_bound else "Copy time"
    return lines + _wrap(f"Write rate: {rate}") + _wrap(f"{label} at assumed rates: {times}")
