"""`headrace dev` with fake nodes, which start quickly and can simulate failures."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
import time
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from headrace.cli.app import run
from headrace.cli.dev import commands as dev
from headrace.cli.dev.cluster import DevCluster
from headrace.cli.dev.ports import choose_base_port, claim, is_free, port_plan
from headrace.cli.dev.processes import ProcessIdentity, terminate_all
from headrace.cli.errors import CliError
from headrace.settings import load

from support.clients.records import eventually

if TYPE_CHECKING:
    from collections.abc import Iterator

# Replaces the interpreter, so its arguments are `-m headrace start --config FILE`.
FAKE_NODE = """#!{python}
import http.server, json, os, signal, sys, time
from pathlib import Path
config = Path(sys.argv[-1])
if (config.parent.parent / "die").exists():
    print("cannot open the data directory: simulated")
    sys.exit(1)
if (config.parent.parent / "ignore-sigterm").exists():
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
else:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
text = config.read_text()
port = int(text.split("admin:")[1].split("port:")[1].split()[0].rstrip("}}"))
nodes = text.split("seed_servers:")[1].split("empty_seed")[0].count("port:")
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = {{"is_healthy": True, "all_nodes": list(range(nodes))}}
        if "ready" in self.path:
            body = {{"status": "ready"}}
        data = json.dumps(body).encode()
        self.send_response(200 if not (config.parent.parent / "unready").exists() else 503)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)
    def log_message(self, *_):
        pass
http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()
"""


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Yield a directory for a cluster of fake nodes, and stop them afterward."""
    script = tmp_path / "fake-node"
    script.write_text(FAKE_NODE.format(python=sys.executable))
    script.chmod(0o755)
    monkeypatch.setattr("headrace.cli.dev.cluster.sys.executable", str(script))
    monkeypatch.setattr(dev, "_require_engine", lambda: None)
    # Do not install a SIGTERM handler in the test process.
    monkeypatch.setattr("headrace.cli.dev.cluster.interrupt_on_sigterm", lambda: None)
    path = tmp_path / "cluster"
    yield path
    cluster = DevCluster.load(path)
    if cluster is not None:
        terminate_all([node.process for node in cluster.nodes if node.process], 1)


def up(directory: Path, capsys: pytest.CaptureFixture[str], *options: str) -> dict[str, Any]:
    status = run(["dev", "up", "--dir", str(directory), "--format", "json", *options])
    captured = capsys.readouterr()
    assert status == 0, captured.err
    cluster: dict[str, Any] = json.loads(captured.out)
    return cluster


def run_dev(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str, str]:
    status = run(["dev", *arguments])
    captured = capsys.readouterr()
    return status, captured.out, captured.err


def test_ports_do_not_overlap() -> None:
    plan = port_plan(20000, 5)
    all_ports = [port for ports in plan for port in asdict(ports).values()]
    assert len(set(all_ports)) == len(all_ports) == 30
    assert plan[0].kafka == 20000
    assert plan[4].console == 20045
    assert port_plan(65535 - 5, 1)[0].console == 65535
    for base, nodes in ((0, 1), (-5, 1), (65531, 1), (65500, 5)):
        with pytest.raises(CliError, match="--base-port"):
            port_plan(base, nodes)


def test_concurrent_commands_choose_different_ports(tmp_path: Path) -> None:
    code = (
        "import sys; from pathlib import Path\n"
        "from headrace.cli.dev.ports import choose_base_port\n"
        f"print(choose_base_port(Path({str(tmp_path)!r}), 3), flush=True); sys.stdin.read()"
    )
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2] / "broker")}
    command = [sys.executable, "-c", code]
    pipe = subprocess.PIPE
    processes = [
        subprocess.Popen(command, env=environment, stdin=pipe, stdout=pipe, text=True)
        for _ in range(3)
    ]
    try:
        bases = [int(process.stdout.readline()) for process in processes if process.stdout]
        assert all(abs(a - b) >= 30 for a in bases for b in bases if a is not b)
    finally:
        for process in processes:
            process.communicate()


