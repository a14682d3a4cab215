"""The pytest plugins that clean up after a run and keep tests in their suites."""

import os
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
