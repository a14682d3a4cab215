"""`headrace topic consume`: print records to standard output."""

import sys
import time
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any

import typer

from headrace.cli.clients.kafka import Session, bytes_to_json
from headrace.cli.clients.last_records import start_offsets
from headrace.cli.errors import FAILED, REJECTED, USAGE, CliError
from headrace.cli.names import TopicsArgument, group_names
from headrace.cli.options import BrokersOption, Format, FormatOption, RegistryOption, TimeoutOption
from headrace.cli.output import Progress, escape, escape_lines, note
from headrace.codec import exactjson, wire
from headrace.readers.units import InvalidValueError, parse_count

if TYPE_CHECKING:
    from headrace.cli.topic.schema_codec import Codec

POLL_INTERVAL_S = 0.2

OffsetOption = Annotated[
    str,
    typer.Option(
        "--offset",
        "-o",
        metavar="start|end|N|-N",
        help="Where to start in each partition: N is an offset and -N means the last N "
        "records. With --group, only start and end are allowed, and committed offsets "
        "take precedence.",
    ),
]
CountOption = Annotated[
    int | None, typer.Option("--num", "-n", min=1, help="Stop after this many records.")
]
GroupOption = Annotated[
    str | None,
    typer.Option(
        "--group",
        "-g",
        help="Join this consumer group and commit offsets.",
        autocompletion=group_names,
    ),
]
PartitionsOption = Annotated[
    list[int] | None,
    typer.Option("--partition", "-p", min=0, help="Consume only this partition. Can be repeated."),
]
UntilEndOption = Annotated[
    bool,
    typer.Option("--until-end", "-e", help="Stop at the end offsets seen when the command starts."),
]

DecodeOption = Annotated[
    bool,
    typer.Option(
        "--decode",
        help="Decode keys and values with their registry schemas and print them as JSON.",
    ),
]


