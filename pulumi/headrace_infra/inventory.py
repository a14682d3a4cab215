"""Generate an Ansible inventory and cluster.json from stack outputs.

pulumi stack output --json | headrace-inventory --outputs - --directory inventory
"""

import argparse
import json
import os
import re
import shlex
import shutil
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import yaml
from pydantic import ValidationError

from headrace_infra import additions, engine, outputs, stacks
from headrace_infra.outputs import Node, Outputs

# The udev link contains the EBS volume ID and, unlike the device name, is stable across boots.
_EBS_LINK = "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_"
_INSTANCE_STORE = "/dev/disk/by-id/nvme-Amazon_EC2_NVMe_Instance_Storage_*"
_DATA_MOUNT = "/var/lib/headrace"
_SERVICE_GROUPS = {"monitor": "headrace_monitoring", "connect": "headrace_connect"}
# Inventory subdirectory for the CA and the superuser's credentials.
PRIVATE = "private"
_SIGNATURE = "# Written by headrace_infra.inventory"
_HEADER = f"{_SIGNATURE} from the outputs of a Pulumi stack: do not edit.\n"
_HOSTS_HEADER = f"{_SIGNATURE}. To override a variable, set it in group_vars/headrace.yml.\n"
_PACKAGE = "headrace_package_file"
# Hidden, so that Ansible does not load it.
_PREVIOUS = ".hosts.yml.previous"


class _Dumper(yaml.SafeDumper):
    """A dumper that indents lists under their key, as yamllint requires."""

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:  # noqa: ARG002
        super().increase_indent(flow, False)


def hosts(stack: Outputs, ssh_config: Path, package: Path | None = None) -> dict[str, Any]:
    """Build the inventory, with groups for each role, the seeds and each rack."""
    groups: dict[str, dict[str, Any]] = {}
    for node in stack.nodes:
        rack = re.sub(r"\W", "_", node.rack)
        groups.setdefault(f"rack_{rack}", {"hosts": {}})["hosts"][node.name] = {}
    for host in stack.service_hosts:
        groups.setdefault(_SERVICE_GROUPS[host.role], {"hosts": {}})["hosts"][host.name] = {
            "ansible_host": host.ssh_host,
            "headrace_advertised_address": host.address,
        }
    group_vars: dict[str, Any] = {
        "headrace_cluster_name": stack.cluster,
        "headrace_seeds": list(stack.seeds),
        "headrace_node_properties": _node_properties(stack),
    }
    if stack.secured:
        group_vars |= {"headrace_security": True, "headrace_open_ports": stack.open_ports}
    if stack.listeners:
        group_vars["headrace_listeners"] = [
            listener.model_dump(mode="json", exclude_none=True) for listener in stack.listeners
        ]
    if stack.storage_url:
        group_vars["headrace_storage_url"] = stack.storage_url
    if stack.target == "aws":
        # Until the disk is mounted, data would land on the root disk.
        group_vars["headrace_data_mount"] = _DATA_MOUNT
    if package is not None:
        group_vars[_PACKAGE] = str(package.resolve())
    return {
        "all": {
            "vars": _connection(stack, ssh_config),
            "children": {
                "headrace": {
                    "hosts": {node.name: _host(stack, node) for node in stack.nodes},
                    "vars": group_vars,
                },
                "headrace_seeds": {"hosts": {name: {} for name in stack.seeds}},
                **groups,
            },
        }
    }


def _node_properties(stack: Outputs) -> dict[str, Any]:
    """Return replication factor 3 and min ISR 2, or less on smaller clusters."""
    replicas = min(len(stack.nodes), 3)
    return {"default_replication_factor": replicas, "min_insync_replicas": max(1, replicas - 1)}


