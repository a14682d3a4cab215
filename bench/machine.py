"""Control CPU scheduling, memory and sync latency on the benchmark machine."""

from __future__ import annotations

import contextlib
import ctypes
import mmap
import os
import resource
import subprocess
import time
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

AUTOGROUP = Path("/proc/sys/kernel/sched_autogroup_enabled")
# Exists only if the kernel reports free pages to a hypervisor.
REPORTING = Path("/sys/module/page_reporting/parameters")
# Delay free page reporting for as long and for as much memory as possible.
REPORTING_DELAY = {"min_free_ms": "60000", "max_waiting_mib": "1048576"}
HUGE_PAGES = Path("/proc/sys/vm/nr_hugepages")
# Memory for three nodes, the load and a page cache smaller than the data written.
WORKING_BYTES = 10 << 30
# How much of it is prefaulted as reclaimable page cache.
PREFAULT_BYTES = 7 << 30
STEP_BYTES = 1 << 20
# Missing from the mmap module.
MAP_LOCKED = 0x2000
# The share of a page-cache workload's data that may come from disk.
MAX_DISK_SHARE = 0.02
# The share of a cold workload's data that must come from disk.
MIN_DISK_SHARE = 0.9


@contextlib.contextmanager
def autogroup_disabled() -> Iterator[bool]:
    """Temporarily disable scheduler autogrouping and yield whether it is off.

    Autogrouping schedules each session as a group. The nodes and the load run in different
    sessions, and on Linux 6.18 a busy load starved the nodes for up to five seconds. Requires root.
    """
    disabled = not AUTOGROUP.exists() or not int(AUTOGROUP.read_text(encoding="ascii"))
    with contextlib.ExitStack() as stack:
        if not disabled:
            with contextlib.suppress(PermissionError):
                stack.enter_context(kernel_parameter(AUTOGROUP, "0"))
                disabled = True
        yield disabled


@contextlib.contextmanager
def kernel_parameter(parameter: Path, value: str) -> Iterator[None]:
    """Temporarily set a kernel parameter."""
    before = parameter.read_text(encoding="ascii")
    parameter.write_text(value, encoding="ascii")
    try:
        yield
    finally:
        parameter.write_text(before, encoding="ascii")


@contextlib.contextmanager
def prefaulted_memory(directory: Path) -> Iterator[bool]:
    """Keep working memory backed by the hypervisor, and yield whether that succeeded.

    A VM may return free pages to its host within seconds, and faulting them back in is 20 to 100
    times slower (page cache writes at 100 MB/s instead of 2 GB/s). The kernel uses such pages while
    it has any, so run order would dominate the results. To prevent that, this reserves the memory
    beyond `WORKING_BYTES` as unused huge pages, prefaults the rest by reading a sparse file in
    `directory`, and delays free page reporting by a minute. Requires root and kernel support. The
    settings are restored on exit.
    """
    if not REPORTING.is_dir():
        yield True
        return
    reserved = False
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):
            for name, value in REPORTING_DELAY.items():
                stack.enter_context(kernel_parameter(REPORTING / name, value))
            pages = str(int(HUGE_PAGES.read_text(encoding="ascii")) + _pages_to_reserve())
            stack.enter_context(kernel_parameter(HUGE_PAGES, pages))
            # The kernel may allocate fewer than requested.
            reserved = HUGE_PAGES.read_text(encoding="ascii").strip() == pages
        if reserved:
            _fill_page_cache(directory / "hole")
        yield reserved


def _meminfo(name: str) -> int:
    """Return a /proc/meminfo value in bytes."""
    lines = Path("/proc/meminfo").read_text(encoding="ascii").splitlines()
    return int(next(line for line in lines if line.startswith(f"{name}:")).split()[1]) * 1024


def _pages_to_reserve() -> int:
    return max(0, _meminfo("MemAvailable") - WORKING_BYTES) // _meminfo("Hugepagesize")


def _fill_page_cache(path: Path) -> None:
    """Fill the page cache by reading a sparse file."""
    with path.open("w+b", buffering=0) as file:
        file.truncate(min(PREFAULT_BYTES, _meminfo("MemFree")))
        while file.read(STEP_BYTES):
            pass


def delay_syncs(delay_ms: int, directory: Path) -> None:
    """Add `delay_ms` to every fsync and fdatasync of the processes started from now on."""
    library, source = directory / "slow_sync.so", Path(__file__).with_name("slow_sync.c")
    compile_library = ["cc", "-shared", "-fPIC", f"-DDELAY_MS={delay_ms}", "-o"]
    subprocess.run([*compile_library, library, source], check=True)
    os.environ["LD_PRELOAD"] = str(library)


