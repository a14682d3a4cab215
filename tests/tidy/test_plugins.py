"""The pytest plugins that clean up after a run, keep tests in their suites and measure them."""

import os
import re
import signal
import subprocess
import sys

import pytest

from headrace.cli.dev.processes import ProcessIdentity

from support.clients.records import eventually
from support.nodes.devcluster import ROOT

PYTEST = [sys.executable, "-m", "pytest", "-q", "-p", "support.plugins.phases"]
PYTEST += ["-p", "support.plugins.reaper"]
DETACHING_TEST = """
import subprocess, time

def test_detach():
    subprocess.run("sleep 300 & echo $! >new && mv new pid", shell=True, start_new_session=True)
    # Python handles a signal that arrives just before a sleep only after that sleep.
    for _ in range(3000):
        time.sleep(0.1)
"""
MISPLACED_TESTS = """
import subprocess, pytest

def test_unmarked():
    subprocess.run(["./java"])

@pytest.mark.integration
def test_marked():
    subprocess.run(["./java"])

@pytest.mark.integration
def test_download():
    subprocess.run(["./mvn"])
"""
# A double that only has a node's thread name. It uses two seconds of CPU time, then idles.
DETACHED_NODE = """
import pathlib, threading, time

pathlib.Path("/proc/self/comm").write_text("shard-0")
threading.Thread(target=time.sleep, args=(300,)).start()
while time.process_time() < 2:
    pass
pathlib.Path("ready").touch()
"""
NODE_TESTS = """
import os, subprocess, sys, time, pytest

@pytest.fixture(scope="module")
def running():
    subprocess.run(["setsid", "--fork", sys.executable, "node.py"])
    while not os.path.exists("ready"):
        time.sleep(0.1)

@pytest.mark.node
def test_marked(running): pass

def test_unmarked_user_of_a_running_node(running): pass

def test_without_a_node(): pass
"""
SHARED_SERVER = """
from support.plugins import shared

@shared.fixture
def server(directory):
    print("event start")
    yield directory
    print("event stop")
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "tests"))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")


@pytest.mark.parametrize("signum", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_interrupted_run_ends_its_own_processes_only(tmp_path, signum):
    (tmp_path / "test_detach.py").write_text(DETACHING_TEST)
    with (
        subprocess.Popen(PYTEST, process_group=0) as run,
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as unrelated,
    ):
        eventually((tmp_path / "pid").exists, "the test starts a process")
        detached = ProcessIdentity.of(int((tmp_path / "pid").read_text()))
        os.killpg(run.pid, signum)
        eventually(lambda: not detached.is_running(), "the detached process ends")
    assert unrelated.returncode == 0


def test_misplaced_tests_fail(tmp_path):
    (tmp_path / "test_misplaced.py").write_text(MISPLACED_TESTS)
    (tmp_path / "java").write_text("#!/bin/sh\n")
    (tmp_path / "java").chmod(0o755)
    output = subprocess.run(PYTEST, check=False, capture_output=True, text=True).stdout
    assert "2 failed, 1 passed" in output
    assert "starts java: mark it as `integration`" in output
    assert "starts mvn: tests/prepare.py must" in output


@pytest.mark.node
def test_costs_include_detached_nodes_and_require_their_marker(tmp_path):
    (tmp_path / "node.py").write_text(DETACHED_NODE)
    (tmp_path / "test_nodes.py").write_text(NODE_TESTS)
    command = [*PYTEST, "-p", "support.plugins.costs", "--costs", "-rE"]
    output = subprocess.run(command, check=False, capture_output=True, text=True).stdout
    assert re.findall(r"ERROR \S+::(\w+)", output) == ["test_unmarked_user_of_a_running_node"]
    assert "mark it as `node`" in output
    cpu_seconds, nodes, tests = re.search(
        r"(?m)^test_nodes.py +(\d+) +(\d+) +(\d+)", output
    ).groups()
    assert (int(cpu_seconds) >= 2, nodes, tests) == (True, "1", "3")


def test_a_shared_server_runs_from_its_first_user_to_its_last(tmp_path):
    (tmp_path / "conftest.py").write_text(SHARED_SERVER)
    for name, fixture in zip("abcde", ["", "server", "", "server", ""], strict=True):
        (tmp_path / f"test_{name}.py").write_text(f"def test({fixture}): print('event', '{name}')")
    output = subprocess.check_output([*PYTEST, "-p", "support.plugins.shared", "-s"], text=True)
    assert re.findall(r"event (\w+)", output) == ["a", "start", "b", "c", "d", "stop", "e"]
