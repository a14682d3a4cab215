"""`headrace topic restore` and `headrace cluster restore --from`."""

import base64
import re
import time
from typing import Annotated, Any
from uuid import UUID

import typer

from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.errors import USAGE, CliError
from headrace.cli.operation import FAILED_POLLS_MAX, POLL_INTERVAL_S, follow, watch_hint
from headrace.cli.options import (
    AdminOption,
    Format,
    FormatOption,
    seconds_option,
    split_assignment,
)
from headrace.cli.output import StatusLine, emit, note
from headrace.cli.storage.commands import STORAGE
from headrace.cli.storage.text import describe_restore, describe_skipped
from headrace.readers.dates import parse_time_ms
from headrace.readers.units import InvalidValueError, config_value

PLANNING_TIMEOUT_S = 3600
STATUS_TIMEOUT_S = 60
WATCH = "watch it with: headrace storage status"

ClusterIdOption = Annotated[
    str | None,
    typer.Option(
        "--cluster-id",
        metavar="ID",
        help="The cluster that wrote the backup, if the bucket has several.",
    ),
]
ConfigsOption = Annotated[
    list[str] | None,
    typer.Option(
        "--config",
        "--topic-config",
        metavar="KEY=VALUE",
        help="Replace a saved topic configuration, such as retention.ms=-1. Can be repeated.",
    ),
]
AtOption = Annotated[
    str | None,
    typer.Option(
        "--at",
        metavar="TIME",
        help="Use the last restore point up to this time, with the records and settings that it "
        "had. Examples: '2026-01-31 14:00' (UTC unless it has an offset), '2h ago'.",
    ),
]
OnlyOption = Annotated[
    list[str] | None,
    typer.Option(
        "--topic", metavar="NAME", help="Restore only this topic, or 'PREFIX*'. Can be repeated."
    ),
]
ExcludeOption = Annotated[
    list[str] | None,
    typer.Option(
        "--exclude", metavar="NAME", help="Leave out this topic, or 'PREFIX*'. Can be repeated."
    ),
]
FirstOption = Annotated[
    list[str] | None,
    typer.Option(
        "--first",
        metavar="NAME",
        help="Copy this topic, or 'PREFIX*', before the others, which follow from the smallest to "
        "the largest. Can be repeated.",
    ),
]
PlanOption = Annotated[
    bool, typer.Option("--dry-run", help="Show what would be restored, and change nothing.")
]
SkipDamagedOption = Annotated[
    bool,
    typer.Option(
        "--skip-damaged",
        help="Leave out the records of missing and corrupt objects. This can tear transactions.",
    ),
]
NoWaitOption = Annotated[
    bool, typer.Option("--no-wait", help="Return as soon as the records are being copied.")
]


def restore_topic(
    topic: Annotated[str, typer.Argument(metavar="TOPIC", help="Its name in the backup.")],
    new_name: Annotated[
        str | None, typer.Option("--as", metavar="NEW", help="Restore it under this name.")
    ] = None,
    until: Annotated[
        str | None,
        typer.Option(
            "--until",
            metavar="TIME",
            help="End each partition before its first later record. Examples: '2026-01-31 14:00' "
            "(UTC unless it has an offset), '2h ago', Unix milliseconds.",
        ),
    ] = None,
    url: Annotated[
        str | None,
        typer.Option("--from", metavar="URL", help="The bucket. Default: this cluster's."),
    ] = None,
    cluster_id: ClusterIdOption = None,
    topic_id: Annotated[
        str | None,
        typer.Option("--topic-id", metavar="ID", help="The topic, if several had this name."),
    ] = None,
    configs: ConfigsOption = None,
    skip_damaged: SkipDamagedOption = False,
    dry_run: PlanOption = False,
    no_wait: NoWaitOption = False,
    admin: AdminOption = None,
    timeout: Annotated[
        float, seconds_option("--timeout", "How long to wait for the plan.", 1, PLANNING_TIMEOUT_S)
    ] = PLANNING_TIMEOUT_S,
    fmt: FormatOption = Format.TEXT,
    at: AtOption = None,
) -> None:
    """Restore a topic from a bucket, at its original offsets.

    The topic must not exist; use --as to restore a copy beside it. Committed offsets are not
    restored. After Ctrl-C the restore continues, and the same command waits for it again.
    """
    choice = {
        "name": topic,
        "new_name": new_name,
        "id": parse_id("--topic-id", topic_id),
        "until_ms": _parse_time("--until", until),
    }
    request = build_request(url, cluster_id, configs, dry_run=dry_run)
    request |= {"topic": choice, "skip_damaged": skip_damaged, **at_field(at)}
    run(request, admin, timeout, fmt, wait=not no_wait)


