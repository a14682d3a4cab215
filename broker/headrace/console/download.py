"""Export of search results as NDJSON."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from headrace.console.scan import Scan, Search

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from headrace.cluster.records import MaskedKafka
    from headrace.cluster.transport import Positions
    from headrace.console.record_decoder import RecordDecoder

RECORDS_MAX = 1_000_000
BYTES_MAX = 1_000_000_000


async def lines(
    kafka: MaskedKafka, decoder: RecordDecoder, start: Positions, end: Positions, query: str
) -> AsyncIterator[str]:
    """Yield matching records in offset order. A final line reports any truncation."""
    search, records, sent_bytes = Search(kafka, decoder, query), 0, 0
    scan = Scan(positions={tp: offset for tp, offset in start.items() if offset < end[tp]})
    while scan.positions:
        rows = await search.step(scan, end)
        while rows:
            texts = await decoder.lines(rows)
            del rows[: len(texts)]
            records, chunk = records + len(texts), "".join(texts)
            sent_bytes += len(chunk)
            yield chunk
            if records >= RECORDS_MAX or sent_bytes >= BYTES_MAX:
                notice = {"cut": f"truncated after {records} records; narrow the filter"}
                yield json.dumps(notice) + "\n"
                return