def test_stopped_cluster_keeps_its_ports(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The ports are kept even if another directory hashes to the same block."""
    monkeypatch.setattr("headrace.cli.dev.ports.CLAIMS", tmp_path / "claims")
    monkeypatch.setattr("headrace.cli.dev.ports.zlib.crc32", lambda _: 700)
    # Use a subprocess, so that its reservations are released when it exits.
    code = (
        "import zlib; from pathlib import Path\n"
        "from headrace.cli.dev.ports import choose_base_port\n"
        f"zlib.crc32 = lambda _: 700; print(choose_base_port(Path({str(tmp_path / 'a')!r}), 3))"
    )
    # Set TMPDIR to hide the port claims of real clusters on this machine.
    environment = {
        **os.environ,
        "PYTHONPATH": str(Path(__file__).parents[2] / "broker"),
        "TMPDIR": str(tmp_path),
    }
    command = [sys.executable, "-c", code]
    first = int(subprocess.check_output(command, env=environment, text=True))
    (tmp_path / "a").mkdir()
    stopped = DevCluster.plan(tmp_path / "a", first, 3, 0)
    stopped.save()
    assert choose_base_port(tmp_path / "b", 3) >= first + 30
    stopped.wipe()
    assert choose_base_port(tmp_path / "c", 3) < first + 30


def test_claimed_ports_are_reused_when_none_are_left(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("headrace.cli.dev.ports.CLAIMS", tmp_path / "claims")
    (tmp_path / "cluster.json").touch()
    claim(port_plan(19092, 1300), tmp_path)
    assert 19092 <= choose_base_port(tmp_path / "other", 3) < 32000


def test_block_with_a_port_in_use_is_skipped(tmp_path: Path) -> None:
    first = choose_base_port(tmp_path / "a", 2)
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("127.0.0.1", first + 12))
        listener.listen()
        assert not is_free(first + 12)
        assert choose_base_port(tmp_path / "a", 2) != first


def test_up_status_down_and_up_again(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cluster = up(directory, capsys, "--nodes", "3", "--base-port", "0")
    assert [node["id"] for node in cluster["nodes"]] == [0, 1, 2]
    assert cluster["bootstrap"] == ",".join(node["kafka"] for node in cluster["nodes"])
    assert {"id", "kafka", "admin", "registry", "proxy", "console", "pid", "dir"} == set(
        cluster["nodes"][0]
    )
    for node in cluster["nodes"]:
        settings = load(Path(node["dir"]) / "headrace.yaml").headrace
        assert settings.developer_mode
        assert settings.empty_seed_starts_cluster is False
        assert len(settings.seed_servers) == 3
        assert settings.kafka_api[0].address == settings.admin.address == "127.0.0.1"
    assert run_dev(capsys, "status", "--dir", str(directory))[0] == 0

    # `status` reports a dead node, and `up` restarts only that node, on the same ports.
    os.kill(cluster["nodes"][1]["pid"], signal.SIGKILL)
    eventually(lambda: not ProcessIdentity.of(cluster["nodes"][1]["pid"]), "the node exits")
    status, out, _ = run_dev(capsys, "status", "--dir", str(directory), "--format", "json")
    assert status == 3
    assert [node["running"] for node in json.loads(out)["nodes"]] == [True, False, True]
    restarted = up(directory, capsys)
    assert [node["kafka"] for node in restarted["nodes"]] == [
        node["kafka"] for node in cluster["nodes"]
    ]
    same_pid = [
        a["pid"] == b["pid"] for a, b in zip(cluster["nodes"], restarted["nodes"], strict=True)
    ]
    assert same_pid == [True, False, True]

    (directory / "node-0" / "data").mkdir()
    status, out, _ = run_dev(capsys, "down", "--dir", str(directory), "--format", "json")
    assert (status, json.loads(out)["ended"]) == (0, [0, 1, 2])
    assert not any(ProcessIdentity.of(node["pid"]) for node in restarted["nodes"])
    assert (directory / "node-0" / "data").is_dir()
    status, out, _ = run_dev(capsys, "down", "--dir", str(directory), "--wipe", "--format", "json")
    assert (status, json.loads(out)["ended"]) == (0, [])
    assert not directory.exists()


def test_startup_failure_shows_the_log_tail(
    directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    directory.mkdir()
    (directory / "die").touch()
    status, out, errors = run_dev(
        capsys, "up", "--dir", str(directory), "--nodes", "2", "--base-port", "0"
    )
    assert (status, out) == (1, "")
    assert "exited" in errors
    assert "cannot open the data directory: simulated" in errors
    cluster = DevCluster.load(directory)
    assert cluster is not None
    assert not any(node.is_running() for node in cluster.nodes)


def test_readiness_timeout_leaves_nodes_running(
    directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    directory.mkdir()
    (directory / "unready").touch()

    def startup_error(*options: str) -> str:
        status, _, errors = run_dev(capsys, "up", f"--dir={directory}", "--timeout=1.5", *options)
        assert status == 1
        assert "not ready after 1.5 s" in errors
        return errors

    startup_error("--nodes=1", "--base-port=0")
    cluster = DevCluster.load(directory)
    assert cluster is not None
    assert cluster.nodes[0].is_running()
    eventually(lambda: "returned HTTP 503" in startup_error(), "the node opens its port")
    (directory / "unready").unlink()
    assert up(directory, capsys)["nodes"][0]["pid"]


def test_node_that_ignores_sigterm_is_killed(
    directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    directory.mkdir()
    (directory / "ignore-sigterm").touch()
    up(directory, capsys, "--nodes", "1", "--base-port", "0")
    status, out, errors = run_dev(
        capsys, "down", "--dir", str(directory), "--timeout", "0.3", "--format", "json"
    )
    assert (status, json.loads(out)["killed"]) == (0, [0])
    assert "was killed" in errors


def test_port_in_use_is_reported(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    base = choose_base_port(directory, 1)
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("127.0.0.1", base + 2))
        listener.listen()
        status, _, errors = run_dev(
            capsys, "up", "--dir", str(directory), "--nodes", "1", "--base-port", str(base)
        )
    assert status == 1
    assert f"port {base + 2} (node 0, admin) is in use" in errors
    assert not directory.exists()


def test_set_applies_to_all_nodes(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cluster = up(
        directory,
        capsys,
        "--nodes",
        "2",
        "--base-port",
        "0",
        "--set",
        "headrace.shards=1",
        "--set",
        "headrace.log_segment_bytes=2097152",
    )
    for node in cluster["nodes"]:
        settings = load(Path(node["dir"]) / "headrace.yaml").headrace
        assert (settings.shards, settings.log_segment_bytes) == (1, 2097152)
    status, _, errors = run_dev(capsys, "up", "--dir", str(directory), "--set", "headrace.shrads=1")
    assert status == 1
    assert "did you mean headrace.shards?" in errors


def test_set_reads_quantities_like_config_set(
    directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    options = ("--nodes", "1", "--base-port", "0", "--set")
    (node,) = up(directory, capsys, *options, "headrace.log_retention_ms=6e4")["nodes"]
    assert load(Path(node["dir"]) / "headrace.yaml").headrace.log_retention_ms == 60_000
    ambiguous = "headrace.log_retention_ms=500.000"
    status, _, errors = run_dev(capsys, "up", "--dir", str(directory), *options, ambiguous)
    assert status == 1
    assert "the separator is ambiguous" in errors


def test_ids_racks_and_addresses_may_differ_between_nodes(
    directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster = up(
        directory,
        capsys,
        *("--nodes", "2", "--base-port", "0", "--first-id", "1"),
        *("--set", "headrace.rack=rack-{id}"),
        *("--set", 'headrace.advertised_kafka_api=[{address: "127.0.0.1", port: 2909{id}}]'),
    )
    assert [(node["id"], Path(node["dir"]).name) for node in cluster["nodes"]] == [
        (1, "node-1"),
        (2, "node-2"),
    ]
    for node in cluster["nodes"]:
        settings = load(Path(node["dir"]) / "headrace.yaml").headrace
        assert (settings.node_id, settings.rack) == (node["id"], f"rack-{node['id']}")
        assert settings.kafka_advertised()[0].port == 29090 + node["id"]
    assert up(directory, capsys)["nodes"] == cluster["nodes"]
    dir_option = ("--dir", str(directory))
    assert run_dev(capsys, "logs", "2", *dir_option)[0] == 0
    assert "valid IDs are 1 to 2" in run_dev(capsys, "logs", "0", *dir_option)[2]
    assert "whose first ID is 1" in run_dev(capsys, "up", *dir_option, "--first-id", "0")[2]


def test_layout_of_existing_cluster_cannot_change(
    directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    up(directory, capsys, "--nodes", "1", "--base-port", "0")
    assert (
        "contains a cluster of 1 nodes"
        in run_dev(capsys, "up", "--dir", str(directory), "--nodes", "3")[2]
    )
    assert "on base port" in run_dev(capsys, "up", "--dir", str(directory), "--base-port", "5")[2]


def test_missing_or_corrupt_state_is_an_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for command in ("down", "status"):
        status, _, errors = run_dev(capsys, command, "--dir", str(tmp_path))
        assert status == 1
        assert "no dev cluster in" in errors
    (tmp_path / "cluster.json").write_text("[")
    assert "not a valid" in run_dev(capsys, "status", "--dir", str(tmp_path))[2]


# -- processes ----------------------------------------------------------------------------------


def test_reused_pid_is_not_signaled() -> None:
    process = subprocess.Popen(["sleep", "60"])
    try:
        identity = ProcessIdentity.of(process.pid)
        assert identity is not None
        assert identity.is_running()
        stale = ProcessIdentity(process.pid, identity.start_ticks - 1)
        assert not stale.is_running()
        assert not stale.send(signal.SIGKILL)
        assert terminate_all([stale], 1) == []
        assert process.poll() is None
        assert terminate_all([identity], 5) == []
    finally:
        process.kill()
        process.wait()
    assert ProcessIdentity.of(process.pid) is None


def test_zombie_is_not_running() -> None:
    process = subprocess.Popen(["true"])
    deadline = time.monotonic() + 60
    while ProcessIdentity.of(process.pid) is not None and time.monotonic() < deadline:
        time.sleep(0.02)
    assert ProcessIdentity.of(process.pid) is None
    process.wait()


def test_process_name_with_parentheses_and_spaces_is_parsed(tmp_path: Path) -> None:
    fields = " ".join(["S", *map(str, range(1, 40))])
    (tmp_path / "7").mkdir()
    (tmp_path / "7" / "stat").write_text(f"7 (a) b (c)) {fields}\n")
    assert ProcessIdentity.of(7, tmp_path) == ProcessIdentity(7, 19)
