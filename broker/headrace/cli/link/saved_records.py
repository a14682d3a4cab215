"""The file of the records that a failover left behind: one JSON object per line."""

import json
import os
import signal
from base64 import b64decode
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, TextIO

from headrace.cli.clients.admin import AdminApi
from headrace.cli.clients.kafka import Session
from headrace.cli.errors import FAILED, USAGE, CliError
from headrace.cli.output import Progress, note
from headrace.cli.topic.produce import enqueue, max_batch_bytes, producer_conf
from headrace.readers.textfile import InputError, read_lines
from headrace.words import counted

# Its records assign schema IDs, which the other cluster may have used since.
SCHEMAS = "_schemas"
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# A line number, a topic and the other arguments of `produce`.
Entry = tuple[int, str, dict[str, Any]]


class RecordFile:
    """Created with its first record, and never over an existing file."""

    def __init__(self, api: AdminApi, url: str, path: Path) -> None:
        if path.exists():
            reason = "exists, and may hold the only copy of its records; choose another with --save"
            raise CliError(f"{path} {reason}", USAGE)
        self._api, self._url, self.path = api, url, path
        self._next: dict[tuple[str, int], int] = {}
        self.count = 0

    def save(self, partitions: list[dict[str, Any]]) -> bool:
        """Append the records that are new since the last call. Return whether all are saved."""
        self._append(page for partition in partitions for page in self._pages(partition))
        return all(self._next[p["topic"], p["partition"]] >= p["end"] for p in partitions)

    def save_deletions(self, partitions: list[dict[str, Any]]) -> None:
        """Append the unmirrored tombstones that compaction has already removed."""
        self._append(page for partition in partitions for page in self._deletions(partition))

    def _append(self, pages: Iterator[list[dict[str, Any]]]) -> None:
        with Progress("saved", enabled=True) as progress:
            for records in filter(None, pages):
                with self._open() as file:
                    for record in records:
                        progress.advance(file.write(json.dumps(record) + "\n"))
                self.count += len(records)
        for path in (self.path, self.path.parent) if self.count else ():
            descriptor = os.open(path, os.O_RDONLY)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)

    def _open(self) -> TextIO:
        flags = os.O_WRONLY | (os.O_APPEND if self.count else os.O_CREAT | os.O_EXCL)
        return os.fdopen(os.open(self.path, flags, 0o600), "w", encoding="ascii")

    def _pages(self, partition: dict[str, Any]) -> Iterator[list[dict[str, Any]]]:
        key = (partition["topic"], partition["partition"])
        start = min([partition["diverged_at"], *(first for _, first in partition["aborted"])])
        while (offset := self._next.setdefault(key, start)) < partition["end"]:
            page = self._api.post(self._url, {**partition, "offset": offset})
            if page["next_offset"] <= offset:
                # A transaction is still open.
                return
            yield page["records"]
            self._next[key] = page["next_offset"]

    def _deletions(self, partition: dict[str, Any]) -> Iterator[list[dict[str, Any]]]:
        previous, offset = -1, 0
        while previous < offset:
            page = self._api.post(self._url, {**partition, "offset": offset, "deletions": True})
            if count := len(page["records"]):
                name = f"{partition['topic']}-{partition['partition']}"
                note(f"{name}: inferred {counted(count, 'tombstone')} for keys deleted only here")
            yield [record | {"inferred": True} for record in page["records"]]
            previous, offset = offset, page["next_offset"]