def _host(stack: Outputs, node: Node) -> dict[str, Any]:
    host_vars: dict[str, Any] = {
        "ansible_host": node.ssh_host,
        "headrace_rack": node.rack,
        "headrace_advertised_address": node.address,
        "headrace_volume_ids": list(node.volume_ids),
    }
    if node.replication_address:
        host_vars["headrace_replication_address"] = node.replication_address
    if node.dns_names:
        host_vars["headrace_dns_names"] = list(node.dns_names)
    if node.data_devices:
        host_vars["headrace_data_devices"] = list(node.data_devices)
        host_vars["headrace_data_mount"] = _DATA_MOUNT
    elif stack.target == "aws" and node.volume_ids:
        host_vars["headrace_data_device"] = _EBS_LINK + node.volume_ids[0].replace("-", "")
    elif stack.target == "aws":
        host_vars["headrace_data_devices"] = [_INSTANCE_STORE]
    return host_vars


def _connection(stack: Outputs, ssh_config: Path) -> dict[str, Any]:
    """Return connection variables that point Ansible at the generated SSH configuration."""
    connection: dict[str, Any] = {
        "ansible_user": stack.access.user,
        "ansible_ssh_common_args": f"-F {shlex.quote(str(ssh_config))}",
    }
    if stack.access.private_key_file is not None:
        connection["ansible_ssh_private_key_file"] = stack.access.private_key_file
    return connection


def ssh_config_text(stack: Outputs, known_hosts: Path) -> str:
    """Render a configuration for `ssh -F`, with strict checking if the host keys are known."""
    checking = "yes" if all(node.host_key for node in stack.all_hosts) else "accept-new"
    common = [
        f"User {stack.access.user}",
        f"UserKnownHostsFile {_ssh_path(known_hosts)}",
        f"StrictHostKeyChecking {checking}",
    ]
    if stack.access.private_key_file is not None:
        common += [
            f"IdentityFile {_ssh_path(stack.access.private_key_file)}",
            "IdentitiesOnly yes",
        ]
    if stack.access.proxy_command:
        common.append(f"ProxyCommand {stack.access.proxy_command}")
    elif stack.access.method == "ssm":
        common.append(
            "ProxyCommand aws ssm start-session --target %h --document-name AWS-StartSSHSession"
            f" --parameters portNumber=%p --region {stack.access.region}"
        )
    # Match the address as well, because Ansible connects by address.
    blocks = [
        [f"Host {node.name} {node.ssh_host}", f"HostName {node.ssh_host}", *common]
        for node in stack.all_hosts
    ]
    return "".join("\n    ".join(block) + "\n" for block in blocks)


def _ssh_path(path: Path | str) -> str:
    """Quote a path for ssh_config, escaping the `%` token prefix."""
    return '"' + str(path).replace("%", "%%") + '"'


def known_hosts_text(stack: Outputs) -> str:
    lines = [f"{node.ssh_host} {node.host_key}\n" for node in stack.all_hosts if node.host_key]
    return "".join(lines)


def _warn(message: str) -> None:
    sys.stderr.write(f"warning: {message}\n")


def write(
    stack: Outputs,
    directory: Path,
    package: Path | None = None,
    *,
    default: Path | None = None,
    warn: Callable[[str], None] = _warn,
) -> Path:
    """Write hosts.yml, ssh_config and known_hosts, and return the path of hosts.yml.

    `package` is the .deb or .rpm to install. Without it, the inventory keeps its package source,
    or gets `default` if it has none. Raises ValueError if the existing hosts.yml is unreadable.
    """
    directory.mkdir(parents=True, exist_ok=True)
    previous = _read(directory / "hosts.yml")
    stack = _with_existing_seeds(stack, previous)
    if package is None and default is not None and _needs_package(directory, previous, default):
        package = default
    known_hosts = directory.resolve() / "known_hosts"
    if any(node.host_key for node in stack.all_hosts):
        _write_atomically(known_hosts, known_hosts_text(stack))
    ssh_config = directory.resolve() / "ssh_config"
    _write_atomically(ssh_config, _HEADER + ssh_config_text(stack, known_hosts))
    document = hosts(stack, ssh_config, package)
    additions.keep(document, previous)
    if lost := [name for name in additions.lost(document, previous) if name != _PACKAGE]:
        shutil.copy(directory / "hosts.yml", directory / _PREVIOUS)
        warn(
            f"the stack changed or removed {', '.join(lost)} in hosts.yml. If you set any of these "
            f"by hand, move them from {directory / _PREVIOUS} to group_vars/ or host_vars/ "
            "before you run a playbook"
        )
    text = yaml.dump(document, Dumper=_Dumper, sort_keys=False, explicit_start=True, width=96)
    _write_atomically(directory / "hosts.yml", _HOSTS_HEADER + text)
    return directory / "hosts.yml"


