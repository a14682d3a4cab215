"""Records through a transform without a cluster's help: the same worker, under the same lock."""

import base64
import json
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from headrace.cli.clients.kafka import Session, text_of
from headrace.cli.errors import USAGE, CliError

# Samples are looked at by people.
SAMPLES_BYTES_MAX = 64 << 20


class Sample(NamedTuple):
    """A record as `headrace._engine` takes it."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]


def read_samples(file: Path | None) -> list[Sample]:
    """Records of a file, or of standard input, one a line. Raises CliError, OSError."""
    with open(file or 0, "rb", closefd=file is not None) as source:
        raw = source.read(SAMPLES_BYTES_MAX + 1)
    if len(raw) > SAMPLES_BYTES_MAX:
        most = SAMPLES_BYTES_MAX >> 20
        raise CliError(f"{file or 'standard input'}: samples may have {most} MiB", USAGE)
    try:
        lines = raw.decode("utf-8-sig").splitlines()
    except UnicodeDecodeError as error:
        raise CliError(f"{file or 'standard input'}: it is not UTF-8: {error}", USAGE) from error
    now = int(time.time() * 1000)
    return [_sample(line, number, now) for number, line in enumerate(filter(str.strip, lines))]


def _sample(line: str, number: int, now: int) -> Sample:
    """`headrace topic consume --format json` writes such lines; any other line is a value."""
    try:
        found = json.loads(line)
    except ValueError:
        found = None
    if not isinstance(found, dict) or "value" not in found:
        return Sample(number, now, None, line.encode(), [])
    headers = found.get("headers") or {}
    pairs = headers.items() if isinstance(headers, dict) else headers
    return Sample(
        number,
        found.get("timestamp") or now,
        _bytes(found.get("key")),
        _bytes(found["value"]),
        [(str(name), _bytes(value)) for name, value in pairs],
    )


def _bytes(value: Any) -> bytes | None:
    if value is None:
        return None
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, dict) and value.keys() == {"base64"}:
        return base64.b64decode(value["base64"])
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()


def last_records(brokers: str | None, topic: str, count: int, timeout_s: float) -> list[Sample]:
    """The newest records of a topic; nothing is committed or written. Raises CliError."""
    from confluent_kafka import TopicPartition

    session = Session(brokers, timeout_s)
    consumer = session.consumer(**{"group.id": "headrace-cli", "enable.auto.commit": False})
    try:
        metadata = session.call(partial(consumer.list_topics, topic, timeout=timeout_s))
        if (error := metadata.topics[topic].error) is not None:
            session.fail(error, topic)
        left: dict[int, int] = {}
        places = []
        for number in metadata.topics[topic].partitions:
            place = TopicPartition(topic, number)
            low, high = session.call(
                partial(consumer.get_watermark_offsets, place, timeout=timeout_s), topic
            )
            if high > low:
                left[number] = high
                places.append(TopicPartition(topic, number, max(low, high - count)))
        consumer.assign(places)
        found = sorted(_read(session, consumer, left), key=lambda one: one.timestamp)
        return found[-count:]
    finally:
        consumer.close()


def _read(session: Session, consumer: Any, left: dict[int, int]) -> Iterator[Sample]:
    """Up to the ends that were seen."""
    deadline = time.monotonic() + session.timeout_s
    while left and time.monotonic() < deadline:
        message = consumer.poll(0.2)
        if message is None:
            # the last offsets may hold nothing to show
            for place in consumer.position(consumer.assignment()):
                if place.offset >= left.get(place.partition, 0):
                    left.pop(place.partition, None)
            continue
        if message.error() is not None:
            session.fail(message.error(), "consume")
        number = message.partition()
        if message.offset() + 1 >= left.get(number, 0):
            left.pop(number, None)
        headers = message.headers() or []
        yield Sample(
            message.offset(), message.timestamp()[1], message.key(), message.value(), headers
        )


def run(code: bytes, settings: dict[str, Any], samples: list[Sample]) -> list[dict[str, Any]]:
    """Each record with its results. Raises CliError if the code cannot be run."""
    import tempfile

    from headrace import _engine
    from headrace.errors import EngineError
    from headrace.transforms import worker
    from headrace.transforms.code import language_of, unpack

    with tempfile.TemporaryDirectory(prefix="headrace-transform-") as root:
        folder = Path(root) / "code"
        try:
            language = language_of(code)
            unpack(code, folder)
        except EngineError as error:
            raise CliError(str(error), USAGE) from error
        setup = {
            "name": settings.get("name", "test"),
            "revision": 0,
            "language": language,
            "folder": str(folder),
            "input": settings.get("input_topic", "input"),
            "outputs": settings.get("output_topics", ["output"]),
            "dead_letters": None,
            "environment": {one["key"]: one["value"] for one in settings.get("environment", [])},
            "memory_bytes": settings.get("memory_bytes", 128 * 1024 * 1024),
            "on_error": "stop",
            "by_key": False,
            "compression": None,
        }
        try:
            tried = _engine.try_transform(worker.command(), json.dumps(setup), samples)
        except ValueError as error:
            raise CliError(str(error)) from error
    return [_shown(*pair) for pair in zip(samples, tried, strict=True)]


def _shown(sample: Sample, tried: tuple[Any, ...]) -> dict[str, Any]:
    results, error, lines = tried
    return {
        "input": _record(sample.key, sample.value, sample.headers),
        "results": [
            {"topic": topic, **_record(key, value, headers)}
            for topic, key, value, headers, _ in results
        ],
        "error": error,
        "log": [text for _, text in lines],
    }


def _record(key: bytes | None, value: bytes | None, headers: Any) -> dict[str, Any]:
    shown = [(name, text_of(content)) for name, content in headers]
    return {"key": text_of(key), "value": text_of(value), "headers": shown}


def in_words(tried: list[dict[str, Any]], first_topic: str) -> str:
    """Before and after, for people."""
    out = []
    for number, one in enumerate(tried, 1):
        before = one["input"]
        out.append(f"{number}  {_line(before)}")
        out += [f"     log: {line}" for line in one["log"] if not line.startswith("stopped: ")]
        if one["error"]:
            out.append(f"   ✗ {one['error']}")
        elif not one["results"]:
            out.append("   → dropped")
        for result in one["results"]:
            to = f" to {result['topic']}" if result["topic"] != first_topic else ""
            same = all(result[part] == before[part] for part in ("key", "value", "headers"))
            out.append(f"   →{to} {'unchanged' if same else _line(result, before)}")
    return "\n".join(out)


def _line(record: dict[str, Any], before: dict[str, Any] | None = None) -> str:
    """The value; key and headers where they are new."""
    parts = [_text(record["value"])]
    if before is not None and record["key"] != before["key"]:
        parts.append(f"key: {_text(record['key'])}")
    if before is not None and record["headers"] != before["headers"]:
        parts.append("headers: " + ", ".join(f"{k}={_text(v)}" for k, v in record["headers"]))
    return "  ".join(parts)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)
