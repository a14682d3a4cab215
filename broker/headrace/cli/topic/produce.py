"""`headrace topic produce`: a record for each line of standard input."""

import json
import os
import re
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated, Any, BinaryIO

import typer

from headrace.cli.clients.kafka import Session
from headrace.cli.errors import FAILED, USAGE, CliError
from headrace.cli.options import BrokersOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import note
from headrace.cli.registry.commands import RegistryOption
from headrace.words import plural

# A line longer than this is not a record: brokers take no batch near this size.
LINE_MAX_BYTES = 64 * 1024 * 1024
# librdkafka's default batch.size.
BATCH_BYTES = 1_000_000
POLL_SECONDS = 0.2
# What a last retry may take beyond the delivery timeout.
FLUSH_EXTRA_S = 5
TOPIC_ATTEMPTS = 5
LOOKUP_S = 5

FileOption = Annotated[
    Path | None,
    typer.Option(
        "--file",
        "-f",
        help="Read lines from here instead of standard input.",
        exists=True,
        dir_okay=False,
        show_default=False,
    ),
]
KeyOption = Annotated[
    str | None,
    typer.Option(
        "--key", "-k", help="One key for all records; a line is then all value.", show_default=False
    ),
]
DelimiterOption = Annotated[
    str, typer.Option("--delimiter", help="What parts key from value; empty: no keys.")
]
TombstonesOption = Annotated[
    bool,
    typer.Option(
        "--tombstones",
        "-Z",
        help="An empty value is null, which deletes its key from a compacted topic.",
    ),
]
HeadersOption = Annotated[
    list[str] | None,
    typer.Option(
        "--header", "-H", metavar="NAME=VALUE", help="A header of every record.", show_default=False
    ),
]
PartitionOption = Annotated[
    int, typer.Option("--partition", "-p", min=-1, help="-1: by the key's hash.")
]
AcksOption = Annotated[
    str, typer.Option("--acks", help="all: on disk on a majority; 1: on the leader's; 0: sent.")
]
CompressionOption = Annotated[
    str, typer.Option("--compression", "-z", help="none, gzip, snappy, lz4 or zstd.")
]


SchemaOption = Annotated[
    str | None,
    typer.Option(
        "--schema",
        metavar="SUBJECT|ID",
        help="Values are JSON, written by this schema of the registry: a subject's latest, or one "
        "by its id.",
        show_default=False,
    ),
]


def produce(
    topic: Annotated[str, typer.Argument(metavar="TOPIC", help="Topic name.")],
    file: FileOption = None,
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
    form: FormatOption = Format.TEXT,
) -> None:
    """Produce a record for each line `KEY<TAB>VALUE`, or `VALUE` when the line has no tab.

    With acks=all the producer is idempotent: a retry makes no duplicate. --format json prints a
    line for each delivered record. Exit status 1 or 3 when a record could not be delivered.
    """
    if acks not in {"all", "-1", "1", "0"}:
        raise CliError(f"--acks {acks}: write all, 1 or 0", USAGE)
    conf = {
        "acks": acks,
        "enable.idempotence": acks in {"all", "-1"},
        "compression.type": compression,
        "delivery.timeout.ms": int(timeout * 1000),
        "linger.ms": 5,
        # The topic's max.message.bytes decides, not the client's default of 1 MB.
        "message.max.bytes": 2 * LINE_MAX_BYTES,
    }
    parting = _Parting(_unescaped(delimiter), key, tombstones)
    encode = _encoder(schema, registry, timeout) if schema is not None else None
    fixed: dict[str, Any] = {"headers": _headers(headers or [])}
    if partition >= 0:
        fixed["partition"] = partition
    session = Session(brokers, timeout)
    producer = session.call(lambda: session.producer(**conf))
    _require_topic(session, producer, topic)
    batch_bytes = _batch_bytes(session, topic)
    if batch_bytes < BATCH_BYTES:
        conf["batch.size"] = batch_bytes
        producer = session.call(lambda: session.producer(**conf))
        _require_topic(session, producer, topic)
    deliveries = _Deliveries(form)
    invalid_line = None
    with file.open("rb") if file is not None else sys.stdin.buffer as stream:
        try:
            for number, record_key, value in _records(stream, parting, encode):
                report = partial(deliveries, number)
                record = {"key": record_key, "value": value, "on_delivery": report, **fixed}
                _enqueue(producer, topic, record)
                if len(record_key or b"") + len(value or b"") > batch_bytes:
                    # If the topic rejects it, no later line has been sent.
                    producer.flush(timeout + FLUSH_EXTRA_S)
                if deliveries.first_error is not None:
                    break
        except CliError as error:
            invalid_line = error
    _finish(session, producer, topic, deliveries)
    if invalid_line is not None:
        raise invalid_line


def _finish(session: Session, producer: Any, topic: str, deliveries: "_Deliveries") -> None:
    """Wait for outstanding records and report the totals. Raise CliError if some failed."""
    producer.flush(session.timeout_s + FLUSH_EXTRA_S)
    if deliveries.form is Format.TEXT:
        delivered = deliveries.delivered
        note(f"{delivered} {plural('record', delivered)} produced to {topic}")
    if deliveries.first_error is not None:
        failed = deliveries.failed
        why = f"line {deliveries.first_line}: {failed} {plural('record', failed)} not delivered"
        session.fail(deliveries.first_error, why)
    if waiting := len(producer):
        why = f"{waiting} {plural('record', waiting)} not delivered after {session.timeout_s:g} s"
        raise CliError(why, FAILED)


