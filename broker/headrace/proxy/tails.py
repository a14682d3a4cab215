"""What event streams read next. Those that stand at the same place read it once."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import Kafka, TopicPartition
from headrace.codec.batch import Failure
from headrace.codec.exactjson import dumps
from headrace.proxy.errors import ProxyError
from headrace.proxy.eventids import ids_for, to_id
from headrace.proxy.positions import recover
from headrace.proxy.singleflight import SingleFlight

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from headrace.bridge.client import EngineApi
    from headrace.cluster.kafka import User
    from headrace.proxy.formats import Decoder
    from headrace.proxy.positions import Positions

# A deleted topic is noticed after this at the latest.
FETCH_S = 5.0
FETCH_BYTES = 1 << 20
# Ids and field names of one fetch's events, which can far outweigh the records.
OVERHEAD_BYTES = 2 << 20
FIELD_BYTES = 128


def event(data: Any, event_id: str, name: str = "") -> bytes:
    """An event as browsers read it."""
    return _frame(dumps(data), event_id, name)


def _frame(text: str, event_id: str, name: str = "") -> bytes:
    lines = [f"event: {name}"] if name else []
    return "\n".join([*lines, f"id: {event_id}", f"data: {text}", "", ""]).encode()


class Tails:
    """Events behind each place that streams have come to."""

    def __init__(self, engine: EngineApi, decoder: Callable[[User, str], Decoder]) -> None:
        """`decoder` makes what reads a format for a user."""
        self._engine = engine
        self._decoder = decoder
        self._reads: SingleFlight[tuple[bytes, Positions]] = SingleFlight()
        # Whether every node can resume from a compact id.
        self.compact_ids = False

    async def read(self, user: User, form: str, positions: Positions) -> tuple[bytes, Positions]:
        """The next events, or none after a while, and where to read on. Raises ProxyError."""
        key = (user, form, tuple(positions.items()))
        return await self._reads.run(key, lambda: self._read(user, form, positions))

    async def _read(self, user: User, form: str, before: Positions) -> tuple[bytes, Positions]:
        kafka, decode = Kafka(self._engine, user), self._decoder(user, form)
        compact = self.compact_ids = self.compact_ids or await kafka.is_upgraded()
        max_records = OVERHEAD_BYTES // (len(to_id(before, compact=compact)) + FIELD_BYTES)
        responses = await kafka.fetch(
            before, wait_s=FETCH_S, max_bytes=FETCH_BYTES, max_records=max_records
        )
        positions = before | await recover(kafka, responses)
        events: list[bytes] = []
        for response in await decode(responses):
            if response["error"]:
                continue
            partition = TopicPartition(response["topic"], response["partition"])
            id_at = ids_for(positions, partition, compact=compact)
            events += _events(response, id_at)
            positions[partition] = response["next"]
            # Encoding the ids of a thousand partitions must not block other requests.
            await asyncio.sleep(0)
        return b"".join(events), positions


def _events(response: dict[str, Any], id_at: Callable[[int], str]) -> Iterator[bytes]:
    """Yield the events of one partition. Raises ProxyError if its next batch is corrupt."""
    place = TopicPartition(response["topic"], response["partition"])
    if response["damage"] and not response["records"]:
        raise ProxyError(500, f"{place.topic}-{place.partition}: {response['damage']}")
    for offset, text in response["records"]:
        event_id = id_at(offset + 1)
        if isinstance(text, Failure):
            known = {"topic": place.topic, "partition": place.partition, "offset": offset}
            yield event({**known, "message": text.message}, event_id, "unreadable")
        else:
            yield _frame(text, event_id)
