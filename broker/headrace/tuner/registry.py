"""The list of tuners."""

from __future__ import annotations

from typing import TYPE_CHECKING

from headrace.settings.tuning import parse_cores
from headrace.tuner.clock import TimeSync
from headrace.tuner.cpu import Autogroup, ClockSource, Governor, IdleStates, NumaBalancing
from headrace.tuner.disk import DiskReads, DiskScheduler, DiskWriteCache
from headrace.tuner.host import Host
from headrace.tuner.interrupts import DiskInterrupts, InterruptAffinity
from headrace.tuner.limits import FileLimits
from headrace.tuner.memory import DirtyPages, Swappiness, TransparentHugePages
from headrace.tuner.network import Network
from headrace.tuner.steering import PacketSteering

if TYPE_CHECKING:
    from headrace.settings import Settings
    from headrace.tuner.base import Tuner


def tuners() -> list[Tuner]:
    """Return all tuners in execution order."""
    return [
        FileLimits(),
        Autogroup(),
        Swappiness(),
        TransparentHugePages(),
        DirtyPages(),
        DiskScheduler(),
        DiskReads(),
        Network(),
        PacketSteering(),
        Governor(),
        NumaBalancing(),
        ClockSource(),
        IdleStates(),
        InterruptAffinity(),
        DiskInterrupts(),
        DiskWriteCache(),
        TimeSync(),
    ]


def enabled_tuners(settings: Settings) -> list[Tuner]:
    """Return the enabled tuners. Development mode disables all of them."""
    if settings.headrace.developer_mode:
        return []
    return [tuner for tuner in tuners() if getattr(settings.tuner, tuner.switch)]


def host(settings: Settings) -> Host:
    """Return the local host with the configured data directory, NICs, disks and cores."""
    return Host(
        data_directory=settings.headrace.data_directory,
        nics=tuple(settings.tuner.nics),
        disks=tuple(settings.tuner.disks),
        cores=parse_cores(settings.tuner.cores) if settings.tuner.cores else frozenset(),
    )
