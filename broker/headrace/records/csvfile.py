"""Reads a table as spreadsheets save it: with any common separator, and below title rows.

`csv.Sniffer` is not a substitute. It can split at decimal commas, and fails on a single column.
"""

from __future__ import annotations

import csv
import re
from itertools import chain, islice, takewhile
from typing import TYPE_CHECKING, NamedTuple

from headrace.readers.textfile import LINE_MAX_BYTES, InputError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

SEPARATORS = (",", ";", "\t", "|")
SAMPLE_LINES = 50
ARCHIVES = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0", b"\x1f\x8b")


class CellError(InputError):
    """Rows are numbered as in a spreadsheet, where a cell can have several lines."""

    def __init__(self, file: Path, row: int, column: str | None, reason: str) -> None:
        name = "standard input" if str(file) == "-" else file
        cell = f"row {row}" if column is None else f'row {row}, column "{column}"'
        super().__init__(f"{name}, {cell}", reason)


class _Layout(NamedTuple):
    """A sample, split at one separator. `header` is the index of the header among its rows."""

    separator: str
    rows: list[list[str]]
    header: int
    is_table: bool = False
    is_consistent: bool = False

    def rank(self) -> tuple[int, ...]:
        # A table with a bad row is still a table, so that the row is reported.
        width = len(self.rows[self.header]) if self.is_table else 1
        return self.is_table, self.is_consistent, -self.header, width


def _trimmed(cells: list[str]) -> list[str]:
    """Drop the empty cells with which a spreadsheet pads a row."""
    end = len(cells)
    while end and not cells[end - 1].strip():
        end -= 1
    return cells[:end]


def _filled(cells: list[str]) -> int:
    return sum(bool(cell.strip()) for cell in cells)


def _layout(sample: list[str], separator: str) -> _Layout:
    """Find the header: the first row with several cells, after rows that have at most one."""
    try:
        rows = list(csv.reader(sample, delimiter=separator))
    except csv.Error:
        rows = []
    filled = [index for index, row in enumerate(rows) if _filled(row)]
    header = next((index for index in filled if _filled(rows[index]) > 1), None)
    if header is None:
        return _Layout(separator, rows, min(filled, default=0))
    # The sample may end in the middle of a row.
    body = filter(_filled, rows[header : -1 if len(sample) == SAMPLE_LINES else None])
    return _Layout(separator, rows, header, True, len(set(map(len, body))) <= 1)


def _may_be_one_column(rows: list[list[str]], header: int) -> bool:
    """Return whether the supposed titles and header could be a column with unquoted separators."""
    # A spreadsheet pads its titles, and people set them apart.
    titles = list(takewhile(lambda row: len(row) == 1 and row[0][:1] != "#", rows[:header][::-1]))
    is_like_data = any(re.fullmatch(r" .*|[-+]?[0-9.]+", cell) for cell in rows[header])
    has_body = any(map(_filled, rows[header + 1 :]))
    return len(titles) > 1 or (bool(titles) and (is_like_data or not has_body))


