"""Browsing, searching, downloading and producing records."""

from __future__ import annotations

import re
from base64 import b64decode
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException
from starlette.responses import Response, StreamingResponse

from headrace.cluster.errors import NO_TOPIC, KafkaError, RequestError
from headrace.cluster.transport import Positions, TopicPartition, partitions_in
from headrace.console.context import OFFSET_MAX, RequestContext, Routes
from headrace.console.decode import Export
from headrace.console.download import lines
from headrace.console.pages.topics import topic_header, topic_url
from headrace.console.record_decoder import RecordDecoder
from headrace.console.scan import ROWS, Scan, Search, syntax_error
from headrace.console.tail import tail
from headrace.console.templating import zone
from headrace.readers.dates import parse_time_ms
from headrace.readers.units import InvalidValueError, parse_count
from headrace.records.dead_letters import dead_letter
from headrace.records.record import from_base64

if TYPE_CHECKING:
    from headrace.bridge.generated.models import FetchedRecord
    from headrace.cluster.generated.messages import MetadataResponseTopic

SEEK_MODES = {
    "newest": "Newest first",
    "oldest": "Oldest first",
    "time": "From timestamp",
    "offset": "From offset",
    "group": "From consumer group",
}
WAIT_S = 0.5
UNAVAILABLE = "its leader is unavailable"
RECORDS_DISABLED = "viewing records is disabled in this console (headrace.console.mode)"

ROUTES = Routes()


def _check_records_enabled(context: RequestContext) -> None:
    if context.console.mode == "no_payloads":
        raise HTTPException(403, RECORDS_DISABLED)


def _attachment(file_name: str) -> dict[str, str]:
    disposition = f'attachment; filename="{file_name}"'
    return {"content-disposition": disposition, "content-security-policy": "sandbox"}


def _parse_cursor(text: str, topic: str) -> Positions:
    """Parse partitions and offsets such as `0-41800.1-400`. Raises HTTPException."""
    positions = {}
    for part in text.split(".") if text else []:
        partition, _, offset = part.partition("-")
        if not (partition.isdecimal() and offset.isdecimal() and int(offset) <= OFFSET_MAX):
            raise HTTPException(400, f"at: expected PARTITION-OFFSET, got {part!r}")
        positions[TopicPartition(topic, int(partition))] = int(offset)
    return positions


def parse_position(text: str) -> tuple[int, int]:
    """Parse a record's `PARTITION-OFFSET`. Raises HTTPException."""
    if not (match := re.fullmatch(r"([0-9]{1,9})-([0-9]{1,18})", text)):
        raise HTTPException(400, f"expected PARTITION-OFFSET, got {text!r}")
    return int(match[1]), int(match[2])


async def _start_offsets(
    context: RequestContext, partitions: list[TopicPartition], log_start: Positions, end: Positions
) -> Positions:
    """Return the offsets at which a forward scan starts."""
    start, value = context.query("start"), context.query("value")
    if start == "time" and value:
        offsets = await context.kafka.offsets(
            dict.fromkeys(partitions, parse_time_ms(value, zone()))
        )
        return {tp: offset if offset >= 0 else end[tp] for tp, offset in offsets.items()}
    if start == "offset" and value:
        requested = parse_count("offset", value)
        return {tp: max(log_start[tp], requested) for tp in partitions}
    if start == "group" and value:
        committed = await context.admin.groups.committed_offsets(value)
        return {tp: max(log_start[tp], committed.get(tp, log_start[tp])) for tp in partitions}
    return log_start


def _selected_partitions(
    context: RequestContext, topic: MetadataResponseTopic
) -> list[TopicPartition]:
    """Return the selected partitions that have a leader. Raises HTTPException."""
    selected = context.query("partition")
    if selected and not selected.isdecimal():
        raise HTTPException(400, f"partition: {selected!r} is not a valid partition ID")
    return [
        TopicPartition(topic["name"], partition["partition_index"])
        for partition in topic["partitions"]
        if partition["leader_id"] >= 0 and selected in {"", str(partition["partition_index"])}
    ]


