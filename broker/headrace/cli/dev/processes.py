"""Track and stop detached processes safely despite PID reuse.

A process is identified by its PID and start time (field 22 of /proc/PID/stat). The start time is
checked right before each signal. A pidfd would close the remaining gap, but portable Python builds,
such as those of uv and conda, may lack os.pidfd_open.
"""

import os
import signal
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from headrace.retry import attempts

PROC = Path("/proc")
STATE_FIELD = 0
START_TIME_FIELD = 19  # field 22 of stat(5), counted after the command name
POLL_INTERVAL_S = 0.05
PR_SET_PDEATHSIG = 1


@dataclass(frozen=True)
class ProcessIdentity:
    """A PID and the process's start time in clock ticks since boot."""

    pid: int
    start_ticks: int

    @classmethod
    def of(cls, pid: int, proc: Path = PROC) -> "ProcessIdentity | None":
        """Identify the process with this PID. Return None if there is none or it is a zombie."""
        fields = _stat_fields(pid, proc)
        if fields is None or fields[STATE_FIELD] in "ZX":
            return None
        return cls(pid, int(fields[START_TIME_FIELD]))

    def is_running(self) -> bool:
        return ProcessIdentity.of(self.pid) == self

    def send(self, signum: signal.Signals) -> bool:
        """Send a signal. Return False if the process has exited."""
        if not self.is_running():
            return False
        try:
            os.kill(self.pid, signum)
        except ProcessLookupError:
            return False
        return True


def exit_with_parent() -> Callable[[], object]:
    """Return a `preexec_fn` that has the kernel kill the child when the calling thread exits."""
    import ctypes

    prctl = ctypes.CDLL(None).prctl
    return lambda: prctl(PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))


def _stat_fields(pid: int, proc: Path) -> list[str] | None:
    """Return the /proc/PID/stat fields after the command name, which can contain spaces and `)`."""
    try:
        text = (proc / str(pid) / "stat").read_text(encoding="utf-8", errors="replace")
    except (FileNotFoundError, ProcessLookupError):
        return None
    return text.rpartition(")")[2].split()


def terminate_all(processes: list[ProcessIdentity], timeout_s: float) -> list[ProcessIdentity]:
    """Send SIGTERM, then SIGKILL after `timeout_s`. Return the processes that were killed."""
    for process in processes:
        process.send(signal.SIGTERM)
    running = wait_for_exit(processes, timeout_s)
    for process in running:
        process.send(signal.SIGKILL)
    # A process in uninterruptible disk I/O exits only when the I/O completes.
    wait_for_exit(running, 10)
    return running


def wait_for_exit(processes: list[ProcessIdentity], timeout_s: float) -> list[ProcessIdentity]:
    """Wait up to `timeout_s` for the processes to exit. Return those that are still running."""
    for _ in attempts(timeout_s, POLL_INTERVAL_S):
        if not (processes := [process for process in processes if process.is_running()]):
            break
    return processes
