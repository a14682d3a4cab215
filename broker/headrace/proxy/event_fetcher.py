"""Fetches and encodes events. Streams at the same positions share one fetch."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from headrace.cluster.errors import RequestError
from headrace.cluster.kafka import Kafka
from headrace.cluster.transport import TopicPartition
from headrace.codec.batch import Failure
from headrace.codec.exactjson import dumps
from headrace.proxy.event_ids import ids_for, to_id
from headrace.proxy.positions import recover
from headrace.proxy.singleflight import SingleFlight

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from headrace.bridge.client import EngineApi
    from headrace.cluster.kafka import User
    from headrace.cluster.transport import Positions
    from headrace.proxy.formats import Decoder

# Also bounds how long a topic's deletion goes unnoticed.
FETCH_S = 5.0
FETCH_BYTES = 1 << 20
# IDs and field names of one fetch's events, which can far outweigh the records.
OVERHEAD_BYTES = 2 << 20
FIELD_BYTES = 128


def event(data: Any, event_id: str, name: str = "") -> bytes:
    """Encode a server-sent event."""
    return _frame(dumps(data), event_id, name)


def _frame(text: str, event_id: str, name: str = "") -> bytes:
    lines = [f"event: {name}"] if name else []
    return "\n".join([*lines, f"id: {event_id}", f"data: {text}", "", ""]).encode()


class EventFetcher:
    def __init__(self, engine: EngineApi, decoder: Callable[[User, str], Decoder]) -> None:
        """`decoder` creates the decoder for a user and an embedded format."""
        self._engine = engine
        self._decoder = decoder
        self._reads: SingleFlight[tuple[bytes, Positions]] = SingleFlight()

    async def read(self, user: User, format_: str, positions: Positions) -> tuple[bytes, Positions]:
        """Return the next events (none on timeout) and the new positions. Raises RequestError."""
        key = (user, format_, tuple(positions.items()))
        return await self._reads.run(key, lambda: self._read(user, format_, positions))

    async def _read(self, user: User, format_: str, before: Positions) -> tuple[bytes, Positions]:
        kafka, decode = Kafka(self._engine, user), self._decoder(user, format_)
        max_records = OVERHEAD_BYTES // (len(to_id(before)) + FIELD_BYTES)
        responses = await kafka.fetch(
            before, wait_s=FETCH_S, max_bytes=FETCH_BYTES, max_records=max_records
        )
        positions = before | await recover(kafka, responses)
        events: list[bytes] = []
        for response in await decode(responses):
            if response["error"]:
                continue
            partition = TopicPartition(response["topic"], response["partition"])
            id_at = ids_for(positions, partition)
            events += _events(response, id_at)
            positions[partition] = response["next_offset"]
            # Encoding the IDs of a thousand partitions must not block other requests.
            await asyncio.sleep(0)
        return b"".join(events), positions


def _events(response: dict[str, Any], id_at: Callable[[int], str]) -> Iterator[bytes]:
    """Yield the events of one partition. Raises RequestError if its next batch is corrupt."""
    tp = TopicPartition(response["topic"], response["partition"])
    if response["decode_error"] and not response["records"]:
        raise RequestError(500, f"{tp.topic}-{tp.partition}: {response['decode_error']}")
    for offset, text in response["records"]:
        event_id = id_at(offset + 1)
        if isinstance(text, Failure):
            location = {"topic": tp.topic, "partition": tp.partition, "offset": offset}
            yield event({**location, "message": text.message}, event_id, "unreadable")
        else:
            yield _frame(text, event_id)
