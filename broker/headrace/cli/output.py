"""Command output as JSON or aligned text, with control characters escaped."""

import json
import re
import shutil
import sys
import time
import unicodedata
from collections.abc import Sequence
from typing import Any, Self

import typer

from headrace.cli import invocation
from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import Format
from headrace.readers.units import format_size
from headrace.words import plural

PROGRESS_INTERVAL_S = 0.5
LOGGED_STATUS_INTERVAL_S = 30
# Characters that control a terminal, reorder text or are invisible, except for tab and newline.
UNSAFE = re.compile(
    "[\0-\x08\x0b-\x1f\x7f-\x9f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069"
    "\ud800-\udfff\ufeff]"
)


def escape(text: str) -> str:
    """Make untrusted text safe to print within one line."""
    return escape_lines(text).replace("\n", "\\n").replace("\t", "\\t")


def escape_lines(text: str) -> str:
    """Escape everything but tabs and newlines. The escapes are JSON's, so JSON stays valid."""
    return UNSAFE.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def emit(fmt: Format, data: Any, text: str) -> None:
    """Print `data` as one line of JSON, or `text`, depending on the format."""
    print(escape_lines(json.dumps(data, ensure_ascii=False) if fmt is Format.JSON else text))


def dry_run_field(dry_run: bool) -> dict[str, Any]:
    return {"dry_run": True} if dry_run else {}


def emit_deletion(fmt: Format, data: dict[str, Any], subject: str, *, dry_run: bool) -> None:
    """Report that `subject`, which is already escaped, was or would be deleted."""
    emit(
        fmt, data | dry_run_field(dry_run), f"{'would delete' if dry_run else 'deleted'} {subject}"
    )


def emit_changes(fmt: Format, changes: list[str], *, dry_run: bool = False) -> None:
    emit(fmt, {"changes": changes}, "\n".join(map(escape, changes)) or "nothing to change")
    if dry_run and changes and fmt is Format.TEXT:
        note("dry run: nothing was changed")


def note(message: str) -> None:
    """Print a diagnostic to standard error, so that it never mixes with data."""
    print(escape_lines(message), file=sys.stderr)


def require_terminal() -> None:
    if not sys.stdin.isatty():
        raise CliError("this cannot be undone; pass --yes to confirm", USAGE)


def confirm(question: str) -> None:
    """Abort unless the user agrees at a terminal. The prompt names the announced cluster."""
    require_terminal()
    if label := invocation.current().label:
        question = f"This changes {escape(label)}.\n{question}"
    typer.confirm(question, abort=True, err=True)


class StatusLine:
    """A line on standard error that updates in place. Logs get it only now and then."""

    def __init__(self) -> None:
        self._is_terminal = sys.stderr.isatty()
        self._logged = time.monotonic()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._draw("")

    def show(self, text: str) -> None:
        self._draw(text)
        if not self._is_terminal and time.monotonic() - self._logged > LOGGED_STATUS_INTERVAL_S:
            self._logged = time.monotonic()
            note(text)

    def note(self, message: str) -> None:
        """Print a diagnostic that stays."""
        self._draw("")
        note(message)

    def _draw(self, text: str) -> None:
        if self._is_terminal:
            # A line that wraps cannot be erased.
            fitting = escape(text)[: shutil.get_terminal_size().columns - 1]
            print(f"\r\x1b[K{fitting}", end="", file=sys.stderr, flush=True)


class Progress(StatusLine):
    """A record count that updates in place if standard error is a terminal."""

    def __init__(self, verb: str, *, enabled: bool = True) -> None:
        super().__init__()
        self._verb, self._records, self._bytes = verb, 0, 0
        self._is_terminal &= enabled
        self._started = self._drawn = time.monotonic()

    def advance(self, size_bytes: int, records: int = 1) -> None:
        self._records += records
        self._bytes += size_bytes
        self.refresh()

    def refresh(self) -> None:
        if self._is_terminal and (now := time.monotonic()) - self._drawn > PROGRESS_INTERVAL_S:
            self._drawn = now
            count = f"{self._records:,} {plural('record', self._records)}"
            rate = self._records / (now - self._started)
            self._draw(f"{count} {self._verb}, {format_size(self._bytes)}, {rate:,.0f}/s")


def table(headers: Sequence[str], rows: Sequence[Sequence[Any]], right: Sequence[str] = ()) -> str:
    """Format rows as a table, with `-` for missing values.

    Numbers are right-aligned, and so are the columns whose headers are in `right`.
    """
    cells = [[_format_cell(cell) for cell in row] for row in rows]
    widths = [len(header) for header in headers]
    for row in cells:
        widths = [max(width, _width(cell)) for width, cell in zip(widths, row, strict=True)]
    numeric = [
        headers[i] in right
        or (bool(rows) and all(isinstance(row[i], int | float) or row[i] is None for row in rows))
        for i in range(len(headers))
    ]

    def format_row(row: Sequence[str]) -> str:
        padded = (
            cell.rjust(width) if is_numeric else cell + " " * (width - _width(cell))
            for cell, width, is_numeric in zip(row, widths, numeric, strict=True)
        )
        return "  ".join(padded).rstrip()

    return "\n".join([format_row(headers), *(format_row(row) for row in cells)])


def dict_table(headers: Sequence[str], entries: Sequence[dict[str, Any]]) -> str:
    """Format a table from dicts whose values are in column order."""
    return table(headers, [list(entry.values()) for entry in entries])


def pairs(items: Sequence[tuple[str, Any]]) -> str:
    """Format `name: value` lines with aligned values."""
    items = [(escape(name), value) for name, value in items]
    width = max((len(name) for name, _ in items), default=0) + 1
    return "\n".join(f"{name + ':':<{width}} {_format_cell(value)}" for name, value in items)


def _format_cell(value: Any) -> str:
    if value is None:
        return "-"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        return ", ".join(escape(str(item)) for item in value) or "-"
    return escape(str(value))


def _width(text: str) -> int:
    """Return the number of terminal columns that `text` occupies."""
    if text.isascii():
        return len(text)
    spacing = (character for character in text if not unicodedata.combining(character))
    return sum(1 + (unicodedata.east_asian_width(character) in "WF") for character in spacing)
