"""Conversion of many records in short worker jobs, so that a costly record fails on its own."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from headrace import workers
from headrace.codec.exactjson import escape_surrogates

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

T = TypeVar("T")

# Input without a schema takes linear time: this much takes a few milliseconds on the event loop.
INLINE_BYTES = 64 << 10
JOB_BYTES = 256 << 10
# A job returns what it has after this long, so that other requests can run.
SLICE_S = 0.2
JOB_OUTPUT_CHARS = 8 << 20
CALL_OVERHEAD_BYTES = 64
CPU_S, CPU_S_PER_MIB = 2.0, 10.0
REQUEST_CPU_S = 10.0
OUTPUT_CHARS_MAX = 128 << 20
MESSAGE_CHARS = 500


class Call(NamedTuple):
    """The arguments of one conversion, the size of its input, and the size of its schemas."""

    arguments: tuple[Any, ...]
    size_bytes: int
    schema_chars: int = 0


@dataclass(frozen=True)
class Failure:
    """The reason why a record could not be converted."""

    message: str

    @classmethod
    def of(cls, error: Exception) -> Failure:
        """Describe an error in a form that is safe to put in a response."""
        return cls(escape_surrogates(str(error)[:MESSAGE_CHARS]))


SKIPPED = Failure("not processed: the request exceeded its CPU time or size limit")


def cpu_limit_s(size_bytes: int) -> float:
    """Return the CPU time limit for converting this much input."""
    return CPU_S + CPU_S_PER_MIB * size_bytes / (1 << 20)


class Converter:
    """Converts the records of one request within a budget of CPU time and output size."""

    def __init__(
        self, topic: str, inline_bytes: int = INLINE_BYTES, output_chars: int = OUTPUT_CHARS_MAX
    ) -> None:
        self._key: Hashable = ("topic", topic)
        self._inline_bytes = inline_bytes
        self._cpu_left_s = REQUEST_CPU_S
        self._chars_left = output_chars

    async def run(self, function: Callable[..., T], body: bytes, *arguments: Any) -> T:
        """Return `function(body, *arguments)`, which must take linear time. Raise WorkerError."""
        if len(body) <= self._inline_bytes:
            return function(body, *arguments)
        limit_s = cpu_limit_s(len(body))
        return await workers.run(function, body, *arguments, key=self._key, cpu_s=limit_s)

    async def map(self, function: Callable[..., T], calls: list[Call]) -> list[T | Failure]:
        """Return the result of each call, or a Failure if it raised ValueError or hit a limit.

        Once the budget is spent, the remaining results are SKIPPED. Raise BusyError.
        """
        if _size(calls) <= self._inline_bytes and not any(call.schema_chars for call in calls):
            return [_attempt(function, call.arguments) for call in calls]
        results: list[T | Failure] = []
        # After a job has hit a limit, its calls are repeated one by one to find the cause.
        isolate_until = 0
        while len(results) < len(calls):
            start = len(results)
            is_isolating = start < isolate_until
            # The first call of a request always gets a result, so that readers make progress.
            if min(self._cpu_left_s, self._chars_left) <= 0 and (results or not is_isolating):
                break
            job = calls[start : start + 1] if is_isolating else _next_job(calls, start)
            try:
                results += await self._run_job(function, job)
            except workers.LimitError as error:
                isolate_until = start + len(job)
                if len(job) == 1:
                    results.append(Failure.of(error))
        return results + [SKIPPED] * (len(calls) - len(results))

    async def _run_job(self, function: Callable[..., T], job: list[Call]) -> list[T | Failure]:
        limit_s = cpu_limit_s(max(call.size_bytes + call.schema_chars for call in job))
        arguments = [call.arguments for call in job]
        try:
            results, used_s, chars = await workers.run(
                _job, function, arguments, key=self._key, cpu_s=limit_s
            )
        except workers.LimitError:
            self._cpu_left_s -= limit_s
            raise
        self._cpu_left_s += cpu_limit_s(_size(job[: len(results)])) - CPU_S - used_s
        self._chars_left -= chars
        return results


def _size(calls: list[Call]) -> int:
    return sum(call.size_bytes for call in calls) + CALL_OVERHEAD_BYTES * len(calls)


def _next_job(calls: list[Call], start: int) -> list[Call]:
    end, size = start, 0
    while end < len(calls) and size < JOB_BYTES:
        size += calls[end].size_bytes + CALL_OVERHEAD_BYTES
        end += 1
    return calls[start:end]


def _attempt(function: Callable[..., T], arguments: tuple[Any, ...]) -> T | Failure:
    try:
        return function(*arguments)
    except ValueError as error:
        return Failure.of(error)


def _job(
    function: Callable[..., T], calls: list[tuple[Any, ...]]
) -> tuple[list[T | Failure], float, int]:
    """Run calls for one time slice. Return their results, CPU time and output size."""
    results: list[T | Failure] = []
    started, chars = time.thread_time(), 0
    deadline = time.monotonic() + SLICE_S
    for arguments in calls:
        result = _attempt(function, arguments)
        results.append(result)
        chars += len(result) if isinstance(result, str) else 0
        if chars > JOB_OUTPUT_CHARS or time.monotonic() > deadline:
            break
    return results, time.thread_time() - started, chars
