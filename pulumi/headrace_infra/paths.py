"""Locations of the checkout, the build cache and stack state."""

import os
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
PROJECT_DIRECTORY = CHECKOUT / "pulumi"


def newest_package() -> Path | None:
    """Return the .deb that was last built in the checkout, if any."""
    packages = (CHECKOUT / "dist").glob("headrace_*.deb")
    return max(packages, key=lambda path: path.stat().st_mtime, default=None)


def cache() -> Path:
    """Return the disposable cache directory shared with the Makefile and `engine/ensure`."""
    if override := os.environ.get("HEADRACE_CACHE"):
        return Path(override)
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(base) / "headrace"


def state() -> Path:
    """Return the stack state directory, shared by all of the user's checkouts."""
    if override := os.environ.get("HEADRACE_STATE"):
        return Path(override)
    base = os.environ.get("XDG_STATE_HOME") or str(Path.home() / ".local" / "state")
    return Path(base) / "headrace"


def stack_directory(stack: str) -> Path:
    """Return the directory of a local stack's SSH key, which is deleted with the stack."""
    # Stacks created by release 0.1.0 have their key in the cache. It cannot move, because its path
    # is in the stack's state, and a new path would replace the key and with it the hosts.
    legacy = cache() / "stacks" / stack
    return legacy if legacy.exists() else state() / "stacks" / stack
