"""Loads and calls a Python transform inside its worker process."""

from __future__ import annotations

import importlib
import io
import logging
import os
import sys
import traceback
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from headrace.transforms.record import Record

if TYPE_CHECKING:
    from collections.abc import Callable

    LogWriter = Callable[[bool, str], None]
    # Output topic index, key, value, headers and timestamp.
    Output = tuple[int, bytes | None, bytes | None, Any, int]

MODULE = "transform"
# An unterminated line is flushed at this length.
LINE_MAX = 2_000


class _LogStream(io.TextIOBase):
    """A stream whose lines go to the transform's log."""

    def __init__(self, write_log: LogWriter, *, is_warning: bool) -> None:
        self._write_log = write_log
        self._is_warning = is_warning
        self._partial = ""

    def writable(self) -> bool:
        return True

    def write(self, text: str) -> int:
        *lines, self._partial = (self._partial + text).split("\n")
        if len(self._partial) > LINE_MAX:
            lines.append(self._partial)
            self._partial = ""
        for line in lines:
            self._write_log(self._is_warning, line)
        return len(text)


class _LogHandler(logging.Handler):
    """Forwards `logging` records to the transform's log."""

    def __init__(self, write_log: LogWriter) -> None:
        super().__init__()
        self._write_log = write_log

    def emit(self, record: logging.LogRecord) -> None:
        self._write_log(record.levelno >= logging.WARNING, self.format(record))


def load(
    directory: str,
    topic: str,
    outputs: list[str],
    environment: dict[str, str],
    write_log: LogWriter,
) -> Callable[..., list[Output] | str]:
    """Import the transform, and return a wrapper that takes the fields of a record.

    The wrapper returns the output records or an error message. Raise ValueError if loading fails.
    """
    sys.dont_write_bytecode = True
    os.environ.clear()
    os.environ.update(environment)
    sys.stdin = None
    sys.stdout = _LogStream(write_log, is_warning=False)
    sys.stderr = _LogStream(write_log, is_warning=True)
    logging.basicConfig(handlers=[_LogHandler(write_log)], level=logging.INFO, format="%(message)s")
    directory = str(directory)
    sys.path[:0] = [directory, f"{directory}/lib"]
    module = _guarded(lambda: importlib.import_module(MODULE), directory)
    function = getattr(module, MODULE, None)
    if not callable(function):
        raise ValueError(f"{MODULE}.py has no function {MODULE}(record)")  # noqa: TRY004
    if setup := getattr(module, "setup", None):
        _guarded(lambda: setup(dict(environment)), directory)
    return _wrap(function, directory, topic, {name: index for index, name in enumerate(outputs)})


def _guarded(run: Callable[[], Any], directory: str) -> Any:
    """Run user code, converting any exception, including SystemExit, to ValueError."""
    try:
        return run()
    except BaseException as error:  # noqa: BLE001
        raise ValueError(explain(error, directory)) from None


def _wrap(
    function: Callable[[Record], Any], directory: str, topic: str, outputs: dict[str, int]
) -> Callable[..., list[Output] | str]:
    def to_output(record: object) -> Output:
        if not isinstance(record, Record):
            type_name = type(record).__name__
            raise TypeError(
                f"transform returned {type_name}: return a Record, an iterable of Records, or None"
            )
        index = 0
        if record.output is not None:
            if record.output not in outputs:
                topics = ", ".join(outputs)
                raise ValueError(
                    f"{record.output!r} is not an output topic of this transform ({topics})"
                )
            index = outputs[record.output]
        return index, record.key, record.value, record.headers, record.timestamp

    def call(
        key: bytes | None, value: bytes | None, headers: Any, timestamp: int, offset: int
    ) -> list[Output] | str:
        record = Record.__new__(Record)
        record.key, record.value, record.headers = key, value, tuple(headers)
        record.timestamp, record.offset, record.topic = timestamp, offset, topic
        record.output = None
        try:
            returned = function(record)
            if returned is None:
                return []
            if isinstance(returned, Iterable) and not isinstance(returned, str | bytes | dict):
                return [to_output(output) for output in returned]
            return [to_output(returned)]
        except BaseException as error:  # noqa: BLE001 - fails only this record
            return explain(error, directory)

    return call


def explain(error: BaseException, directory: str) -> str:
    """Describe an error on one line, with its location in the user's code."""
    message = str(error) or "no message"
    text = f"{type(error).__name__}: {message}"
    if isinstance(error, SyntaxError):
        return f"{text.partition(' (')[0]} ({Path(error.filename or '').name}, line {error.lineno})"
    frames = traceback.extract_tb(error.__traceback__, limit=-50)
    user_frames = [frame for frame in frames if frame.filename.startswith(directory)]
    if user_frames:
        text += f" ({Path(user_frames[-1].filename).name}, line {user_frames[-1].lineno})"
    return text
