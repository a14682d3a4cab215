"""The file of the records that a failover left behind: one JSON object per line."""

import fcntl
import json
import os
import time
from base64 import b64decode
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any, BinaryIO, Self

from headrace.cli.clients.admin import AdminApi
from headrace.cli.errors import FAILED, USAGE, CliError
from headrace.cli.operation import describe_progress
from headrace.cli.output import StatusLine, note
from headrace.files import write_atomically
from headrace.readers.textfile import InputError, read_lines
from headrace.records.jsonl import to_headers
from headrace.words import counted

# A line number, a topic and the other arguments of `produce`.
Entry = tuple[int, str, dict[str, Any]]
Json = dict[str, Any]


class SaveState:
    """FILE.failback, which exists from the first write until the diverged topics are replaced."""

    def __init__(self, file: Path) -> None:
        self._file, self._path = file, file.with_name(f"{file.name}.failback")

    def _read(self) -> Json:
        try:
            return dict(json.loads(self._path.read_bytes()))
        except FileNotFoundError:
            return {"fences": {}, "is_complete": True}
        except (ValueError, TypeError):
            return {"fences": {}, "is_complete": False}

    def write(self, fences: dict[str, str], *, is_complete: bool) -> None:
        write_atomically(self._path, json.dumps({"fences": fences, "is_complete": is_complete}))

    def remove(self) -> None:
        self._path.unlink(missing_ok=True)

    def has_any(self, fences: dict[str, str]) -> bool:
        return bool(self._read().get("fences", {}).items() & fences.items())

    def check_complete(self) -> None:
        if not self._read().get("is_complete"):
            raise CliError(
                f"{self._file} is incomplete; repeat `headrace link failback` first. If the old "
                f"primary is lost, delete {self._path} to replay what was saved",
                USAGE,
            )


class _Position:
    """How far a file has come. Its lines are in offset order, with the inferred tombstones last."""

    def __init__(self) -> None:
        self.count = self.size = 0
        self.next_offsets: dict[tuple[str, int], int] = {}
        # By partition, the keys whose last saved record is a tombstone.
        self.deleted: defaultdict[tuple[str, int], set[str | None]] = defaultdict(set)

    def add(self, record: Json, size: int) -> None:
        partition = record["topic"], record["partition"]
        self.count, self.size = self.count + 1, self.size + size
        if not record.get("inferred"):
            self.next_offsets[partition] = record["offset"] + 1
        if record["value"] is None:
            self.deleted[partition].add(record["key"])
        else:
            self.deleted[partition].discard(record["key"])


def _read_position(file: BinaryIO, path: Path, fences: dict[str, str]) -> _Position:
    """Raise CliError unless the file is empty, or was written under these fences."""
    position, is_own = _Position(), SaveState(path).has_any(fences)
    reason = "exists, and may hold the only copy of its records; choose another with --save"
    refusal = CliError(f"{path} {reason}", USAGE)
    for line in file:
        if not line.endswith(b"\n"):
            # Only a write that was cut off may be dropped.
            starts = (_line({"fence": fence})[:-2] for fence in fences.values())
            if not any(start[: len(line)] == line[: len(start)] for start in starts):
                raise refusal
            break
        try:
            record = json.loads(line)
            # A topic without a fence has already been copied anew.
            if fences.get(record["topic"], record["fence"]) != record["fence"]:
                raise refusal
            position.add(record, len(line))
        except (ValueError, KeyError, TypeError, RecursionError):
            raise refusal from None
        is_own = is_own or record["topic"] in fences
    if position.count and not is_own:
        raise refusal
    return position


def _line(record: Json) -> bytes:
    return f"{json.dumps(record)}\n".encode()


def _fields(record: Json, fence: str | None) -> Json:
    """Convert a record of the admin API to the fields of a record file."""
    fields = {"fence": fence, **record, "encoding": "base64"}
    fields["timestamp_ms"] = fields.pop("timestamp")
    fields["headers"] = [{"key": key, "value": value} for key, value in record["headers"]]
    return fields


def check_resumable(path: Path, fences: dict[str, str]) -> None:
    """Raise CliError unless the path is free, or has the file of an interrupted run."""
    if path.is_file():
        with path.open("rb") as file:
            _read_position(file, path, fences)
    elif path.exists() or not path.parent.is_dir():
        raise CliError(f"--save {path}: expected a regular file in an existing directory", USAGE)


