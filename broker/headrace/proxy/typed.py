"""Records in REST v3's form: each key and value says what it is."""

from __future__ import annotations

import time
from base64 import b64decode
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from headrace.proxy import formats
from headrace.proxy.errors import FAILED_FOR_NOW, INVALID, UNFIT, KafkaError, ProxyError
from headrace.proxy.formats import Named, from_base64, from_json, from_text
from headrace.proxy.produce import headers_of, integer
from headrace.proxy.routes import INT_MAX, LONG_MAX

if TYPE_CHECKING:
    from collections.abc import Callable

    from headrace.proxy.formats import Schemas
    from headrace.proxy.kafka import Kafka

    Encode = Callable[[Any], str]

RECORD = frozenset({"partition_id", "headers", "key", "value", "timestamp"})
DATA = frozenset(
    {
        "type",
        "data",
        "schema",
        "schema_id",
        "schema_version",
        "subject",
        "subject_name_strategy",
    }
)
PLAIN: dict[str, Encode] = {"BINARY": from_base64, "JSON": from_json, "STRING": from_text}
BY_SCHEMA = {name.upper(): name for name in formats.BY_SCHEMA}
TOPIC_NAME_STRATEGIES = frozenset({"TOPIC_NAME", "TopicNameStrategy", None})
WRITTEN = 200


class Writer:
    """Writes records to one topic for one caller."""

    def __init__(self, kafka: Kafka, schemas: Schemas, cluster: str, topic: str) -> None:
        """Remembers the schemas that its records name."""
        self._kafka = kafka
        self._schemas = schemas
        self._cluster = cluster
        self._topic = topic
        self._known: dict[tuple[str, bool, Named], tuple[int, Encode]] = {}

    async def report(self, record: Any) -> dict[str, Any]:
        """Produce one record and return its delivery report."""
        return (await self.reports([record]))[0]

    async def reports(self, records: list[Any]) -> list[dict[str, Any]]:
        """Produce the records in order and return a delivery report for each."""
        reports: list[dict[str, Any]] = []
        rows = {}
        for index, record in enumerate(records):
            try:
                rows[index], report = await self._prepare(record)
            except ProxyError as error:
                report = _failure(error)
            reports.append(report)
        try:
            results = await self._kafka.produce(self._topic, list(rows.values())) if rows else []
        except ProxyError as error:
            return [_failure(error) if i in rows else report for i, report in enumerate(reports)]
        for index, result in zip(rows, results, strict=True):
            reports[index] = self._report(result, reports[index])
        return reports

    async def _prepare(self, record: Any) -> tuple[list[Any], dict[str, Any]]:
        if not isinstance(record, dict):
            raise ProxyError(INVALID, "A record is an object.")
        if unknown := record.keys() - RECORD:
            raise ProxyError(INVALID, f"A record has no {', '.join(sorted(unknown))}.")
        try:
            partition = integer(record.get("partition_id"), "partition_id", INT_MAX)
            headers = headers_of(record.get("headers"), "name")
            timestamp = _timestamp(record.get("timestamp"))
        except (ValueError, TypeError) as error:
            raise ProxyError(INVALID, str(error)) from None
        shown: dict[str, Any] = {}
        data: list[str | None] = []
        for part in ("key", "value"):
            about, encoded = await self._encode(part, record.get(part))
            data.append(encoded)
            shown |= {part: about} if about else {}
        return [partition, *data, headers, timestamp], shown

    def _report(self, written: dict[str, Any], shown: dict[str, Any]) -> dict[str, Any]:
        if "offset" not in written:
            refused = KafkaError(written["error"], written["message"], self._topic)
            if written["again"]:
                refused.code = FAILED_FOR_NOW
            return _failure(refused)
        at = datetime.fromtimestamp(written["timestamp"] / 1000, UTC)
        return {
            "error_code": WRITTEN,
            "cluster_id": self._cluster,
            "topic_name": self._topic,
            "partition_id": written["partition"],
            "offset": written["offset"],
            "timestamp": at.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            **shown,
        }

    async def _encode(self, part: str, given: Any) -> tuple[dict[str, Any] | None, str | None]:
        """What the report says of a key or value, and its bytes in base64."""
        if given is None:
            return None, None
        if not isinstance(given, dict) or given.keys() - DATA:
            raise ProxyError(INVALID, f"{part}: an object with type and data, or a schema.")
        type_ = str(given.get("type") or "").upper()
        try:
            if type_ in PLAIN:
                value = given.get("data")
                encoded = None if value is None else PLAIN[type_](value)
                about: dict[str, Any] = {"type": type_}
            else:
                about, encoded = await self._by_schema(part, type_, given)
        except (ValueError, TypeError, RecursionError) as error:
            raise ProxyError(UNFIT, f"{part}: {error}") from None
        return {**about, "size": len(b64decode(encoded)) if encoded else 0}, encoded

    async def _by_schema(
        self, part: str, type_: str, given: dict[str, Any]
    ) -> tuple[dict[str, Any], str | None]:
        if given.get("subject_name_strategy") not in TOPIC_NAME_STRATEGIES:
            why = "subject_name_strategy can be TOPIC_NAME; name another subject by subject."
            raise ProxyError(INVALID, why)
        chosen = [key for key in ("schema", "schema_id", "schema_version") if key in given]
        if len(chosen) > 1:
            raise ProxyError(INVALID, f"{part}: {' and '.join(chosen)} exclude each other.")
        is_key = part == "key"
        named = Named(
            integer(given.get("schema_id"), "schema_id", INT_MAX),
            given.get("schema"),
            given.get("subject"),
            integer(given.get("schema_version"), "schema_version", INT_MAX),
        )
        if not type_ or not chosen:
            latest = await self._schemas.latest(self._topic, named, is_key=is_key)
            if latest is None and type_ in BY_SCHEMA:
                why = f"{part}: there is no schema for it; send one, or the id of one."
                raise ProxyError(INVALID, why)
            if latest is None:
                known = ", ".join((*PLAIN, *BY_SCHEMA))
                raise ProxyError(INVALID, f"{part}.type: {type_ or 'missing'}; there are {known}.")
            type_ = type_ or {"JSON": "JSONSCHEMA"}.get(latest.content.type, latest.content.type)
            named = Named(latest.id) if not chosen else named
        if type_ not in BY_SCHEMA:
            known = ", ".join((*PLAIN, *BY_SCHEMA))
            raise ProxyError(INVALID, f"{part}.type: {type_}; there are {known}.")
        key = (type_, is_key, named)
        if key not in self._known:
            self._known[key] = await self._schemas.encoder(
                BY_SCHEMA[type_], self._topic, named, is_key=is_key
            )
        id_, encode = self._known[key]
        value = given.get("data")
        about = {"type": type_, "schema_id": id_}
        return about, None if value is None else encode(value)


def _failure(error: ProxyError) -> dict[str, Any]:
    return {"error_code": error.code, "message": error.message}


def _timestamp(value: Any) -> int | None:
    """Unix milliseconds of a number or of an ISO time. Raises ValueError."""
    if isinstance(value, str) and not value.isdigit():
        try:
            at = datetime.fromisoformat(value)
        except ValueError:
            raise ValueError(f"timestamp: {value!r} is no time as 2026-01-31T12:00:00Z") from None
        return int((at if at.tzinfo else at.replace(tzinfo=UTC)).timestamp() * 1000)
    found = integer(value, "timestamp", LONG_MAX)
    # nobody reads reports of times that no calendar has
    if found is not None and found > (time.time() + 100 * 365 * 86_400) * 1000:
        raise ValueError(f"timestamp: {found} lies more than a century ahead")
    return found
