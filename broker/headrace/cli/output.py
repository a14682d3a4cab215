"""Command output as JSON or aligned text."""

import json
import sys
from collections.abc import Sequence
from typing import Any

from headrace.cli.options import Format


def emit(fmt: Format, data: Any, text: str) -> None:
    """Print `data` as one line of JSON, or `text`, depending on the format."""
    print(json.dumps(data, ensure_ascii=False) if fmt is Format.JSON else text)


def emit_changes(fmt: Format, changes: list[str]) -> None:
    emit(fmt, {"changes": changes}, "\n".join(changes) or "nothing to change")


def note(message: str) -> None:
    """Print a diagnostic to standard error, so that it never mixes with data."""
    print(message, file=sys.stderr)


def table(headers: Sequence[str], rows: Sequence[Sequence[Any]]) -> str:
    """Format rows as a table. Numbers are right-aligned and missing values are shown as `-`."""
    cells = [[_format_cell(cell) for cell in row] for row in rows]
    widths = [len(header) for header in headers]
    for row in cells:
        widths = [max(width, len(cell)) for width, cell in zip(widths, row, strict=True)]
    numeric = [
        bool(rows) and all(isinstance(row[i], int | float) or row[i] is None for row in rows)
        for i in range(len(headers))
    ]

    def format_row(row: Sequence[str]) -> str:
        padded = (
            cell.rjust(width) if is_numeric else cell.ljust(width)
            for cell, width, is_numeric in zip(row, widths, numeric, strict=True)
        )
        return "  ".join(padded).rstrip()

    return "\n".join([format_row(headers), *(format_row(row) for row in cells)])


def dict_table(headers: Sequence[str], entries: Sequence[dict[str, Any]]) -> str:
    """Format a table from dicts whose values are in column order."""
    return table(headers, [list(entry.values()) for entry in entries])


def pairs(items: Sequence[tuple[str, Any]]) -> str:
    """Format `name: value` lines with aligned values."""
    width = max((len(name) for name, _ in items), default=0) + 1
    return "\n".join(f"{name + ':':<{width}} {_format_cell(value)}" for name, value in items)


def _format_cell(value: Any) -> str:
    if value is None:
        return "-"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        return ", ".join(str(item) for item in value) or "-"
    return str(value)
