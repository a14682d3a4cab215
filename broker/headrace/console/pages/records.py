"""Records: found, read, sent again."""

from __future__ import annotations

from base64 import b64decode, b64encode
from datetime import datetime
from typing import TYPE_CHECKING, Any

from starlette.exceptions import HTTPException
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route

from headrace.cluster.kafka import EARLIEST, LATEST, TopicPartition
from headrace.console.download import lines
from headrace.console.follow import follow
from headrace.console.look import zone
from headrace.console.page import OFFSET_MAX, Asked, form_of
from headrace.console.pages.topics import head_of, known
from headrace.console.reader import Reader
from headrace.console.reading import committed
from headrace.console.scan import ROWS, Positions, Scan, Search, check
from headrace.proxy.errors import NO_TOPIC, KafkaError, ProxyError

if TYPE_CHECKING:
    from starlette.requests import Request

STARTS = {
    "newest": "newest first",
    "oldest": "oldest first",
    "time": "from a time",
    "offset": "from an offset",
    "group": "where a group is",
}
WAIT_S = 0.5
NOT_EDITABLE = (
    "this record is no text: a form would change it (binary data, carriage returns, or headers "
    "that do not fit name: value); copy it with a Kafka client or the HTTP proxy's binary format"
)
NOT_SHOWN = "this console shows no records (headrace.console.mode)"


def _need_records(asked: Asked) -> None:
    """Raises HTTPException where nobody shall read them."""
    if asked.console.mode == "no_payloads":
        raise HTTPException(403, NOT_SHOWN)


def _cursor(text: str, topic: str) -> dict[TopicPartition, int]:
    """`0-41800.1-400`: partitions and offsets. Raises HTTPException."""
    found = {}
    for part in text.split(".") if text else []:
        partition, _, offset = part.partition("-")
        if not (partition.isdecimal() and offset.isdecimal() and int(offset) <= OFFSET_MAX):
            raise HTTPException(400, f"at: {part!r} is no partition and offset, as 0-41800")
        found[TopicPartition(topic, int(partition))] = int(offset)
    return found


def moment_of(text: str) -> int:
    """Unix milliseconds of what a time field sends, in the reader's zone. Raises HTTPException.

    As pages show times: in the hour that comes twice, `EST` or `EDT` behind it says which one.
    """
    written, _, name = text.rpartition(" ")
    is_named = name.isalpha()
    try:
        at = datetime.fromisoformat(written if is_named else text)
    except ValueError as error:
        raise HTTPException(400, f"{text!r} is no time; write it as 2026-01-31 14:00") from error
    both = [at if at.tzinfo else at.replace(tzinfo=zone(), fold=fold) for fold in (0, 1)]
    found = next((one for one in both if not is_named or one.tzname() == name), None)
    if found is None:
        raise HTTPException(400, f"{text!r}: {name} is not what {zone()} has then")
    return int(found.timestamp() * 1000)


async def _starts(
    asked: Asked,
    places: list[TopicPartition],
    first: dict[TopicPartition, int],
    end: dict[TopicPartition, int],
) -> dict[TopicPartition, int]:
    """Where reading forward begins."""
    start, value = asked.query("start"), asked.query("value")
    if start == "time" and value:
        found = await asked.kafka.offsets(dict.fromkeys(places, moment_of(value)))
        return {place: at if at >= 0 else end[place] for place, at in found.items()}
    if start == "offset" and value:
        wanted = asked.number("value")
        return {place: max(first[place], wanted) for place in places}
    if start == "group" and value:
        read = await committed(asked, value)
        return {place: max(first[place], read.get(place, first[place])) for place in places}
    return first


def chosen(asked: Asked, topic: dict[str, Any]) -> list[TopicPartition]:
    """The partitions that are asked for and can be read. Raises HTTPException."""
    wanted = asked.query("partition")
    if wanted and not wanted.isdecimal():
        raise HTTPException(400, f"partition: {wanted!r} is no number")
    return [
        TopicPartition(topic["name"], one["partition_index"])
        for one in topic["partitions"]
        if one["leader_id"] >= 0 and wanted in {"", str(one["partition_index"])}
    ]


