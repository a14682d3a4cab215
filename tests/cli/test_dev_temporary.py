"""`headrace dev` and `headrace dev run` with real nodes."""

import contextlib
import json
import os
import pty
import signal
import socket
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from headrace.cli.app import run
from headrace.cli.dev.processes import ProcessIdentity
from headrace.cli.options import dev_cluster

from support.clients.records import eventually
from support.nodes.devcluster import ROOT

pytestmark = pytest.mark.node

HEADRACE = (sys.executable, "-m", "headrace")
PIPES = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Yield a function that starts `headrace dev` with `tmp_path` as its only directory."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    environment = {**os.environ, "TMPDIR": str(tmp_path), "PYTHONPATH": str(ROOT / "broker")}
    with contextlib.ExitStack() as stack:

        def start(*arguments, **streams):
            command = ["env", "--default-signal", *HEADRACE, "dev", *arguments]
            process = subprocess.Popen(
                command, env=environment, text=True, start_new_session=True, **PIPES | streams
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        yield start


def has_stopped(cluster):
    return not any(ProcessIdentity.of(node["pid"]) for node in cluster["nodes"])


def test_dev_serves_everything_and_ctrl_c_leaves_nothing(start, tmp_path, capfd):
    process = start()
    urls = dict(process.stdout.readline().split() for _ in range(5))
    assert httpx.get(f"{urls['registry:']}/subjects", timeout=60).json() == []
    assert httpx.get(urls["console:"], timeout=60).is_success
    lines = Path("lines")
    lines.write_text("EWR to IAH\n")
    assert run(["topic", "produce", "flights", "--file", "lines"]) == 0
    lines.unlink()
    assert run(["topic", "consume", "flights", "--until-end"]) == 0
    assert capfd.readouterr().out.endswith("EWR to IAH\n")
    assert "flights" in httpx.get(f"{urls['proxy:']}/topics", timeout=60).json()
    with contextlib.chdir(tmp_path.parent):
        assert dev_cluster() is None
    process.send_signal(signal.SIGINT)
    assert (process.communicate()[1], process.returncode) == ("", 0)
    assert not list(tmp_path.iterdir())


def test_nothing_is_logged_to_a_terminal(start):
    screen, device = pty.openpty()
    with os.fdopen(screen, "rb") as reader, os.fdopen(device, "w") as terminal:
        assert start("run", "true", stderr=terminal).wait() == 0
        print("end", file=terminal, flush=True)
        assert reader.readline() == b"end\r\n"


def test_killed_cluster_stops_and_the_next_start_deletes_only_its_data(start, tmp_path):
    killed = start("--nodes", "2", "--format", "json")
    cluster = json.loads(killed.stdout.readline())
    survivor = start("--format", "json")
    surviving_directory = Path(json.loads(survivor.stdout.readline())["nodes"][0]["dir"]).parent
    killed.kill()
    killed.wait()
    eventually(lambda: has_stopped(cluster), "all nodes exit")
    assert start("run", "no-such-command").wait() == 127
    assert list(tmp_path.iterdir()) == [surviving_directory]
    survivor.send_signal(signal.SIGHUP)
    assert survivor.wait() == 0
    assert not list(tmp_path.iterdir())


def test_run_passes_on_the_cluster_input_and_exit_status(start, tmp_path):
    script = '"$@" topic produce t >&2; "$@" topic consume t -e -b $KAFKA_BOOTSTRAP_SERVERS; exit 7'
    process = start("run", "--secured", "--", "sh", "-c", script, "sh", *HEADRACE)
    output, errors = process.communicate("hello\n")
    assert (output, process.returncode) == ("hello\n", 7), errors
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(("signum", "status"), [(signal.SIGTERM, 143), (signal.SIGKILL, -9)])
def test_signaled_run_leaves_nothing(start, tmp_path, signum, status):
    process = start("run", "--format", "json", "sh", "-c", "echo; exec cat")
    cluster = json.loads(process.stderr.readline())
    process.stdout.readline()
    assert dev_cluster() is None
    process.send_signal(signum)
    assert process.wait() == status
    eventually(lambda: has_stopped(cluster), "the node exits")
    assert not list(tmp_path.iterdir())


def test_failed_start_runs_no_command_and_leaves_nothing(start, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        for option, message in {
            f"--base-port={listener.getsockname()[1]}": "is in use",
            "--set=headrace.shrads=1": "error: --set: headrace.shrads: unknown key; did you mean",
        }.items():
            process = start("run", option, "touch", "ran")
            assert message in process.communicate()[1]
            assert process.returncode == 1
    assert not list(tmp_path.iterdir())


def test_options_before_a_command_are_rejected(capsys):
    assert run(["dev", "--secured", "status"]) == 2
    assert "--secured: options must follow" in capsys.readouterr().err


def test_run_passes_on_descriptors_and_adds_only_its_own_variables(tmp_path):
    script = 'env >before; "$@" dev run -- bash -c \'env >after; cat "$0"\' <(echo hello)'
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT / "broker"), "LC_ALL": "C"}
    command = ["bash", "-c", script, "bash", *HEADRACE]
    assert subprocess.check_output(command, cwd=tmp_path, env=environment) == b"hello\n"
    before, after = (
        {line.partition("=")[0] for line in (tmp_path / name).read_text().splitlines()}
        for name in ("before", "after")
    )
    assert all(name.startswith(("HEADRACE_", "KAFKA_", "SCHEMA_")) for name in after - before)


def test_commands_keep_using_the_oldest_cluster_of_a_directory(start, tmp_path, capsys):
    first = json.loads(start("--format", "json").stdout.readline())
    second = json.loads(start("--format", "json").stdout.readline())
    assert first["bootstrap"] != second["bootstrap"]
    Path(second["nodes"][0]["dir"]).parent.rename(tmp_path / "headrace-temporary-0")
    assert dev_cluster().describe() == first
    assert run(["dev", "down"]) == 1
    assert f"the cluster at {first['bootstrap']} is temporary" in capsys.readouterr().err


def test_dev_loads_neither_http_code_nor_other_commands():
    command = [*HEADRACE, "dev", "run", "true"]
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "broker"), "PYTHONPROFILEIMPORTTIME": "1"}
    process = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    modules = {line.rpartition("|")[2].strip() for line in process.stderr.splitlines()}
    assert "headrace.node.main" in modules
    assert not modules & {"fastapi", "uvicorn", "headrace.admin.models", "headrace.cli.app"}
