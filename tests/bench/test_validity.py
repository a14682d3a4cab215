"""The checks that fail a measurement on a cold JVM or a cold page cache."""

import os

import pytest

import broker_cost
import machine

SIZE = 1 << 20


def test_kafka_must_be_warm_in_the_median_repetition():
    broker_cost.require_warm({"headrace": [0, 0, 0], "kafka": [30, 4, 3]})
    with pytest.raises(RuntimeError, match="kafka was not warm: JIT compilation used 12%"):
        broker_cost.require_warm({"kafka": [30, 12, 3]})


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
