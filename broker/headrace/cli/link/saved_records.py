"""The file of the records that a failover left behind: one JSON object per line."""

import json
import os
from base64 import b64decode
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TextIO

from headrace.cli.clients.admin import AdminApi
from headrace.cli.clients.kafka import Session
from headrace.cli.errors import FAILED, USAGE, CliError
from headrace.cli.output import Progress, note
from headrace.cli.topic.produce import enqueue, max_batch_bytes, producer_conf
from headrace.textfile import InputError, read_lines
from headrace.words import counted

# Its records assign schema IDs, which the other cluster may have used since.
SCHEMAS = "_schemas"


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
        with Progress("saved", enabled=True) as progress:
            for partition in partitions:
                for records in self._pages(partition):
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
        return all(self._next[p["topic"], p["partition"]] >= p["end"] for p in partitions)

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
            if page["records"]:
                yield page["records"]
            self._next[key] = page["next_offset"]


def replay(file: Path, session: Session, topics: list[str], first_line: int) -> int:
    """Produce the records of a file once all of it has proved valid. Return their number."""

    def selected() -> Iterator[tuple[int, str, dict[str, Any]]]:
        return (r for r in _read(file) if r[0] >= first_line and (not topics or r[1] in topics))

    partitions = {(topic, record["partition"]) for _, topic, record in selected()}
    names = {topic for topic, _ in partitions}
    if unknown := set(topics) - names:
        raise CliError(f"{file} has no records of topic {min(unknown)}", USAGE)
    if SCHEMAS in names:
        note(f"warning: skipping {SCHEMAS}; register those schemas again, and check their IDs")
    for topic in sorted(names - {SCHEMAS}):
        existing = session.topic_partitions(session.admin(), topic)
        if missing := {index for name, index in partitions if name == topic} - existing.keys():
            raise CliError(f"topic {topic} has no partition {min(missing)}; add it first", USAGE)
    conf = producer_conf("all", "none", session.timeout_s)
    conf["batch.size"] = min((max_batch_bytes(session, n) for n in names - {SCHEMAS}), default=1)
    return _produce(session, conf, (entry for entry in selected() if entry[1] != SCHEMAS))


def _produce(
    session: Session, conf: dict[str, Any], records: Iterator[tuple[int, str, dict[str, Any]]]
) -> int:
    producer, count = session.call(lambda: session.producer(**conf)), 0
    errors: dict[int, Any] = {}
    for line, topic, record in records:
        if errors:
            break
        record["on_delivery"] = lambda error, _, line=line: error and errors.update({line: error})
        enqueue(producer, topic, record)
        count += 1
    if pending := producer.flush(2 * session.timeout_s):
        raise CliError(f"{counted(pending, 'record')} may not have been delivered", FAILED)
    if errors:
        line, delivered = min(errors), counted(count - len(errors), "record")
        context = f"line {line} failed after {delivered} (continue with --from-line {line})"
        session.fail(errors[line], context)
    return count


def _read(file: Path) -> Iterator[tuple[int, str, dict[str, Any]]]:
    def decode(text: str | None) -> bytes | None:
        return None if text is None else b64decode(text, validate=True)

    for number, line in read_lines(file):
        if not line.strip():
            continue
        try:
            fields = json.loads(line)
            record = {
                "partition": int(fields["partition"]),
                "timestamp": max(0, int(fields["timestamp"])),
                "key": decode(fields["key"]),
                "value": decode(fields["value"]),
                "headers": [(str(name), decode(value)) for name, value in fields["headers"]],
            }
            topic = str(fields["topic"])
        except (ValueError, KeyError, TypeError):
            reason = "expected a record that `headrace link failback` saved; nothing was produced"
            raise InputError(file, reason, number) from None
        yield number, topic, record