def consume(
    topics: TopicsArgument,
    offset: OffsetOption = "start",
    count: CountOption = None,
    group: GroupOption = None,
    partitions: PartitionsOption = None,
    until_end: UntilEndOption = False,
    decode: DecodeOption = False,
    registry: RegistryOption = None,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Consume records and print them.

    Each record is printed as `KEY<TAB>VALUE`, or as one JSON object per line. Without --num or
    --until-end, the command runs until Ctrl-C. Data that is not valid UTF-8 is printed unchanged in
    text output and as `{"base64": ...}` in JSON. On a terminal, control characters are escaped.
    """
    if group is not None and (partitions or until_end or offset not in {"start", "end"}):
        raise CliError(
            "--group cannot be combined with --partition, --until-end or a numeric --offset", USAGE
        )
    from_end = group is not None and offset == "end"
    conf = {
        "group.id": group or "headrace-cli",
        "auto.offset.reset": "latest" if from_end else "earliest",
        "enable.auto.commit": False,
        "allow.auto.create.topics": False,
        "fetch.wait.max.ms": 100,
    }
    session = Session(brokers, timeout)
    consumer = session.call(lambda: session.consumer(**conf))
    printer = _RecordPrinter(session, consumer, fmt, count, until_end)
    if decode:
        from headrace.cli.topic.schema_codec import codec_for

        printer.codec = codec_for(brokers, registry, timeout)
    try:
        if group is not None:
            session.call(lambda: consumer.subscribe(topics))
            with printer.progress:
                printer.read_group()
        else:
            end_offsets = _assign(session, consumer, topics, partitions or [], offset)
            with printer.progress:
                printer.read(end_offsets if until_end else None)
    finally:
        consumer.close()


def _assign(
    session: Session, consumer: Any, topics: list[str], partitions: list[int], offset: str
) -> dict[tuple[str, int], int]:
    """Assign partitions. Return the end offsets of those that have records to read."""
    from confluent_kafka import TopicPartition

    watermarks = {}
    for topic in topics:
        metadata = session.topic_partitions(consumer, topic)
        missing = [number for number in partitions if number not in metadata]
        if missing:
            raise CliError(f"{topic} has no partition {missing[0]}", REJECTED)
        for number in partitions or sorted(metadata):
            watermarks[topic, number] = session.watermarks(consumer, topic, number)
    starts = _resolve_offset(session, watermarks, offset)
    session.call(lambda: consumer.assign([TopicPartition(*key, starts[key]) for key in starts]))
    return {key: high for key, (_, high) in watermarks.items() if starts[key] < high}


def _resolve_offset(
    session: Session, watermarks: dict[tuple[str, int], tuple[int, int]], offset: str
) -> dict[tuple[str, int], int]:
    """Resolve `--offset` against each partition's low and high watermarks."""
    if offset in {"start", "end"}:
        return {key: low if offset == "start" else high for key, (low, high) in watermarks.items()}
    try:
        number = parse_count("--offset", offset.removeprefix("-"))
    except InvalidValueError as error:
        raise CliError(f"--offset {offset}: expected start, end, N or -N", USAGE) from error
    if number and offset.startswith("-"):
        return start_offsets(session, watermarks, number)
    if past_end := [f"{key[0]}/{key[1]}" for key, (_, high) in watermarks.items() if number > high]:
        note(f"offset {offset} is past the end of {', '.join(past_end)}; starting at the end")
    return {key: min(max(low, number), high) for key, (low, high) in watermarks.items()}


class _RecordPrinter:
    """Polls a consumer and prints its records."""

    def __init__(
        self, session: Session, consumer: Any, fmt: Format, count: int | None, until_end: bool
    ) -> None:
        self.session = session
        self.consumer = consumer
        self.fmt = fmt
        self.count = count
        self.printed = 0
        self.is_terminal = sys.stdout.isatty()
        # An endless run into a pipe is usually watched through it, on the same terminal.
        is_export = until_end or count is not None or sys.stdout.seekable()
        self.progress = Progress("consumed", enabled=is_export and not self.is_terminal)
        self.codec: Codec | None = None

    def _below_limit(self) -> bool:
        return self.count is None or self.printed < self.count

    def _poll(self) -> Any:
        """Return the next record, or None after a poll timeout or a retriable error."""
        message = self.consumer.poll(POLL_INTERVAL_S)
        if message is None:
            self.progress.refresh()
            if not self.printed and not self.consumer.assignment():
                self.session.raise_if_rejected()
        if message is None or message.error() is None:
            return message
        if not message.error().retriable():
            self.session.fail(message.error(), "consume")
        return None

    def read_group(self) -> None:
        """Print up to `count` records as a group member, then commit their offsets."""
        try:
            while self._below_limit():
                message = self._poll()
                if message is not None:
                    self._print(message)
        finally:
            sys.stdout.flush()
            if self.printed:
                commit = partial(self.consumer.commit, asynchronous=False)
                self.session.call(commit, "commit")

    def read(self, end_offsets: dict[tuple[str, int], int] | None) -> None:
        """Print up to `count` records, stopping at `end_offsets` if given."""
        last_progress = time.monotonic()
        while self._below_limit() and (end_offsets is None or end_offsets):
            message = self._poll()
            if message is not None:
                last_progress = time.monotonic()
                self._print_if_in_range(message, end_offsets)
                continue
            if end_offsets is None:
                continue
            self._drop_finished(end_offsets)
            if end_offsets and time.monotonic() - last_progress > self.session.timeout_s:
                unfinished = ", ".join(f"{topic}/{number}" for topic, number in end_offsets)
                raise CliError(
                    f"no records for {self.session.timeout_s:g} s before reaching the end of "
                    f"{unfinished}",
                    FAILED,
                )

    def _print_if_in_range(
        self, message: Any, end_offsets: dict[tuple[str, int], int] | None
    ) -> None:
        """Print a record unless its partition has already reached its end offset."""
        if end_offsets is None:
            self._print(message)
            return
        key = (message.topic(), message.partition())
        if key not in end_offsets:
            return
        self._print(message)
        if message.offset() + 1 >= end_offsets[key]:
            del end_offsets[key]

    def _drop_finished(self, end_offsets: dict[tuple[str, int], int]) -> None:
        """Drop partitions whose position is at the end. Trailing offsets may have no records."""
        from confluent_kafka import TopicPartition

        for partition in self.consumer.position([TopicPartition(*key) for key in end_offsets]):
            if partition.offset >= end_offsets[partition.topic, partition.partition]:
                del end_offsets[partition.topic, partition.partition]

    def _print(self, message: Any) -> None:
        self.printed += 1
        self.progress.advance(len(message))
        key, value = message.key(), message.value()
        if self.codec is not None:
            topic, headers = message.topic(), dict(message.headers() or ())
            key = self.codec.decoded(key, headers.get(wire.HEADERS["key"]), f"{topic}-key")
            value = self.codec.decoded(value, headers.get(wire.HEADERS["value"]), f"{topic}-value")
        if self.fmt is Format.JSON:
            line = exactjson.dumps(_as_json(message, key, value), exactjson.SPACED)
            print(escape_lines(line) if self.is_terminal else line, flush=True)
            return
        fields = [_as_text(value)] if key is None else [_as_text(key), _as_text(value)]
        if self.is_terminal:
            fields = [escape(field.decode(errors="backslashreplace")).encode() for field in fields]
        sys.stdout.buffer.write(b"\t".join(fields) + b"\n")
        sys.stdout.buffer.flush()


def _as_text(value: Any) -> bytes:
    """Return raw bytes unchanged and decoded values as JSON."""
    if value is None or isinstance(value, bytes):
        return value or b""
    return exactjson.dumps(value.value, exactjson.SPACED).encode()


def _json_value(value: Any) -> Any:
    return bytes_to_json(value) if value is None or isinstance(value, bytes) else value.value


def _as_json(message: Any, key: Any, value: Any) -> dict[str, Any]:
    timestamp_type, timestamp_ms = message.timestamp()
    return {
        "topic": message.topic(),
        "partition": message.partition(),
        "offset": message.offset(),
        "timestamp_ms": timestamp_ms if timestamp_type else None,
        "key": _json_value(key),
        "value": _json_value(value),
        "headers": [{"key": k, "value": bytes_to_json(v)} for k, v in message.headers() or []],
    }
