"""Record decoding, in worker processes unless the records are small and schemaless."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar

from headrace.cluster.errors import RequestError
from headrace.codec.batch import INLINE_BYTES, SKIPPED, Call, Converter, Failure
from headrace.codec.serde import Serialized
from headrace.console import decode
from headrace.proxy.formats import NO_SCHEMA, PARTS, Column, SchemaLookup, record_size, worker_error
from headrace.workers import BusyError

if TYPE_CHECKING:
    from collections.abc import Callable

    from headrace.console.decode import DisplayValue
    from headrace.console.scan import Record, Row
    from headrace.proxy.formats import Schemas

T = TypeVar("T")

# Indenting takes time in proportion to size times depth.
INDENTED_INLINE_BYTES = 1024
# Searches and downloads decode this much at a time.
SLICE_ROWS = 1_000
OUTPUT_CHARS_MAX = 4 << 20
# What the engine puts in place of a masked key or value, in base64.
MASKED = "4oCi4oCi4oCi"


class RecordDecoder:
    """Decodes the records of one topic for one request."""

    def __init__(self, schemas: Schemas, topic: str) -> None:
        self._schemas = schemas
        self._topic = topic

    async def previews(self, records: list[Record]) -> list[tuple[DisplayValue, DisplayValue]]:
        """Return the start of each record's key and value."""
        parts = [part for pair in await self._parts(records) for part in pair]
        values = await self._display(parts, full=False)
        return list(zip(values[::2], values[1::2], strict=True))

    async def details(self, record: Record) -> list[DisplayValue]:
        """Return a record's key, value and header values."""
        (parts,) = await self._parts([record])
        return await self._display(parts + [decode.Part(data) for _, data in record[4]], full=True)

    async def editable(self, record: Record) -> list[tuple[str, int | None] | Failure]:
        """Return the text and schema ID from which a form can reproduce the key and the value."""
        (parts,) = await self._parts([record])
        calls = [Call((part,), len(part.data or ""), part.schema_chars) for part in parts]
        return await self._map(decode.editable, calls)

    async def lines(self, rows: list[Row]) -> list[str]:
        """Return NDJSON lines for a non-empty prefix of `rows`."""
        results = await self._map_rows(decode.download_line, rows)
        return [
            decode.download_line(row.tp.partition, row.record, *map(decode.Part, row.record[2:4]))
            if isinstance(result, Failure)
            else result
            for row, result in zip(rows, results, strict=False)
        ]

    async def searchable(self, rows: list[Row], condition: str) -> list[str | Failure]:
        """Return the engine's filter input for a non-empty prefix of `rows`."""
        return await self._map_rows(decode.filter_input, rows, condition)

    async def _map_rows(
        self, function: Callable[..., str], rows: list[Row], *arguments: Any
    ) -> list[str | Failure]:
        rows = rows[:SLICE_ROWS]
        parts = await self._parts([row.record for row in rows])
        calls = [
            Call(
                (row.tp.partition, row.record, key, value, *arguments),
                record_size(row.record),
                key.schema_chars + value.schema_chars,
            )
            for row, (key, value) in zip(rows, parts, strict=True)
        ]
        return [result for result in await self._map(function, calls) if result is not SKIPPED]

    async def _parts(self, records: list[Record]) -> list[list[decode.Part]]:
        lookup, outage = SchemaLookup(self._schemas), ""

        async def part(record: Record, column: Column) -> decode.Part:
            nonlocal outage
            data = record[column]
            if outage or data == MASKED:
                return decode.Part(data, note=outage)
            try:
                result = await lookup.attach(self._topic, record, column)
            except RequestError as error:
                # Without a registry, records are still shown as bytes.
                outage = error.message
                return decode.Part(data, note=outage)
            if isinstance(result, Serialized):
                return decode.Part(data, result)
            return decode.Part(data, note=result.message if result and result != NO_SCHEMA else "")

        return [[await part(record, column) for column in PARTS] for record in records]

    async def _display(self, parts: list[decode.Part], *, full: bool) -> list[DisplayValue]:
        calls = [Call((part, full), len(part.data or ""), part.schema_chars) for part in parts]
        inline_bytes = INDENTED_INLINE_BYTES if full else INLINE_BYTES
        try:
            results = await self._map(decode.display, calls, inline_bytes)
        except RequestError as error:
            results = [Failure(error.message)] * len(calls)
        return [
            decode.display(decode.Part(part.data, note=result.message), full=False)
            if isinstance(result, Failure)
            else result
            for part, result in zip(parts, results, strict=True)
        ]

    async def _map(
        self, function: Callable[..., T], calls: list[Call], inline_bytes: int = INLINE_BYTES
    ) -> list[T | Failure]:
        converter = Converter(self._topic, inline_bytes, OUTPUT_CHARS_MAX)
        try:
            return await converter.map(function, calls)
        except BusyError as error:
            raise worker_error(error) from error
