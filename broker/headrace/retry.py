"""Loops that poll until a deadline, or retry indefinitely."""

import time
from collections.abc import AsyncIterator, Callable, Iterator


def attempts(timeout_s: float, interval_s: float) -> Iterator[None]:
    """Yield now and after each interval, until the timeout. No attempt is interrupted."""
    deadline = time.monotonic() + timeout_s
    yield
    while time.monotonic() < deadline:
        time.sleep(interval_s)
        yield


async def attempts_async(timeout_s: float, interval_s: float) -> AsyncIterator[None]:
    """Like `attempts`, without blocking the event loop."""
    import asyncio  # noqa: PLC0415 - slows the start of every command

    deadline = time.monotonic() + timeout_s
    yield
    while time.monotonic() < deadline:
        await asyncio.sleep(interval_s)
        yield


class LogOnce:
    """Suppresses the given exceptions, and logs each unless it repeats the previous attempt's.

    Example:
        attempt = LogOnce(log.warning, "cannot refresh the keys", OSError)
        while True:
            with attempt:
                await refresh()
            await asyncio.sleep(1)
    """

    def __init__(self, log: Callable[..., None], event: str, *errors: type[Exception]) -> None:
        self._log = log
        self._event = event
        self._errors = errors
        self._last_error: str | None = None

    def __enter__(self) -> None:
        pass

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        if not isinstance(error, self._errors):
            self._last_error = None
            return False
        if str(error) != self._last_error:
            self._last_error = str(error)
            self._log("%s: %s", self._event, error)
        return True