class Table:
    """The rows of a file, each with its number and its cells by column name."""

    def __init__(self, file: Path, lines: Iterable[bytes], separator: str | None = None) -> None:
        """Read up to the header. Raise InputError."""
        csv.field_size_limit(LINE_MAX_BYTES)
        self._file = file
        texts = self._decoded(lines)
        sample = list(islice(texts, SAMPLE_LINES))
        if sample and (declared := re.fullmatch(r'(?i)"?sep=(.)"?\n', sample[0])):
            separator, sample = separator or declared[1], sample[1:] + list(islice(texts, 1))
        layout = self._choose_layout(sample, separator)
        self.separator = layout.separator
        # As in `id, name`.
        is_spaced = layout.is_table and all(
            cell.startswith(" ") for cell in _trimmed(layout.rows[layout.header])[1:]
        )
        self._rows = self._numbered(chain(sample, texts), is_spaced=is_spaced)
        above = list(islice(self._rows, layout.header))
        # The numbers of the title rows, which are skipped.
        self.titles = [number for number, cells in above if _filled(cells)]
        self.header_row, cells = next(self._rows, (1, []))
        self._names = [cell.strip() for cell in _trimmed(cells)]
        self.columns = [name for name in self._names if name]
        if not self.columns:
            raise InputError(file, "is empty; expected a header row with the column names")
        if len(set(self.columns)) < len(self.columns):
            repeated = next(name for name in self.columns if self.columns.count(name) > 1)
            raise CellError(file, self.header_row, repeated, "the header has this name twice")

    def _choose_layout(self, sample: list[str], separator: str | None) -> _Layout:
        if sample and re.match(r'\[?\s*\{\s*"', sample[0]):
            raise InputError(self._file, "is JSON; use --input json for a record file")
        layouts = [_layout(sample, each) for each in SEPARATORS]
        best = max(layouts, key=_Layout.rank)
        layout = _layout(sample, separator) if separator else best
        fitting = [o.separator for o in layouts if o.is_consistent and o.header == layout.header]
        if not layout.is_table and best.separator in fitting:
            reason = f"is separated by {best.separator!r}; correct or omit --delimiter"
        elif not separator and layout.is_table and _may_be_one_column(layout.rows, layout.header):
            other = ";" if layout.separator == "," else ","
            reason = (
                f"is either the header, or data of a single column; pass --delimiter "
                f"{layout.separator!r} for the former, or --delimiter {other!r} for the latter"
            )
        elif not separator and layout.separator == "," and len(fitting) > 1:
            # Only files with another separator have unquoted commas, as in `price, EUR` and `1,5`.
            reason = f"can be split at ',' or {fitting[1]!r}; choose with --delimiter"
        else:
            return layout
        raise CellError(self._file, layout.header + 1, None, reason)

    def _decoded(self, lines: Iterable[bytes]) -> Iterator[str]:
        for number, line in enumerate(lines, 1):
            if number == 1 and line.startswith(ARCHIVES):
                raise InputError(self._file, "is a workbook or an archive; save it as CSV")
            # DOS tools end a file with Ctrl-Z. An invalid byte is reported with its cell.
            yield ("" if line == b"\x1a" else line.decode(errors="surrogateescape")) + "\n"

    def _numbered(
        self, lines: Iterable[str], *, is_spaced: bool
    ) -> Iterator[tuple[int, list[str]]]:
        number = 0
        try:
            for number, cells in enumerate(
                csv.reader(
                    lines, delimiter=self.separator, strict=True, skipinitialspace=is_spaced
                ),
                1,
            ):
                yield number, cells
        except csv.Error as error:
            reason = f"invalid CSV ({error}); check the quotation marks, and the --delimiter"
            raise CellError(self._file, number + 1, None, reason) from None

    def __iter__(self) -> Iterator[tuple[int, dict[str, str]]]:
        """Skip empty rows. Raise InputError."""
        self._check_text(self.header_row, self._names)
        for number, cells in self._rows:
            if not _filled(cells):
                continue
            if not len(_trimmed(cells)) <= len(self._names) <= len(cells):
                reason = (
                    f"has {len(cells)} cells, but the header in row {self.header_row} has "
                    f"{len(self._names)}, separated by {self.separator!r}"
                )
                raise CellError(self._file, number, None, reason)
            if len(self.columns) > 1 and _trimmed(cells) == self._names:
                raise CellError(self._file, number, None, "repeats the header; delete this row")
            self._check_text(number, cells)
            row = dict(zip(self._names, cells, strict=False))
            if any(c.strip() for name, c in zip(self._names, cells, strict=False) if not name):
                raise CellError(self._file, number, None, "has a value in a column without a name")
            row.pop("", None)
            yield number, row

    def _check_text(self, number: int, cells: list[str]) -> None:
        for name, cell in zip(self._names, cells, strict=False):
            if not cell.isascii() and re.search("[\udc80-\udcff]", cell):
                reason = "is not UTF-8; name the encoding, for example with --encoding cp1252"
                raise CellError(self._file, number, name, reason)
