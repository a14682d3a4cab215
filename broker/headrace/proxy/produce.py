"""Records in REST v2's form: the hot path of this port, so it goes without models."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

from fastapi.responses import Response

from headrace.codec.batch import Call, Converter, Failure
from headrace.codec.serde import encode_base64
from headrace.errors import EngineError
from headrace.proxy.envelope import COLUMNS, parse_v2, unpack
from headrace.proxy.errors import (
    FAILED,
    FAILED_FOR_NOW,
    NO_KEY_SCHEMA,
    NO_PARTITION,
    NO_TOPIC,
    NO_VALUE_SCHEMA,
    UNAUTHORIZED,
    UNFIT,
    KafkaError,
    ProxyError,
)
from headrace.proxy.frame import SENT
from headrace.proxy.routes import proxy_of, user_of
from headrace.workers import WorkerError

if TYPE_CHECKING:
    from fastapi import Request

    from headrace.cluster.kafka import User
    from headrace.codec.serde import Schema
    from headrace.proxy.envelope import Row
    from headrace.proxy.service import Proxy

# Refusals of the whole request.
WHOLE = frozenset({UNAUTHORIZED, NO_TOPIC, NO_PARTITION})
ANY_VALUE: dict[str, Any] = {}
DESCRIBED = {
    "requestBody": {
        "required": True,
        "content": {
            "application/vnd.kafka.json.v2+json": {
                "schema": {
                    "type": "object",
                    "required": ["records"],
                    "properties": {
                        "records": {
                            "type": "array",
                            "items": {
                                "type": "object",
                                "additionalProperties": False,
                                "properties": {
                                    "key": ANY_VALUE,
                                    "value": ANY_VALUE,
                                    "partition": {"type": ["integer", "null"]},
                                    "timestamp": {"type": ["integer", "null"]},
                                    "headers": {"type": ["array", "null"]},
                                },
                            },
                        },
                        "key_schema": {"type": ["string", "null"]},
                        "key_schema_id": {"type": ["integer", "null"]},
                        "value_schema": {"type": ["string", "null"]},
                        "value_schema_id": {"type": ["integer", "null"]},
                    },
                },
                "example": {"records": [{"key": "ann", "value": {"clicks": 3}}]},
            }
        },
    }
}


async def from_request(request: Request, topic: str, partition: int | None = None) -> Response:
    """Writes what the body holds. Raises ProxyError if nothing of it can be written."""
    user = await user_of(request)
    form = request.scope[SENT] or "binary"
    text = await write(proxy_of(request), user, (topic, partition), form, await request.body())
    return Response(text, media_type="application/json")


async def write(
    proxy: Proxy, user: User, to: tuple[str, int | None], form: str, text: bytes
) -> bytes:
    """Writes a body's records to a topic, or to one partition of it; returns the answer's body.

    Raises ProxyError if nothing can be written.
    """
    topic, partition = to
    converter = Converter(topic)
    request = await converter.run(parse_v2, text, form, partition)
    schemas = {}
    for part, selector in request.selectors.items():
        if selector.is_latest:
            code = NO_KEY_SCHEMA if part == "key" else NO_VALUE_SCHEMA
            raise ProxyError(code, f"{part}_schema or {part}_schema_id is required")
        schemas[part] = await proxy.schemas(user).select(topic, part, selector)
    outcome = _Outcome()
    interruption = None
    for index, chunk in enumerate(request.chunks):
        if index:
            await asyncio.sleep(0)
        rows = unpack(chunk)
        if interruption is None:
            try:
                valid = await _valid_rows(converter, rows, schemas)
                outcome.add(rows, await proxy.together.produce(user, topic, valid) if valid else [])
                continue
            except (ProxyError, EngineError, WorkerError) as error:
                if outcome.failed == outcome.records:
                    raise
                # Earlier records are stored, so the client needs their offsets.
                interruption = _failed(FAILED_FOR_NOW, str(error))
        outcome.add_entries([interruption] * len(rows))
    outcome.check(topic)
    proxy.counts["records"] += outcome.records
    proxy.counts["failed_records"] += outcome.failed
    key_id, value_id = (schemas[part].id if part in schemas else "null" for part in COLUMNS)
    ids = f'"key_schema_id": {key_id}, "value_schema_id": {value_id}'
    return f'{{"offsets": [{", ".join(outcome.texts)}], {ids}}}'.encode()


async def serialize(
    converter: Converter, rows: dict[int, tuple[Row, dict[str, Schema]]]
) -> dict[int, str]:
    """Serialize keys and values in place by their schemas. Return the errors by row index."""
    targets, calls = [], []
    for index, (row, schemas) in rows.items():
        for part, schema in schemas.items():
            if (text := row[COLUMNS[part]]) is not None:
                targets.append((index, row, part))
                calls.append(Call((schema, text), len(text), schema.source.size_chars))
    errors: dict[int, str] = {}
    results = await converter.map(encode_base64, calls)
    for (index, row, part), result in zip(targets, results, strict=True):
        if isinstance(result, Failure):
            errors.setdefault(index, f"{part}: {result.message}")
        else:
            row[COLUMNS[part]] = result
    return errors


async def _valid_rows(
    converter: Converter, rows: list[Row | str], schemas: dict[str, Schema]
) -> list[Row]:
    """Return the rows that can be produced, and replace the others with their errors."""
    if schemas:
        pending = {index: (row, schemas) for index, row in enumerate(rows) if isinstance(row, list)}
        for index, message in (await serialize(converter, pending)).items():
            rows[index] = message
    return [row for row in rows if isinstance(row, list)]


class _Outcome:
    """The `offsets` of a response, printed chunk by chunk."""

    def __init__(self) -> None:
        self.texts: list[str] = []
        self.records = 0
        self.failed = 0
        self._first: dict[str, Any] = {}
        self._is_uniform = True
        self._has_valid_rows = False

    def add(self, rows: list[Row | str], results: list[dict[str, Any]]) -> None:
        """Add a chunk, given the engine's results for its valid rows."""
        self._has_valid_rows |= bool(results)
        produced = map(_shown, results)
        self.add_entries(
            [_failed(FAILED, row) if isinstance(row, str) else next(produced) for row in rows]
        )

    def add_entries(self, entries: list[dict[str, Any]]) -> None:
        self._first = self._first or entries[0]
        self._is_uniform &= entries.count(self._first) == len(entries)
        self.records += len(entries)
        self.failed += sum(entry["error_code"] is not None for entry in entries)
        self.texts.append(json.dumps(entries)[1:-1])

    def check(self, topic: str) -> None:
        """Raise ProxyError if the request failed as a whole."""
        if not self._has_valid_rows:
            raise ProxyError(UNFIT, f"records[0]: {self._first['error']}")
        if self._first["error_code"] in WHOLE and self._is_uniform:
            raise ProxyError(self._first["error_code"], f"{topic}: {self._first['error']}")


def _shown(written: dict[str, Any]) -> dict[str, Any]:
    if "offset" in written:
        return {
            "partition": written["partition"],
            "offset": written["offset"],
            "error_code": None,
            "error": None,
        }
    error = KafkaError(written["error"], written["message"])
    if error.name == "INVALID_PARTITIONS":
        return _failed(NO_PARTITION, error.message)
    if error.code in WHOLE:
        return _failed(error.code, error.message)
    return _failed(FAILED_FOR_NOW if written["again"] else FAILED, error.message)


def _failed(code: int, why: str) -> dict[str, Any]:
    return {"partition": None, "offset": None, "error_code": code, "error": why}
