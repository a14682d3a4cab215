"""Compare ways to make a round of batches durable, without a broker.

Each writer stands for one shard of one node. Results are payload MB/s summed over the writers, so
a cluster with three replicas on this disk would reach at most a third.
"""

from __future__ import annotations

import argparse
import ctypes
import mmap
import os
import statistics
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from machine import prefaulted_memory

BLOCK_BYTES = 4096
BATCH_BYTES = 128 << 10
WRITEBACK_BYTES = 1 << 20
JOURNAL_BYTES = 32 << 20
# Written once per writer, and reused by the strategy that overwrites blocks in place.
RECYCLED_BYTES = 48 << 20
SYNC_FILE_RANGE_WRITE = 2
LIBC = ctypes.CDLL(None)
LIBC.sync_file_range.argtypes = [ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint]


@dataclass(frozen=True)
class Shape:
    """A round: `batches` full batches spread evenly over `files` segments."""

    batches: int
    files: int

    @property
    def run_bytes(self) -> int:
        return self.batches // self.files * BATCH_BYTES


SHAPES = (Shape(2, 1), Shape(4, 1), Shape(4, 4), Shape(12, 12), Shape(24, 24))


class Writer:
    """A journal and one segment per file of a round."""

    def __init__(self, directory: Path, shape: Shape) -> None:
        self.shape = shape
        # Anonymous mappings are aligned, as direct I/O requires.
        self.data = memoryview(mmap.mmap(-1, shape.batches * BATCH_BYTES + BLOCK_BYTES))
        self.data[:] = os.urandom(len(self.data))
        direct = os.O_WRONLY | os.O_DIRECT
        self.journal = os.open(directory / "journal", direct)
        self.recycled = [os.open(path, direct) for path in directory.glob("recycled-*")]
        self.segments = [os.open(directory, os.O_WRONLY | os.O_TMPFILE) for _ in range(shape.files)]
        self.journal_position = self.position = 0

    def close(self) -> None:
        for file in (self.journal, *self.recycled, *self.segments):
            os.close(file)

    def commit(self, size: int) -> None:
        if self.journal_position + size > JOURNAL_BYTES:
            self.journal_position = 0
        os.pwrite(self.journal, self.data[:size], self.journal_position)
        os.fdatasync(self.journal)
        self.journal_position += size

    def append(self) -> None:
        for file in self.segments:
            os.pwrite(file, self.data[: self.shape.run_bytes], self.position)
        self.position += self.shape.run_bytes

    def journal_batches(self) -> None:
        """Write the batches to the journal, and again to segments with background writeback."""
        start = self.position // WRITEBACK_BYTES * WRITEBACK_BYTES
        self.append()
        if self.position >= start + WRITEBACK_BYTES:
            for file in self.segments:
                LIBC.sync_file_range(file, start, WRITEBACK_BYTES, SYNC_FILE_RANGE_WRITE)
        self.commit(len(self.data))

    def sync_segments(self) -> None:
        """Sync each segment, then journal only the positions."""
        self.append()
        for file in self.segments:
            LIBC.sync_file_range(file, 0, 0, SYNC_FILE_RANGE_WRITE)
        for file in self.segments:
            os.fdatasync(file)
        self.commit(BLOCK_BYTES)

    def overwrite_blocks(self) -> None:
        """Write directly into allocated blocks, and rely on the journal's flush for all of them."""
        size = self.shape.run_bytes
        if self.position + size > RECYCLED_BYTES // len(self.recycled):
            self.position = 0
        for file in self.recycled[: self.shape.files]:
            os.pwrite(file, self.data[:size], self.position)
        self.position += size
        self.commit(BLOCK_BYTES)


STRATEGIES = ("journal_batches", "sync_segments", "overwrite_blocks")


def prepare(directory: Path) -> None:
    """Create a writer's journal and recycled segments with all blocks written."""
    directory.mkdir()
    files = max(shape.files for shape in SHAPES)
    sizes = {f"recycled-{n}": RECYCLED_BYTES // files for n in range(files)}
    for name, size in (sizes | {"journal": JOURNAL_BYTES}).items():
        (directory / name).write_bytes(bytes(size))


def write(directory: Path, shape: Shape, strategy: str, seconds: float) -> float:
    """Return one writer's payload MB/s, including the time to sync what remains."""
    writer = Writer(directory, shape)
    started, rounds = time.monotonic(), 0
    while time.monotonic() - started < seconds:
        getattr(writer, strategy)()
        rounds += 1
    for file in writer.segments:
        os.fdatasync(file)
    elapsed = time.monotonic() - started
    writer.close()
    return rounds * shape.batches * BATCH_BYTES / elapsed / 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--writers", type=int, default=6)
    parser.add_argument("--seconds", type=float, default=2, help="duration of each measurement")
    parser.add_argument("--repeat", type=int, default=3)
    parser.add_argument("--directory", type=Path, help="a directory on the disk to measure")
    options = parser.parse_args()
    scratch = tempfile.TemporaryDirectory(prefix="headrace-io-", dir=options.directory)
    with (
        scratch as base,
        prefaulted_memory(Path(base)),
        ProcessPoolExecutor(options.writers) as pool,
    ):
        directories = [Path(base) / str(n) for n in range(options.writers)]
        list(pool.map(prepare, directories))
        os.sync()
        print("| Round |", " | ".join(STRATEGIES), "|\n|---" + "|---" * len(STRATEGIES) + "|")
        for shape in SHAPES:
            rates: dict[str, list[float]] = {strategy: [] for strategy in STRATEGIES}
            for strategy in STRATEGIES * options.repeat:
                runs = [
                    pool.submit(write, d, shape, strategy, options.seconds) for d in directories
                ]
                rates[strategy].append(sum(run.result() for run in runs))
            cells = (
                f"{statistics.median(r):.0f} ({min(r):.0f} to {max(r):.0f})" for r in rates.values()
            )
            label = f"{shape.batches} batches in {shape.files} files"
            print(f"| {label} |", " | ".join(cells), "|", flush=True)


if __name__ == "__main__":
    main()
