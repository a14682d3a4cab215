"""The `tuner` section."""

from __future__ import annotations

import re
from typing import Annotated, Any

from pydantic import AfterValidator, Field, model_validator

from headrace.settings.addresses import Model

# The kernel's highest NR_CPUS.
CORES_MAX = 8192


def parse_cores(text: str) -> frozenset[int]:
    """Parse a CPU list such as `0-3,8`. Raise ValueError."""
    cores: set[int] = set()
    for part in text.split(","):
        bounds = re.fullmatch(r"([0-9]{1,4})(?:-([0-9]{1,4}))?", part.strip())
        if bounds is None or not int(bounds[1]) <= int(bounds[2] or bounds[1]) < CORES_MAX:
            raise ValueError("not a CPU list such as 0-3,8")
        cores.update(range(int(bounds[1]), int(bounds[2] or bounds[1]) + 1))
    return frozenset(cores)


def _cpu_list(text: str) -> str:
    parse_cores(text)
    return text


DeviceName = Annotated[str, Field(min_length=1, max_length=255, pattern=r"^[^\x00]+$")]


def switch(doc: str) -> Any:
    """Define the setting that enables a tuner."""
    return Field(default=True, description=doc, json_schema_extra={"unit": None})


class TunerSettings(Model):
    """Selects the tuners that `headrace tune --from-config` runs."""

    tune_file_limits: bool = switch(
        "Raise fs.file-max and fs.nr_open, and check the unit's LimitNOFILE."
    )
    tune_autogroup: bool = switch(
        "Disable scheduler autogrouping (kernel.sched_autogroup_enabled)."
    )
    tune_swappiness: bool = switch("Minimize swapping (vm.swappiness).")
    tune_transparent_hugepages: bool = switch("Set transparent huge pages to madvise.")
    tune_disk_scheduler: bool = switch(
        "Set the I/O scheduler of the data disks to none, or mq-deadline for spinning disks."
    )
    tune_network: bool = switch(
        "Raise net.core.somaxconn, net.ipv4.tcp_max_syn_backlog and net.core.netdev_max_backlog."
    )
    tune_dirty_pages: bool = switch(
        "Start background writeback earlier (vm.dirty_background_ratio)."
    )
    tune_disk_reads: bool = switch(
        "Limit read-ahead, and check the file system and its mount options."
    )
    tune_packet_steering: bool = switch(
        "Enable RPS, RFS and XPS on network cards with fewer queues than cores."
    )
    tune_cpu_governor: bool = switch("Set the CPU frequency governor to performance.")
    tune_numa_balancing: bool = switch("Disable automatic NUMA balancing (kernel.numa_balancing).")
    tune_clock_source: bool = switch("Select the fastest available clock source.")
    tune_idle_states: bool = switch("Disable deep CPU idle states.")
    tune_interrupt_affinity: bool = switch("Distribute network interrupts across cores.")
    tune_disk_interrupts: bool = switch("Distribute the data disks' interrupts across cores.")
    tune_disk_write_cache: bool = switch(
        "Make the kernel flush the data disks' write caches, and check that TRIM is enabled."
    )
    tune_time_sync: bool = switch(
        "Check that a daemon keeps the clock synchronized. Changes nothing."
    )
    nics: list[DeviceName] = Field(
        default_factory=list,
        description="Network interfaces to tune. A bond, bridge or VLAN selects its physical "
        "cards. By default, all cards that are up.",
    )
    disks: list[DeviceName] = Field(
        default_factory=list,
        description="Block devices to tune, as names or paths under /dev. By default, those that "
        "hold the data directory.",
    )
    cores: Annotated[str, AfterValidator(_cpu_list)] | None = Field(
        default=None,
        description="Cores that handle interrupts and RPS, as a CPU list such as `0-3,8`. By "
        "default, all online cores that are not isolated.",
    )

    @model_validator(mode="before")
    @classmethod
    def _drop_removed_switch(cls, data: Any) -> Any:
        """Saved files can have the switch of a tuner that never had an effect."""
        if isinstance(data, dict):
            return {key: value for key, value in data.items() if key != "tune_aio_events"}
        return data
