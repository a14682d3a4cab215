"""A cluster of local processes on 127.0.0.1, for development and tests.

DIR/cluster.json  PIDs and start times of the node processes
DIR/lock          held while `up` or `down` runs
DIR/secured/      certificates and client configuration of a secured cluster
DIR/node-ID/      headrace.yaml, data/ and log (standard output and standard error)
"""

import contextlib
import fcntl
import json
import os
import shutil
import signal
import site
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from headrace.cli.dev.ports import HOST, PORT_ROLES, Ports, claim, is_free, port_plan
from headrace.cli.dev.processes import ProcessIdentity, exit_with_parent, terminate_all
from headrace.cli.dev.security import SECURED_DIR, client_files, is_secured, with_security
from headrace.cli.errors import CliError
from headrace.files import write_atomically
from headrace.retry import attempts
from headrace.settings import local_socket

HTTP_OK = 200
LOG_TAIL_BYTES = 4096
LOG_TAIL_LINES = 15
# Maximum number of partitions or nodes listed in an error message.
MAX_LISTED = 5
PROBE_TIMEOUT_S = 2.0
PROBE_INTERVAL_S = 0.05
MIB = 1024 * 1024

# A property path and a function that returns its value for a node ID.
Override = tuple[tuple[str | int, ...], Callable[[int], Any]]


class ReadinessTimeoutError(CliError):
    """All nodes are running, but the cluster did not become ready in time."""


@dataclass
class Node:
    """A dev cluster node. `process` is None if the node was never started or has been stopped."""

    id: int
    ports: Ports
    dir: Path
    process: ProcessIdentity | None

    def is_running(self) -> bool:
        return self.process is not None and self.process.is_running()

    def describe(self) -> dict[str, Any]:
        """Return the node's entry in the stable JSON output. Disabled services are null."""
        scheme = "https://" if is_secured(self.dir.parent) else ""
        settings = self._settings()
        return {
            "id": self.id,
            "kafka": f"{HOST}:{self.ports.kafka}",
            "admin": f"{scheme}{HOST}:{self.ports.admin}",
            "registry": _url(settings.get("schema_registry")),
            "proxy": _url(settings.get("http_proxy")),
            "console": _url(settings.get("console")),
            "pid": self.process.pid if self.process is not None else None,
            "dir": str(self.dir),
        }

    def _settings(self) -> Any:
        """Return the `headrace` section of the node's file, or nothing if there is no file."""
        from headrace.readers.yamlfile import load_plain, read_yaml

        try:
            return load_plain(read_yaml(self.dir / "headrace.yaml"))["headrace"]
        except FileNotFoundError:
            return {}

    def get(self, path: str) -> tuple[int, Any]:
        """Return the status and JSON body of an admin API GET, or status 0 if the request fails."""
        from http.client import HTTPConnection, HTTPException

        connection = HTTPConnection(HOST, self.ports.admin, timeout=PROBE_TIMEOUT_S)
        try:
            if is_secured(self.dir.parent):
                connection.sock = local_socket.connect(self.dir / "data", PROBE_TIMEOUT_S)
            connection.request("GET", path)
            response = connection.getresponse()
            body = response.read(MIB)
            return response.status, json.loads(body) if body else None
        except (OSError, HTTPException, ValueError):
            return 0, None
        finally:
            connection.close()

    def log_tail(self) -> str:
        try:
            with (self.dir / "log").open("rb") as log:
                log.seek(0, os.SEEK_END)
                log.seek(max(0, log.tell() - LOG_TAIL_BYTES))
                text = log.read().decode("utf-8", errors="replace")
        except OSError:
            return ""
        return "\n".join(text.splitlines()[-LOG_TAIL_LINES:])


