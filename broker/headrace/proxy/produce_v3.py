"""REST v3 produce, where each key and value specifies its own format."""

from __future__ import annotations

import time
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from headrace.cluster.errors import FAILED_RETRIABLE, KafkaError, RequestError
from headrace.codec.batch import Call, Converter, Failure
from headrace.proxy.envelope import (
    COLUMNS,
    EPOCH,
    MALFORMED,
    PLAIN,
    SCHEMA_TYPES,
    Rejection,
    V3Record,
    parse_v3,
)
from headrace.proxy.errors import SERIALIZATION_FAILED, TOO_LARGE
from headrace.proxy.formats import worker_error
from headrace.proxy.produce import serialize
from headrace.workers import WorkerError

if TYPE_CHECKING:
    from headrace.bridge.generated.models import ProduceResult
    from headrace.cluster.kafka import Kafka
    from headrace.codec.serde import Schema
    from headrace.proxy.envelope import Selector
    from headrace.proxy.formats import Schemas

Report = dict[str, Any]

SUCCESS = 200
FORMATS = {schema_type: name for name, schema_type in SCHEMA_TYPES.items()}
# How long a stream uses a subject's latest schema before it checks for a newer one.
LATEST_SCHEMA_TTL_S = 1.0
CACHED_SCHEMAS_MAX = 64


class V3Producer:
    """Writes records to one topic for one caller."""

    def __init__(self, kafka: Kafka, schemas: Schemas, cluster: str, topic: str) -> None:
        self._kafka = kafka
        self._schemas = schemas
        self._cluster = cluster
        self._topic = topic
        self._selected: dict[tuple[str, Selector], tuple[Schema, float]] = {}

    async def reports(self, texts: list[bytes]) -> list[Report]:
        """Produce JSON records in order and return a delivery report for each.

        Malformed JSON gets the last report: the records after it are not produced.
        """
        converter = Converter(self._topic)
        reports: dict[int, Report] = {}
        count = len(texts)
        try:
            parsed = await converter.map(parse_v3, [Call((text,), len(text)) for text in texts])
            records = {}
            for index, record in enumerate(parsed):
                if isinstance(record, V3Record):
                    records[index] = record
                elif isinstance(record, Failure):
                    reports[index] = _failure(RequestError(TOO_LARGE, record.message))
                else:
                    reports[index] = record._asdict()
                    if record.error_code == MALFORMED:
                        count = index + 1
                        break
            await self._produce(converter, records, reports)
        except (RequestError, WorkerError) as error:
            failure = _failure(error if isinstance(error, RequestError) else worker_error(error))
            return [reports.get(index, failure) for index in range(count)]
        return [reports[index] for index in range(count)]

    async def _produce(
        self, converter: Converter, records: dict[int, V3Record], reports: dict[int, Report]
    ) -> None:
        """Serialize and produce the records, and add their reports."""
        schemas: dict[int, dict[str, Schema]] = {}
        rejected: dict[Any, Report] = {}
        for index, record in records.items():
            selectors = tuple(record.selectors.items())
            if selectors not in rejected:
                try:
                    schemas[index] = {
                        part: await self._schema(part, selector)
                        for part, selector in selectors
                        if selector.format not in PLAIN
                    }
                    continue
                except RequestError as error:
                    rejected[selectors] = _failure(error)
            reports[index] = rejected[selectors]
        pending = {index: (records[index].row, schemas[index]) for index in schemas}
        for index, message in (await serialize(converter, pending)).items():
            reports[index] = _failure(RequestError(SERIALIZATION_FAILED, message))
            del pending[index]
        if pending:
            results = await self._kafka.produce(self._topic, [row for row, _ in pending.values()])
            for index, result in zip(pending, results, strict=True):
                reports[index] = self._report(result, records[index], schemas[index])

    async def _schema(self, part: str, selector: Selector) -> Schema:
        schema, selected_at = self._selected.get((part, selector), (None, 0.0))
        if schema is None or (
            selector.is_latest and time.monotonic() - selected_at > LATEST_SCHEMA_TTL_S
        ):
            schema = await self._schemas.select(self._topic, part, selector)
            if len(self._selected) >= CACHED_SCHEMAS_MAX:
                self._selected.clear()
            self._selected[part, selector] = (schema, time.monotonic())
        return schema

    def _report(
        self, result: ProduceResult, record: V3Record, schemas: dict[str, Schema]
    ) -> Report:
        if "offset" not in result:
            error = KafkaError(result["error"], result["message"], self._topic)
            if result["retriable"]:
                error.code = FAILED_RETRIABLE
            return _failure(error)
        timestamp = EPOCH + timedelta(milliseconds=result["timestamp"])
        report: Report = {
            "error_code": SUCCESS,
            "cluster_id": self._cluster,
            "topic_name": self._topic,
            "partition_id": result["partition"],
            "offset": result["offset"],
            "timestamp": timestamp.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
        }
        for part, selector in record.selectors.items():
            report[part] = {"type": selector.format.upper()}
            if schema := schemas.get(part):
                report[part] = {"type": FORMATS[schema.source.type].upper(), "schema_id": schema.id}
            base64 = record.row[COLUMNS[part]] or ""
            report[part]["size"] = len(base64.rstrip("=")) * 3 // 4
        return report


def _failure(error: RequestError) -> Report:
    return Rejection(error.code, error.message)._asdict()
