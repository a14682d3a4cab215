"""kafka-console-producer and kafka-console-consumer."""

import contextlib
import secrets
import signal
import sys
import time
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    OFFSET_END,
    TIMESTAMP_LOG_APPEND_TIME,
    KafkaException,
    Producer,
    TopicPartition,
)

from headrace.cli.clients.consumer import GroupConsumer
from headrace.cli.errors import USAGE, CliError
from headrace.cli.output import note
from headrace.dropin.client import TIMEOUT_S, Parser, assignments, client_config, connect
from headrace.readers.textfile import STDIN, read_lines

PRINTED_FIELDS = ("timestamp", "partition", "offset", "headers", "key", "value")
POLL_INTERVAL_S = 0.1
PENDING_RECORDS_MAX = 1000


def _properties(items: list[str], defaults: dict[str, str]) -> dict[str, str]:
    given = assignments("--property", items)
    if unknown := given.keys() - defaults.keys():
        supported = ", ".join(defaults)
        raise CliError(f"--property {min(unknown)} is not supported; use {supported}", USAGE)
    return defaults | given


def produce(parser: Parser, arguments: list[str]) -> None:
    parser.add_argument("--topic", required=True)
    parser.repeated("--property", "--reader-property")
    options = parser.parse_args(arguments)
    reader = _properties(
        options.property, {"parse.key": "false", "key.separator": "\t", "null.marker": ""}
    )
    null = reader["null.marker"].encode() or None
    connect(options)
    errors: list[Any] = []
    defaults: dict[str, Any] = {
        "partitioner": "murmur2_random",
        "message.timeout.ms": TIMEOUT_S * 1000,
        "max.in.flight": 1,
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _: errors.append(error),
    }
    producer = Producer(defaults | client_config(options))
    try:
        for number, line in read_lines(STDIN):
            key, value = None, line
            if reader["parse.key"].lower() == "true":
                key, separator, value = value.partition(reader["key.separator"].encode())
                if not separator:
                    raise CliError(f"no key separator on line {number}")
            producer.produce(
                options.topic, None if value == null else value, None if key == null else key
            )
            if number % PENDING_RECORDS_MAX == 0 or sys.stdin.isatty():
                producer.flush()
            if errors:
                break
    finally:
        producer.flush()
    if errors:
        raise KafkaException(errors[0])


def offset(text: str) -> int:
    return {"earliest": OFFSET_BEGINNING, "latest": OFFSET_END}.get(text) or int(text)


def consume(parser: Parser, arguments: list[str]) -> None:
    parser.add_argument("--topic", required=True)
    parser.add_argument("--group")
    parser.add_argument("--offset", type=offset)
    parser.add_argument("--isolation-level", default="read_uncommitted")
    for name in ("--partition", "--max-messages", "--timeout-ms"):
        parser.add_argument(name, type=int, default=-1)
    parser.flags("--from-beginning")
    parser.repeated("--property", "--formatter-property")
    options = parser.parse_args(arguments)
    if options.offset is not None and options.partition < 0:
        parser.error("--offset requires --partition")
    fields = {f"print.{name}": str(name == "value") for name in PRINTED_FIELDS}
    formatter = _properties(options.property, fields | {"key.separator": "\t"})
    config = client_config(options) | ({"group.id": options.group} if options.group else {})
    defaults = {
        "group.id": f"console-consumer-{secrets.token_hex(4)}",
        "enable.auto.commit": "group.id" in config,
        "auto.offset.reset": "earliest" if options.from_beginning else "latest",
        "isolation.level": options.isolation_level,
        "allow.auto.create.topics": True,
        "topic.metadata.refresh.interval.ms": 1000,
    }
    connect(options)
    # An offset is stored only after its record has been printed.
    required = {"enable.auto.offset.store": False}
    with contextlib.closing(GroupConsumer(defaults | config | required)) as consumer:
        if options.partition < 0:
            consumer.subscribe([options.topic])
        else:
            start = [] if options.offset is None else [options.offset]
            consumer.assign([TopicPartition(options.topic, options.partition, *start)])
        _print_records(consumer, formatter, options.max_messages, options.timeout_ms)


def _print_records(consumer: Any, formatter: dict[str, str], limit: int, timeout_ms: int) -> None:
    count, last_record = 0, time.monotonic()
    # Leave the group and commit on SIGTERM too.
    previous_handler = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        while count != limit and not 0 <= timeout_ms < (time.monotonic() - last_record) * 1000:
            message = consumer.poll(POLL_INTERVAL_S)
            if message is None:
                continue
            if (error := message.error()) is None:
                sys.stdout.buffer.write(_format(message, formatter))
                sys.stdout.buffer.flush()
                consumer.store_offsets(message)
                count, last_record = count + 1, time.monotonic()
            elif error.name() == "UNKNOWN_TOPIC_OR_PART":
                note(f"warning: {error.str()}")
            else:
                raise KafkaException(error)
    finally:
        signal.signal(signal.SIGTERM, previous_handler)
        note(f"Processed a total of {count} messages")


def _format(message: Any, formatter: dict[str, str]) -> bytes:
    def or_null(data: bytes | None) -> bytes:
        return b"null" if data is None else data

    kind, timestamp = message.timestamp()
    clock = b"LogAppendTime" if kind == TIMESTAMP_LOG_APPEND_TIME else b"CreateTime"
    headers = [name.encode() + b":" + or_null(value) for name, value in message.headers() or []]
    fields = {
        "timestamp": b"%s:%d" % (clock, timestamp),
        "partition": b"Partition:%d" % message.partition(),
        "offset": b"Offset:%d" % message.offset(),
        "headers": b",".join(headers) or b"NO_HEADERS",
        "key": or_null(message.key()),
        "value": or_null(message.value()),
    }
    shown = [text for name, text in fields.items() if formatter[f"print.{name}"].lower() == "true"]
    return formatter["key.separator"].encode().join(shown) + b"\n"