def build_request(
    url: str | None, cluster_id: str | None, configs: list[str] | None, *, dry_run: bool
) -> dict[str, Any]:
    assignments = (split_assignment("--config", assignment) for assignment in configs or ())
    return {
        "url": url,
        "cluster_uuid": parse_id("--cluster-id", cluster_id),
        "configs": {key.strip(): config_value(key.strip(), value) for key, value in assignments},
        "dry_run": dry_run,
    }


def parse_id(option: str, text: str | None) -> str | None:
    """Return the UUID of an ID that is spelled as one, or in Kafka's base64."""
    if text is None:
        return None
    text = text.strip()
    try:
        # librdkafka prints topic IDs in the standard alphabet, and Java in the URL-safe one.
        if re.fullmatch(r"[A-Za-z0-9+/_-]{22}(==)?", text):
            return str(UUID(bytes=base64.urlsafe_b64decode(f"{text[:22]}==")))
        return str(UUID(text))
    except ValueError:
        expected = "expected a UUID, or the 22 characters that Kafka's tools print"
        raise CliError(f"{option} {text}: {expected}", USAGE) from None


def at_field(text: str | None) -> dict[str, int | None]:
    return {"at_ms": _parse_time("--at", text)}


def selection_field(**options: list[str] | None) -> dict[str, dict[str, list[str]]]:
    """Return the topics of each option, which may also be separated by commas."""
    selection = {key: split_names(values) for key, values in options.items() if values}
    return {"selection": selection} if selection else {}


def split_names(values: list[str] | None) -> list[str]:
    return [name.strip() for value in values or () for name in value.split(",")]


def _parse_time(option: str, text: str | None) -> int | None:
    try:
        return None if text is None else parse_time_ms(text.strip().removeprefix("@"))
    except InvalidValueError as error:
        raise CliError(f"{option}: {error}", USAGE) from None


def run(
    request: dict[str, Any], admin: str | None, timeout_s: float, fmt: Format, *, wait: bool
) -> None:
    """Send a restore request, wait for its topics, and print the report."""
    is_complete = wait and not request["dry_run"]
    with StatusLine() as line:
        line.show("reading the backup")
        try:
            report = admin_client(admin, timeout_s).post(f"{STORAGE}/restore", request)
        except KeyboardInterrupt:
            if not request["dry_run"]:
                hint = "see: headrace operation list"
                line.note(f"the restore continues unless the cluster refuses it; {hint}")
            raise
        # There is none until an upgrade is finalized.
        operation = report["operation"]
        watch = watch_hint(operation) if operation else WATCH
        try:
            if is_complete:
                api = admin_client(admin, STATUS_TIMEOUT_S)
                if operation:
                    follow(api, operation, line)
                report["warnings"] += describe_skipped(_wait(api, report["topics"], line))
        except KeyboardInterrupt:
            for warning in report["warnings"]:
                line.note(f"warning: {warning}")
            line.note(f"the restore continues; {watch}")
            raise
    text = describe_restore(report, request.get("topic"), is_complete=is_complete)
    emit(fmt, report | {"is_complete": is_complete}, text)
    if fmt is Format.TEXT and not is_complete:
        note("dry run: nothing was changed" if request["dry_run"] else f"restoring; {watch}")


def _wait(api: AdminApi, planned: list[dict[str, Any]], line: StatusLine) -> list[dict[str, Any]]:
    """Return the final status of the planned topics."""
    while True:
        topics = _poll(api, [topic["name"] for topic in planned])
        if not (restoring := [topic for topic in topics if topic["restoring_partitions"]]):
            return topics
        errors = (f"; topic {t['name']}, {t['error']}" for t in restoring if t["error"])
        line.show(f"copying: {len(restoring):,} of {len(topics):,} topics left{next(errors, '')}")
        time.sleep(POLL_INTERVAL_S)


def _poll(api: AdminApi, names: list[str]) -> list[dict[str, Any]]:
    """Return the status of the named topics."""
    for _ in range(FAILED_POLLS_MAX):
        try:
            topics = {topic["name"]: topic for topic in api.get(STORAGE)["topics"]}
            return [topics[name] for name in names]
        except KeyError as error:
            failure = f"topic {error} was deleted during the restore"
        except CliError as error:
            failure = f"{error}\nthe restore continues; {WATCH}"
        time.sleep(POLL_INTERVAL_S)
    raise CliError(failure)
