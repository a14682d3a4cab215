"""`headrace debug bundle`: what helps to find out what a node does, in one file to send."""

import io
import json
import subprocess
import tarfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import AdminApi, admin_addresses
from headrace.cli.errors import CliError
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import emit
from headrace.settings.errors import ConfigError

app = typer.Typer(
    help="Collect what helps to find out what a node does.",
    no_args_is_help=True,
    rich_markup_mode=None,
)
COMMAND_SECONDS = 60
LOG_LINES = 20_000
# Of the admin API: file in the bundle, path. None of them has a password or a record.
ANSWERS = {
    "health": "/v1/cluster/health_overview?limit=10000",
    "info": "/v1/cluster/info",
    "nodes": "/v1/brokers",
    "partitions": "/v1/partitions",
    "replicas": "/v1/replicas",
    "moves": "/v1/moves",
    "topics": "/v1/topics",
    "properties": "/v1/cluster_config/schema",
    "security": "/v1/security/report",
}
UNITS = ("headrace.service", "headrace-tuner.service")
COMMANDS = {
    "log": ("journalctl", *(f"--unit={unit}" for unit in UNITS), f"--lines={LOG_LINES}"),
    "units": ("systemctl", "status", "--no-pager", "--full", *UNITS),
    "disks": ("df", "--human-readable", "--print-type"),
    "mounts": ("findmnt", "--real"),
    "block-devices": ("lsblk", "--output-all", "--json"),
    "sockets": ("ss", "--summary", "--tcp", "--listening", "--numeric"),
    "kernel": ("uname", "--all"),
    "kernel-settings": ("sysctl", "vm", "net.core", "net.ipv4", "fs"),
    "kernel-log": ("dmesg", "--ctime", "--level=err,warn"),
}
FILES = (
    "/etc/os-release",
    "/proc/cpuinfo",
    "/proc/meminfo",
    "/proc/pressure/cpu",
    "/proc/pressure/io",
    "/proc/pressure/memory",
    "/run/headrace-tuner/report.json",
)


@app.callback()
def debug() -> None:
    """Collect what helps to find out what a node does."""


@app.command("bundle")
def bundle(
    output: Annotated[
        Path | None,
        typer.Option(
            "--output",
            "-o",
            help="The file to write, .tar.gz. Default: headrace-bundle-TIME.tar.gz here.",
            show_default=False,
            dir_okay=False,
        ),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 10,
    form: FormatOption = Format.TEXT,
) -> None:
    """Write settings, logs, health, metrics and the host's state into one file.

    There is no record in it, no password and no key. What cannot be had is named in `missing`.
    """
    file = output or Path(
        f"headrace-bundle-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.tar.gz"
    )
    missing: dict[str, str] = {}
    parts = dict(_parts(admin, timeout, missing))
    parts["missing.json"] = json.dumps(missing, indent=1)
    # Nobody else's before there is something in it.
    file.touch(mode=0o600)
    file.chmod(0o600)
    with tarfile.open(file, "w:gz") as archive:
        for name, text in parts.items():
            content = text.encode()
            entry = tarfile.TarInfo(f"headrace-bundle/{name}")
            entry.size, entry.mtime, entry.mode = len(content), int(time.time()), 0o600
            archive.addfile(entry, io.BytesIO(content))
    text = f"{file}: {len(parts)} parts" + (f", without {', '.join(missing)}" if missing else "")
    emit(form, {"file": str(file), "parts": sorted(parts), "missing": missing}, text)


def _parts(admin: str | None, timeout: float, missing: dict[str, str]) -> Iterator[tuple[str, str]]:
    def attempt(name: str, ask: Callable[[], str]) -> Iterator[tuple[str, str]]:
        try:
            yield name, ask()
        except (CliError, ConfigError, OSError, subprocess.SubprocessError) as error:
            missing[name] = " ".join(str(error).split())

    yield from attempt("configuration.yaml", _configuration)
    try:
        api = AdminApi(admin_addresses(admin), timeout)
    except CliError as error:
        missing["admin API"] = str(error)
    else:
        for name, path in ANSWERS.items():
            yield from attempt(f"{name}.json", partial(_answer, api, path))
        yield from attempt("metrics.txt", lambda: api.text("/metrics"))
    for name, command in COMMANDS.items():
        yield from attempt(f"{name}.txt", partial(_said, command))
    for path in FILES:
        yield from attempt(path.strip("/").replace("/", "-"), partial(_content, path))


def _configuration() -> str:
    """The node's settings. They hold no password; files with keys are named, not read."""
    from headrace.settings import find_config, load
    from headrace.settings.yamltext import block

    settings: Any = load(find_config(None)).model_dump(mode="json")
    return "\n".join(block(settings, 0)) + "\n"


def _answer(api: AdminApi, path: str) -> str:
    return json.dumps(api.get(path), indent=1)


def _said(command: tuple[str, ...]) -> str:
    done = subprocess.run(
        command, check=False, capture_output=True, text=True, timeout=COMMAND_SECONDS
    )
    return done.stdout + done.stderr


def _content(path: str) -> str:
    return Path(path).read_text(encoding="utf-8", errors="replace")
