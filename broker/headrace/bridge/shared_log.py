"""State replicated through a compacted topic, with optimistic concurrency control.

A node reads to the end of the log before serving anything that a newer record could change, so a
write on one node is visible on all others. An append is conditional on the end offset that the
writer saw; after a conflict, the writer catches up and tries again.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Generic, Literal, Protocol, TypeVar

from headrace.errors import (
    DeadlineError,
    EngineError,
    InvalidArgumentError,
    NotFoundError,
    RefusedError,
    UnavailableError,
)
from headrace.retry import LogOnce

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from headrace.bridge.client import EngineApi

    # (key, value); a value of None is a tombstone.
    Change = tuple[str, str | None]

log = logging.getLogger(__name__)

# Bounds how stale the state of an idle node can be.
POLL_INTERVAL_S = 2.0
CATCH_UP_TIMEOUT_S = 10.0
RETRY_INTERVAL_S = 0.1
BACKOFF_S = 0.005
# Consecutive write conflicts before giving up.
ATTEMPTS_MAX = 50
# A batch of records must fit into `max.message.bytes` of most clusters.
RECORD_BYTES_MAX = 1_000_000


class StateMachine(Protocol):
    """The state built by replaying the log."""

    def apply(self, offset: int, key: str | None, value: str | None, /) -> None:
        """Apply a record. None stands for a tombstone or for bytes that are not UTF-8."""


S = TypeVar("S", bound=StateMachine)
T = TypeVar("T")


class SharedLog(Generic[S]):
    """A local replica of the state. Subclasses can override the exceptions that it raises."""

    def __init__(
        self,
        engine: EngineApi,
        name: Literal["schema", "transform"],
        topic_name: str,
        new_state: Callable[[], S],
    ) -> None:
        is_schemas = name == "schema"
        self._read = engine.read_schema_log if is_schemas else engine.read_transform_log
        self._append = engine.append_schema_log if is_schemas else engine.append_transform_log
        self.state = new_state()
        self.next = 0
        self._engine = engine
        self._name = name
        self._topic_name = topic_name
        self._new_state = new_state
        self._topic: str | None = None
        self._current_read: asyncio.Task[None] | None = None
        self._next_read: asyncio.Task[None] | None = None
        self._write_lock = asyncio.Lock()

    def unavailable(self, reason: str) -> Exception:
        """Return the exception to raise when the log is unavailable."""
        return UnavailableError("no_leader", reason)

    def too_large(self, reason: str) -> Exception:
        """Return the exception to raise when a change exceeds the size limit."""
        return InvalidArgumentError("invalid_argument", reason)

    def read_only(self, reason: str) -> Exception:
        """Return the exception to raise while a link mirrors the log."""
        return RefusedError("refused", reason)

    async def follow(self) -> None:
        """Poll the log until canceled."""
        attempt = LogOnce(log.info, f"cannot read the {self._name} log", EngineError)
        while True:
            with attempt:
                await self.poll()
            await asyncio.sleep(POLL_INTERVAL_S)

    async def poll(self) -> None:
        """Read to the end, unless this node has never seen the topic.

        Reading a missing topic queries the controller, whose error metrics would count each poll.
        """
        if self._topic is None:
            try:
                await self._engine.partitions(topic=self._topic_name)
            except NotFoundError:
                return
        await self.read()

    async def catch_up(self) -> None:
        """Read to the current end of the log, retrying while it is unavailable."""
        reason = "timed out"
        try:
            async with asyncio.timeout(CATCH_UP_TIMEOUT_S):
                while True:
                    try:
                        return await self.read()
                    except (UnavailableError, DeadlineError) as error:
                        # A leader election may be in progress.
                        reason = str(error)
                        await asyncio.sleep(RETRY_INTERVAL_S)
        except TimeoutError:
            raise self.unavailable(reason) from None

    async def read(self) -> None:
        """Read to the end. Concurrent callers share one read that starts after their calls."""
        if self._next_read is None:
            self._next_read = asyncio.create_task(self._read_after(self._current_read))
            # At shutdown all callers are canceled, and asyncio would log the unretrieved error.
            self._next_read.add_done_callback(lambda task: task.cancelled() or task.exception())
        await asyncio.shield(self._next_read)

    async def _read_after(self, previous: asyncio.Task[None] | None) -> None:
        if previous is not None:
            await asyncio.wait([previous])
        self._current_read, self._next_read = self._next_read, None
        while not await self._read_page():
            pass

    async def _read_page(self) -> bool:
        """Read one page and return whether the end was reached."""
        try:
            page = await self._read(offset=self.next)
        except NotFoundError:
            if self.next == 0:
                raise
            # The topic was recreated or truncated.
            self._reset(self._topic)
            return False
        if page["topic"] != self._topic:
            self._reset(page["topic"])
            return page["topic"] is None
        for offset, key, value in page["records"]:
            self.state.apply(offset, key, value)
        self.next = page["next"]
        return self.next >= page["end"]

    def _reset(self, topic: str | None) -> None:
        self.state, self._topic, self.next = self._new_state(), topic, 0

    async def change(self, decide: Callable[[S], Awaitable[tuple[list[Change], T]]]) -> T:
        """Append the changes that `decide` derives from the latest state, and return its result.

        `decide` is called again after each write conflict.
        """
        async with self._write_lock:
            end = None
            for attempt in range(ATTEMPTS_MAX):
                await self.catch_up()
                if self.next == end:
                    # The record that won is not committed yet, so an immediate retry would fail.
                    await asyncio.sleep(attempt * BACKOFF_S)
                    await self.catch_up()
                end = self.next
                changes, outcome = await decide(self.state)
                if not changes or await self._write(end, changes):
                    await self.catch_up()
                    return outcome
        raise self.unavailable("too many concurrent changes; try again")

    async def _write(self, end: int, changes: list[Change]) -> bool:
        size = sum(len(key.encode()) + len((value or "").encode()) for key, value in changes)
        if size > RECORD_BYTES_MAX:
            raise self.too_large(f"the record is {size} bytes, but the limit is {RECORD_BYTES_MAX}")
        try:
            return await self._append(end=end, changes=changes)
        except (UnavailableError, DeadlineError):
            # The append may have succeeded, which the next read reveals. It cannot be duplicated,
            # because the end offset has then changed.
            await asyncio.sleep(RETRY_INTERVAL_S)
            return False
        except RefusedError as error:
            raise self.read_only(str(error)) from None
        except InvalidArgumentError as error:
            # The topic's size limit may be lower than ours.
            raise self.too_large(str(error)) from None