def is_handwritten(directory: Path) -> bool:
    """Return whether the directory lists hosts in a file that `write` did not create."""
    generated = directory / "hosts.yml"
    if generated.exists():
        return _SIGNATURE not in generated.read_text("utf-8")
    return any(directory.glob("hosts*"))


def _read(hosts_file: Path) -> dict[str, Any]:
    try:
        return dict(yaml.safe_load(hosts_file.read_text("utf-8")) or {})
    except FileNotFoundError:
        return {}
    except (yaml.YAMLError, TypeError, ValueError) as error:
        raise ValueError(
            f"{hosts_file} is not a plain YAML inventory; correct it, and move encrypted values "
            f"to group_vars: {error}"
        ) from None


def _broker_variables(document: dict[str, Any]) -> dict[str, Any]:
    for key in ("all", "children", "headrace", "vars"):
        document = document.get(key) or {}
    return document


def _needs_package(directory: Path, previous: dict[str, Any], default: Path) -> bool:
    """Return whether the inventory names no package, or the same one in a clone that is gone."""
    if named := _broker_variables(previous).get(_PACKAGE):
        path = Path(named)
        return path.is_absolute() and path.name == default.name and not path.exists()
    files = [*directory.glob("hosts.yml"), *directory.glob("*_vars/**/*")]
    source = re.compile(rb"^[^#\n]*headrace_package_(file|repository)", re.MULTILINE)
    return not any(source.search(file.read_bytes()) for file in files if file.is_file())


def _with_existing_seeds(stack: Outputs, previous: dict[str, Any]) -> Outputs:
    """Keep the existing seed list if possible, because changing it restarts every broker."""
    seeds = tuple(_broker_variables(previous).get("headrace_seeds", stack.seeds))
    names = {node.name for node in stack.nodes}
    return stack.model_copy(update={"seeds": seeds}) if names.issuperset(seeds) else stack


def client_files(stack: Outputs, directory: Path) -> dict[str, str]:
    """Return the superuser's client configuration paths, keyed as in `headrace dev up`."""
    names = {"client": "client.properties", "client_java": "client-java.properties"}
    private = directory.resolve() / PRIVATE
    return {key: str(private / name) for key, name in names.items()} if stack.secured else {}


def cluster(stack: Outputs, node_ids: dict[str, int], directory: Path) -> dict[str, Any]:
    """Describe the cluster in the format of `headrace dev up --format json`.

    `node_ids` maps host names to node IDs. Unavailable services are null.
    """
    missing = sorted({node.name for node in stack.nodes} - set(node_ids))
    if missing:
        raise ValueError(f"no node id for {', '.join(missing)}")
    port = outputs.client_ports(secured=stack.secured, open_ports=stack.open_ports)[0]
    scheme = "" if stack.open_ports else "https://"
    nodes = [
        {
            "id": node_ids[node.name],
            "host": node.name,
            "rack": node.rack,
            "kafka": f"{node.address}:{port}",
            "admin": f"{scheme}{node.address}:{outputs.ADMIN_PORT}",
            "registry": f"{scheme or 'http://'}{node.address}:{outputs.REGISTRY_PORT}",
            "proxy": f"{scheme or 'http://'}{node.address}:{outputs.PROXY_PORT}",
            # Without authentication, the console listens on localhost only.
            "console": f"https://{node.address}:{outputs.CONSOLE_PORT}" if stack.secured else None,
            "pid": None,
            "dir": "/var/lib/headrace/data",
        }
        for node in stack.nodes
    ]
    return {"bootstrap": stack.bootstrap, "nodes": nodes, **client_files(stack, directory)}


