"""Error handling for loops that retry indefinitely."""

from collections.abc import Callable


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
