"""The checks that fail a measurement on a cold JVM or with the wrong cache state."""

import os

import pytest

import machine
import rounds

SIZE = 1 << 20


def test_kafka_must_be_warm_in_the_median_repetition():
    rounds.require_warm({"headrace": [0, 0, 0], "kafka": [30, 4, 3]})
    with pytest.raises(RuntimeError, match="kafka was not warm: JIT compilation used 12%"):
        rounds.require_warm({"kafka": [30, 12, 3]})


def write_uncached(path):
    with path.open("wb", buffering=0) as file:
        file.write(os.urandom(SIZE))
        os.fsync(file)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return path


def test_a_page_cache_workload_fails_only_if_it_reads_from_disk(tmp_path):
    segment, unpinned = write_uncached(tmp_path / "0.log"), write_uncached(tmp_path / "other")
    (tmp_path / "empty.log").touch()
    pid = os.getpid()
    before = machine.proc_value(pid, "io", "read_bytes")
    with machine.from_page_cache([tmp_path], [pid], 25 * SIZE):
        segment.read_bytes()
    if machine.proc_value(pid, "io", "read_bytes") - before < SIZE:
        pytest.skip("the temporary directory is not on a disk")
    with (
        pytest.raises(RuntimeError, match="MB from disk"),
        machine.from_page_cache([tmp_path], [pid], 25 * SIZE),
    ):
        unpinned.read_bytes()


def test_a_cold_workload_fails_unless_it_reads_from_disk(tmp_path, monkeypatch):
    # Eviction would otherwise wait for the writes of all other tests.
    monkeypatch.setattr(os, "sync", lambda: None)
    segment, pids = write_uncached(tmp_path / "0.log"), [os.getpid()]
    before = machine.proc_value(*pids, "io", "read_bytes")
    segment.read_bytes()
    if machine.proc_value(*pids, "io", "read_bytes") - before < SIZE:
        pytest.skip("the temporary directory is not on a disk")
    with machine.from_disk([tmp_path], pids, SIZE):
        segment.read_bytes()
    with (
        pytest.raises(RuntimeError, match="the nodes read only"),
        machine.from_disk([tmp_path], pids, 100 * SIZE),
    ):
        segment.read_bytes()
