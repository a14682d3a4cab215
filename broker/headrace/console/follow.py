"""Records as they come, for a page that is open: server-sent events, one a record."""

from __future__ import annotations

import json
import time
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import LATEST, TopicPartition
from headrace.proxy.errors import ProxyError
from headrace.proxy.positions import METADATA_MAX_AGE_S, recover, with_new_partitions

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from headrace.cluster.kafka import Kafka
    from headrace.console.reader import Reader

WAIT_S = 5.0
# More than that in a second nobody reads: they are counted.
ROWS_A_SECOND = 50
LONGEST_S = 15 * 60


def _event(data: Any, name: str = "message") -> str:
    text = json.dumps(data, ensure_ascii=False).replace("\u2028", "\\u2028")
    return f"event: {name}\ndata: {text}\n\n"


async def follow(kafka: Kafka, reader: Reader, places: list[TopicPartition]) -> AsyncIterator[str]:
    """From now on, for a quarter of an hour."""
    at = await kafka.offsets(dict.fromkeys(places, LATEST))
    until = time.monotonic() + LONGEST_S
    refreshed_at = time.monotonic()
    second, shown, passed = 0, 0, 0
    yield "retry: 3600000\n\n"
    while time.monotonic() < until:
        try:
            if time.monotonic() - refreshed_at >= METADATA_MAX_AGE_S:
                at, refreshed_at = await with_new_partitions(kafka, at), time.monotonic()
            answers = await kafka.fetch(at, wait_s=WAIT_S, read_committed=True)
            reset = await recover(kafka, answers)
        except ProxyError as error:
            yield _event(error.message, "ended")
            return
        yield ": \n\n"
        for one in answers:
            place = TopicPartition(one["topic"], one["partition"])
            for record in one["records"]:
                if (now := int(time.monotonic())) != second:
                    second, shown = now, 0
                shown += 1
                if shown > ROWS_A_SECOND:
                    passed += 1
                    continue
                ((key, value),) = await reader.previews([record])
                yield _event(
                    {
                        "partition": place.partition,
                        "offset": record[0],
                        "at": record[1],
                        "key": None if key.is_null else key.line(),
                        "value": None if value.is_null else value.line(),
                        "size": key.size + value.size,
                    }
                )
            at[place] = reset.get(place, one["next"])
        if passed:
            yield _event(passed, "passed")
    yield _event("a quarter of an hour is over", "ended")