def client_cpu_seconds() -> float:
    """Return the CPU time of the child processes that have exited."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def busy_seconds() -> float:
    """Return a counter of the CPU time of all processes, kernel threads and interrupts."""
    lines = Path("/proc/stat").read_text(encoding="ascii").splitlines()
    cores = sum(line.startswith("cpu") for line in lines) - 1
    # The kernel times idle periods exactly, but only samples the busy ones at each timer tick.
    idle, iowait, _, _, steal = map(int, lines[0].split()[4:9])
    return cores * time.monotonic() - (idle + iowait + steal) / os.sysconf("SC_CLK_TCK")


def sync_file_system(directory: Path) -> None:
    """Write all dirty data of the file system that holds `directory`."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        if ctypes.CDLL(None, use_errno=True).syncfs(descriptor) != 0:
            raise OSError(ctypes.get_errno(), "syncfs failed", str(directory))
    finally:
        os.close(descriptor)


def cpu_ticks() -> tuple[int, int]:
    """Return the steal and total CPU ticks since boot."""
    line = Path("/proc/stat").read_text(encoding="ascii").splitlines()[0]
    # user nice system idle iowait irq softirq steal; user includes guest time.
    ticks = [int(field) for field in line.split()[1:9]]
    return ticks[7], sum(ticks)


def proc_value(pid: int, file: str, name: str) -> int:
    """Return a number from a process's `status` or `io` file."""
    words = Path(f"/proc/{pid}/{file}").read_text(encoding="ascii").split()
    return int(words[words.index(f"{name}:") + 1])


def data_files(data_dirs: list[Path], suffix: str = ".log") -> Iterator[Path]:
    """Yield the segment or index files. Those of deleted topics may disappear at any time."""
    for directory in data_dirs:
        for base, _, names in os.walk(directory):
            yield from (Path(base, name) for name in names if name.endswith(suffix))


def evict_page_cache(data_dirs: list[Path], suffix: str = ".log") -> None:
    """Evict segment or index files from the page cache, so that reads hit the disk."""
    os.sync()
    for path in data_files(data_dirs, suffix):
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def expire_verification(data_dirs: list[Path]) -> None:
    """Make Headrace verify the segments again, as it does ten minutes after the last time.

    It takes a new modification time for a write by another process.
    """
    for path in data_files(data_dirs):
        with contextlib.suppress(FileNotFoundError):
            os.utime(path)


def _read_bytes(pids: list[int]) -> int:
    return sum(proc_value(pid, "io", "read_bytes") for pid in pids)


@contextlib.contextmanager
def from_disk(data_dirs: list[Path], pids: list[int], data_bytes: float) -> Iterator[None]:
    """Evict the segments, and raise RuntimeError if the nodes still serve them from memory."""
    evict_page_cache(data_dirs)
    before = _read_bytes(pids)
    yield
    if (read := _read_bytes(pids) - before) < MIN_DISK_SHARE * data_bytes:
        raise RuntimeError(
            f"the nodes read only {read / 1e6:.1f} MB from disk while serving "
            f"{data_bytes / 1e6:.0f} MB of evicted data; check that --directory is on a disk"
        )


@contextlib.contextmanager
def from_page_cache(data_dirs: list[Path], pids: list[int], data_bytes: float) -> Iterator[None]:
    """Pin the segments in memory, and raise RuntimeError if the nodes still read from disk.

    `data_bytes` is the size of the data that the workload reads.
    """
    with contextlib.ExitStack() as stack:
        for path in data_files(data_dirs):
            with contextlib.suppress(FileNotFoundError):
                # Kafka renames the directories of deleted topics and removes them later.
                if path.stat().st_size and not path.parent.name.endswith("-delete"):
                    stack.enter_context(_pin(path))
        before = _read_bytes(pids)
        yield
        read = _read_bytes(pids) - before
    if read > MAX_DISK_SHARE * data_bytes:
        raise RuntimeError(
            f"the nodes read {read / 1e6:.1f} MB from disk while serving "
            f"{data_bytes / 1e6:.0f} MB of cached data; pinning it needs root or `ulimit -l`"
        )


def _pin(path: Path) -> mmap.mmap:
    """Load a file into the page cache, and lock it there if RLIMIT_MEMLOCK permits."""
    flags = mmap.MAP_SHARED | mmap.MAP_POPULATE
    with path.open("rb") as file:
        try:
            return mmap.mmap(file.fileno(), 0, flags | MAP_LOCKED, mmap.PROT_READ)
        except (BlockingIOError, PermissionError):
            return mmap.mmap(file.fileno(), 0, flags, mmap.PROT_READ)
