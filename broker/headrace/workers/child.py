"""The main loop of a worker process: read a job, run it within its limits, write the outcome."""

from __future__ import annotations

import contextlib
import fcntl
import os
import pickle
import resource
import signal
import sys
import traceback
from pathlib import Path
from typing import IO, Any

OUT_OF_MEMORY_STATUS = 3
LENGTH_BYTES = 8
# Python rarely returns memory to the system, so a worker that has grown beyond this is replaced.
RESIDENT_BYTES_MAX = 160 << 20
NICENESS = 5


def send(stream: IO[bytes], message: bytes) -> None:
    """Write one length-prefixed message."""
    stream.write(len(message).to_bytes(LENGTH_BYTES))
    stream.write(message)
    stream.flush()


def receive(stream: IO[bytes]) -> bytes:
    """Read one length-prefixed message. Raise EOFError if the peer has exited."""
    length = int.from_bytes(stream.read(LENGTH_BYTES))
    message = stream.read(length)
    if not message or len(message) < length:
        raise EOFError
    return message


def main(lifeline: int) -> None:
    """Serve jobs from standard input until the node closes the pipe `lifeline` or exits."""
    # The default action of both signals ends the process, even in the middle of native code.
    for number in (signal.SIGIO, signal.SIGPROF):
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    fcntl.fcntl(lifeline, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    # The broker comes first when CPU or memory is short.
    with contextlib.suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text("1000")
    with contextlib.suppress(OSError):
        os.nice(NICENESS)
    # Output of a library must not end up between the responses.
    responses = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    statm = os.open("/proc/self/statm", os.O_RDONLY)
    try:
        while True:
            send(responses, _run(receive(sys.stdin.buffer), statm))
    except MemoryError:
        os._exit(OUT_OF_MEMORY_STATUS)
    except (EOFError, BrokenPipeError):
        os._exit(0)


def _memory_bytes(statm: int) -> tuple[int, int]:
    """Return the resident size and the data size of this process."""
    pages = os.pread(statm, 256, 0).split()
    return int(pages[1]) * resource.getpagesize(), int(pages[5]) * resource.getpagesize()


def _run(request: bytes, statm: int) -> bytes:
    # Unpickling imports the function's module, which is therefore not charged to the job.
    function, arguments, cpu_s, memory_bytes = pickle.loads(request)  # noqa: S301 - from the node
    inherited = resource.getrlimit(resource.RLIMIT_DATA)
    limit = _memory_bytes(statm)[1] + memory_bytes
    if inherited[1] != resource.RLIM_INFINITY:
        limit = min(limit, inherited[1])
    resource.setrlimit(resource.RLIMIT_DATA, (limit, inherited[1]))
    signal.setitimer(signal.ITIMER_PROF, cpu_s)

    def response(result: Any, failure: Any) -> bytes:
        return pickle.dumps((result, failure, _memory_bytes(statm)[0] > RESIDENT_BYTES_MAX))

    try:
        return response(function(*arguments), None)
    except MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 - raised again in the node
        error.add_note("".join(traceback.format_tb(error.__traceback__, limit=-5)))
        try:
            # In parts, because pickle cannot restore an exception with its own constructor.
            return response(None, (type(error), error.args, vars(error)))
        except (pickle.PicklingError, TypeError, AttributeError, RecursionError):
            return response(None, (RuntimeError, (repr(error),), {}))
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        resource.setrlimit(resource.RLIMIT_DATA, inherited)
