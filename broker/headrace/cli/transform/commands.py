"""`headrace transform`: functions on records, run by the cluster."""

import json
import re
import sys
import time
from pathlib import Path
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import AdminApi, admin_addresses
from headrace.cli.errors import FAILED, REFUSED, USAGE, CliError
from headrace.cli.options import AdminOption, BrokersOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import emit, note, table
from headrace.cli.transform.project import (
    FUNCTION,
    SAMPLES,
    SETTINGS,
    SOURCE,
    TEST,
    code_of,
    read_settings,
    settings_text,
    variables,
)
from headrace.transforms.logs import LOGS, WARNING
from headrace.transforms.status import STATES
from headrace.words import plural

app = typer.Typer(
    help="Mask, filter and route records inside the cluster: write, test and deploy functions.",
    no_args_is_help=True,
    rich_markup_mode=None,
)
TRANSFORMS = "/v1/transform"
POLL_INTERVAL_S = 0.3

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The transform's name.")]
WhereArgument = Annotated[
    Path,
    typer.Argument(
        metavar="[PATH]",
        help=f"The folder of the transform, a Python file, or a WebAssembly module. Settings come "
        f"from {SETTINGS} beside it.",
        show_default="this folder",
    ),
]


@app.command("init")
def init(
    name: Annotated[str, typer.Argument(metavar="NAME", help="The transform's name.")],
    source: Annotated[
        str, typer.Option("--input-topic", "-i", help="The topic that it reads.")
    ] = "orders",
    target: Annotated[
        str, typer.Option("--output-topic", "-o", help="The topic that it writes.")
    ] = "orders-clean",
    form: FormatOption = Format.TEXT,
) -> None:
    """Begin a transform: a folder with a function, its settings, sample records and a test."""
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,128}", name) or set(name) == {"."}:
        raise CliError(f"{name}: a name has letters, digits, '.', '_' and '-'", USAGE)
    folder = Path(name)
    try:
        folder.mkdir()
    except FileExistsError as error:
        raise CliError(f"{folder} exists already", USAGE) from error
    files = {
        SOURCE: FUNCTION,
        SETTINGS: settings_text(name, source, target),
        "samples.jsonl": SAMPLES,
        "test_transform.py": TEST,
    }
    for file, text in files.items():
        (folder / file).write_text(text, encoding="utf-8")
    count = len(SAMPLES.splitlines())
    steps = f"cd {name}\nheadrace transform test     # {count} samples, before and after\n"
    steps += "headrace transform deploy"
    emit(form, {"folder": name, "files": sorted(files)}, f"made {name}/\n\n{steps}")


def _settings(where: Path) -> dict[str, Any]:
    """What stands beside the code; nothing where nothing stands."""
    file = (where if where.is_dir() else where.parent) / SETTINGS
    return read_settings(file) if file.exists() else {}


@app.command("test")
def try_records(
    where: WhereArgument = Path(),
    samples: Annotated[
        Path | None,
        typer.Option(
            "--samples",
            "-s",
            help="Records, one a line: a value, or an object with key, value and headers. "
            "- is standard input.",
            show_default="samples.jsonl",
        ),
    ] = None,
    topic: Annotated[
        str | None,
        typer.Option(
            "--topic", "-t", help="Real records of this topic instead.", show_default=False
        ),
    ] = None,
    last: Annotated[
        int, typer.Option("--last", "-n", min=1, max=100_000, help="How many of them.")
    ] = 100,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    form: FormatOption = Format.TEXT,
) -> None:
    """Run records through the code and print them before and after. Nothing is written anywhere.

    Exit status 1 if a record fails.
    """
    from headrace.cli.transform.local_run import in_words, last_records, read_samples, run

    settings, code = _settings(where), code_of(where)
    if topic is not None:
        records = last_records(brokers, topic, last, timeout)
    else:
        beside = (where if where.is_dir() else where.parent) / "samples.jsonl"
        records = read_samples(None if samples == Path("-") else samples or beside)
    tried = run(code, settings, records)
    first = settings.get("output_topics", ["output"])[0]
    emit(form, tried, in_words(tried, first) if tried else "no records")
    failed = sum(1 for one in tried if one["error"])
    if failed:
        raise CliError(f"{failed} of {len(tried)} {plural('record', len(tried))} failed", FAILED)


NameOption = Annotated[
    str | None,
    typer.Option("--name", help="Instead of the name in the settings.", show_default=False),
]
InputOption = Annotated[
    str | None,
    typer.Option("--input-topic", "-i", help="The topic that it reads.", show_default=False),
]
OutputOption = Annotated[
    list[str] | None,
    typer.Option(
        "--output-topic",
        "-o",
        help="A topic that it writes to. May be given several times.",
        show_default=False,
    ),
]
VariableOption = Annotated[
    list[str] | None,
    typer.Option(
        "--var",
        metavar="KEY=VALUE",
        help="A variable for its code. May be given several times.",
        show_default=False,
    ),
]


