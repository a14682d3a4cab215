"""Time limits: a deadlock in native code fails its test, and a slow response does not."""

import subprocess
import sys

import httpx

from support.nodes.devcluster import ROOT

# PyDLL keeps the GIL, and a signal does not interrupt a wait for a mutex.
DEADLOCK = """
import ctypes
import pytest

@pytest.mark.timeout(1)
def test_deadlock():
    mutex = ctypes.create_string_buffer(64)
    ctypes.PyDLL(None).pthread_mutex_lock(mutex)
    ctypes.PyDLL(None).pthread_mutex_lock(mutex)

def test_next():
    pass
"""


def test_a_deadlocked_test_is_reported_and_the_rest_run(tmp_path):
    path = tmp_path / "test_native.py"
    path.write_text(DEADLOCK)
    # Without its own directory, this run would end by deleting gigabytes that earlier runs left.
    options = ["-c", ROOT / "pyproject.toml", "-n", "1", f"--basetemp={tmp_path / 'run'}"]
    completed = subprocess.run(
        [sys.executable, "-m", "pytest", *options, path],
        check=False,
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert "1 failed, 1 passed" in completed.stdout
    assert "line 9 in test_deadlock" in completed.stderr


def test_http_requests_outlast_busy_cores_by_default():
    with httpx.Client() as client:
        assert client.timeout == httpx.Timeout(60)
