"""`headrace debug bundle`: collect diagnostics into one archive."""

import io
import json
import subprocess
import tarfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated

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
    write(file, *_collect(admin, timeout), fmt)


def write(file: Path, files: dict[str, str], missing: dict[str, str], fmt: Format) -> None:
    """Write and report an archive. `missing` says why each absent file was not collected."""
    files = files | {"missing.json": json.dumps(missing, indent=1)}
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


def gather(parts: dict[str, Callable[[], str]]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the text of each part that can be collected, and the error of each other part."""
    files, missing = {}, {}
    for name, collect in parts.items():
        try:
            files[name] = collect()
        except (HeadraceError, OSError, subprocess.SubprocessError) as error:
            missing[name] = " ".join(str(error).split())
    return files, missing


def host_files() -> dict[str, Callable[[], str]]:
    return {path.strip("/").replace("/", "-"): partial(_read_file, path) for path in FILES}


def _collect(admin: str | None, timeout: float) -> tuple[dict[str, str], dict[str, str]]:
    parts: dict[str, Callable[[], str]] = {"configuration.yaml": _configuration}
    unreachable = {}
    try:
        api = admin_client(admin, timeout)
    except CliError as error:
        unreachable["admin API"] = str(error)
    else:
        for name, path in ADMIN_ENDPOINTS.items():
            parts[f"{name}.json"] = partial(_fetch_json, api, path)
        parts["metrics.txt"] = partial(api.text, "/metrics")
    parts |= {f"{name}.txt": partial(command_output, argv) for name, argv in COMMANDS.items()}
    files, missing = gather(parts | host_files())
    return files, missing | unreachable


def _configuration() -> str:
    """Return the node's settings as YAML. They contain key file paths but no secrets."""
    from headrace.settings import load
    from headrace.settings.yamltext import block

    return block(load().model_dump(mode="json"))


def _fetch_json(api: AdminApi, path: str) -> str:
    return json.dumps(api.get(path), indent=1)


def command_output(command: tuple[str, ...]) -> str:
    process = subprocess.run(
        command, check=False, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S
    )
    return process.stdout + process.stderr


def _read_file(path: str) -> str:
    return Path(path).read_text(encoding="utf-8", errors="replace")
