"""Interruption and timeout handling for the child processes of `make up`."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import textwrap

import pytest

from headrace_infra import children, paths

# Its cleanup takes longer than the grace period that subprocess allows after Ctrl-C.
CHILD = """
    import sys, time
    try:
        print("started", flush=True)
        time.sleep(60)
    except KeyboardInterrupt:
        time.sleep(1)
        print("cleaned up", flush=True)
        sys.exit(3)
"""
# Installs the SIGINT handler explicitly, because the test runner may ignore the signal.
PARENT = """
    import os, signal, sys
    from headrace_infra import children
    signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        children.run([sys.executable, "-c", sys.argv[1]], os.environ, 60)
    except KeyboardInterrupt:
        sys.exit(children.INTERRUPTED)
"""


def test_ctrl_c_lets_the_child_clean_up():
    parent = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(PARENT), textwrap.dedent(CHILD)],
        env={**os.environ, "PYTHONPATH": str(paths.PROJECT_DIRECTORY)},
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    with parent:
        assert parent.stderr.readline() == "started\n"
        os.killpg(parent.pid, signal.SIGINT)
        stderr = parent.communicate(timeout=30)[1]
    assert stderr == "cleaned up\n"
    assert parent.returncode == children.INTERRUPTED


def test_child_is_terminated_on_timeout():
    with pytest.raises(subprocess.TimeoutExpired):
        children.run(["sleep", "60"], os.environ, 0.1)


def test_exit_status_is_returned():
    assert children.run(["sh", "-c", "exit 7"], os.environ, 10) == 7
