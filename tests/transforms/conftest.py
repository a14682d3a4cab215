"""Runs transform code in a worker process, without a cluster."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from headrace import _engine
from headrace.cli.transform.project import build_artifact
from headrace.transforms import worker
from headrace.transforms.code import language_of, unpack

if TYPE_CHECKING:
    from collections.abc import Callable


class Outcome(NamedTuple):
    """The outcome of transforming one record."""

    results: list[tuple[str, bytes | None, bytes | None, list[tuple[str, bytes | None]], int]]
    error: str | None
    log: list[tuple[bool, str]]

    @property
    def values(self) -> list[bytes | None]:
        return [result[2] for result in self.results]


@pytest.fixture
def run(tmp_path: Path) -> Callable[..., list[Outcome]]:
    """A function that runs values through Python source text or a WebAssembly file."""

    def run(code: str | Path, *values: Any, sandboxed: bool = True, **setup: Any) -> list[Outcome]:
        project = code
        if isinstance(code, str):
            project = tmp_path / "project"
            project.mkdir(exist_ok=True)
            (project / "transform.py").write_text(code, encoding="utf-8")
        packed = build_artifact(Path(project))
        directory = tmp_path / f"code-{len(list(tmp_path.iterdir()))}"
        unpack(packed, directory)
        spec = {
            "name": "test",
            "revision": 1,
            "language": language_of(packed),
            "folder": str(directory),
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
        command = worker.command() + ([] if sandboxed else ["--open"])
        records = [
            (number, 1_000 + number, b"key", value, [("h", b"1")])
            for number, value in enumerate(values)
        ]
        return [
            Outcome(*fields) for fields in _engine.try_transform(command, json.dumps(spec), records)
        ]

    return run