async def _scan(
    context: RequestContext, decoder: RecordDecoder, topic: MetadataResponseTopic
) -> tuple[Scan, Positions, Positions]:
    name, partitions = topic["name"], _selected_partitions(context, topic)
    if not partitions:
        return Scan(), {}, {}
    log_start, end = await context.kafka.available_bounds(partitions)
    cursor = _parse_cursor(context.query("at"), name)
    cursor = {tp: offset for tp, offset in cursor.items() if tp in end}
    search = Search(context.kafka, decoder, context.query("q"))
    if context.query("start", "newest") == "newest":
        end_offsets, deferred = cursor or end, {}
        if len(end_offsets) > ROWS and not context.query("q"):
            # The newest records are in the most recently written partitions; defer the rest.
            unread = [tp for tp in end_offsets if end_offsets[tp] == end[tp]]
            latest = (await context.kafka.last_written(unread))[:ROWS]
            older = set(unread) - set(latest)
            deferred = {tp: end_offsets[tp] for tp in older if end_offsets[tp] > log_start[tp]}
            end_offsets = {tp: offset for tp, offset in end_offsets.items() if tp not in older}
        scan = await search.backward(end_offsets, log_start)
        scan.positions |= deferred
    else:
        start = cursor or await _start_offsets(context, list(end), log_start, end)
        scan = await search.forward(start, end)
    scan.errors |= {tp: UNAVAILABLE for tp in partitions if tp not in end}
    return scan, log_start, end


async def newest_records(
    context: RequestContext, topic: str, query: str, cursor: str = ""
) -> Scan | None:
    """Return the newest records of an internal topic, or None if it does not exist yet."""
    try:
        metadata = await context.kafka.topic(topic)
    except RequestError as error:
        if error.code == NO_TOPIC:
            return None
        raise
    log_start, end = await context.kafka.available_bounds(partitions_in(metadata))
    positions = {tp: offset for tp, offset in _parse_cursor(cursor, topic).items() if tp in end}
    decoder = RecordDecoder(context.console.schemas(context.user), topic)
    scan = await Search(context.kafka, decoder, query).backward(positions or end, log_start)
    scan.errors |= {tp: UNAVAILABLE for tp in partitions_in(metadata) if tp not in end}
    return scan


@ROUTES.get("/topics/{topic:quoted}")
async def _records(context: RequestContext) -> Response:
    header = await topic_header(context)
    if context.console.mode == "no_payloads":
        return context.render(
            "topic_records.html", **header, disabled_reason=RECORDS_DISABLED, seek_modes=SEEK_MODES
        )
    decoder = RecordDecoder(context.console.schemas(context.user), context.params["topic"])
    log_start: Positions = {}
    end: Positions = {}
    scan = Scan()
    if not (filter_error := await syntax_error(context.kafka, context.query("q"))):
        try:
            scan, log_start, end = await _scan(context, decoder, header["topic"])
        except InvalidValueError as error:
            filter_error = str(error)
    previews = await decoder.previews([row.record for row in scan.rows])
    rows = [(row, *preview) for row, preview in zip(scan.rows, previews, strict=True)]
    return context.render(
        "topic_records.html",
        **header,
        disabled_reason="",
        filter_error=filter_error,
        errors=scan.errors,
        masked_fields=context.kafka.masked_fields(header["name"]),
        seek_modes=SEEK_MODES,
        start=context.query("start", "newest"),
        value=context.query("value"),
        partition=context.query("partition"),
        text=context.query("q"),
        rows=rows,
        unsearched=+decoder.unsearched,
        dead_letters=[
            f"{row.tp.partition}-{row.offset}"
            for row in scan.rows
            if row.record[4] and dead_letter(from_base64(*row.tp, row.record))
        ],
        # htmx passes on the totals of the earlier steps of a search.
        scanned=context.number("scanned") + scan.scanned,
        matched=context.number("matched") + len(rows),
        page_rows=ROWS,
        cursor=scan.cursor(),
        total=sum(end[tp] - log_start[tp] for tp in end),
    )


