"""Gathers a node's package, unit, configuration, certificates and cluster in one call."""

from __future__ import annotations

import base64
import grp
import hashlib
import os
import pwd
import shutil
import subprocess
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.headrace_admin import API_OPTION, Admin

DOCUMENTATION = """
module: headrace_facts
short_description: Gather a node's state for the roles
description: [Internal to the roles. Its options and results can change in any release.]
author: Headrace maintainers
options:
  paths: {description: The node's files and directories., type: dict, required: true}
  api: {description: The admin API., type: dict, required: true}
  certificates: {description: Whether to read certificates and public keys., type: bool}
"""

PROGRAM = "/usr/bin/headrace"
DEFAULT_IDENTITY = "/var/lib/headrace/data/identity.json"
DROP_IN = "/etc/systemd/system/headrace.service.d/data-mount.conf"
# systemd reports a broker as active while it still waits for its peers.
WAITING = "/run/headrace/waiting"
BLOCK_BYTES = 1 << 20


class CommandError(Exception):
    """A command failed whose output the roles cannot do without."""


def output(*command: str, is_required: bool = False) -> str:
    """Return a command's output, or an empty string if it is missing or fails."""
    if shutil.which(command[0]) is None:
        return ""
    environment = {**os.environ, "LC_ALL": "C", "TZ": "UTC"}
    process = subprocess.run(command, capture_output=True, text=True, check=False, env=environment)
    if is_required and process.returncode != 0:
        raise CommandError(f"{' '.join(command)}: {process.stderr.strip()}")
    return process.stdout if process.returncode == 0 else ""


def read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:
        return b""


def text(path: Path) -> str:
    return read(path).decode(errors="replace")


def stat(path: Path | str) -> os.stat_result | None:
    try:
        return Path(path).stat()
    except OSError:
        return None


def describe(path: Path) -> dict[str, Any]:
    """Return a file's checksum, time and permissions, which are empty if it does not exist."""
    if (status := stat(path)) is None:
        return {"sha256": "", "modified_ns": 0, "permissions": ""}
    digest = hashlib.sha256()
    if path.is_file() and os.access(path, os.R_OK):
        with path.open("rb") as file:
            while block := file.read(BLOCK_BYTES):
                digest.update(block)
    try:
        owner = f"{pwd.getpwuid(status.st_uid).pw_name}:{grp.getgrgid(status.st_gid).gr_name}"
    except KeyError:
        owner = f"{status.st_uid}:{status.st_gid}"
    return {
        "sha256": digest.hexdigest(),
        "modified_ns": status.st_mtime_ns,
        "permissions": f"{owner} {status.st_mode & 0o7777:04o}",
    }


def unit(name: str) -> dict[str, Any]:
    properties = "--property=LoadState,ActiveState,UnitFileState,ActiveEnterTimestamp"
    # A broker whose state is unknown must not count as stopped.
    is_required = stat(PROGRAM) is not None
    lines = output("systemctl", "show", properties, name, is_required=is_required).splitlines()
    values = {key: value for key, _, value in (line.partition("=") for line in lines)}
    # systemd 249 has no --timestamp=unix.
    since = values.get("ActiveEnterTimestamp", "").replace("n/a", "")
    started_ns = since and output("date", f"--date={since}", "+%s%N", is_required=True)
    return {
        "exists": values.get("LoadState", "not-found") != "not-found",
        "state": values.get("ActiveState", "inactive"),
        "is_enabled": values.get("UnitFileState") == "enabled",
        "started_ns": int(started_ns or 0),
    }


