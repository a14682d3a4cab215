"""The local admin socket, which only root and the node's user can open.

Commands on the node's host use it, so they work regardless of users and ACLs.
"""

import contextlib
import os
import socket
from collections.abc import Iterator
from pathlib import Path

NAME = "admin.sock"
BACKLOG = 128


def listen(data_directory: Path) -> socket.socket:
    """Listen on the socket, replacing a stale one. Raise OSError."""
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        with short_path(data_directory) as path:
            Path(path).unlink(missing_ok=True)
            # bind() gives the socket file this mode.
            os.fchmod(listener.fileno(), 0o600)
            listener.bind(path)
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    listener.setblocking(False)
    return listener


def remove(data_directory: Path) -> None:
    """Remove the socket, so that a stopped node's data directory is easy to copy."""
    with contextlib.suppress(OSError), short_path(data_directory) as path:
        Path(path).unlink(missing_ok=True)


def connect(data_directory: Path, timeout_s: float) -> socket.socket:
    """Connect to the node that uses this data directory. Raise OSError."""
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    connection.settimeout(timeout_s)
    try:
        with short_path(data_directory) as path:
            connection.connect(path)
    except OSError:
        connection.close()
        raise
    return connection


@contextlib.contextmanager
def short_path(data_directory: Path) -> Iterator[str]:
    """Yield a path to the socket that fits the kernel's limit of 107 bytes."""
    descriptor = os.open(data_directory, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{descriptor}/{NAME}"
    finally:
        os.close(descriptor)
