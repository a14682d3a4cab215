"""Live tail: streams new records as server-sent events."""

from __future__ import annotations

import json
import time
from typing import TYPE_CHECKING, Any

from headrace.cluster.errors import RequestError
from headrace.cluster.transport import TopicPartition
from headrace.console.scan import Row
from headrace.console.templating import TEMPLATES
from headrace.proxy.positions import METADATA_MAX_AGE_S, partitions_of, recover

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from headrace.cluster.kafka import Kafka
    from headrace.cluster.transport import Positions
    from headrace.console.decode import DisplayValue
    from headrace.console.record_decoder import RecordDecoder

WAIT_S = 5.0
# Records beyond this rate are only counted, since they would scroll by too fast to read.
ROWS_PER_S = 50
DURATION_MAX_S = 15 * 60


def _event(data: Any, name: str = "message") -> str:
    text = json.dumps(data, ensure_ascii=False).replace("\u2028", "\\u2028")
    return f"event: {name}\ndata: {text}\n\n"


def _record_event(row: Row, key: DisplayValue, value: DisplayValue, *, as_html: bool) -> str:
    if as_html:
        html = TEMPLATES.get_template("record_row.html").render(row=row, key=key, value=value)
        return f"data: {''.join(html.splitlines())}\n\n"
    return _event(
        {
            "partition": row.tp.partition,
            "offset": row.offset,
            "at": row.timestamp_ms,
            "key": None if key.is_null else key.line(),
            "value": None if value.is_null else value.line(),
            "size": key.size + value.size,
        }
    )


async def _refreshed(
    kafka: Kafka, initial: list[TopicPartition], positions: Positions
) -> Positions:
    """Add new partitions at their first record, and those that were offline at their end."""
    partitions = await partitions_of(kafka, [initial[0].topic])
    start, end = await kafka.available_bounds(tp for tp in partitions if tp not in positions)
    return positions | start | {tp: end[tp] for tp in initial if tp in end}


async def tail(
    kafka: Kafka, decoder: RecordDecoder, partitions: list[TopicPartition], *, as_html: bool
) -> AsyncIterator[str]:
    """Return the events of all records that are produced after this call returns."""
    _, positions = await kafka.available_bounds(partitions)
    return _events(kafka, decoder, partitions, positions, as_html=as_html)


async def _events(
    kafka: Kafka,
    decoder: RecordDecoder,
    partitions: list[TopicPartition],
    positions: Positions,
    *,
    as_html: bool,
) -> AsyncIterator[str]:
    """Yield an event per new record, as a table row for htmx or as JSON, for 15 minutes."""
    deadline = time.monotonic() + DURATION_MAX_S
    refreshed_at = time.monotonic()
    second, shown, skipped = 0, 0, 0
    yield "retry: 3600000\n\n"
    if not positions:
        yield _event("all partitions are offline", "ended")
        return
    while time.monotonic() < deadline:
        try:
            if time.monotonic() - refreshed_at >= METADATA_MAX_AGE_S:
                positions = await _refreshed(kafka, partitions, positions)
                refreshed_at = time.monotonic()
            responses = await kafka.fetch(positions, wait_s=WAIT_S, read_committed=True)
            reset = await recover(kafka, responses)
        except RequestError as error:
            yield _event(error.message, "ended")
            return
        yield ": \n\n"
        for response in responses:
            tp = TopicPartition(response["topic"], response["partition"])
            for record in response["records"]:
                if (now := int(time.monotonic())) != second:
                    second, shown = now, 0
                shown += 1
                if shown > ROWS_PER_S:
                    skipped += 1
                    continue
                ((key, value),) = await decoder.previews([record])
                yield _record_event(Row(tp, record), key, value, as_html=as_html)
            positions[tp] = reset.get(tp, response["next_offset"])
        if skipped:
            yield _event(skipped, "passed")
    yield _event("the 15-minute limit was reached", "ended")
