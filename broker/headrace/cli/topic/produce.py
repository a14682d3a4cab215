"""`headrace topic produce`: produce one record per input line."""

import json
import os
import re
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from headrace.cli.clients.kafka import Session
from headrace.cli.errors import FAILED, USAGE, CliError
from headrace.cli.names import TopicArgument
from headrace.cli.options import (
    BrokersOption,
    Format,
    FormatOption,
    RegistryOption,
    TimeoutOption,
    split_assignment,
)
from headrace.cli.output import Progress, note
from headrace.errors import HeadraceError
from headrace.readers.textfile import AUTO, BINARY, LINE_MAX_BYTES, STDIN, InputError, read_lines
from headrace.words import counted

# librdkafka's default batch.size.
BATCH_BYTES = 1_000_000
POLL_INTERVAL_S = 0.2
# Extra time for a final retry after the delivery timeout.
FLUSH_EXTRA_S = 5
TOPIC_ATTEMPTS = 5
LOOKUP_TIMEOUT_S = 5
DESCRIBE_CONFIGS = 1 << 10

FileOption = Annotated[
    Path | None,
    typer.Option(
        "--file",
        "-f",
        help="Read from this file instead of standard input.",
        exists=True,
        allow_dash=True,
        dir_okay=False,
    ),
]
EncodingOption = Annotated[
    str,
    typer.Option(
        metavar="auto|binary|NAME",
        help="Input encoding. auto converts UTF-16 to UTF-8 and removes byte order marks and the "
        "CR of line ends; binary changes nothing; a name such as cp1252 converts it to UTF-8.",
    ),
]
KeyOption = Annotated[
    str | None,
    typer.Option(
        "--key", "-k", help="Use this key for all records and each whole line as the value."
    ),
]
DelimiterOption = Annotated[
    str, typer.Option(help="Separator between key and value; empty for no keys.")
]
TombstonesOption = Annotated[
    bool,
    typer.Option(
        "--tombstones",
        "-Z",
        help="Send empty values as tombstones (null), which delete keys from a compacted topic.",
    ),
]
HeadersOption = Annotated[
    list[str] | None,
    typer.Option(
        "--header",
        "-H",
        metavar="NAME=VALUE",
        help="Add a header to every record. Can be repeated.",
    ),
]
PartitionOption = Annotated[
    int,
    typer.Option("--partition", "-p", min=-1, help="Target partition; -1 partitions by key hash."),
]
AcksOption = Annotated[
    str,
    typer.Option(
        metavar="all|1|0",
        help="Wait until a record is on disk on a majority of replicas (all) or on the leader "
        "(1), or do not wait (0).",
    ),
]
CompressionOption = Annotated[
    str,
    typer.Option(
        "--compression", "-z", metavar="none|gzip|snappy|lz4|zstd", help="Compression codec."
    ),
]


SchemaOption = Annotated[
    str | None,
    typer.Option(
        metavar="SUBJECT|ID",
        help="Parse values as JSON and serialize them with this registry schema: the latest "
        "version of a subject, or a schema ID.",
    ),
]


