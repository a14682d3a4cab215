"""Checks and tunes the kernel settings of a node's host."""

from headrace.tuner.base import Finding, Item, State, Tuner
from headrace.tuner.host import Host
from headrace.tuner.registry import enabled_tuners, host, tuners
from headrace.tuner.report import Action, Report, run, script, undo, write

__all__ = [
    "Action",
    "Finding",
    "Host",
    "Item",
    "Report",
    "State",
    "Tuner",
    "enabled_tuners",
    "host",
    "run",
    "script",
    "tuners",
    "undo",
    "write",
]
