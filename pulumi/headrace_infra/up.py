"""Create the hosts and their inventory, run site.yml, and write cluster.json.

python -m headrace_infra.up --package dist/headrace_0.6.0_amd64.deb
"""

import argparse
import base64
import json
import logging
import os
import ssl
import subprocess
import sys
import urllib.request
from collections.abc import Mapping, Sequence
from pathlib import Path

from headrace_infra import children, engine, inventory, outputs, paths, stacks
from headrace_infra.local import leftovers
from headrace_infra.outputs import Outputs

_PLAYBOOK_SECONDS = 3600
_HTTP_SECONDS = 10
_MONITOR = {"role": "monitor", "zone": "a", "host_number": "10"}

_LOG = logging.getLogger("headrace_infra.up")


class StepError(RuntimeError):
    """A provisioning step failed."""


def up(
    stack: str,
    directory: Path,
    package: Path | None,
    *,
    machines_only: bool,
    settings: Mapping[str, str] | None = None,
) -> Path:
    """Provision a cluster and return the path of cluster.json.

    With `machines_only`, stop after writing the inventory and return the path of hosts.yml.
    `settings` are saved in the stack's file, as in `Engine.up`.
    """
    pulumi = engine.Engine(stack)
    if not pulumi.exists() and (orphans := leftovers.find(stack)):
        hosts_found = [name for kind, name in orphans if kind in ("container", "machine")]
        names = ", ".join(hosts_found) or "resources"
        raise StepError(f"found {names} but no state for stack {stack}; run make down to clean up")
    pulumi.up(settings)
    stack_outputs = pulumi.outputs()
    hosts = inventory.write(stack_outputs, directory, package, default=paths.newest_package())
    if machines_only:
        return hosts
    playbook("site.yml", hosts)
    return inventory.write_cluster(stack_outputs, node_ids(stack_outputs, directory), directory)


def find_package(package: Path | None) -> Path:
    """Return the specified .deb, or the newest one in dist/. Raises StepError."""
    if package is not None:
        if not package.is_file():
            raise StepError(f"package not found: {package}")
        return package.resolve()
    newest = paths.newest_package()
    if newest is None:
        raise StepError("no headrace_*.deb in dist/; run make deb, or pass --package FILE")
    return newest


def playbook(name: str, hosts: Path) -> None:
    """Run a playbook from ansible/ against an inventory. Raises StepError."""
    program = Path(sys.executable).with_name("ansible-playbook")
    status = children.run(
        [str(program), "--inventory", str(hosts), str(paths.CHECKOUT / "ansible" / name)],
        {**os.environ, "ANSIBLE_CONFIG": str(paths.CHECKOUT / "ansible" / "ansible.cfg")},
        _PLAYBOOK_SECONDS,
    )
    if status != 0:
        raise StepError(f"ansible-playbook {name} failed with status {status}")


def node_ids(stack: Outputs, directory: Path) -> dict[str, int]:
    """Query the node ID of each host, matching by internal address. Raises StepError."""
    url = f"{stack.nodes[0].address}:{outputs.ADMIN_PORT}/v1/brokers"
    request, tls_context = urllib.request.Request(f"http://{url}"), None
    if not stack.open_ports:
        request, tls_context = _authenticated_request(
            url, Path(inventory.client_files(stack, directory)["client"])
        )
    connection = urllib.request.urlopen(  # noqa: S310 - always http or https
        request, timeout=_HTTP_SECONDS, context=tls_context
    )
    with connection as response:
        brokers = json.load(response)
    by_address = {str(broker["internal_rpc_address"]): int(broker["node_id"]) for broker in brokers}
    addresses = {node.name: node.replication_address or node.address for node in stack.nodes}
    missing = [name for name, address in addresses.items() if address not in by_address]
    if missing:
        raise StepError(f"{url} does not list {', '.join(missing)}")
    return {name: by_address[address] for name, address in addresses.items()}


def _authenticated_request(url: str, client: Path) -> tuple[urllib.request.Request, ssl.SSLContext]:
    """Build a request and a TLS context from the credentials in `client`."""
    lines = client.read_text(encoding="utf-8").splitlines()
    properties = dict(line.split("=", 1) for line in lines if "=" in line)
    credentials = f"{properties['sasl.username']}:{properties['sasl.password']}".encode()
    headers = {"authorization": f"Basic {base64.b64encode(credentials).decode()}"}
    tls_context = ssl.create_default_context(cafile=properties["ssl.ca.location"])
    return urllib.request.Request(f"https://{url}", headers=headers), tls_context


def main(arguments: Sequence[str] | None = None) -> int:
    logging.basicConfig(level=logging.INFO, format="%(name)s: %(message)s")
    parser = argparse.ArgumentParser(prog="headrace_infra.up", description=__doc__)
    stacks.add_option(parser)
    parser.add_argument("--inventory", type=Path, help="directory; default: inventories/STACK")
    parser.add_argument("--package", type=Path, help="the .deb; default: the newest in dist/")
    parser.add_argument(
        "--machines-only", action="store_true", help="stop after writing the inventory"
    )
    parser.add_argument(
        "--replication-network",
        action="store_true",
        help="give local brokers a second network; saved in the stack's settings",
    )
    parser.add_argument(
        "--monitor",
        action="store_true",
        help="add a host for monitoring.yml; saved in the stack's settings",
    )
    options = parser.parse_args(arguments)
    settings = {"local.replication_network": "true"} if options.replication_network else {}
    if options.monitor:
        settings |= {f"nodes.monitor.{key}": value for key, value in _MONITOR.items()}
    directory = options.inventory or stacks.inventory_directory(options.stack)
    try:
        skip_package = options.machines_only and options.package is None
        package = None if skip_package else find_package(options.package)
        output_file = up(
            options.stack,
            directory,
            package,
            machines_only=options.machines_only,
            settings=settings,
        )
    except (engine.EngineError, StepError, OSError, ValueError, subprocess.TimeoutExpired) as error:
        _LOG.error("%s", error)
        return 1
    except KeyboardInterrupt:
        _LOG.error("interrupted; run make up to resume, or make down to clean up")
        return children.INTERRUPTED
    _LOG.info("wrote %s", output_file)
    if not options.machines_only:
        sys.stdout.write(output_file.read_text(encoding="utf-8"))
        name = json.loads(output_file.read_text(encoding="utf-8"))["nodes"][0]["host"]
        config = os.path.relpath(directory / "ssh_config")
        _LOG.info("check the cluster with: ssh -F %s %s sudo headrace cluster health", config, name)
    return 0


if __name__ == "__main__":
    sys.exit(main())