def produce(
    topic: TopicArgument,
    file: FileOption = None,
    encoding: EncodingOption = AUTO,
    key: KeyOption = None,
    delimiter: DelimiterOption = "\\t",
    tombstones: TombstonesOption = False,
    headers: HeadersOption = None,
    partition: PartitionOption = -1,
    acks: AcksOption = "all",
    compression: CompressionOption = "none",
    schema: SchemaOption = None,
    registry: RegistryOption = None,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Produce one record per input line.

    Each line is `KEY<TAB>VALUE`, or just `VALUE` if it has no tab. With --acks all, the producer is
    idempotent, so retries do not create duplicates. --format json prints one line per delivered
    record. Exits with status 1 or 3 if a record cannot be delivered. At an invalid line, the lines
    before it are delivered and the command exits with status 2.
    """
    conf = producer_conf(acks, compression, timeout)
    _check_encoding(encoding)
    splitter = _LineSplitter(_unescape(delimiter), key, tombstones)
    encode = _encoder(schema, brokers, registry, timeout) if schema is not None else None
    common_fields: dict[str, Any] = {"headers": _parse_headers(headers or [])}
    if partition >= 0:
        common_fields["partition"] = partition
    session = Session(brokers, timeout)
    producer = session.call(lambda: session.producer(**conf))
    _require_topic(session, producer, topic)
    batch_bytes = max_batch_bytes(session, topic)
    if batch_bytes < BATCH_BYTES:
        conf["batch.size"] = batch_bytes
        producer = session.call(lambda: session.producer(**conf))
        _require_topic(session, producer, topic)
    file = file or STDIN
    # Progress would overwrite typed input or printed offsets.
    is_interactive = (file == STDIN and sys.stdin.isatty()) or (
        fmt is Format.JSON and sys.stdout.isatty()
    )
    invalid_line = None
    with Progress("produced", enabled=not is_interactive) as progress:
        deliveries = _DeliveryTracker(fmt, progress)
        try:
            for number, record_key, value in _read_records(file, encoding, splitter, encode):
                report = partial(deliveries, number)
                record = {"key": record_key, "value": value, "on_delivery": report, **common_fields}
                enqueue(producer, topic, record)
                if len(record_key or b"") + len(value or b"") > batch_bytes:
                    # Flush now, so that no later line is sent if the broker rejects this record.
                    producer.flush(timeout + FLUSH_EXTRA_S)
                if deliveries.first_error is not None:
                    break
        except InputError as error:
            invalid_line = error
        producer.flush(timeout + FLUSH_EXTRA_S)
    _finish(session, producer, topic, deliveries)
    if invalid_line is not None:
        count = counted(deliveries.delivered, "record")
        raise CliError(f"{invalid_line}; stopped after producing {count}", USAGE)


def producer_conf(acks: str, compression: str, timeout_s: float) -> dict[str, Any]:
    if acks not in {"all", "-1", "1", "0"}:
        raise CliError(f"--acks {acks}: expected all, 1 or 0", USAGE)
    return {
        "acks": acks,
        "enable.idempotence": acks in {"all", "-1"},
        "compression.type": compression,
        "delivery.timeout.ms": int(timeout_s * 1000),
        "linger.ms": 5,
        # Let the topic's max.message.bytes set the limit instead of the client's 1 MB default.
        "message.max.bytes": 2 * LINE_MAX_BYTES,
        "queue.buffering.max.kbytes": 2 * LINE_MAX_BYTES // 1024,
    }


def _check_encoding(encoding: str) -> None:
    try:
        if encoding not in {AUTO, BINARY}:
            "a".encode(encoding)
    except (LookupError, ValueError):
        message = f"--encoding {encoding}: expected auto, binary or a name such as cp1252"
        raise CliError(message, USAGE) from None


def _finish(session: Session, producer: Any, topic: str, deliveries: "_DeliveryTracker") -> None:
    """Report the totals. Raise CliError if some records were not delivered."""
    if deliveries.fmt is Format.TEXT:
        note(f"{counted(deliveries.delivered, 'record')} produced to {topic}")
    if deliveries.first_error is not None:
        failed = deliveries.failed
        message = f"line {deliveries.first_line}: {counted(failed, 'record')} not delivered"
        session.fail(deliveries.first_error, message)
    if pending := len(producer):
        message = f"{counted(pending, 'record')} not delivered after {session.timeout_s:g} s"
        raise CliError(message, FAILED)


def max_batch_bytes(session: Session, topic: str) -> int:
    """Return a batch size that the topic accepts, if the user may read its configuration."""
    request = {"topics": [{"name": topic}], "include_topic_authorized_operations": True}
    try:
        admin = Session(session.brokers, LOOKUP_TIMEOUT_S).admin()
        # Checked first, because a denied request would appear in the audit log.
        (metadata,) = admin.run(admin.kafka.call("Metadata", request))["topics"]
        if metadata["error_code"] or not metadata["topic_authorized_operations"] & DESCRIBE_CONFIGS:
            return BATCH_BYTES
        values = admin.run(admin.configs.topic_values([topic], ["max.message.bytes"]))[topic]
        return max(1, min(BATCH_BYTES, int(values["max.message.bytes"])))
    except (HeadraceError, KeyError):
        return BATCH_BYTES


def _encoder(
    schema: str, brokers: str | None, registry: str | None, timeout: float
) -> Callable[[bytes], bytes]:
    from headrace.cli.topic.schema_codec import codec_for

    return codec_for(brokers, registry, timeout).encoder(schema)


@dataclass(frozen=True)
class _LineSplitter:
    delimiter: bytes
    fixed_key: str | None
    tombstones: bool = False

    def split(self, line: bytes) -> tuple[bytes | None, bytes | None]:
        """Split a line into key and value. The value is None for a tombstone."""
        key, value = self._parts(line)
        return key, None if self.tombstones and not value else value

    def _parts(self, line: bytes) -> tuple[bytes | None, bytes]:
        if self.fixed_key is not None:
            return os.fsencode(self.fixed_key), line
        if self.delimiter and self.delimiter in line:
            key, _, value = line.partition(self.delimiter)
            return key, value
        return None, line


def _unescape(delimiter: str) -> bytes:
    r"""Expand escapes such as `\t`, `\0` and `\x1f`, leaving everything else unchanged."""
    escapes = {b"t": b"\t", b"n": b"\n", b"r": b"\r", b"0": b"\0", b"\\": b"\\"}

    def byte(match: re.Match[bytes]) -> bytes:
        return escapes.get(match[1]) or bytes([int(match[1][1:], 16)])

    return re.sub(rb"\\([tnr0\\]|x[0-9a-fA-F]{2})", byte, os.fsencode(delimiter))


def _read_records(
    file: Path, encoding: str, splitter: _LineSplitter, encode: Callable[[bytes], bytes] | None
) -> Iterator[tuple[int, bytes | None, bytes | None]]:
    """Yield the number, key and value of each line. Raise InputError at an invalid line."""
    for number, line in read_lines(file, encoding):
        key, value = splitter.split(line)
        is_tombstone = key and value is None
        if encode is not None and not line.strip() and not is_tombstone:
            continue
        if encode is not None and value is not None:
            try:
                value = encode(value)
            except ValueError as error:
                raise InputError(file, _describe_invalid(error, key), number) from error
        yield number, key, value


def _describe_invalid(error: ValueError, key: bytes | None) -> str:
    if isinstance(error, UnicodeDecodeError):
        return "is not UTF-8; name its encoding, for example with --encoding cp1252"
    if isinstance(error, json.JSONDecodeError):
        form = "one JSON value per line" if key is None else "JSON after the key"
        return f"expected {form}: {error.msg} at column {error.colno}"
    return str(error)


def _parse_headers(assignments: list[str]) -> list[tuple[str, bytes]]:
    headers = (split_assignment("--header", text, "NAME=VALUE") for text in assignments)
    return [(name, os.fsencode(value)) for name, value in headers]


class _DeliveryTracker:
    """Delivery callback that counts outcomes and prints delivered records in JSON mode."""

    def __init__(self, fmt: Format, progress: Progress) -> None:
        self.fmt = fmt
        self._progress = progress
        self.delivered = 0
        self.failed = 0
        self.first_error: Any = None
        self.first_line = 0

    def __call__(self, line: int, error: Any, message: Any) -> None:
        if error is not None:
            self.failed += 1
            if self.first_error is None or line < self.first_line:
                self.first_error, self.first_line = error, line
            return
        self.delivered += 1
        self._progress.advance(len(message))
        if self.fmt is Format.JSON:
            position = {"partition": message.partition(), "offset": message.offset()}
            print(json.dumps({"topic": message.topic(), **position}))


def _require_topic(session: Session, producer: Any, topic: str) -> None:
    """Fail fast if the topic does not exist, allowing time for automatic topic creation."""
    for attempt in range(TOPIC_ATTEMPTS):
        lookup = partial(producer.list_topics, topic, timeout=session.timeout_s)
        error = session.call(lookup).topics[topic].error
        if error is None:
            return
        if attempt + 1 == TOPIC_ATTEMPTS or not error.retriable():
            session.fail(error, topic)
        time.sleep(POLL_INTERVAL_S)


def enqueue(producer: Any, topic: str, record: dict[str, Any]) -> None:
    """Enqueue a record, blocking while the producer's queue is full."""
    import confluent_kafka

    while True:
        try:
            producer.produce(topic, **record)
        except BufferError:
            producer.poll(POLL_INTERVAL_S)
        except confluent_kafka.KafkaException as error:
            record["on_delivery"](error.args[0], None)
            return
        else:
            producer.poll(0)
            return
