"""The file of the records that a failover left behind: one JSON object per line."""

import json
import os
from base64 import b64decode
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from headrace.cli.clients.admin import AdminApi
from headrace.cli.errors import FAILED, USAGE, CliError
from headrace.cli.output import Progress, note
from headrace.readers.textfile import InputError, read_lines
from headrace.words import counted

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
        # By partition, the keys whose last saved record is a tombstone.
        self._deleted: defaultdict[tuple[str, int], set[str | None]] = defaultdict(set)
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
                lines = [f"{json.dumps(record)}\n".encode() for record in records]
                self._write(b"".join(lines))
                for line in lines:
                    progress.advance(len(line))
                self.count += len(records)
        for path in (self.path, self.path.parent) if self.count else ():
            descriptor = os.open(path, os.O_RDONLY)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)

    def _write(self, data: bytes) -> None:
        """Append all of `data` or nothing, so that the file never ends in part of a line."""
        flags = os.O_WRONLY | (os.O_APPEND if self.count else os.O_CREAT | os.O_EXCL)
        with os.fdopen(os.open(self.path, flags, 0o600), "ab", buffering=0) as file:
            size = file.tell()
            try:
                while data:
                    data = data[file.write(data) :]
            except OSError as error:
                file.truncate(size)
                advice = "no record was deleted; repeat the command with --save on another disk"
                raise CliError(f"{self.path}: {error.strerror}; {advice}", FAILED) from None

    def _pages(self, partition: dict[str, Any]) -> Iterator[list[dict[str, Any]]]:
        key = (partition["topic"], partition["partition"])
        start = min([partition["diverged_at"], *(first for _, first in partition["aborted"])])
        while (offset := self._next.setdefault(key, start)) < partition["end"]:
            page = self._api.post(self._url, {**partition, "offset": offset})
            if page["next_offset"] <= offset:
                # A transaction is still open.
                return
            yield page["records"]
            for record in page["records"]:
                if record["value"] is None:
                    self._deleted[key].add(record["key"])
                else:
                    self._deleted[key].discard(record["key"])
            self._next[key] = page["next_offset"]

    def _deletions(self, partition: dict[str, Any]) -> Iterator[list[dict[str, Any]]]:
        saved = self._deleted[partition["topic"], partition["partition"]]
        previous, offset = -1, 0
        while previous < offset:
            page = self._api.post(self._url, {**partition, "offset": offset, "deletions": True})
            records = [record for record in page["records"] if record["key"] not in saved]
            if count := len(records):
                name = f"{partition['topic']}-{partition['partition']}"
                note(f"{name}: inferred {counted(count, 'tombstone')} for keys deleted only here")
            yield [record | {"inferred": True} for record in records]
            previous, offset = offset, page["next_offset"]


def read_records(file: Path) -> Iterator[Entry]:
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
