"""The node's handle on one worker process."""

import contextlib
import os
import pickle
import signal
import subprocess
import sys
from collections.abc import Callable
from typing import IO, Any, cast

from headrace.workers import child
from headrace.workers.errors import BusyError, LimitError, WorkerError

# The worker imports from the node's module path, however Headrace was installed.
BOOTSTRAP = (
    "import sys; sys.path[:] = sys.argv[2:]; "
    "from headrace.workers.child import main; main(int(sys.argv[1]))"
)
# Native code aborts when an allocation fails, and faults when its stack is exhausted.
OUT_OF_MEMORY = (child.OUT_OF_MEMORY_STATUS, -signal.SIGABRT, -signal.SIGSEGV)


class Process:
    """A worker process that is started, and restarted, on demand. For use by one thread."""

    def __init__(self) -> None:
        self._child: subprocess.Popen[bytes] | None = None
        self._lifeline = -1

    def call(
        self,
        function: Callable[..., Any],
        arguments: tuple[Any, ...],
        cpu_s: float,
        memory_bytes: int,
    ) -> Any:
        """Run a function in the process. Raise its exception, or WorkerError."""
        request = pickle.dumps((function, arguments, cpu_s, memory_bytes))
        try:
            process = self._running()
        except OSError as error:
            raise BusyError(f"cannot start a worker process: {error}") from error
        try:
            child.send(cast("IO[bytes]", process.stdin), request)
            response = child.receive(cast("IO[bytes]", process.stdout))
        except (OSError, EOFError):
            self.stop()
            raise _exit_error(process.returncode, cpu_s, memory_bytes) from None
        result, failure, has_grown = pickle.loads(response)  # noqa: S301 - from our own process
        if has_grown:
            self.stop()
        if failure is None:
            return result
        error_type, error_arguments, attributes = failure
        exception = error_type.__new__(error_type, *error_arguments)
        if issubclass(error_type, UnicodeError):
            # These keep their fields outside the instance dictionary.
            exception = error_type(*error_arguments)
        vars(exception).update(attributes)
        raise exception

    def _running(self) -> subprocess.Popen[bytes]:
        if self._child is not None and self._child.poll() is None:
            return self._child
        self.stop()
        read_end, self._lifeline = os.pipe()
        try:
            self._child = subprocess.Popen(
                [sys.executable, "-I", "-c", BOOTSTRAP, str(read_end), *sys.path],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                pass_fds=[read_end],
                # Ctrl-C is for the node, which may still need its workers while it shuts down.
                process_group=0,
            )
        except OSError:
            os.close(self._lifeline)
            raise
        finally:
            os.close(read_end)
        return self._child

    def stop(self) -> None:
        """Kill and reap the process, if there is one."""
        if self._child is not None:
            with contextlib.suppress(BrokenPipeError), self._child:
                self._child.kill()
            os.close(self._lifeline)
            self._child = None


def _exit_error(status: int, cpu_s: float, memory_bytes: int) -> WorkerError:
    if status == -signal.SIGPROF:
        return LimitError(f"processing exceeded the limit of {cpu_s:.3g} s of CPU time")
    if status in OUT_OF_MEMORY:
        return LimitError(f"processing exceeded the limit of {memory_bytes >> 20} MiB of memory")
    return BusyError(f"a worker process exited with status {status}; retry the request")
