"""`headrace transform`: manage data transforms."""

import json
import re
import sys
from pathlib import Path
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.errors import FAILED, REJECTED, USAGE, CliError
from headrace.cli.options import (
    AdminOption,
    BrokersOption,
    DryRunOption,
    Format,
    FormatOption,
    TimeoutOption,
    command_group,
    split_assignment,
)
from headrace.cli.output import confirm, emit, emit_deletion, escape, note, table
from headrace.cli.transform.project import (
    FUNCTION_TEMPLATE,
    SAMPLE_RECORDS,
    SETTINGS_FILE,
    SOURCE_FILE,
    TEST_TEMPLATE,
    build_artifact,
    environment_entries,
    read_settings,
    settings_text,
)
from headrace.readers.dates import parse_time_ms
from headrace.readers.units import parse_count
from headrace.retry import attempts
from headrace.transforms.logs import WARNING
from headrace.transforms.status import STATES
from headrace.words import counted

app = command_group("Develop, deploy and manage data transforms.")
TRANSFORMS = "/v1/transform"
POLL_INTERVAL_S = 0.3
UNIX_SECONDS_DIGITS = 10

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Transform name.")]
PathArgument = Annotated[
    Path,
    typer.Argument(
        metavar="[PATH]",
        help="Project directory, Python file or WebAssembly module. Settings are read from "
        f"{SETTINGS_FILE} in the same directory.",
        show_default="the current directory",
    ),
]


