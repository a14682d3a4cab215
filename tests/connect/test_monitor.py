"""When a node restarts failed tasks, and when it reports a source without progress."""

from __future__ import annotations

import asyncio
import json

import pytest

from headrace.connect import restarts
from headrace.connect.monitor import ConnectMonitor
from headrace.connect.provision import HEARTBEAT
from headrace.connect.status import parse_connector

from support.doubles.fakeworker import worker


def connector(task: str, state: str = "RUNNING", config: dict | None = None):
    status = {"connector": {"state": state}, "tasks": [{"id": 0, "state": task}]}
    return parse_connector("x", status, {restarts.PROPERTY: "True"} if config is None else config)


def restart_times(backoff: restarts.Backoff, sample, start: int, end: int) -> list[int]:
    return [now - start for now in range(start, end) if backoff.due([sample], now)]


def test_the_delay_doubles_up_to_a_limit_and_starts_over_once_the_task_is_stable():
    backoff, failed = restarts.Backoff(), connector("FAILED")
    times = restart_times(backoff, failed, 0, 3000)
    delays = [later - earlier - 1 for earlier, later in zip([-1, *times], times, strict=False)]
    assert delays == [30, 60, 120, 240, 480, 900, 900]
    assert restart_times(backoff, connector("RUNNING"), 3000, 3100) == []
    assert restart_times(backoff, failed, 3100, 4001) == [900]
    assert restart_times(backoff, connector("RUNNING"), 4001, 4700) == []
    assert restart_times(backoff, failed, 4700, 4740) == [30]


@pytest.mark.parametrize(
    "sample",
    [
        connector("FAILED", config={}),
        connector("FAILED", config={restarts.PROPERTY: "false"}),
        connector("FAILED", "PAUSED"),
        connector("UNASSIGNED"),
    ],
)
def test_other_connectors_are_left_alone(sample):
    assert restart_times(restarts.Backoff(), sample, 0, 1000) == []


def test_offsets_that_stand_still_or_cannot_be_read_grow_old(tmp_path):
    """A double, because a real worker without its brokers takes minutes to answer."""
    answers = [(200, {"offsets": [{"offset": {"lsn": lsn}}]}) for lsn in (1, 2, 2, 3)]
    answers.insert(3, (500, {"message": "Request timed out"}))
    monitor, ages = ConnectMonitor(tmp_path / "connect.yaml"), []

    async def sample(now: int) -> None:
        async with monitor.client() as connect:
            await monitor.track_offsets(connect, now)
        ages.append(monitor.offset_ages_s)

    with worker(lambda _: answers.pop(0)) as url:
        monitor.file.write_text(json.dumps({"urls": [url]}))
        monitor.connectors = [connector("RUNNING", config=HEARTBEAT)]
        for now in range(0, 300, 60):
            asyncio.run(sample(now))
        monitor.connectors = [
            connector("RUNNING", config=HEARTBEAT | {"heartbeat.interval.ms": "0"})
        ]
        asyncio.run(sample(300))
    assert ages == [{"x": 0}, {"x": 0}, {"x": 60}, {"x": 120}, {"x": 0}, {}]
