"""Configuration errors."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from headrace.errors import HeadraceError

if TYPE_CHECKING:
    from pathlib import Path


@dataclass(frozen=True)
class Problem:
    """An error in a configuration file. `line` starts at 1, and is None if no line applies."""

    file: Path
    line: int | None
    key: str
    message: str

    def __str__(self) -> str:
        location = f"{self.file}:{self.line}" if self.line is not None else str(self.file)
        key = f"{self.key}: " if self.key else ""
        return f"{location}: {key}{self.message}"


class ConfigError(HeadraceError):
    """The configuration is unreadable or invalid, or an edit failed."""

    def __init__(self, problems: list[Problem]) -> None:
        super().__init__("\n".join(str(problem) for problem in problems))
        self.problems = problems

    @classmethod
    def single(
        cls, file: Path, message: str, *, line: int | None = None, key: str = ""
    ) -> ConfigError:
        return cls([Problem(file, line, key, message)])