async def _scan(
    asked: Asked, reader: Reader, topic: dict[str, Any]
) -> tuple[Scan, dict[TopicPartition, int], dict[TopicPartition, int]]:
    name, places = topic["name"], chosen(asked, topic)
    if not places:
        return Scan(), {}, {}
    first = await asked.kafka.offsets(dict.fromkeys(places, EARLIEST))
    end = await asked.kafka.offsets(dict.fromkeys(places, LATEST))
    cursor = _cursor(asked.query("at"), name)
    cursor = {place: offset for place, offset in cursor.items() if place in end}
    search = Search(asked.kafka, reader, asked.query("q"))
    if asked.query("start", "newest") == "newest":
        upto, later = cursor or end, {}
        if len(upto) > ROWS and not asked.query("q"):
            # The newest records lie in the partitions that were written to last: others can wait.
            fresh = [place for place in upto if upto[place] == end[place]]
            latest = (await asked.kafka.last_written(fresh))[:ROWS]
            waiting = set(fresh) - set(latest)
            later = {place: upto[place] for place in waiting if upto[place] > first[place]}
            upto = {place: at for place, at in upto.items() if place not in waiting}
        scan = await search.backward(upto, first)
        scan.onward |= later
        return scan, first, end
    start = cursor or await _starts(asked, places, first, end)
    return await search.forward(start, end), first, end


async def newest_of(asked: Asked, topic: str, like: str, at: str = "") -> Scan | None:
    """The newest records of a topic of the cluster's own. None: there is none yet."""
    try:
        (found,) = await asked.kafka.topics([topic])
    except ProxyError as error:
        if error.code == NO_TOPIC:
            return None
        raise
    places = [TopicPartition(topic, one["partition_index"]) for one in found["partitions"]]
    first = await asked.kafka.offsets(dict.fromkeys(places, EARLIEST))
    end = await asked.kafka.offsets(dict.fromkeys(places, LATEST))
    onward = {place: offset for place, offset in _cursor(at, topic).items() if place in end}
    reader = Reader(asked.console.schemas(asked.user), topic)
    return await Search(asked.kafka, reader, like).backward(onward or end, first)


async def _records(request: Request) -> Response:
    asked = Asked(request)
    head = await head_of(asked)
    if asked.console.mode == "no_payloads":
        return asked.show("topic_records.html", **head, why=NOT_SHOWN, starts=STARTS)
    reader = Reader(asked.console.schemas(asked.user), request.path_params["topic"])
    first: Positions = {}
    end: Positions = {}
    if mistake := await check(asked.kafka, asked.query("q")):
        scan = Scan()
    else:
        scan, first, end = await _scan(asked, reader, head["topic"])
    previews = await reader.previews([row.record for row in scan.rows])
    rows = [(row, *preview) for row, preview in zip(scan.rows, previews, strict=True)]
    return asked.show(
        "topic_records.html",
        **head,
        why="",
        mistake=mistake,
        damage=scan.damage,
        hidden=asked.kafka.hidden(head["name"]),
        starts=STARTS,
        start=asked.query("start", "newest"),
        value=asked.query("value"),
        partition=asked.query("partition"),
        text=asked.query("q"),
        rows=rows,
        looked_at=scan.looked_at,
        onward=scan.cursor(),
        stored=sum(end[place] - first[place] for place in end),
        at=asked.query("at"),
    )


async def _all(request: Request) -> Response:
    """What the same question finds, as a file."""
    asked = Asked(request)
    _need_records(asked)
    name = request.path_params["topic"]
    (topic,) = await asked.kafka.topics([name])
    places = chosen(asked, topic)
    first = await asked.kafka.offsets(dict.fromkeys(places, EARLIEST))
    end = await asked.kafka.offsets(dict.fromkeys(places, LATEST))
    start = await _starts(asked, places, first, end)
    reader = Reader(asked.console.schemas(asked.user), request.path_params["topic"])
    about = {
        "content-disposition": f'attachment; filename="{name}.ndjson"',
        "content-security-policy": "sandbox",
    }
    found = lines(asked.kafka, reader, start, end, asked.query("q"))
    return StreamingResponse(found, media_type="application/x-ndjson", headers=about)


async def record_at(asked: Asked, topic: str, partition: int, offset: int) -> list[Any]:
    """The record at a place. Raises ProxyError or HTTPException."""
    _need_records(asked)
    place = TopicPartition(topic, partition)
    # A copy here may be a moment behind.
    answers = await asked.kafka.fetch({place: offset}, wait_s=WAIT_S)
    found: dict[str, Any] = answers[0] if answers else {"error": 0, "records": []}
    if found["error"]:
        raise KafkaError(found["error"], about=f"{place.topic}-{place.partition}, offset {offset}")
    record = next(iter(found["records"]), None)
    if record is None or record[0] != offset:
        later = f"; the next one is at {record[0]}" if record else ""
        raise HTTPException(404, f"there is no record at offset {offset}{later}")
    one: list[Any] = record
    return one


async def _record(request: Request) -> Response:
    asked = Asked(request)
    record = await record_at(asked, **request.path_params)
    reader = Reader(asked.console.schemas(asked.user), request.path_params["topic"])
    parts = request.path_params
    key, value, *header_values = await reader.details(record)
    headers = [(name, shown) for (name, _), shown in zip(record[4], header_values, strict=True)]
    return asked.show(
        "record.html",
        title=f"{parts['topic']}, partition {parts['partition']}, offset {parts['offset']}",
        record=record,
        key=key,
        value=value,
        headers=headers,
        hidden=asked.kafka.hidden(parts["topic"]),
        base=known(parts["topic"]),
        **parts,
    )


