"""The topics, shared state and threads of the clients."""

from __future__ import annotations

import random
import sys
import threading
import time
import traceback
from typing import TYPE_CHECKING, Any

from .recorder import Recorder
from support.clients.steadyload import make_topic
from support.inputs.seed import SEED

if TYPE_CHECKING:
    from collections.abc import Callable

EVENTS, TABLE = "events", "table"
EVENT_PARTITIONS = [(EVENTS, index) for index in range(6)]
TABLE_PARTITION = (TABLE, 0)
PARTITIONS = [*EVENT_PARTITIONS, TABLE_PARTITION]
ID_HEADER = "id"
WAIT_SECONDS = 180


def partition_name(topic: str, index: int) -> str:
    return f"{topic}-{index}"


class Workload:
    """Runs each client in a thread of its own."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.recorder = Recorder()
        self.stopping = threading.Event()
        # No offsets are committed for these partitions of the events topic. Otherwise, later
        # commits would overwrite a lost one before it is fetched.
        self.frozen: set[int] = set()
        self._threads: list[threading.Thread] = []
        self._errors: list[Exception] = []

    def create_topics(self, **events_config: str) -> None:
        make_topic(
            self.bootstrap, EVENTS, len(EVENT_PARTITIONS), segment_ms="10000", **events_config
        )
        make_topic(
            self.bootstrap,
            TABLE,
            1,
            cleanup_policy="compact",
            segment_ms="2000",
            min_cleanable_dirty_ratio="0.01",
            # A read that takes longer than this may see a value but miss its tombstone.
            delete_retention_ms="30000",
        )
        partition = partition_name(*TABLE_PARTITION)
        self.recorder.observe("admin", "compacted", time.monotonic_ns(), partition=partition)

    def config(self, client: str) -> dict[str, Any]:
        """Return the librdkafka settings that all clients have in common."""
        return {
            "bootstrap.servers": self.bootstrap,
            "client.id": client,
            "reconnect.backoff.max.ms": 1_000,
            "log_level": 2,
        }

    def start(self, name: str, client: Callable[..., None], *args: Any) -> None:
        """Run `client(workload, name, rng, *args)`, which must return once `stopping` is set."""

        def run() -> None:
            try:
                client(self, name, random.Random(f"{SEED}/{name}"), *args)
            except Exception as error:  # noqa: BLE001 - raised again in the test's thread
                error.add_note(f"in client {name}")
                self._errors.append(error)

        thread = threading.Thread(target=run, name=name, daemon=True)
        self._threads.append(thread)
        thread.start()

    def raise_client_error(self) -> None:
        if self._errors:
            raise self._errors[0]

    def stop(self) -> None:
        self.stopping.set()
        deadline = time.monotonic() + WAIT_SECONDS
        for thread in self._threads:
            thread.join(max(0, deadline - time.monotonic()))
        self.raise_client_error()
        frames = sys._current_frames()
        stuck = [
            f"{thread.name} did not stop:\n{''.join(traceback.format_stack(frames[thread.ident]))}"
            for thread in self._threads
            if thread.is_alive()
        ]
        assert not stuck, "\n".join(stuck)
