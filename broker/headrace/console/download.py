"""All records that fit a question, as a file: one JSON object a line."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from headrace.console.scan import Scan, Search

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from headrace.console.kafka import Masked
    from headrace.console.reader import Reader
    from headrace.console.scan import Positions

RECORDS_MAX = 1_000_000
BYTES_MAX = 1_000_000_000


async def lines(
    kafka: Masked, reader: Reader, start: Positions, end: Positions, like: str
) -> AsyncIterator[str]:
    """Oldest first, partition by partition as they come; the last line says if there are more."""
    search, records, sent = Search(kafka, reader, like), 0, 0
    scan = Scan(onward={place: at for place, at in start.items() if at < end[place]})
    while scan.onward:
        rows = await search.step(scan, end)
        while rows:
            texts = await reader.lines(rows)
            del rows[: len(texts)]
            records, chunk = records + len(texts), "".join(texts)
            sent += len(chunk)
            yield chunk
            if records >= RECORDS_MAX or sent >= BYTES_MAX:
                yield json.dumps({"cut": f"after {records} records: ask for less"}) + "\n"
                return