class DevCluster:
    def __init__(self, directory: Path, nodes: list[Node]) -> None:
        self.directory = directory
        self.nodes = nodes
        # A temporary cluster ends with this process, so it needs no lasting claim on its ports.
        self.is_temporary = False

    @classmethod
    def load(cls, directory: Path) -> "DevCluster | None":
        """Load the cluster state from `directory`, or return None if there is none."""
        try:
            state = json.loads((directory / "cluster.json").read_text(encoding="utf-8"))
        except FileNotFoundError:
            return None
        except ValueError as error:
            raise CliError(
                f"{directory}/cluster.json: not a valid `headrace dev` state file: {error}"
            ) from error
        entries = state["nodes"]
        cluster = cls.plan(directory, state["base_port"], len(entries), state.get("first_id", 0))
        cluster.is_temporary = state.get("temporary", False)
        for node, entry in zip(cluster.nodes, entries, strict=True):
            if entry["pid"]:
                node.process = ProcessIdentity(entry["pid"], entry["start_ticks"])
        return cluster

    @classmethod
    def plan(cls, directory: Path, base_port: int, nodes: int, first_id: int) -> "DevCluster":
        """Lay out a new cluster without writing anything."""
        numbered = enumerate(port_plan(base_port, nodes), first_id)
        return cls(
            directory, [Node(i, ports, directory / f"node-{i}", None) for i, ports in numbered]
        )

    def save(self) -> None:
        """Persist the process list and claim the cluster's ports."""
        state = {
            "base_port": self.nodes[0].ports.kafka,
            "first_id": self.nodes[0].id,
            **({"temporary": True} if self.is_temporary else {}),
            "nodes": [
                {
                    "pid": node.process.pid if node.process else None,
                    "start_ticks": node.process.start_ticks if node.process else None,
                }
                for node in self.nodes
            ],
        }
        write_atomically(self.directory / "cluster.json", json.dumps(state), new_file_mode=0o644)
        if not self.is_temporary:
            claim([node.ports for node in self.nodes], self.directory)

    def describe(self) -> dict[str, Any]:
        """Return the bootstrap servers, the nodes and, if secured, the client file paths."""
        return {
            "bootstrap": ",".join(f"{HOST}:{node.ports.kafka}" for node in self.nodes),
            "nodes": [node.describe() for node in self.nodes],
            **client_files(self.directory),
        }

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Hold an exclusive lock on the cluster directory."""
        self.directory.mkdir(parents=True, exist_ok=True)
        with (self.directory / "lock").open("w", encoding="ascii") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError as error:
                raise CliError(
                    f"{self.directory} is locked by another `headrace dev` command"
                ) from error
            yield

    def check_ports(self) -> None:
        """Raise CliError if a port of a stopped node is in use."""
        for node in self.nodes:
            if node.is_running():
                continue
            for role in PORT_ROLES:
                port = getattr(node.ports, role)
                if not is_free(port):
                    raise CliError(
                        f"port {port} (node {node.id}, {role}) is in use; choose another "
                        "--base-port (0 finds a free one)"
                    )

    def settings(self, node: Node) -> dict[str, Any]:
        """Return a node configuration that is sized for a laptop but keeps full durability."""

        def listener(port: int) -> dict[str, Any]:
            return {"address": HOST, "port": port}

        section = {
            "node_id": node.id,
            "data_directory": str(node.dir / "data"),
            "seed_servers": [{"host": HOST, "port": peer.ports.rpc} for peer in self.nodes],
            "empty_seed_starts_cluster": False,
            "rpc_server": listener(node.ports.rpc),
            "kafka_api": [{"name": "internal", **listener(node.ports.kafka)}],
            "admin": listener(node.ports.admin),
            "schema_registry": listener(node.ports.registry),
            "http_proxy": listener(node.ports.proxy),
            "console": listener(node.ports.console),
            "data_transforms_enabled": True,
            "developer_mode": True,
            "auto_create_topics_enable": True,
            "shards": 2,
            "journal_bytes": 16 * MIB,
            "offsets_topic_num_partitions": 8,
            "group_initial_rebalance_delay_ms": 0,
        }
        return with_security(self.directory, section)

    def write_settings(
        self, overrides: Sequence[Override], defaults: dict[str, Any] | None = None
    ) -> None:
        """Write each node's headrace.yaml with the overrides applied, or raise ConfigError."""
        from headrace.settings import check, parse
        from headrace.settings.edit import ConfigFile
        from headrace.settings.yamltext import block

        for node in self.nodes:
            node.dir.mkdir(parents=True, exist_ok=True)
            file = node.dir / "headrace.yaml"
            section = self.settings(node) | (defaults or {})
            text = block({"headrace": section})
            check(parse(text, file))
            write_atomically(file, text)
            if overrides:
                config_file = ConfigFile(file)
                for path, value_for_node in overrides:
                    config_file.set(path, value_for_node(node.id))
                config_file.save()

    def start(self, node: Node) -> None:
        """Start a node as a detached process in its own session."""
        node.process = ProcessIdentity.of(self._spawn(node))
        self.save()
        if node.process is None:
            raise node_exit_error(node)

    def _spawn(self, node: Node) -> int:
        config = str(node.dir / "headrace.yaml")
        with (node.dir / "log").open("ab") as log:
            process = subprocess.Popen(
                [sys.executable, "-m", "headrace", "start", "--config", config],
                cwd=node.dir,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=node_environment(),
                preexec_fn=exit_with_parent() if self.is_temporary else None,  # noqa: PLW1509
                start_new_session=True,
            )
        # The node outlives this command, so Popen must not expect to reap it.
        process.returncode = 0
        return process.pid

    def wait_ready(self, timeout_s: float) -> None:
        """Wait until all nodes are ready and the cluster is healthy, or raise CliError."""
        for _ in attempts(timeout_s, PROBE_INTERVAL_S):
            for node in self.nodes:
                if not node.is_running():
                    raise node_exit_error(node)
            waiting_for = self.not_ready_reason()
            if not waiting_for:
                return
        raise ReadinessTimeoutError(
            f"not ready after {timeout_s:g} s: {waiting_for}; see "
            f"{self.directory}/node-*/log. The nodes are still running: stop them with "
            "`headrace dev down`, or retry with a longer --timeout"
        )

    def not_ready_reason(self) -> str:
        """Return why the cluster is not ready, or an empty string if it is."""
        for node in self.nodes:
            status, _ = node.get("/v1/status/ready")
            if status != HTTP_OK:
                problem = f"returned HTTP {status}" if status else "is unreachable"
                return f"node {node.id} {problem} on {HOST}:{node.ports.admin}"
        for node in self.nodes:
            status, health = node.get("/v1/cluster/health_overview")
            if status != HTTP_OK or not isinstance(health, dict):
                return f"node {node.id} did not report cluster health"
            node_count = len(health.get("all_nodes", []))
            if node_count != len(self.nodes):
                return f"node {node.id} sees {node_count} of {len(self.nodes)} nodes"
            if not health.get("is_healthy"):
                reasons = [
                    format_unhealthy_reason(health, name)
                    for name in health.get("unhealthy_reasons", [])
                ]
                return f"node {node.id} reports: {', '.join(reasons)}"
        return ""

    def stop(self, timeout_s: float, nodes: list[Node]) -> tuple[list[int], list[int]]:
        """Stop those of `nodes` that are running.

        Return the IDs of all stopped nodes and of those that needed SIGKILL.
        """
        running = [node for node in nodes if node.is_running()]
        processes = [node.process for node in running if node.process is not None]
        killed = {process.pid for process in terminate_all(processes, timeout_s)}
        stopped = [node.id for node in running]
        forced = [node.id for node in running if node.process and node.process.pid in killed]
        for node in self.nodes:
            if not node.is_running():
                node.process = None
        self.save()
        return stopped, forced

    def wipe(self) -> None:
        """Delete the files that `dev up` created, and the directory itself if it is then empty."""
        for directory in (*(node.dir for node in self.nodes), self.directory / SECURED_DIR):
            shutil.rmtree(directory, ignore_errors=True)
        for name in ("cluster.json", "lock"):
            (self.directory / name).unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            self.directory.rmdir()