@ROUTES.get("/topics/{topic:quoted}/export")
async def _download_results(context: RequestContext) -> Response:
    """Download all search results as a record file."""
    _check_records_enabled(context)
    name = context.params["topic"]
    topic = await context.kafka.topic(name)
    partitions = _selected_partitions(context, topic)
    log_start, end = await context.kafka.bounds(partitions)
    start = await _start_offsets(context, partitions, log_start, end)
    decoder = RecordDecoder(context.console.schemas(context.user), context.params["topic"])
    headers = _attachment(f"{name}.ndjson")
    export = Export(name, is_masked=bool(context.kafka.masked_fields(name)))
    chunks = lines(context.kafka, decoder, (start, end), context.query("q"), export)
    return StreamingResponse(chunks, media_type="application/x-ndjson", headers=headers)


async def record_at(
    context: RequestContext, topic: str, partition: int, offset: int, *, or_next: bool = False
) -> FetchedRecord:
    """Return the record at an offset; `or_next` skips gaps. Raises RequestError, HTTPException."""
    _check_records_enabled(context)
    tp = TopicPartition(topic, partition)
    # Wait briefly, because the local replica may lag behind the leader.
    responses = await context.kafka.fetch({tp: offset}, wait_s=WAIT_S)
    if responses and (error := responses[0]["error"]):
        raise KafkaError(error, about=f"{tp.topic}-{tp.partition}, offset {offset}")
    record = next((record for response in responses for record in response["records"]), None)
    if record is None and tp not in (await context.kafka.available_bounds([tp]))[0]:
        # A fetch returns nothing while it waits for a leader.
        raise HTTPException(503, f"partition {topic}-{partition} is unavailable; try again later")
    if record is None or (record[0] != offset and not or_next):
        hint = f"; the next record is at offset {record[0]}" if record else ""
        raise HTTPException(404, f"no record at offset {offset}{hint}")
    return record


@ROUTES.get("/topics/{topic:quoted}/records/{partition:int}/{offset:int}")
async def _record(context: RequestContext) -> Response:
    record = await record_at(context, **context.params, or_next=bool(context.query("or_next")))
    decoder = RecordDecoder(context.console.schemas(context.user), context.params["topic"])
    params = context.params | {"offset": record[0]}
    key, value, *header_values = await decoder.details(record)
    headers = list(zip((name for name, _ in record[4]), header_values, strict=True))
    return context.render(
        "record.html",
        title=f"{params['topic']}, partition {params['partition']}, offset {params['offset']}",
        record=record,
        key=key,
        value=value,
        headers=headers,
        dead_letter=dead_letter(from_base64(params["topic"], params["partition"], record)),
        masked_fields=context.kafka.masked_fields(params["topic"]),
        base=topic_url(params["topic"]),
        **params,
    )


@ROUTES.get("/topics/{topic:quoted}/follow")
async def _tail(context: RequestContext) -> Response:
    _check_records_enabled(context)
    partitions = partitions_in(await context.kafka.topic(context.params["topic"]))
    decoder = RecordDecoder(context.console.schemas(context.user), context.params["topic"])
    stream = await tail(
        context.kafka, decoder, partitions, as_html="hx-request" in context.request.headers
    )
    return StreamingResponse(stream, media_type="text/event-stream")


@ROUTES.get("/topics/{topic:quoted}/records/{partition:int}/{offset:int}/value")
async def _download_value(context: RequestContext) -> Response:
    """Download a record's raw value."""
    record = await record_at(context, **context.params)
    params = context.params
    headers = _attachment(f"record-{params['partition']}-{params['offset']}.bin")
    raw = b64decode(record[3] or "")
    return Response(raw, media_type="application/octet-stream", headers=headers)
