"""REST v3: records written one by one on a stream, or a few at once."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from fastapi import APIRouter, Request, Response
from fastapi.responses import JSONResponse

from headrace.codec.batch import Converter
from headrace.proxy.envelope import split_v3_batch
from headrace.proxy.reports import Reports
from headrace.proxy.routes import Authenticated, TopicName, proxy_of
from headrace.proxy.routes.v3.cluster import PREFIX, Cluster, Named
from headrace.proxy.typed import WRITTEN, Writer

if TYPE_CHECKING:
    from headrace.proxy.logins import Login

router = APIRouter(tags=["v3: records"])
TOPIC = f"{PREFIX}/topics/{{topic:quoted}}"
ENTRIES_MAX = 10
ID_CHARS_MAX = 80
SOME_WRITTEN = 207
PART = {
    "type": ["object", "null"],
    "properties": {"type": {"type": "string"}, "data": {}},
}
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
    """Reports of records while they come."""

    def __init__(self, writer: Writer, counts: Any, login: Login) -> None:
        """Reads nothing yet."""
        super().__init__()
        self._writer = writer
        self._counts = counts
        self._login = login

    async def _write(self, records: list[bytes]) -> list[dict[str, Any]]:
        reports = await self._writer.reports(records)
        self._counts["records"] += len(reports)
        self._counts["failed_records"] += sum(report["error_code"] != WRITTEN for report in reports)
        return reports

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        """Writes what comes."""
        await Reports(self._write, self._login)(scope, receive, send)


async def _writer(request: Request, cluster: Cluster, topic: str) -> Writer:
    kafka = cluster.kafka
    # an unknown topic is told by the status, which is sent before the first record is read
    await kafka.topics([topic])
    schemas = proxy_of(request).schemas(kafka.user)
    return Writer(kafka, schemas, cluster.id, topic)


@router.post(f"{TOPIC}/records", summary="Write records", openapi_extra=BODY)
async def write(
    request: Request, cluster: Named, topic: TopicName, login: Authenticated
) -> Response:
    """One JSON object after another, each answered by a report.

    The connection may stay open. The status is 200 also if some were refused: look at `error_code`
    of each report, which is 200 for a record that is stored.
    """
    return Stream(await _writer(request, cluster, topic), proxy_of(request).counts, login)


@router.post(
    f"{TOPIC}/records:batch",
    status_code=SOME_WRITTEN,
    summary="Write a few records",
    openapi_extra=BATCH,
)
async def write_some(request: Request, cluster: Named, topic: TopicName) -> Response:
    """Each with an id, by which its report is found."""
    body = await request.body()
    entries = await Converter(topic).run(split_v3_batch, body, ENTRIES_MAX, ID_CHARS_MAX)
    ids = list(entries)
    writer = await _writer(request, cluster, topic)
    reports = await writer.reports(list(entries.values()))
    told: dict[str, list[dict[str, Any]]] = {"successes": [], "failures": []}
    # Malformed JSON ends the reports early, and fails the remaining entries too.
    reports += reports[-1:] * (len(ids) - len(reports))
    for id_, report in zip(ids, reports, strict=True):
        kind = "successes" if report["error_code"] == WRITTEN else "failures"
        told[kind].append({"id": id_, **report})
    counts = proxy_of(request).counts
    counts["records"] += len(ids)
    counts["failed_records"] += len(told["failures"])
    return JSONResponse(told, SOME_WRITTEN)
