"""The form that produces a record, serialized with the topic's schemas."""

from __future__ import annotations

from base64 import b64decode, b64encode
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

from headrace.cluster.errors import KafkaError
from headrace.codec.batch import Call, Converter, Failure
from headrace.codec.serde import encode_base64
from headrace.console.context import Form, RequestContext, Routes, parse_int
from headrace.console.decode import SCHEMA_TYPE_LABELS
from headrace.console.pages.records import record_at
from headrace.console.pages.topics import topic_url
from headrace.console.record_decoder import RecordDecoder
from headrace.proxy.envelope import Selector
from headrace.proxy.formats import worker_error
from headrace.workers import WorkerError

if TYPE_CHECKING:
    from starlette.responses import Response

    from headrace.bridge.generated.models import FetchedRecord

PARTS = ("key", "value")
# Values of the fields key_schema and value_schema, besides a schema ID.
LATEST, NO_SCHEMA = "", "none"
NOT_EDITABLE = (
    "cannot edit this record: a form would change it (binary data, carriage returns, or headers "
    "that do not fit name: value); copy it with a Kafka client or the HTTP proxy's binary format"
)

ROUTES = Routes()


@ROUTES.get("/topics/{topic:quoted}/produce")
async def _produce_form(context: RequestContext) -> Response:
    """Render the produce form, optionally filled in from an existing record."""
    name = context.params["topic"]
    fields = context.submitted or {"no_key": "on"}
    if source := context.query("again"):
        partition, _, offset = source.partition("-")
        if not (partition.isdecimal() and offset.isdecimal()):
            raise HTTPException(400, f"again: expected PARTITION-OFFSET, got {source!r}")
        record = await record_at(context, name, int(partition), int(offset))
        if context.kafka.masked_fields(name):
            raise HTTPException(403, "cannot resend a record that has masked fields")
        fields = await _form_fields(context, record)
    is_allowed = await context.is_allowed("write", "topic", name)
    return context.render(
        "produce.html",
        title=f"Produce to {name}",
        name=name,
        base=topic_url(name),
        fields=fields,
        formats={part: await _formats(context, part, fields) for part in PARTS if is_allowed},
        is_allowed=is_allowed,
    )


async def _formats(context: RequestContext, part: str, fields: Form) -> dict[str, str]:
    """Return the choices for serializing a key or value. There are none without a schema."""
    formats, subject = {}, f"{context.params['topic']}-{part}"
    if kind := await context.console.schemas(context.user).subject_type(subject):
        formats[LATEST] = f"{SCHEMA_TYPE_LABELS[kind]}: latest schema of {subject}"
    if (schema_id := fields.get(f"{part}_schema", "")).isdecimal():
        formats[schema_id] = f"Schema {schema_id}, like the original record"
    return formats | {NO_SCHEMA: "Plain text, without a schema"} if formats else {}


async def _form_fields(context: RequestContext, record: FetchedRecord) -> Form:
    """Return a record's form fields. Raises HTTPException if a form would alter the record."""
    decoder = RecordDecoder(context.console.schemas(context.user), context.params["topic"])
    fields: Form = {}
    for part, data, result in zip(PARTS, record[2:4], await decoder.editable(record), strict=True):
        if isinstance(result, Failure):
            raise HTTPException(422, NOT_EDITABLE)
        text, schema_id = result
        schema = NO_SCHEMA if schema_id is None else str(schema_id)
        fields |= {f"no_{part}": "on"} if data is None else {part: text, f"{part}_schema": schema}
    try:
        lines = (f"{name}: {b64decode(data or '').decode()}" for name, data in record[4])
        fields["headers"] = "\n".join(lines)
        is_preserved = _parse_headers(fields["headers"]) == [list(header) for header in record[4]]
    except (UnicodeDecodeError, HTTPException):
        is_preserved = False
    # Browsers replace carriage returns and NUL characters in a text area.
    if not is_preserved or any("\r" in text or "\0" in text for text in fields.values()):
        raise HTTPException(422, NOT_EDITABLE)
    return fields


def _parse_headers(text: str) -> list[list[str]]:
    """Parse one `name: value` header per line. Raises HTTPException."""
    headers = []
    for line in text.splitlines():
        if not line.strip():
            continue
        name, colon, value = line.partition(":")
        if not colon:
            raise HTTPException(400, f"headers: expected name: value, got {line!r}")
        headers.append([name.strip(), b64encode(value.strip().encode()).decode()])
    return headers


async def _serialize(context: RequestContext, form: Form, part: str) -> str | None:
    """Return the key or value in base64. Raises HTTPException, RequestError."""
    # Browsers submit CRLF line endings.
    text = form.get(part, "").replace("\r\n", "\n")
    if f"no_{part}" in form:
        if text.strip():
            raise HTTPException(400, f"{part}: clear either the null box or the text")
        return None
    topic, schemas = context.params["topic"], context.console.schemas(context.user)
    choice = form.get(f"{part}_schema", LATEST)
    if choice == NO_SCHEMA or not (choice or await schemas.subject_type(f"{topic}-{part}")):
        return b64encode(text.encode()).decode()
    selector = Selector("", parse_int(choice, "schema") if choice else None)
    try:
        schema = await schemas.select(topic, part, selector)
        call = Call((schema, text), len(text), schema.source.size_chars)
        (result,) = await Converter(topic).map(encode_base64, [call])
    except WorkerError as error:
        raise worker_error(error) from error
    if isinstance(result, Failure):
        raise HTTPException(400, f"the {part} does not match schema {schema.id}: {result.message}")
    return result


@ROUTES.post("/topics/{topic:quoted}/produce", _produce_form)
async def _produce(context: RequestContext, form: Form) -> Response:
    name = context.params["topic"]
    partition = form.get("partition", "").strip()
    if partition and not partition.isdecimal():
        raise HTTPException(400, f"partition: {partition!r} is not a valid partition ID")
    key, value = [await _serialize(context, form, part) for part in PARTS]
    headers = _parse_headers(form.get("headers", ""))
    record = [int(partition) if partition else None, key, value, headers, None]
    (result,) = await context.kafka.produce(name, [record])
    if "offset" not in result:
        raise KafkaError(result["error"], result["message"], name)
    url = f"{topic_url(name)}/records/{result['partition']}/{result['offset']}"
    return context.redirect(url, "Record produced.")