def _url(listener: dict[str, Any] | None) -> str | None:
    if listener is None:
        return None
    scheme = "https" if listener.get("tls") else "http"
    return f"{scheme}://{listener['address']}:{listener['port']}"


def format_unhealthy_reason(health: dict[str, Any], name: str) -> str:
    """Format an unhealthy reason with the first few affected nodes or partitions."""
    affected = health.get(name) or []
    ellipsis = ", ..." if len(affected) > MAX_LISTED else ""
    listed = ", ".join(map(str, affected[:MAX_LISTED]))
    return f"{name} ({listed}{ellipsis})" if listed else name


def node_exit_error(node: Node) -> CliError:
    """Build the error for a node that exited unexpectedly, including the tail of its log."""
    tail = node.log_tail()
    detail = f"; last lines of {node.dir}/log:\n{tail}" if tail else f"; {node.dir}/log is empty"
    return CliError(f"node {node.id} exited{detail}")


def node_environment() -> dict[str, str]:
    """Return the environment for a node process, in which it finds this `headrace` package."""
    package_parent = str(Path(__file__).resolve().parents[3])
    environment = dict(os.environ)
    path = environment.get("PYTHONPATH", "")
    # On PYTHONPATH, site-packages would take precedence over the standard library.
    sites = [*site.getsitepackages(), site.getusersitepackages()]
    if package_parent not in [*path.split(os.pathsep), *map(os.path.realpath, sites)]:
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, [package_parent, path]))
    # These variables refer to another node or service and must not be inherited.
    environment.pop("HEADRACE_CONFIG", None)
    environment.pop("NOTIFY_SOCKET", None)
    return environment


def interrupt_on_sigterm() -> None:
    """Treat SIGTERM like Ctrl-C, so that `dev up` cleans up before it exits."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
