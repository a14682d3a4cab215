"""Measures a disk's sync latency and write bandwidth, and derives advice from them."""

import errno
import os
import shutil
import tempfile
import time
from dataclasses import asdict, dataclass
from typing import Any

from headrace.tuner.host import Host

MIB = 1 << 20
# Each of the two phases ends after this time, or at its size limit.
PHASE_SECONDS = 1.0
FILE_MAX_BYTES = 256 * MIB
SYNCS_MAX = 2000
CHUNK_BYTES = 8 * MIB
BLOCK_BYTES = 4096
# Rules of thumb that separate SSDs from spinning disks and throttled volumes.
SYNC_P50_MAX_MS = 2
SYNC_P99_MAX_MS = 20
BANDWIDTH_MIN_BYTES = 100 * MIB


@dataclass(frozen=True)
class Measurement:
    """The performance of one writer on the file system that holds `directory`."""

    directory: str
    file_system: str | None
    syncs: int
    sync_p50_ms: float
    sync_p99_ms: float
    write_bytes_per_second: int

    def advice(self) -> list[str]:
        """Return what limits a broker on this disk, and what to do about it."""
        advice = []
        if self.file_system in ("tmpfs", "ramfs"):
            advice.append(f"{self.file_system} loses all data at reboot: use a disk")
        if self.sync_p50_ms > SYNC_P50_MAX_MS:
            advice.append(
                f"a sync takes {self.sync_p50_ms:.1f} ms, and every acks=all write waits for one: "
                "use a local SSD or a low-latency volume"
            )
        if self.sync_p99_ms > SYNC_P99_MAX_MS:
            advice.append(
                f"1% of syncs take {self.sync_p99_ms:.0f} ms or more, which raises tail latency: "
                "use a dedicated disk or provision more IOPS"
            )
        if self.write_bytes_per_second < BANDWIDTH_MIN_BYTES:
            rate = self.write_bytes_per_second / MIB
            advice.append(
                f"the disk writes {rate:.0f} MiB/s and small batches are written twice, so this "
                f"node can accept about {rate / 2:.0f} MiB/s including replication: provision more "
                "throughput or stripe several disks"
            )
        return advice

    def summary(self) -> str:
        return (
            f"{self.directory}: sync latency p50 {self.sync_p50_ms:.2f} ms, p99 "
            f"{self.sync_p99_ms:.2f} ms; writes {self.write_bytes_per_second / MIB:.0f} MiB/s"
        )

    def as_json(self) -> dict[str, Any]:
        return asdict(self) | {"summary": self.summary(), "advice": self.advice()}


def measure(host: Host) -> Measurement:
    """Measure the data directory with an unnamed file, which no crash can leave. Raise OSError."""
    directory = host.data_directory
    # Leave nearly all free space to a broker that may be running.
    limit_bytes = min(FILE_MAX_BYTES, shutil.disk_usage(directory).free // 10)
    if limit_bytes < CHUNK_BYTES:
        raise OSError(errno.ENOSPC, f"less than {10 * CHUNK_BYTES // MIB} MiB is free")
    with tempfile.TemporaryFile(dir=directory) as file:
        bandwidth = _write_bandwidth(file.fileno(), limit_bytes)
        latencies = sorted(_sync_latencies_ms(file.fileno()))
    mount = host.mount_of_data()
    return Measurement(
        directory=str(directory),
        file_system=mount[0] if mount else None,
        syncs=len(latencies),
        sync_p50_ms=round(latencies[len(latencies) // 2], 3),
        sync_p99_ms=round(latencies[len(latencies) * 99 // 100], 3),
        write_bytes_per_second=bandwidth,
    )


def _write_bandwidth(descriptor: int, limit_bytes: int) -> int:
    # Random data, because some storage compresses or skips zeros.
    chunk = os.urandom(CHUNK_BYTES)
    written, start = 0, time.perf_counter()
    for _ in range(limit_bytes // CHUNK_BYTES):
        written += os.write(descriptor, chunk)
        os.fdatasync(descriptor)
        if time.perf_counter() - start > PHASE_SECONDS:
            break
    return int(written / (time.perf_counter() - start))


def _sync_latencies_ms(descriptor: int) -> list[float]:
    """Overwrite allocated blocks in order, as the journal does."""
    # Evict the large folios of the first phase, or a small write could flush a whole one.
    os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
    block = os.urandom(BLOCK_BYTES)
    latencies = []
    deadline = time.perf_counter() + PHASE_SECONDS
    for index in range(SYNCS_MAX):
        start = time.perf_counter()
        os.pwrite(descriptor, block, index * BLOCK_BYTES)
        os.fdatasync(descriptor)
        end = time.perf_counter()
        latencies.append((end - start) * 1000)
        if end > deadline:
            break
    return latencies
