"""Records operations in the format of broker/engine/crates/history/src/operation.rs."""

from __future__ import annotations

import itertools
import threading
import time
from typing import Any

Operation = dict[str, Any]

MAX_OPERATIONS = 500_000


class Recorder:
    """A history that all client threads share."""

    def __init__(self) -> None:
        self._operations: list[Operation] = []
        self._ids = itertools.count(1)
        self._lock = threading.Lock()

    def next_id(self) -> int:
        with self._lock:
            return next(self._ids)

    def begin(self, client: str, action: str, **fields: Any) -> Operation:
        """Record an operation before it is sent. Its outcome is unknown until `finish`."""
        now = time.monotonic_ns()
        operation = {"client": client, "type": action, "start": now, "end": now}
        operation |= {"outcome": "unknown", **fields}
        with self._lock:
            assert len(self._operations) < MAX_OPERATIONS, "the history is too long"
            self._operations.append(operation)
        return operation

    def finish(self, operation: Operation, outcome: str = "ok", **fields: Any) -> None:
        with self._lock:
            operation.update(fields, outcome=outcome, end=time.monotonic_ns())

    def observe(self, client: str, action: str, start: int, **fields: Any) -> None:
        """Record an operation that has no side effects and has just succeeded."""
        self.finish(self.begin(client, action, start=start, **fields))

    def succeeded(self, since: int = 0) -> list[Operation]:
        """Return the successful operations that started after `since`."""
        with self._lock:
            return [op for op in self._operations if op["outcome"] == "ok" and op["start"] > since]

    def snapshot(self) -> list[Operation]:
        with self._lock:
            return [dict(operation) for operation in self._operations]
