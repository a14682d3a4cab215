"""REST v3: streaming and batch produce."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from fastapi import APIRouter, Request, Response
from fastapi.responses import JSONResponse

from headrace.codec.batch import Converter
from headrace.proxy.envelope import split_v3_batch
from headrace.proxy.produce_stream import ProduceStream
from headrace.proxy.produce_v3 import SUCCESS, V3Producer
from headrace.proxy.routes import Authenticated, TopicName, proxy_of
from headrace.proxy.routes.v3.context import TOPIC, ClusterContext, PathCluster

if TYPE_CHECKING:
    from headrace.proxy.credentials import Credentials

router = APIRouter(tags=["v3: records"])
ENTRIES_MAX = 10
ID_CHARS_MAX = 80
MULTI_STATUS = 207
PART = {"type": ["object", "null"], "properties": {"type": {"type": "string"}, "data": {}}}
RECORD: dict[str, Any] = {
    "type": "object",
    "properties": {
        "partition_id": {"type": ["integer", "null"]},
        "headers": {"type": ["array", "null"]},
        "key": PART,
        "value": PART,
        "timestamp": {"type": ["string", "integer", "null"]},
    },
    "example": {"value": {"type": "JSON", "data": {"clicks": 3}}},
}
BODY = {"requestBody": {"required": True, "content": {"application/json": {"schema": RECORD}}}}
ENTRY = {
    "type": "object",
    "required": ["id"],
    "properties": {"id": {"type": "string", "minLength": 1, "maxLength": ID_CHARS_MAX}},
}
ENTRIES = {
    "type": "object",
    "required": ["entries"],
    "additionalProperties": False,
    "properties": {
        "entries": {"type": "array", "items": ENTRY, "minItems": 1, "maxItems": ENTRIES_MAX}
    },
}
BATCH = {"requestBody": {"required": True, "content": {"application/json": {"schema": ENTRIES}}}}


class Stream(Response):
    """A response that streams delivery reports while the request body is being read."""

    def __init__(self, writer: V3Producer, counts: Any, credentials: Credentials) -> None:
        super().__init__()
        self._writer = writer
        self._counts = counts
        self._credentials = credentials

    async def _write(self, records: list[bytes]) -> list[dict[str, Any]]:
        reports = await self._writer.reports(records)
        self._counts["records"] += len(reports)
        self._counts["failed_records"] += sum(report["error_code"] != SUCCESS for report in reports)
        return reports

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        await ProduceStream(self._write, self._credentials)(scope, receive, send)


async def _writer(request: Request, cluster: ClusterContext, topic: str) -> V3Producer:
    kafka = cluster.kafka
    # Check the topic first: the status is sent before any record is read.
    await kafka.topics([topic])
    schemas = proxy_of(request).schemas(kafka.user)
    return V3Producer(kafka, schemas, cluster.id, topic)


@router.post(f"{TOPIC}/records", summary="Produce records", openapi_extra=BODY)
async def write(
    request: Request, cluster: PathCluster, topic: TopicName, credentials: Authenticated
) -> Response:
    """Send concatenated JSON records and receive a delivery report for each.

    The connection can stay open. The status is 200 even if records are rejected, so check each
    report's `error_code`, which is 200 on success.
    """
    return Stream(await _writer(request, cluster, topic), proxy_of(request).counts, credentials)


@router.post(
    f"{TOPIC}/records:batch",
    status_code=MULTI_STATUS,
    summary="Produce a batch of records",
    openapi_extra=BATCH,
    name="write_some",
)
async def produce_batch(request: Request, cluster: PathCluster, topic: TopicName) -> Response:
    """Each entry has an ID that identifies its delivery report."""
    body = await request.body()
    entries = await Converter(topic).run(split_v3_batch, body, ENTRIES_MAX, ID_CHARS_MAX)
    ids = list(entries)
    writer = await _writer(request, cluster, topic)
    reports = await writer.reports(list(entries.values()))
    results: dict[str, list[dict[str, Any]]] = {"successes": [], "failures": []}
    # Malformed JSON ends the reports early, and fails the remaining entries too.
    reports += reports[-1:] * (len(ids) - len(reports))
    for id_, report in zip(ids, reports, strict=True):
        kind = "successes" if report["error_code"] == SUCCESS else "failures"
        results[kind].append({"id": id_, **report})
    counts = proxy_of(request).counts
    counts["records"] += len(ids)
    counts["failed_records"] += len(results["failures"])
    return JSONResponse(results, MULTI_STATUS)
