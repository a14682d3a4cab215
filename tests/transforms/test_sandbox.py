"""The worker sandbox. Each operation targets the test's own resources, with and without it."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

# Expressions that the worker evaluates.
ATTEMPTS = {
    "read a file": "open({secret!r}).read()",
    "list a directory": "os.listdir({directory!r})",
    "write a file": "open({target!r}, 'w').write('x')",
    "delete a file": "os.remove({victim!r})",
    "see the node's environment": "len(open('/proc/%d/environ' % os.getppid(), 'rb').read())",
    "connect to a port": "socket.create_connection(('127.0.0.1', {port}), 2)",
    "connect to a socket": "socket.socket(socket.AF_UNIX).connect({unix_socket!r})",
    "start a process": "os.fork() or os._exit(0)",
    "run a program": "subprocess.run(['/bin/true']).returncode",
    "start a thread": "threading.Thread(target=print).start()",
    "kill another process": "os.kill({child}, 9)",
    "raise its limits": "resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))",
}
CODE = """
import os, resource, socket, subprocess, threading

def transform(record):
    return record.replace(value=str(eval(record.text())))
"""


@pytest.fixture
def targets(tmp_path):
    """Files, sockets and a process that belong to this test."""
    secret, victim = tmp_path / "secret", tmp_path / "victim"
    secret.write_text("s3cret")
    victim.write_text("x")
    listener = socket.create_server(("127.0.0.1", 0))
    listener.settimeout(1)
    # An abstract socket, because a path under tmp_path would be too long.
    unix_socket = socket.socket(socket.AF_UNIX)
    unix_socket.bind(f"\0headrace-test-{os.getpid()}")
    unix_socket.listen()
    child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"])
    names = {
        "secret": str(secret),
        "victim": str(victim),
        "directory": str(tmp_path),
        "target": str(tmp_path / "target"),
        "port": listener.getsockname()[1],
        "unix_socket": unix_socket.getsockname(),
        "child": child.pid,
    }
    yield names, listener, child
    listener.close()
    unix_socket.close()
    child.kill()
    child.wait()


def test_sandbox_blocks_files_sockets_and_processes(run, targets):
    names, listener, child = targets
    attempts = [attempt.format(**names).encode() for attempt in ATTEMPTS.values()]
    for operation, outcome in zip(ATTEMPTS, run(CODE, *attempts), strict=True):
        denials = ("PermissionError", "can't start new thread", "not allowed to raise")
        assert outcome.error is not None, f"the worker could {operation}: {outcome.values}"
        assert any(denial in outcome.error for denial in denials), f"{operation}: {outcome.error}"
    assert child.poll() is None
    assert Path(names["victim"]).exists()
    assert not Path(names["target"]).exists()
    with pytest.raises(TimeoutError):
        listener.accept()


def test_same_operations_succeed_without_the_sandbox(run, targets):
    names, listener, child = targets
    attempts = [attempt.format(**names).encode() for attempt in ATTEMPTS.values()]
    for operation, outcome in zip(ATTEMPTS, run(CODE, *attempts, sandboxed=False), strict=True):
        assert outcome.error is None, f"{operation} also fails without the sandbox: {outcome.error}"
    assert child.wait(10) == -9
    assert Path(names["target"]).read_text() == "x"
    listener.accept()[0].close()
