"""`headrace debug bundle`: collect diagnostics into one archive."""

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

from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.errors import CliError
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption, command_group
from headrace.cli.output import emit
from headrace.errors import HeadraceError

app = command_group("Collect diagnostics.")
COMMAND_TIMEOUT_S = 60
LOG_LINES = 20_000
# Admin API paths by file name in the bundle. No response contains passwords or records.
ADMIN_ENDPOINTS = {
    "health": "/v1/cluster/health_overview?limit=10000",
    "info": "/v1/cluster/info",
    "nodes": "/v1/brokers",
    "partitions": "/v1/partitions",
    "replicas": "/v1/replicas",
    "moves": "/v1/moves",
    "topics": "/v1/topics",
    "links": "/v1/links",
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


@app.command("bundle")
def bundle(
    output: Annotated[
        Path | None,
        typer.Option(
            "--output",
            "-o",
            help="Output file. Default: headrace-bundle-TIME.tar.gz in the current directory.",
            dir_okay=False,
        ),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Write a diagnostics archive.

    The archive contains configuration, logs, health, metrics and host information, but no records,
    passwords or keys. Anything that could not be collected is listed in missing.json.
    """
    file = output or Path(
        f"headrace-bundle-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.tar.gz"
    )
    missing: dict[str, str] = {}
    files = dict(_collect(admin, timeout, missing))
    files["missing.json"] = json.dumps(missing, indent=1)
    # Restrict permissions before writing any content.
    file.touch(mode=0o600)
    file.chmod(0o600)
    with tarfile.open(file, "w:gz") as archive:
        for name, text in files.items():
            content = text.encode()
            entry = tarfile.TarInfo(f"headrace-bundle/{name}")
            entry.size, entry.mtime, entry.mode = len(content), int(time.time()), 0o600
            archive.addfile(entry, io.BytesIO(content))
    text = f"{file}: {len(files)} files" + (f"; missing: {', '.join(missing)}" if missing else "")
    emit(fmt, {"file": str(file), "parts": sorted(files), "missing": missing}, text)


def _collect(
    admin: str | None, timeout: float, missing: dict[str, str]
) -> Iterator[tuple[str, str]]:
    def attempt(name: str, collect: Callable[[], str]) -> Iterator[tuple[str, str]]:
        try:
            yield name, collect()
        except (HeadraceError, OSError, subprocess.SubprocessError) as error:
            missing[name] = " ".join(str(error).split())

    yield from attempt("configuration.yaml", _configuration)
    try:
        api = admin_client(admin, timeout)
    except CliError as error:
        missing["admin API"] = str(error)
    else:
        for name, path in ADMIN_ENDPOINTS.items():
            yield from attempt(f"{name}.json", partial(_fetch_json, api, path))
        yield from attempt("metrics.txt", lambda: api.text("/metrics"))
    for name, command in COMMANDS.items():
        yield from attempt(f"{name}.txt", partial(_command_output, command))
    for path in FILES:
        yield from attempt(path.strip("/").replace("/", "-"), partial(_read_file, path))


def _configuration() -> str:
    """Return the node's settings as YAML. They contain key file paths but no secrets."""
    from headrace.settings import load
    from headrace.settings.yamltext import block

    settings: Any = load().model_dump(mode="json")
    return "\n".join(block(settings, 0)) + "\n"


def _fetch_json(api: AdminApi, path: str) -> str:
    return json.dumps(api.get(path), indent=1)


def _command_output(command: tuple[str, ...]) -> str:
    process = subprocess.run(
        command, check=False, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S
    )
    return process.stdout + process.stderr


def _read_file(path: str) -> str:
    return Path(path).read_text(encoding="utf-8", errors="replace")
