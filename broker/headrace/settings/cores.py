"""The number of CPU cores available to this process, taking cgroup quotas into account."""

from __future__ import annotations

import math
import os
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
MEMBERSHIP = Path("/proc/self/cgroup")
# The files that hold the quota and its period: one in cgroup v2, two in v1.
QUOTAS = (("cpu.max",), ("cpu.cfs_quota_us", "cpu.cfs_period_us"))


def usable_cores() -> int:
    """Return the number of usable cores, rounded up and at least one."""
    quota = min(map(_quota, _cgroups()), default=math.inf)
    return max(1, math.ceil(min(quota, len(os.sched_getaffinity(0)))))


def _cgroups() -> list[Path]:
    """Return the directories of this process's cgroups and their ancestors."""
    try:
        lines = MEMBERSHIP.read_text(encoding="utf-8").splitlines()
    except OSError:
        return []
    cgroups = []
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if controllers and "cpu" not in controllers.split(","):
            continue
        root = CGROUPS / "cpu" if controllers else CGROUPS
        cgroup = root / path.strip("/")
        cgroups += [cgroup, *(parent for parent in cgroup.parents if parent.is_relative_to(root))]
    return cgroups


def _quota(group: Path) -> float:
    """Return the quota in cores, or infinity if there is none."""
    for names in QUOTAS:
        try:
            words = " ".join((group / name).read_text(encoding="ascii") for name in names).split()
            quota, period = words
            if quota.isdecimal():
                return int(quota) / int(period)
        except (OSError, ValueError, ZeroDivisionError):
            continue
    return math.inf
