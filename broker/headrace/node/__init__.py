"""The node process: startup, shutdown, signals and systemd."""

from headrace.node.main import run

__all__ = ["run"]
