"""systemd service notifications; see sd_notify(3)."""

import contextlib
import os
import socket
from collections.abc import Mapping
from pathlib import Path

MICROSECONDS = 1_000_000
# A marker file in the runtime directory, present while the node waits for its peers.
WAITING = "waiting"


class Notifier:
    """Reports the service's state to systemd. Does nothing if NOTIFY_SOCKET is unset."""

    def __init__(self, environment: Mapping[str, str] | None = None) -> None:
        env = os.environ if environment is None else environment
        self._address = env.get("NOTIFY_SOCKET", "")
        self._runtime = env.get("RUNTIME_DIRECTORY", "").split(":")[0]
        self.is_waiting = False
        self._watchdog_usec = 0
        if env.get("WATCHDOG_PID", str(os.getpid())) == str(os.getpid()):
            usec = env.get("WATCHDOG_USEC", "")
            self._watchdog_usec = int(usec) if usec.isdigit() else 0

    @property
    def watchdog_interval_s(self) -> float | None:
        """Half of systemd's watchdog timeout, or None if the watchdog is disabled."""
        return self._watchdog_usec / MICROSECONDS / 2 if self._watchdog_usec else None

    def ready(self, status: str) -> None:
        self._send(f"READY=1\nSTATUS={status}")

    def begin_waiting(self, status: str) -> None:
        """Unblock `systemctl start` while the node is still waiting for its peers.

        systemd then reports the unit as active, so roles/headrace_configure checks the marker file.
        """
        self.is_waiting = True
        if self._runtime:
            with contextlib.suppress(OSError):
                (Path(self._runtime) / WAITING).touch()
        self._send(f"READY=1\nSTATUS={status}")

    def end_waiting(self) -> None:
        if self._runtime:
            with contextlib.suppress(OSError):
                (Path(self._runtime) / WAITING).unlink(missing_ok=True)

    def status(self, status: str) -> None:
        """Set the line that `systemctl status` shows."""
        self._send(f"STATUS={status}")

    def stopping(self, status: str) -> None:
        self._send(f"STOPPING=1\nSTATUS={status}")

    def watchdog(self) -> None:
        self._send("WATCHDOG=1")

    def extend_timeout(self, seconds: int) -> None:
        """Extend the current start or stop timeout."""
        self._send(f"EXTEND_TIMEOUT_USEC={seconds * MICROSECONDS}")

    def _send(self, text: str) -> None:
        if not self._address:
            return
        # A leading @ denotes a socket in the abstract namespace.
        address = "\0" + self._address[1:] if self._address.startswith("@") else self._address
        sender = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)
        # An unreachable service manager must not crash the node.
        with sender, contextlib.suppress(OSError):
            sender.sendto(text.encode(), address)