@app.command("init")
def init(
    name: NameArgument,
    input_topic: Annotated[
        str, typer.Option("--input-topic", "-i", help="Topic to read from.")
    ] = "orders",
    output_topic: Annotated[
        str, typer.Option("--output-topic", "-o", help="Topic to write to.")
    ] = "orders-clean",
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Create a transform project.

    The new directory contains an example function, its settings, sample records and a test.
    """
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,128}", name) or set(name) == {"."}:
        raise CliError(f"invalid name {name}: use only letters, digits, '.', '_' and '-'", USAGE)
    directory = Path(name)
    try:
        directory.mkdir()
    except FileExistsError as error:
        raise CliError(f"{directory} already exists", USAGE) from error
    files = {
        SOURCE_FILE: FUNCTION_TEMPLATE,
        SETTINGS_FILE: settings_text(name, input_topic, output_topic),
        "samples.jsonl": SAMPLE_RECORDS,
        "test_transform.py": TEST_TEMPLATE,
    }
    for file, text in files.items():
        (directory / file).write_text(text, encoding="utf-8")
    count = len(SAMPLE_RECORDS.splitlines())
    steps = f"cd {name}\nheadrace transform test     # run the {count} sample records\n"
    steps += "headrace transform deploy"
    emit(fmt, {"folder": name, "files": sorted(files)}, f"created {name}/\n\n{steps}")


def _project_settings(path: Path) -> dict[str, Any]:
    """Read the project's transform.yaml, or return no settings if it does not exist."""
    file = (path if path.is_dir() else path.parent) / SETTINGS_FILE
    return read_settings(file) if file.exists() else {}


@app.command("test")
def run_locally(
    path: PathArgument = Path(),
    samples: Annotated[
        Path | None,
        typer.Option(
            "--samples",
            "-s",
            help="Sample file, or - for standard input. Each line is a value, or a JSON "
            "object with key, value, headers and timestamp_ms, as `topic consume` prints it.",
            show_default="samples.jsonl",
        ),
    ] = None,
    topic: Annotated[
        str | None,
        typer.Option("--topic", "-t", help="Use the latest records of this topic as samples."),
    ] = None,
    last: Annotated[
        int,
        typer.Option(
            "--last", "-n", min=1, max=100_000, help="Number of records to read from --topic."
        ),
    ] = 100,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Run a transform locally on sample records.

    Prints each input and its output without producing anything. Exits with status 1 if a record
    fails.
    """
    from headrace.cli.transform.local_run import format_outcomes, last_records, run
    from headrace.cli.transform.samples import read_samples

    settings, code = _project_settings(path), build_artifact(path)
    if topic is not None:
        records = last_records(brokers, topic, last, timeout)
    else:
        default_samples = (path if path.is_dir() else path.parent) / "samples.jsonl"
        records = read_samples(samples or default_samples)
    outcomes = run(code, settings, records)
    default_topic = settings.get("output_topics", ["output"])[0]
    emit(fmt, outcomes, format_outcomes(outcomes, default_topic) if outcomes else "no records")
    failed = sum(1 for outcome in outcomes if outcome["error"])
    if failed:
        raise CliError(f"{failed} of {counted(len(outcomes), 'record')} failed", FAILED)


NameOption = Annotated[str | None, typer.Option(help="Transform name. Overrides transform.yaml.")]
InputOption = Annotated[str | None, typer.Option("--input-topic", "-i", help="Topic to read from.")]
OutputOption = Annotated[
    list[str] | None,
    typer.Option("--output-topic", "-o", help="Topic to write to. Can be repeated."),
]
VariableOption = Annotated[
    list[str] | None,
    typer.Option(
        "--var",
        metavar="KEY=VALUE",
        help="Environment variable for the transform. Can be repeated.",
    ),
]


def _build_definition(
    path: Path,
    name: str | None,
    input_topic: str | None,
    output_topics: list[str] | None,
    assignments: list[str] | None,
) -> dict[str, Any]:
    settings = _project_settings(path)
    overrides = {"name": name, "input_topic": input_topic, "output_topics": output_topics}
    settings |= {key: value for key, value in overrides.items() if value}
    cli_variables = dict(split_assignment("--var", text) for text in assignments or [])
    if cli_variables:
        file_variables = {
            variable["key"]: variable["value"] for variable in settings.get("environment", [])
        }
        settings["environment"] = environment_entries(file_variables | cli_variables)
    if path.suffix in {".wasm", ".py"}:
        settings.setdefault("name", path.stem)
    for key, label, option in (
        ("name", "name", "--name"),
        ("input_topic", "input topic", "--input-topic"),
        ("output_topics", "output topic", "--output-topic"),
    ):
        if key not in settings:
            raise CliError(f"missing {label}: pass {option} or set it in {SETTINGS_FILE}", USAGE)
    return settings


@app.command("deploy")
def deploy(
    path: PathArgument = Path(),
    name: NameOption = None,
    input_topic: InputOption = None,
    output_topics: OutputOption = None,
    assignments: VariableOption = None,
    from_offset: Annotated[
        str | None,
        typer.Option(
            metavar="+N|-N|@T",
            help="Where to start in each partition: N offsets after the start (+0 processes "
            "all records), N offsets before the end, or at time T: Unix milliseconds, or a date "
            "such as 2026-01-31T14:00, in UTC unless it has an offset.",
            show_default="new records only",
        ),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 60,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Deploy a transform and wait until it is running."""
    definition = _build_definition(path, name, input_topic, output_topics, assignments)
    api = admin_client(admin, timeout)
    if any(transform["name"] == definition["name"] for transform in api.get(TRANSFORMS)):
        raise CliError(
            f"{definition['name']} is already deployed; use `headrace transform upgrade`", REJECTED
        )
    if from_offset is not None:
        definition["from_offset"] = _parse_from_offset(from_offset.strip())
    _deploy(api, definition, build_artifact(path), timeout, fmt)


def _parse_from_offset(text: str) -> str:
    """Convert a date or a number with separators to the digits that the admin API takes."""
    kind, value = text[:1], text[1:].strip()
    # As milliseconds, a Unix time in seconds would be in 1970.
    is_seconds = kind == "@" and len(value) == UNIX_SECONDS_DIGITS
    if (value.isdecimal() and not is_seconds) or kind not in {"@", "+", "-"}:
        return text
    return f"{kind}{parse_time_ms(value) if kind == '@' else parse_count('--from-offset', value)}"


@app.command("upgrade")
def upgrade(
    path: PathArgument = Path(),
    name: NameOption = None,
    assignments: VariableOption = None,
    to_revision: Annotated[
        int | None,
        typer.Option("--to", metavar="REVISION", min=1, help="Roll back to this revision."),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 60,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Deploy a new revision of a transform.

    The switch happens between transactions, and processing continues from the same offsets. If the
    new revision fails to start, the old one keeps running.
    """
    api = admin_client(admin, timeout)
    if to_revision is not None:
        transform_name = name or _project_settings(path).get("name")
        if transform_name is None:
            raise CliError("missing transform name: pass --name", USAGE)
        response = api.post(f"{TRANSFORMS}/{transform_name}/revert", {"revision": to_revision})
        _wait_until_running(api, transform_name, response["revision"], timeout, fmt)
        return
    definition = _build_definition(path, name, None, None, assignments)
    _get_transform(api, definition["name"])
    _deploy(api, definition, build_artifact(path), timeout, fmt)


def _deploy(
    api: AdminApi, definition: dict[str, Any], code: bytes, timeout: float, fmt: Format
) -> None:
    body = json.dumps(definition).encode() + code
    revision = api.upload(f"{TRANSFORMS}/deploy", body)["revision"]
    _wait_until_running(api, definition["name"], revision, timeout, fmt)


def _get_transform(api: AdminApi, name: str) -> dict[str, Any]:
    for transform in api.get(TRANSFORMS):
        if transform["name"] == name:
            return dict(transform)
    raise CliError(f"transform '{name}' not found", REJECTED)


def _wait_until_running(
    api: AdminApi, name: str, revision: int, timeout: float, fmt: Format
) -> None:
    """Wait until the revision runs on all partitions. Raise CliError on failure or timeout."""
    for _ in attempts(timeout, POLL_INTERVAL_S):
        transform = _get_transform(api, name)
        if transform["refused"]:
            node, reason = next(iter(transform["refused"].items()))
            raise CliError(f"revision {revision} failed to start on node {node}: {reason}")
        upgraded = [status for status in transform["status"] if status["revision"] == revision]
        running = [status for status in upgraded if status["state"] == "running"]
        waiting = [status for status in transform["status"] if status not in running]
        stopped = [status for status in upgraded if status["state"] == "stopped"]
        if not waiting or transform["is_paused"] or stopped:
            break
    if waiting and not transform["is_paused"]:
        lines = [_format_partition_status(transform, status) for status in stopped or waiting]
        raise CliError("\n".join(lines), FAILED)
    count = len(transform["status"])
    topics = f"{transform['input_topic']} → {', '.join(transform['output_topics'])}"
    partitions = counted(count, "partition")
    emit(fmt, transform, f"{name}: revision {revision} is running on {partitions} of {topics}")


def _format_partition_status(transform: dict[str, Any], status: dict[str, Any]) -> str:
    position = f" at offset {status['offset']}" if status["offset"] is not None else ""
    partition = f"{transform['input_topic']}/{status['partition']}"
    return (
        f"{partition} is {status['state']}{position}: {status['error'] or 'no status reported yet'}"
    )


@app.command("list")
def list_(
    name: Annotated[
        str | None,
        typer.Argument(metavar="[NAME]", help="Show per-partition status for this transform."),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """List transforms with their state, lag and errors."""
    api = admin_client(admin, timeout)
    if name is not None:
        transform = _get_transform(api, name)
        keys = ("partition", "node_id", "state", "offset", "lag", "error")
        partition_rows = [[status[key] for key in keys] for status in transform["status"]]
        columns = ("PARTITION", "NODE", "STATE", "OFFSET", "LAG", "ERROR")
        emit(fmt, transform, table(columns, partition_rows))
        return
    transforms = api.get(TRANSFORMS)
    rows = [
        (
            transform["name"],
            transform["revision"],
            _overall_state(transform),
            sum(status["lag"] or 0 for status in transform["status"]),
            transform["input_topic"],
            ", ".join(transform["output_topics"]),
            _first_error(transform),
        )
        for transform in transforms
    ]
    headers = ("NAME", "REVISION", "STATE", "LAG", "INPUT", "OUTPUT", "ERROR")
    emit(fmt, transforms, table(headers, rows) if rows else "no transforms")


def _first_error(transform: dict[str, Any]) -> str | None:
    failed = [status for status in transform["status"] if status["error"]]
    return _format_partition_status(transform, failed[0]) if failed else None


def _overall_state(transform: dict[str, Any]) -> str:
    """Return the worst partition state, with a count unless all partitions share it."""
    states = [status["state"] for status in transform["status"]]
    state = min(states, key=STATES.index, default="running")
    count = states.count(state)
    return state if count == len(states) else f"{state} ({count} of {len(states)})"


@app.command("logs")
def logs(
    name: NameArgument,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Stream new lines until Ctrl-C.")
    ] = False,
    last: Annotated[int, typer.Option("--last", "-n", min=1, help="Number of lines.")] = 100,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Print a transform's logs."""
    from headrace.cli.transform.logs import read_lines

    count = 0
    for line in read_lines(brokers, name, last=last, follow=follow, timeout_s=timeout):
        count += 1
        emit(fmt, line, _format_log_line(line))
        sys.stdout.flush()
    if not count:
        note(f"no log lines from {name}")


def _format_log_line(line: dict[str, Any]) -> str:
    position = f"{line['partition']}:{line['offset']}" if line["offset"] is not None else "-"
    mark = "W" if line["severity"] >= WARNING else " "
    return f"{line['time']} {mark} {position:>12}  {escape(line['text'])}"


@app.command("pause")
def pause(
    name: NameArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Pause a transform.

    Its offsets are kept for as long as it is paused.
    """
    admin_client(admin, timeout).put(f"{TRANSFORMS}/{name}/meta", {"is_paused": True})
    emit(fmt, {"name": name, "is_paused": True}, f"{name} is paused")


@app.command("resume")
def resume(
    name: NameArgument,
    skip: Annotated[
        bool, typer.Option("--skip", help="Skip the records that caused partitions to stop.")
    ] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Resume a transform that is paused or stopped on an error."""
    api = admin_client(admin, timeout)
    skipped = api.post(f"{TRANSFORMS}/{name}/resume", {"skip": skip})["skipped"]
    positions = ", ".join(
        f"partition {number} offset {offset}" for number, offset in skipped.items()
    )
    text = f"resumed {name}" + (f"; skipped {positions}" if positions else "")
    emit(fmt, {"name": name, "skipped": skipped}, text)


@app.command("delete")
def delete(
    name: NameArgument,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Skip the confirmation prompt.")] = False,
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 60,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Delete a transform, its code and its offsets.

    Records that it has already produced are kept.
    """
    api = admin_client(admin, timeout)
    transform = _get_transform(api, name)
    if dry_run:
        emit_deletion(fmt, {"deleted": name}, name, dry_run=True)
        return
    if not yes:
        if not sys.stdin.isatty():
            raise CliError(f"pass --yes to confirm deleting {name}", USAGE)
        confirm(f"Delete {name}, which reads {transform['input_topic']}?")
    api.delete(f"{TRANSFORMS}/{name}")
    emit(fmt, {"deleted": name}, f"deleted {name}")
