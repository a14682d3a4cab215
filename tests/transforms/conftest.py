"""Code that is tried in a worker, with and without a cluster."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from headrace import _engine
from headrace.cli.transform.project import code_of
from headrace.transforms import worker
from headrace.transforms.code import language_of, unpack

if TYPE_CHECKING:
    from collections.abc import Callable


class Tried(NamedTuple):
    """What became of a record."""

    results: list[tuple[str, bytes | None, bytes | None, list[tuple[str, bytes | None]], int]]
    error: str | None
    log: list[tuple[bool, str]]

    @property
    def values(self) -> list[bytes | None]:
        return [result[2] for result in self.results]


@pytest.fixture
def run(tmp_path: Path) -> Callable[..., list[Tried]]:
    """Runs values through code: the text of a transform.py, or a module's file."""

    def run(code: str | Path, *values: Any, locked: bool = True, **setup: Any) -> list[Tried]:
        where = code
        if isinstance(code, str):
            where = tmp_path / "project"
            where.mkdir(exist_ok=True)
            (where / "transform.py").write_text(code, encoding="utf-8")
        packed = code_of(Path(where))
        folder = tmp_path / f"code-{len(list(tmp_path.iterdir()))}"
        unpack(packed, folder)
        told = {
            "name": "tried",
            "revision": 1,
            "language": language_of(packed),
            "folder": str(folder),
            "input": "in",
            "outputs": ["out", "other"],
            "dead_letters": None,
            "environment": {},
            "memory_bytes": 64 << 20,
            "on_error": "stop",
            "by_key": False,
            "compression": None,
            **setup,
        }
        command = worker.command() + ([] if locked else ["--open"])
        records = [
            (number, 1_000 + number, b"key", value, [("h", b"1")])
            for number, value in enumerate(values)
        ]
        return [Tried(*one) for one in _engine.try_transform(command, json.dumps(told), records)]

    return run
