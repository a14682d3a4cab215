"""A compacted topic that every node follows, written by whoever has read all of it.

Before an answer that a newer record could change, the node reads up to the log's end: what was
written at one node is there at the next. Writers say where the log ended when they decided; who was
slower reads on and decides anew.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Generic, Protocol, TypeVar

from headrace.errors import (
    DeadlineError,
    EngineError,
    InvalidArgumentError,
    NotFoundError,
    UnavailableError,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from headrace.bridge.client import EngineApi

    # A key, and its value unless the key is deleted.
    Change = tuple[str, str | None]

log = logging.getLogger(__name__)

# How old the state of a node may be that nobody asks.
POLL_INTERVAL_S = 2.0
PATIENCE_S = 10.0
PAUSE_S = 0.1
BACKOFF_S = 0.005
# What others wrote first, so often in a row, is no chance any more.
ATTEMPTS_MAX = 50
# A batch of records must fit into `max.message.bytes` of most clusters.
RECORD_BYTES_MAX = 1_000_000


class Replayed(Protocol):
    """What the records of such a topic come to."""

    def apply(self, offset: int, key: str | None, value: str | None, /) -> None:
        """Takes a record; None where it is no text, or deletes the key."""


S = TypeVar("S", bound=Replayed)
T = TypeVar("T")


class SharedLog(Generic[S]):
    """The state, as far as the log was read. Subclasses say in their own words what is refused."""

    def __init__(self, engine: EngineApi, name: str, begin: Callable[[], S]) -> None:
        """`name`: the engine's operations are NAME_log and NAME_append. Nothing was read yet."""
        self.state = begin()
        self.next = 0
        self._engine = engine
        self._name = name
        self._begin_anew = begin
        self._topic: str | None = None
        self._reading: asyncio.Task[None] | None = None
        self._waiting: asyncio.Task[None] | None = None
        self._line = asyncio.Lock()

    def not_now(self, why: str) -> Exception:
        """The log cannot be reached."""
        return UnavailableError("no_leader", why)

    def too_large(self, why: str) -> Exception:
        """What shall be written does not fit."""
        return InvalidArgumentError("invalid_argument", why)

    async def follow(self) -> None:
        """Reads on for as long as the node lives."""
        said = ""
        while True:
            try:
                await self.read()
                said = ""
            except EngineError as error:
                if str(error) != said:
                    said = str(error)
                    log.info("%ss cannot be read on: %s", self._name, said)
            await asyncio.sleep(POLL_INTERVAL_S)

    async def catch_up(self) -> None:
        """Reads up to where the log ends now. Raises `not_now` if it cannot be read."""
        why = "nobody answers"
        try:
            async with asyncio.timeout(PATIENCE_S):
                while True:
                    try:
                        return await self.read()
                    except (UnavailableError, DeadlineError) as error:
                        # an election takes a moment
                        why = str(error)
                        await asyncio.sleep(PAUSE_S)
        except TimeoutError:
            raise self.not_now(why) from None

    async def read(self) -> None:
        """Reads to the end. One reading serves all that asked before it began."""
        if self._waiting is None:
            self._waiting = asyncio.create_task(self._read_after(self._reading))
            # At shutdown all callers are cancelled, and asyncio would log the unretrieved error.
            self._waiting.add_done_callback(lambda task: task.cancelled() or task.exception())
        await asyncio.shield(self._waiting)

    async def _read_after(self, before: asyncio.Task[None] | None) -> None:
        if before is not None:
            await asyncio.wait([before])
        self._reading, self._waiting = self._waiting, None
        while not await self._read_page():
            pass

    async def _read_page(self) -> bool:
        """Whether that was all."""
        try:
            page = await self._engine.call(f"{self._name}_log", {"offset": self.next})
        except NotFoundError:
            if self.next == 0:
                raise
            # the topic is another one, or was cut
            self._begin(self._topic)
            return False
        if page["topic"] != self._topic:
            self._begin(page["topic"])
            return page["topic"] is None
        for offset, key, value in page["records"]:
            self.state.apply(offset, key, value)
        self.next = page["next"]
        return bool(self.next >= page["end"])

    def _begin(self, topic: str | None) -> None:
        self.state, self._topic, self.next = self._begin_anew(), topic, 0

    async def change(self, decide: Callable[[S], Awaitable[tuple[list[Change], T]]]) -> T:
        """Writes what `decide` makes of the newest state, and returns its answer.

        It is asked again whenever somebody else has written meanwhile. Raises what `not_now` and
        `too_large` make.
        """
        async with self._line:
            end = None
            for attempt in range(ATTEMPTS_MAX):
                await self.catch_up()
                if self.next == end:
                    # The record that won is not committed yet, so an immediate retry would fail.
                    await asyncio.sleep(attempt * BACKOFF_S)
                    await self.catch_up()
                end = self.next
                changes, answer = await decide(self.state)
                if not changes or await self._write(end, changes):
                    await self.catch_up()
                    return answer
        raise self.not_now("too many changes at once: try again")

    async def _write(self, end: int, changes: list[Change]) -> bool:
        size = sum(len(key.encode()) + len((value or "").encode()) for key, value in changes)
        if size > RECORD_BYTES_MAX:
            raise self.too_large(f"its record has {size} bytes, and may have {RECORD_BYTES_MAX}")
        try:
            arguments = {"end": end, "changes": changes}
            written = await self._engine.call(f"{self._name}_append", arguments)
        except (UnavailableError, DeadlineError):
            # It may be there all the same: what is read next says so, and nothing is written twice,
            # since the log's end has moved then.
            await asyncio.sleep(PAUSE_S)
            return False
        except InvalidArgumentError as error:
            # the topic may take less than we do
            raise self.too_large(str(error)) from None
        return bool(written["appended"])
