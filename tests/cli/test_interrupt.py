"""Ctrl-C while the admin API has a request and has not responded."""

import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from support.clients.records import eventually


@pytest.mark.parametrize(
    ("command", "is_write"),
    [("link switch old", True), ("link failover old --yes", True), ("link status old", False)],
)
def test_only_an_interrupted_write_warns_that_it_may_be_applied(command, is_write):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        admin = f"--admin=127.0.0.1:{server.getsockname()[1]}"
        arguments = [sys.executable, "-m", "headrace", *command.split(), admin]
        with (
            subprocess.Popen(arguments, stderr=subprocess.PIPE, text=True) as process,
            server.accept()[0] as connection,
        ):
            assert b"/v1/links/old" in connection.recv(4096)
            # Python does not notice a signal that arrives just before it enters a system call.
            eventually(
                lambda: "State:\tS" in Path(f"/proc/{process.pid}/status").read_text(),
                "the command to wait for the response",
            )
            process.send_signal(signal.SIGINT)
            _, errors = process.communicate(timeout=60)
    assert (process.returncode, errors.splitlines()[-1]) == (130, "interrupted")
    assert ("may still be applied" in errors) == is_write