def _batch_bytes(session: Session, topic: str) -> int:
    """Return a batch size that the topic accepts, if the user may read its configuration."""
    from confluent_kafka import KafkaException, TopicCollection
    from confluent_kafka.admin import AclOperation, ConfigResource  # type: ignore[attr-defined]

    admin = session.admin()
    try:
        # Checked first, because a denied request would appear in the audit log.
        description = admin.describe_topics(
            TopicCollection([topic]), include_authorized_operations=True, request_timeout=LOOKUP_S
        )[topic].result()
        if AclOperation.DESCRIBE_CONFIGS not in (description.authorized_operations or ()):
            return BATCH_BYTES
        resource = ConfigResource("topic", topic)
        configs = admin.describe_configs([resource], request_timeout=LOOKUP_S)[resource].result()
        return max(1, min(BATCH_BYTES, int(configs["max.message.bytes"].value)))
    except (KafkaException, KeyError):
        return BATCH_BYTES


def _encoder(schema: str, registry: str | None, timeout: float) -> Callable[[bytes], bytes]:
    from headrace.cli.topic.schema_codec import Codec

    return Codec(registry, timeout).encoder(schema)


@dataclass(frozen=True)
class _Parting:
    """How a line becomes key and value."""

    delimiter: bytes
    fixed_key: str | None
    tombstones: bool = False

    def split(self, line: bytes) -> tuple[bytes | None, bytes | None]:
        """Key and value; None for a value that deletes its key."""
        key, value = self._parts(line)
        return key, None if self.tombstones and not value else value

    def _parts(self, line: bytes) -> tuple[bytes | None, bytes]:
        if self.fixed_key is not None:
            return os.fsencode(self.fixed_key), line
        if self.delimiter and self.delimiter in line:
            key, _, value = line.partition(self.delimiter)
            return key, value
        return None, line


def _unescaped(delimiter: str) -> bytes:
    r"""`\t`, `\0`, `\x1f` and the like stand for one byte, all else for itself."""
    named = {b"t": b"\t", b"n": b"\n", b"r": b"\r", b"0": b"\0", b"\\": b"\\"}

    def byte(found: re.Match[bytes]) -> bytes:
        return named.get(found[1]) or bytes([int(found[1][1:], 16)])

    return re.sub(rb"\\([tnr0\\]|x[0-9a-fA-F]{2})", byte, os.fsencode(delimiter))


def _records(
    stream: BinaryIO, parting: _Parting, encode: Callable[[bytes], bytes] | None
) -> Iterator[tuple[int, bytes | None, bytes | None]]:
    """Yield the number, key and value of each line. Raise CliError at an invalid line."""
    for number, line in enumerate(iter(partial(stream.readline, LINE_MAX_BYTES + 1), b""), 1):
        if len(line) > LINE_MAX_BYTES:
            raise CliError(f"line {number} is longer than {LINE_MAX_BYTES} bytes")
        key, value = parting.split(line.removesuffix(b"\n").removesuffix(b"\r"))
        if encode is not None and value is not None:
            try:
                value = encode(value)
            except ValueError as error:
                raise CliError(f"line {number}: {error}", USAGE) from error
        yield number, key, value


def _headers(assignments: list[str]) -> list[tuple[str, bytes]]:
    headers: list[tuple[str, bytes]] = []
    for assignment in assignments:
        name, sign, value = assignment.partition("=")
        if not sign or not name:
            raise CliError(f"--header {assignment}: write NAME=VALUE", USAGE)
        headers.append((name, os.fsencode(value)))
    return headers


class _Deliveries:
    """Counts what came back and prints it."""

    def __init__(self, form: Format) -> None:
        self.form = form
        self.delivered = 0
        self.failed = 0
        self.first_error: Any = None
        self.first_line = 0

    def __call__(self, line: int, error: Any, message: Any) -> None:
        """confluent-kafka's delivery callback."""
        if error is not None:
            self.failed += 1
            if self.first_error is None or line < self.first_line:
                self.first_error, self.first_line = error, line
            return
        self.delivered += 1
        if self.form is Format.JSON:
            place = {"partition": message.partition(), "offset": message.offset()}
            print(json.dumps({"topic": message.topic(), **place}))


def _require_topic(session: Session, producer: Any, topic: str) -> None:
    """Fails at once for a topic that does not exist, unless the cluster makes it now."""
    for attempt in range(TOPIC_ATTEMPTS):
        lookup = partial(producer.list_topics, topic, timeout=session.timeout_s)
        error = session.call(lookup).topics[topic].error
        if error is None:
            return
        if attempt + 1 == TOPIC_ATTEMPTS or not error.retriable():
            session.fail(error, topic)
        time.sleep(POLL_SECONDS)


def _enqueue(producer: Any, topic: str, record: dict[str, Any]) -> None:
    """Hands one record to the producer, waiting while its bounded queue is full."""
    import confluent_kafka

    while True:
        try:
            producer.produce(topic, **record)
        except BufferError:
            producer.poll(POLL_SECONDS)
        except confluent_kafka.KafkaException as error:
            record["on_delivery"](error.args[0], None)
            return
        else:
            producer.poll(0)
            return
