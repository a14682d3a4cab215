"""Python logging to standard error, in the same format as the engine's."""

from __future__ import annotations

import json
import logging
import os
import sys
from datetime import UTC, datetime

LEVELS = {
    "error": logging.ERROR,
    "warn": logging.WARNING,
    "info": logging.INFO,
    "debug": logging.DEBUG,
    "trace": logging.DEBUG,
}
# (minimum logging level, journald priority)
PRIORITIES = ((logging.ERROR, 3), (logging.WARNING, 4), (logging.INFO, 6), (logging.NOTSET, 7))
LEVEL_NAMES = {logging.WARNING: "WARN", logging.CRITICAL: "ERROR"}


def _time(record: logging.LogRecord) -> str:
    created = datetime.fromtimestamp(record.created, UTC)
    return created.strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def _level(record: logging.LogRecord) -> str:
    return LEVEL_NAMES.get(record.levelno, record.levelname)


class TextFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        line = f"{_time(record)} {_level(record):>5} {record.name}: {record.getMessage()}"
        return f"{line}\n{self.formatException(record.exc_info)}" if record.exc_info else line


class JsonFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        fields = {
            "timestamp": _time(record),
            "level": _level(record),
            "target": record.name,
            "message": record.getMessage(),
        }
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return json.dumps(fields, ensure_ascii=False)


class JournalFormatter(logging.Formatter):
    """Prefixes each line with its journald priority; see sd-daemon(3)."""

    def __init__(self, inner: logging.Formatter) -> None:
        super().__init__()
        self._inner = inner

    def format(self, record: logging.LogRecord) -> str:
        level = next(priority for minimum, priority in PRIORITIES if record.levelno >= minimum)
        return "\n".join(f"<{level}>{line}" for line in self._inner.format(record).split("\n"))


def is_journal() -> bool:
    """Return whether standard error goes to journald; see JOURNAL_STREAM in systemd.exec(5)."""
    if (journal_stream := os.environ.get("JOURNAL_STREAM")) is None:
        return False
    stderr = os.fstat(sys.stderr.fileno())
    return journal_stream == f"{stderr.st_dev}:{stderr.st_ino}"


def configure(level: str, log_format: str) -> None:
    """Configure the root logger from the `log_level` and `log_format` settings."""
    handler = logging.StreamHandler(sys.stderr)
    formatter = JsonFormatter() if log_format == "json" else TextFormatter()
    handler.setFormatter(JournalFormatter(formatter) if is_journal() else formatter)
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(LEVELS[level])
    # Their info and debug messages are of no use to operators.
    for noisy in ("asyncio", "uvicorn"):
        logging.getLogger(noisy).setLevel(max(LEVELS[level], logging.WARNING))