def write_cluster(stack: Outputs, node_ids: dict[str, int], directory: Path) -> Path:
    """Write cluster.json to the inventory directory and return its path."""
    path = directory / "cluster.json"
    _write_atomically(path, json.dumps(cluster(stack, node_ids, directory), indent=2) + "\n")
    return path


def remove(directory: Path, *, keep_credentials: bool = False) -> None:
    """Delete the generated files and credentials, leaving any other files."""
    ssh_files = ("ssh_config", "known_hosts", "known_hosts.old")
    for name in ("hosts.yml", _PREVIOUS, "cluster.json", *ssh_files):
        (directory / name).unlink(missing_ok=True)
    if not keep_credentials:
        shutil.rmtree(directory / PRIVATE, ignore_errors=True)
    if directory.is_dir() and not any(directory.iterdir()):
        directory.rmdir()


def _write_atomically(path: Path, text: str) -> None:
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    temporary.write_text(text, encoding="utf-8")
    temporary.replace(path)


def _read_outputs(file: str) -> Outputs:
    """Read Pulumi's or Terraform's JSON outputs, ignoring unrelated ones. Raises ValueError."""
    data = sys.stdin.buffer.read() if file == "-" else Path(file).read_bytes()
    try:
        exported = dict(json.loads(data))
    except (TypeError, ValueError):
        raise ValueError(
            f"--outputs {file}: expected `pulumi stack output --json` or `terraform output -json`"
        ) from None
    stack = outputs.parse(
        {key: _unwrap(exported[key]) for key in Outputs.model_fields if key in exported}
    )
    names = [host.name for host in stack.all_hosts]
    if repeated := sorted({name for name in names if names.count(name) > 1}):
        raise ValueError(f"--outputs {file}: duplicate host names: {', '.join(repeated)}")
    if unknown := sorted(set(stack.seeds) - {node.name for node in stack.nodes}):
        raise ValueError(f"--outputs {file}: seeds that are not in nodes: {', '.join(unknown)}")
    return stack


def _unwrap(output: object) -> object:
    """Return the value of an output, which Terraform wraps together with its type."""
    return output["value"] if isinstance(output, dict) and "value" in output else output


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="headrace_infra.inventory", description=__doc__)
    stacks.add_option(parser)
    parser.add_argument(
        "--outputs", metavar="FILE", help="stack outputs as JSON (- for stdin) instead of --stack"
    )
    parser.add_argument("--directory", type=Path, help="default with --stack: inventories/STACK")
    parser.add_argument("--package", type=Path, help="the .deb or .rpm; default: unchanged")
    options = parser.parse_args(arguments)
    if options.outputs and not options.directory:
        parser.error("--outputs requires --directory")
    directory = options.directory or stacks.inventory_directory(options.stack)
    try:
        if options.outputs:
            stack = _read_outputs(options.outputs)
        else:
            stack = engine.Engine(options.stack).outputs()
        path = write(stack, directory, options.package)
    except ValidationError as error:
        names = ", ".join(
            sorted({".".join(map(str, problem["loc"])) for problem in error.errors()})
        )
        sys.stderr.write(
            f"error: missing or invalid stack outputs: {names}; with Pulumi, export all of the "
            "component's exports() and run `pulumi up`, or add --show-secrets if they are secret\n"
        )
        return 1
    except (engine.EngineError, OSError, ValueError) as error:
        sys.stderr.write(f"error: {error}\n")
        return 1
    sys.stdout.write(f"{path}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