async def _follow(request: Request) -> Response:
    """Records as they come."""
    asked = Asked(request)
    _need_records(asked)
    name = request.path_params["topic"]
    (topic,) = await asked.kafka.topics([name])
    places = [TopicPartition(name, one["partition_index"]) for one in topic["partitions"]]
    reader = Reader(asked.console.schemas(asked.user), request.path_params["topic"])
    stream = follow(asked.kafka, reader, places)
    return StreamingResponse(stream, media_type="text/event-stream")


async def _download(request: Request) -> Response:
    """A value as it is."""
    asked = Asked(request)
    record = await record_at(asked, **request.path_params)
    parts = request.path_params
    name = f"record-{parts['partition']}-{parts['offset']}.bin"
    about = {
        "content-disposition": f'attachment; filename="{name}"',
        "content-security-policy": "sandbox",
    }
    raw = b64decode(record[3] or "")
    return Response(raw, media_type="application/octet-stream", headers=about)


async def _form(request: Request) -> Response:
    """An empty form, or one that is filled with a record."""
    asked = Asked(request)
    again = asked.query("again")
    filled: dict[str, Any] = {
        "key": "",
        "value": "",
        "headers": "",
        "no_key": True,
        "no_value": False,
    }
    if again:
        partition, _, offset = again.partition("-")
        if not (partition.isdecimal() and offset.isdecimal()):
            raise HTTPException(400, f"again: {again!r} is no partition and offset, as 0-41800")
        record = await record_at(asked, request.path_params["topic"], int(partition), int(offset))
        filled = _form_fields(record)
    name = request.path_params["topic"]
    if again and asked.kafka.hidden(name):
        raise HTTPException(
            403, "parts of these records are hidden here: they cannot be sent again"
        )
    may = await asked.console.may(asked.user, "write", "topic", name)
    return asked.show(
        "produce.html",
        title=f"Write to {name}",
        name=name,
        base=known(name),
        filled=filled,
        may=may,
    )


def _form_fields(record: list[Any]) -> dict[str, Any]:
    """Return the form's content for a record. Raise HTTPException if it would not survive."""
    try:
        key, value = (b64decode(data or "").decode() for data in record[2:4])
        headers = "\n".join(f"{name}: {b64decode(data or '').decode()}" for name, data in record[4])
        # Browsers replace carriage returns and NUL characters in a text area.
        text = key + value + headers
        is_preserved = "\r" not in text and "\0" not in text and _headers(headers) == record[4]
    except (UnicodeDecodeError, HTTPException):
        is_preserved = False
    if not is_preserved:
        raise HTTPException(422, NOT_EDITABLE)
    nulls = {"no_key": record[2] is None, "no_value": record[3] is None}
    return {"key": key, "value": value, "headers": headers, **nulls}


def _headers(text: str) -> list[list[str]]:
    """One a line, as `name: value`. Raises HTTPException."""
    found = []
    for line in text.splitlines():
        if not line.strip():
            continue
        name, colon, value = line.partition(":")
        if not colon:
            raise HTTPException(400, f"headers: {line!r} has no colon; write name: value")
        found.append([name.strip(), b64encode(value.strip().encode()).decode()])
    return found


async def _produce(request: Request) -> Response:
    asked, form = Asked(request), await form_of(request)
    name = request.path_params["topic"]
    partition = form.get("partition", "").strip()
    if partition and not partition.isdecimal():
        raise HTTPException(400, f"partition: {partition!r} is no number")
    # Browsers send line ends as Windows has them.
    key, value = (
        None if f"no_{part}" in form
        else b64encode(form.get(part, "").replace("\r\n", "\n").encode()).decode()
        for part in ("key", "value")
    )  # fmt: skip
    headers = _headers(form.get("headers", ""))
    record = [int(partition) if partition else None, key, value, headers, None]
    (written,) = await asked.kafka.produce(name, [record])
    if "offset" not in written:
        raise KafkaError(written["error"], written["message"], name)
    where = f"{known(name)}/records/{written['partition']}/{written['offset']}"
    return asked.done(where, "The record is written.")


ROUTES = [
    Route("/topics/{topic:quoted}", _records),
    Route("/topics/{topic:quoted}/follow", _follow),
    Route("/topics/{topic:quoted}/download", _all),
    Route("/topics/{topic:quoted}/produce", _form),
    Route("/topics/{topic:quoted}/produce", _produce, methods=["POST"]),
    Route("/topics/{topic:quoted}/records/{partition:int}/{offset:int}", _record),
    Route("/topics/{topic:quoted}/records/{partition:int}/{offset:int}/value", _download),
]