def _asked(
    where: Path,
    name: str | None,
    source: str | None,
    targets: list[str] | None,
    assigned: list[str] | None,
) -> dict[str, Any]:
    settings = _settings(where)
    given = {"name": name, "input_topic": source, "output_topics": targets}
    settings |= {key: value for key, value in given.items() if value}
    own = {}
    for assignment in assigned or []:
        key, sign, value = assignment.partition("=")
        if not sign or not key:
            raise CliError(f"--var {assignment}: write KEY=VALUE", USAGE)
        own[key] = value
    if own:
        known = {one["key"]: one["value"] for one in settings.get("environment", [])}
        settings["environment"] = variables(known | own)
    if where.suffix in {".wasm", ".py"}:
        settings.setdefault("name", where.stem)
    for key, option in (("name", "--name"), ("input_topic", "--input-topic")):
        if key not in settings:
            raise CliError(
                f"which {key.replace('_', ' ')}? Give {option}, or write {SETTINGS}", USAGE
            )
    if "output_topics" not in settings:
        raise CliError(f"which output topic? Give --output-topic, or write {SETTINGS}", USAGE)
    return settings


@app.command("deploy")
def deploy(
    where: WhereArgument = Path(),
    name: NameOption = None,
    source: InputOption = None,
    targets: OutputOption = None,
    assigned: VariableOption = None,
    from_offset: Annotated[
        str | None,
        typer.Option(
            "--from-offset",
            help="Where it begins: +N records behind the start of each partition (+0: with all "
            "that is there), -N before its end, or @T, a time in milliseconds since 1970.",
            show_default="with records that come from now on",
        ),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 60,
    form: FormatOption = Format.TEXT,
) -> None:
    """Give a transform to the cluster, and wait until it runs on every partition."""
    asked, api = (
        _asked(where, name, source, targets, assigned),
        AdminApi(admin_addresses(admin), timeout),
    )
    if any(one["name"] == asked["name"] for one in api.get(TRANSFORMS)):
        raise CliError(
            f"{asked['name']} is deployed: `headrace transform upgrade` renews it", REFUSED
        )
    if from_offset is not None:
        asked["from_offset"] = from_offset
    _deploy(api, asked, code_of(where), timeout, form)


@app.command("upgrade")
def upgrade(
    where: WhereArgument = Path(),
    name: NameOption = None,
    assigned: VariableOption = None,
    to: Annotated[
        int | None,
        typer.Option(
            "--to", min=1, help="Go back to this revision; with --name.", show_default=False
        ),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 60,
    form: FormatOption = Format.TEXT,
) -> None:
    """Put new code in the place of the old, between two transactions. It goes on where it was.

    If the new code does not start, the old one goes on.
    """
    api = AdminApi(admin_addresses(admin), timeout)
    if to is not None:
        known = name or _settings(where).get("name")
        if known is None:
            raise CliError("which transform? Give --name", USAGE)
        revision = api.post(f"{TRANSFORMS}/{known}/revert", {"revision": to})["revision"]
        _wait(api, known, revision, timeout, form)
        return
    asked = _asked(where, name, None, None, assigned)
    _find(api, asked["name"])
    _deploy(api, asked, code_of(where), timeout, form)


def _deploy(
    api: AdminApi, asked: dict[str, Any], code: bytes, timeout: float, form: Format
) -> None:
    body = json.dumps(asked).encode() + code
    revision = api.upload(f"{TRANSFORMS}/deploy", body)["revision"]
    _wait(api, asked["name"], revision, timeout, form)


def _find(api: AdminApi, name: str) -> dict[str, Any]:
    """Raises CliError if there is none."""
    found = next((one for one in api.get(TRANSFORMS) if one["name"] == name), None)
    if found is None:
        raise CliError(f"there is no transform '{name}'", REFUSED)
    return dict(found)


def _wait(api: AdminApi, name: str, revision: int, timeout: float, form: Format) -> None:
    """Until each partition runs, or one has stopped. Raises CliError."""
    deadline = time.monotonic() + timeout
    while True:
        found = _find(api, name)
        if found["refused"]:
            node, why = next(iter(found["refused"].items()))
            raise CliError(f"revision {revision} does not start on node {node}: {why}")
        renewed = [one for one in found["status"] if one["revision"] == revision]
        running = [one for one in renewed if one["state"] == "running"]
        waiting = [one for one in found["status"] if one not in running]
        stopped = [one for one in renewed if one["state"] == "stopped"]
        if not waiting or found["is_paused"]:
            break
        if stopped or time.monotonic() > deadline:
            lines = [_about(found, one) for one in stopped or waiting]
            raise CliError("\n".join(lines), FAILED)
        time.sleep(POLL_INTERVAL_S)
    count = len(found["status"])
    where = f"{found['input_topic']} → {', '.join(found['output_topics'])}"
    partitions = f"{count} {plural('partition', count)}"
    emit(form, found, f"{name}: revision {revision} runs on {partitions} of {where}")


def _about(found: dict[str, Any], one: dict[str, Any]) -> str:
    """Why a partition does not go on."""
    at = f" at offset {one['offset']}" if one["offset"] is not None else ""
    place = f"{found['input_topic']}/{one['partition']}"
    return f"{place} is {one['state']}{at}: {one['error'] or 'nothing is known yet'}"


@app.command("list")
def list_(
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="[NAME]", help="Show each partition of this one.", show_default=False
        ),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 10,
    form: FormatOption = Format.TEXT,
) -> None:
    """List transforms, with what keeps them from going on."""
    api = AdminApi(admin_addresses(admin), timeout)
    if name is not None:
        found = _find(api, name)
        lanes = [
            (
                one["partition"],
                one["node_id"],
                one["state"],
                one["offset"],
                one["lag"],
                one["error"],
            )
            for one in found["status"]
        ]
        columns = ("PARTITION", "NODE", "STATE", "OFFSET", "LAG", "ERROR")
        emit(form, found, table(columns, lanes))
        return
    transforms = api.get(TRANSFORMS)
    rows = [
        (
            one["name"],
            one["revision"],
            _state(one),
            sum(each["lag"] or 0 for each in one["status"]),
            one["input_topic"],
            ", ".join(one["output_topics"]),
            next((_about(one, each) for each in one["status"] if each["error"]), None),
        )
        for one in transforms
    ]
    headers = ("NAME", "REVISION", "STATE", "LAG", "INPUT", "OUTPUT", "ERROR")
    emit(form, transforms, table(headers, rows) if rows else "no transforms")


def _state(one: dict[str, Any]) -> str:
    """The worst state of its partitions, and of how many."""
    states = [each["state"] for each in one["status"]]
    state = min(states, key=STATES.index, default="running")
    count = states.count(state)
    return state if count == len(states) else f"{state} ({count} of {len(states)})"


@app.command("logs")
def logs(
    name: NameArgument,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Go on until Ctrl-C.")] = False,
    last: Annotated[int, typer.Option("--last", "-n", min=1, help="How many lines.")] = 100,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    form: FormatOption = Format.TEXT,
) -> None:
    """Print what a transform's code has printed and logged."""
    from headrace.cli.transform.logs import read_lines

    count = 0
    for line in read_lines(brokers, LOGS, name, last=last, follow=follow, timeout_s=timeout):
        count += 1
        print(json.dumps(line, ensure_ascii=False) if form is Format.JSON else _line(line))
        sys.stdout.flush()
    if not count:
        note(f"{name} has said nothing")


def _line(line: dict[str, Any]) -> str:
    at = f"{line['partition']}:{line['offset']}" if line["offset"] is not None else "-"
    mark = "W" if line["severity"] >= WARNING else " "
    return f"{line['time']} {mark} {at:>12}  {line['text']}"


@app.command("pause")
def pause(
    name: NameArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Have a transform do nothing for now. It keeps its place, however long that takes."""
    AdminApi(admin_addresses(admin), timeout).put(f"{TRANSFORMS}/{name}/meta", {"is_paused": True})
    emit(form, {"name": name, "is_paused": True}, f"{name} is paused")


@app.command("resume")
def resume(
    name: NameArgument,
    skip: Annotated[
        bool, typer.Option("--skip", help="Pass over the records at which partitions have stopped.")
    ] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Have a transform go on that was paused, or that has stopped at a record."""
    api = AdminApi(admin_addresses(admin), timeout)
    skipped = api.post(f"{TRANSFORMS}/{name}/resume", {"skip": skip})["skipped"]
    passed = ", ".join(f"partition {number} at {at}" for number, at in skipped.items())
    emit(
        form,
        {"name": name, "skipped": skipped},
        f"{name} goes on" + (f"; passed over: {passed}" if passed else ""),
    )


@app.command("delete")
def delete(
    name: NameArgument,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 60,
    form: FormatOption = Format.TEXT,
) -> None:
    """End a transform and delete its code and its place in the input. What it wrote stays."""
    api = AdminApi(admin_addresses(admin), timeout)
    found = _find(api, name)
    if not yes:
        if not sys.stdin.isatty():
            raise CliError(f"give --yes to delete {name}", USAGE)
        typer.confirm(f"Delete {name}, which reads {found['input_topic']}?", abort=True, err=True)
    api.delete(f"{TRANSFORMS}/{name}")
    emit(form, {"deleted": name}, f"deleted {name}")
