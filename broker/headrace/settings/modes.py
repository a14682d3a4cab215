"""The edit behind `headrace mode`. The mode never affects durability."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    from headrace.settings.edit import ConfigFile

Mode = Literal["development", "production"]
MODES: tuple[Mode, ...] = ("development", "production")


def parse_mode(text: str) -> Mode | None:
    """Return the mode that starts with `text`, or None."""
    matches = [mode for mode in MODES if mode.startswith(text.lower())]
    return matches[0] if len(matches) == 1 else None


def apply_mode(config: ConfigFile, mode: Mode) -> None:
    """Set `headrace.developer_mode`.

    The tuner switches are left unchanged, so they apply again on return to production mode.
    """
    config.set(("headrace", "developer_mode"), mode == "development")