class RecordFile:
    """Resumes a file by offset, which is exact because fenced topics do not change.

    As a context manager, it locks the file, and ends by syncing it or removing an empty one.
    """

    def __init__(self, api: AdminApi, url: str, path: Path, fences: dict[str, str]) -> None:
        self._api, self._url, self._path, self._fences = api, url, path, fences

    @property
    def count(self) -> int:
        return self._position.count

    def __enter__(self) -> Self:
        try:
            self._descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)
        except OSError as error:
            raise self._failure(error) from None
        try:
            fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            with os.fdopen(self._descriptor, "rb", closefd=False) as file:
                self._position = _read_position(file, self._path, self._fences)
            SaveState(self._path).write(self._fences, is_complete=False)
            os.ftruncate(self._descriptor, self._position.size)
        except BaseException as error:
            os.close(self._descriptor)
            if isinstance(error, BlockingIOError):
                raise CliError(f"{self._path}: another failback is writing to it") from None
            raise
        if self.count:
            note(f"resuming {self._path} after {counted(self.count, 'record')}")
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        directory, state = os.open(self._path.parent, os.O_RDONLY), SaveState(self._path)
        try:
            os.fsync(self._descriptor)
            os.fsync(directory)
            if not self.count:
                self._path.unlink()
                state.remove()
            elif failure is None:
                state.write(self._fences, is_complete=True)
        except OSError as error:
            raise self._failure(error) from None
        finally:
            os.close(directory)
            os.close(self._descriptor)

    def save(self, partitions: list[Json]) -> None:
        """Append the records that the file lacks."""
        starts = [self._start(partition) for partition in partitions]
        total = sum(max(0, p["end"] - start) for p, start in zip(partitions, starts, strict=True))
        done, started = 0, time.monotonic()
        with StatusLine() as line:
            for partition, start in zip(partitions, starts, strict=True):
                offset = start
                while offset < partition["end"]:
                    page = self._read(partition, offset=offset)
                    if page["next_offset"] <= offset:
                        reason = "not all records could be read, so none were deleted"
                        raise CliError(f"{reason}; repeat the command")
                    self._append(page["records"])
                    done, offset = done + page["next_offset"] - offset, page["next_offset"]
                    remaining_ms = 1000 * (time.monotonic() - started) * max(0, total - done) / done
                    line.show(f"saving: {describe_progress(total, total - done, remaining_ms)}")

    def _read(self, partition: Json, **query: object) -> Json:
        query["fence"] = self._fences.get(partition["topic"])
        return dict(self._api.post(self._url, partition | query))

    def _start(self, partition: Json) -> int:
        first: int = min([partition["diverged_at"], *(at for _, at in partition["aborted"])])
        return self._position.next_offsets.get((partition["topic"], partition["partition"]), first)

    def save_deletions(self, partitions: list[Json]) -> None:
        """Append the unmirrored tombstones that compaction has already removed."""
        for partition in partitions:
            saved = self._position.deleted[partition["topic"], partition["partition"]]
            previous, offset = -1, 0
            while previous < offset:
                page = self._read(partition, offset=offset, deletions=True)
                records = [record for record in page["records"] if record["key"] not in saved]
                if count := len(records):
                    name = f"{partition['topic']}-{partition['partition']}"
                    note(
                        f"{name}: inferred {counted(count, 'tombstone')} for keys deleted only here"
                    )
                self._append([record | {"inferred": True} for record in records])
                previous, offset = offset, page["next_offset"]

    def _append(self, records: list[Json]) -> None:
        """Append all of the records or none, so that the file does not end in part of a line."""
        lines = [_line(_fields(record, self._fences.get(record["topic"]))) for record in records]
        data = b"".join(lines)
        try:
            while data:
                data = data[os.write(self._descriptor, data) :]
        except OSError as error:
            os.ftruncate(self._descriptor, self._position.size)
            raise self._failure(error) from None
        for record, line in zip(records, lines, strict=True):
            self._position.add(record, len(line))

    def _failure(self, error: OSError) -> CliError:
        advice = "repeat the command once that is fixed, or with --save on another disk"
        return CliError(f"{self._path}: {error.strerror}; no record was deleted; {advice}", FAILED)


def read_records(file: Path) -> Iterator[Entry]:
    def decode(text: str | None) -> bytes | None:
        return None if text is None else b64decode(text, validate=True)

    for number, line in read_lines(file):
        if not line.strip():
            continue
        try:
            fields = json.loads(line)
            # Files that release 0.5.0 or earlier saved have `timestamp`, and headers as pairs.
            timestamp = fields["timestamp_ms" if "timestamp_ms" in fields else "timestamp"]
            headers = to_headers(fields["headers"], decode)
            record = {
                "partition": int(fields["partition"]),
                "timestamp": _timestamp(int(timestamp)),
                "key": decode(fields["key"]),
                "value": decode(fields["value"]),
                "headers": [(name.decode(), value) for name, value in headers],
            }
            topic = str(fields["topic"])
        except (ValueError, KeyError, TypeError, OverflowError, RecursionError):
            reason = "expected a record that `headrace link failback` saved; nothing was produced"
            raise InputError(file, reason, number) from None
        yield number, topic, record


def _timestamp(unix_ms: int) -> int:
    """Return 0, for the current time, if a record had none."""
    if unix_ms >= 2**63:
        raise OverflowError
    return max(0, unix_ms)
