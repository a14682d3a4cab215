"""Tuners for swapping, huge pages and writeback."""

from headrace.tuner.base import Choice, Item, Maximum, Setting, State, Tuner
from headrace.tuner.host import Host


class Swappiness(Tuner):
    name = "swappiness"
    summary = "minimize swapping: vm.swappiness = 1"
    explanation = (
        "At the default of 60, the kernel swaps out idle memory in favor of the page cache. A "
        "Raft heartbeat delayed by swapping can trigger a leader election. At 1, the kernel "
        "swaps only when memory is nearly exhausted. An existing value of 0 is kept. The "
        "trade-off is a smaller page cache under memory pressure."
    )

    def settings(self, host: Host) -> list[Setting]:
        return [Choice(host.proc / "sys/vm/swappiness", "1", also=("0",))]


class TransparentHugePages(Tuner):
    name = "transparent_hugepages"
    summary = "set transparent huge pages to madvise"
    explanation = (
        "With `always`, the kernel allocates and compacts 2 MiB pages for every program. Memory "
        "use grows, and page faults can stall on compaction, which raises tail latency. With "
        "`madvise`, programs must opt in. An existing value of `never` is kept."
    )

    def settings(self, host: Host) -> list[Setting]:
        file = host.sys / "kernel/mm/transparent_hugepage/enabled"
        return [Choice(file, "madvise", also=("never",))]

    def unsupported(self, host: Host) -> Item | None:
        setting = self.settings(host)[0]
        if setting.file.exists():
            return None
        reason = "this kernel does not support transparent huge pages"
        return Item(host.shown(setting.file), None, setting.wanted, State.UNSUPPORTED, reason)


class DirtyPages(Tuner):
    name = "dirty_pages"
    summary = "start background writeback earlier: vm.dirty_background_ratio = 5"
    explanation = (
        "By default, writeback starts when 10% of memory is dirty. On a large host that is "
        "gigabytes, which can delay journal writes for seconds. At 5%, writeback starts sooner "
        "and writes less at a time. A lower existing value is kept."
    )

    def settings(self, host: Host) -> list[Setting]:
        # A value of 0 means that vm.dirty_background_bytes is in use.
        return [Maximum(host.proc / "sys/vm/dirty_background_ratio", "5")]