def replay(file: Path, session: Session, topics: list[str]) -> int:
    """Produce the records of a file once all of it has proved valid. Return their number."""

    def selected() -> Iterator[Entry]:
        return (entry for entry in _read(file) if not topics or entry[1] in topics)

    partitions = {(topic, record["partition"]) for _, topic, record in selected()}
    names = {topic for topic, _ in partitions}
    if unknown := set(topics) - names:
        raise CliError(f"{file} has no records of topic {min(unknown)}", USAGE)
    if SCHEMAS in names:
        raise CliError(
            f"{file} has schemas that were not mirrored, and this cluster may use their IDs for "
            "others; select the topics whose records do not use them with --topic",
            USAGE,
        )
    _check_partitions(session, partitions)
    # A record may have fit its topic only because it was compressed.
    conf = producer_conf("all", "gzip", session.timeout_s)
    conf["batch.size"] = min((max_batch_bytes(session, name) for name in names), default=1)
    producer, delivery = session.call(lambda: session.producer(**conf)), _Delivery()
    handlers = {
        number: signal.signal(number, delivery.interrupt)
        for number in STOP_SIGNALS
        if signal.getsignal(number) != signal.SIG_IGN
    }
    try:
        delivery.run(producer, selected())
    finally:
        producer.flush(2 * session.timeout_s)
        if delivery.count and (delivery.pending or not delivery.is_complete):
            _save_remaining(file, (n for n, _, _ in selected() if delivery.lacks(n)))
        for number, handler in handlers.items():
            signal.signal(number, handler)
    if delivery.error:
        line, error = delivery.error
        is_mirror = error.name() == "POLICY_VIOLATION"
        hint = "; is this the standby instead of the promoted cluster?" if is_mirror else ""
        session.fail(error, f"line {line} failed after {counted(delivery.count, 'record')}{hint}")
    if delivery.pending:
        raise CliError(f"{counted(len(delivery.pending), 'record')} not confirmed in time", FAILED)
    if not delivery.is_complete:
        raise KeyboardInterrupt
    return delivery.count


def _check_partitions(session: Session, partitions: set[tuple[str, int]]) -> None:
    for topic in sorted({topic for topic, _ in partitions}):
        admin = session.admin()
        existing = {tp.partition for tp in admin.run(admin.topics.partitions(topic))}
        if missing := {index for name, index in partitions if name == topic} - existing:
            raise CliError(f"topic {topic} has no partition {min(missing)}; add it first", USAGE)


class _Delivery:
    """Tracks which lines the cluster has acknowledged."""

    def __init__(self) -> None:
        self.count, self.is_complete, self._last_line = 0, False, 0
        self.pending: set[int] = set()
        self._is_interrupted = False
        self.error: tuple[int, Any] | None = None

    def run(self, producer: Any, entries: Iterator[Entry]) -> None:
        for line, topic, record in entries:
            if self.error or self._is_interrupted:
                return
            self.pending.add(line)
            self._last_line = line
            enqueue(producer, topic, record | {"on_delivery": partial(self._report, line)})
        self.is_complete = True

    def interrupt(self, *_: object) -> None:
        """Stop between two records. An exception could lose a delivery report."""
        self._is_interrupted = True

    def lacks(self, line: int) -> bool:
        return line > self._last_line or line in self.pending

    def _report(self, line: int, error: Any, _: object) -> None:
        if error:
            self.error = self.error or (line, error)
        else:
            self.pending.remove(line)
            self.count += 1


def _save_remaining(file: Path, numbers: Iterator[int]) -> None:
    path, lines = file.with_name(f"{file.name}.remaining"), read_lines(file)
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as remaining:
        for number in numbers:
            remaining.write(next(text for n, text in lines if n == number) + b"\n")
    note(f"warning: some records were produced; to avoid duplicates, continue with {path}")


def _read(file: Path) -> Iterator[Entry]:
    def decode(text: str | None) -> bytes | None:
        return None if text is None else b64decode(text, validate=True)

    for number, line in read_lines(file):
        if not line.strip():
            continue
        try:
            fields = json.loads(line)
            record = {
                "partition": int(fields["partition"]),
                "timestamp": _timestamp(int(fields["timestamp"])),
                "key": decode(fields["key"]),
                "value": decode(fields["value"]),
                "headers": [(str(name), decode(value)) for name, value in fields["headers"]],
            }
            topic = str(fields["topic"])
        except (ValueError, KeyError, TypeError, OverflowError):
            reason = "expected a record that `headrace link failback` saved; nothing was produced"
            raise InputError(file, reason, number) from None
        yield number, topic, record


def _timestamp(unix_ms: int) -> int:
    """Return 0, for the current time, if a record had none."""
    if unix_ms >= 2**63:
        raise OverflowError
    return max(0, unix_ms)
