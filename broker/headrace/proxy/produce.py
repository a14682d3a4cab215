"""REST v2 produce. This is the proxy's hot path, so it avoids pydantic models."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

from fastapi.responses import Response

from headrace.cluster.errors import (
    FAILED,
    FAILED_RETRIABLE,
    NO_TOPIC,
    UNAUTHORIZED,
    KafkaError,
    RequestError,
)
from headrace.codec.batch import Call, Converter, Failure
from headrace.codec.serde import encode_base64
from headrace.errors import EngineError
from headrace.proxy.envelope import COLUMNS, parse_v2, unpack
from headrace.proxy.errors import NO_KEY_SCHEMA, NO_PARTITION, NO_VALUE_SCHEMA, SERIALIZATION_FAILED
from headrace.proxy.protocol import CONTENT_FORMAT
from headrace.proxy.routes import credentials_of, proxy_of
from headrace.workers import WorkerError

if TYPE_CHECKING:
    from fastapi import Request

    from headrace.bridge.generated.models import ProduceResult
    from headrace.cluster.kafka import User
    from headrace.codec.serde import Schema
    from headrace.proxy.envelope import Row
    from headrace.proxy.service import Proxy

# Errors that fail the whole request if all of its records have them.
REQUEST_ERRORS = frozenset({UNAUTHORIZED, NO_TOPIC, NO_PARTITION})
ANY_VALUE: dict[str, Any] = {}
OPENAPI_BODY = {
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
    """Produce a request's records. Raises RequestError if the request fails as a whole."""
    user = (await credentials_of(request)).user
    format_ = request.scope[CONTENT_FORMAT] or "binary"
    text = await write(proxy_of(request), user, (topic, partition), format_, await request.body())
    return Response(text, media_type="application/json")


async def write(
    proxy: Proxy, user: User, destination: tuple[str, int | None], format_: str, text: bytes
) -> bytes:
    """Produce records to a topic and optional partition, and return the response body.

    Raises RequestError if the request fails as a whole.
    """
    topic, partition = destination
    converter = Converter(topic)
    request = await converter.run(parse_v2, text, format_, partition)
    schemas = {}
    for part, selector in request.selectors.items():
        if selector.is_latest:
            code = NO_KEY_SCHEMA if part == "key" else NO_VALUE_SCHEMA
            raise RequestError(code, f"{part}_schema or {part}_schema_id is required")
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
                outcome.add(rows, await proxy.batcher.produce(user, topic, valid) if valid else [])
                continue
            except (RequestError, EngineError, WorkerError) as error:
                if outcome.failed == outcome.records:
                    raise
                # Earlier records are stored, so the client needs their offsets.
                interruption = _error_entry(FAILED_RETRIABLE, str(error))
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
    """The `offsets` of a response, serialized chunk by chunk."""

    def __init__(self) -> None:
        self.texts: list[str] = []
        self.records = 0
        self.failed = 0
        self._first: dict[str, Any] = {}
        self._is_uniform = True
        self._has_valid_rows = False

    def add(self, rows: list[Row | str], results: list[ProduceResult]) -> None:
        """Add a chunk, given the engine's results for its valid rows."""
        self._has_valid_rows |= bool(results)
        produced = map(_offset_entry, results)
        self.add_entries(
            [_error_entry(FAILED, row) if isinstance(row, str) else next(produced) for row in rows]
        )

    def add_entries(self, entries: list[dict[str, Any]]) -> None:
        self._first = self._first or entries[0]
        self._is_uniform &= entries.count(self._first) == len(entries)
        self.records += len(entries)
        self.failed += sum(entry["error_code"] is not None for entry in entries)
        self.texts.append(json.dumps(entries)[1:-1])

    def check(self, topic: str) -> None:
        """Raise RequestError if the request failed as a whole."""
        if not self._has_valid_rows:
            raise RequestError(SERIALIZATION_FAILED, f"records[0]: {self._first['error']}")
        if self._first["error_code"] in REQUEST_ERRORS and self._is_uniform:
            raise RequestError(self._first["error_code"], f"{topic}: {self._first['error']}")


def _offset_entry(result: ProduceResult) -> dict[str, Any]:
    if "offset" in result:
        return {
            "partition": result["partition"],
            "offset": result["offset"],
            "error_code": None,
            "error": None,
        }
    error = KafkaError(result["error"], result["message"])
    if error.name == "INVALID_PARTITIONS":
        return _error_entry(NO_PARTITION, error.message)
    if error.code in REQUEST_ERRORS:
        return _error_entry(error.code, error.message)
    return _error_entry(FAILED_RETRIABLE if result["retriable"] else FAILED, error.message)


def _error_entry(code: int, message: str) -> dict[str, Any]:
    return {"partition": None, "offset": None, "error_code": code, "error": message}