def package(directory: Path) -> dict[str, Any]:
    """Describe the installed package. A record is a checksum and a file name."""
    if shutil.which("dpkg-query"):
        query = ("dpkg-query", "--show", "--showformat=${db:Status-Status} ${Version}")
    else:
        query = ("rpm", "--query", "--queryformat=installed %{VERSION}")
    status, _, version = output(*query, "headrace").partition(" ")
    recorded = text(directory / "installed").strip()
    return {
        "version": version,
        "installed": recorded if status == "installed" else "",
        "recorded": recorded,
        "staged": text(directory / "wanted").strip(),
        # The record of a package that has not passed its bake time, and that time.
        "canary": text(directory / "canary").splitlines(),
        "downloads": {
            file.name: describe(file)["sha256"] for file in directory.glob("fetched/headrace[-_]*")
        },
    }


def data(directory: Path) -> dict[str, Any]:
    identity = stat(directory / "identity.json")
    try:
        owners = {0, pwd.getpwnam("headrace").pw_uid}
    except KeyError:
        owners = {0}
    return {
        "directory": str(directory),
        "exists": stat(directory) is not None,
        "has_identity": identity is not None,
        "is_foreign": identity is not None and identity.st_uid not in owners,
    }


def signing_request(key: str) -> str:
    """OpenSSL starts much faster than the CLI, but may be missing or reject the file's encoding."""
    options = ("-new", "-batch", "-passin", "pass:", "-subj", "/CN=localhost", "-key", key)
    return output("openssl", "req", *options) or output(
        "headrace", "security", "csr", "--key", key, "localhost"
    )


def certificates(directory: Path) -> dict[str, str]:
    """Return each file in base64. A key is replaced by a signing request with its public part."""
    files = {name: read(directory / name) for name in ("ca.crt", "node.crt", "nodes.crt")}
    for key in (directory / "node.key", directory / "next.key"):
        if (status := stat(key)) and status.st_size:
            files[key.name] = signing_request(str(key)).encode()
    return {name: base64.b64encode(content).decode() for name, content in files.items()}


def cluster(admin: Admin) -> dict[str, Any]:
    identity = admin.get("/v1/cluster/uuid")
    brokers = admin.get("/v1/brokers") if identity.ok else identity
    if not brokers.ok:
        return {"id": "", "members": [], "error": brokers.error}
    members = [
        {
            "node_id": broker["node_id"],
            "rpc_address": broker["internal_rpc_address"],
            "kafka_address": next((entry["address"] for entry in broker.get("kafka", [])), ""),
        }
        for broker in brokers.body
    ]
    return {"id": identity.body["cluster_uuid"], "members": members, "error": ""}


def gather(paths: dict[str, Path], admin: Admin, *, with_certificates: bool) -> dict[str, Any]:
    service = unit("headrace.service")
    stopped = {"id": "", "members": [], "error": f"the broker is {service['state']}"}
    return {
        "is_installed": stat(PROGRAM) is not None,
        "state": "activating" if stat(WAITING) else service["state"],
        "service": service,
        "tuner": unit("headrace-tuner.service"),
        "package": package(paths["packages"]),
        "data": data(paths["data"]),
        "has_default_data": stat(DEFAULT_IDENTITY) is not None,
        "is_interrupted": stat(paths["marker"]) is not None,
        "config_text": text(paths["config"]),
        "files": {
            "config": describe(paths["config"]),
            "staged": describe(paths["staged"]),
            "drop_in": describe(Path(DROP_IN)),
            "package_record": describe(paths["packages"] / "installed"),
            "tls_directory": describe(paths["tls"]),
            "ca": describe(paths["tls"] / "ca.crt"),
        },
        "certificates": certificates(paths["tls"]) if with_certificates else {},
        "cluster": cluster(admin) if service["state"] == "active" else stopped,
    }


def main() -> None:
    options = {
        "paths": {"type": "dict", "required": True},
        "api": API_OPTION,
        "certificates": {"type": "bool"},
    }
    module = AnsibleModule(options, supports_check_mode=True)
    paths = {name: Path(path) for name, path in module.params["paths"].items()}
    admin = Admin(**module.params["api"])
    try:
        module.exit_json(node=gather(paths, admin, with_certificates=module.params["certificates"]))
    except CommandError as error:
        module.fail_json(str(error))


if __name__ == "__main__":
    main()
