"""Worker processes: limits, fairness and lifetime."""

import asyncio
import json
import os
import re
import signal
import subprocess
import sys
import time

import pytest

from headrace.workers import BusyError, LimitError, Pool

from support.clients.records import eventually
from support.nodes.devcluster import has_exited


@pytest.fixture
def pool():
    return Pool(workers=2, queued_max=4, idle_s=5)


def call(pool, function, *arguments, **limits):
    return asyncio.run(pool.run(function, *arguments, key="test", **limits))


def exits(pid):
    return eventually(lambda: has_exited(pid), "the worker exits")


def test_results_and_exceptions_reach_the_caller(pool):
    assert call(pool, json.loads, "[1]") == [1]
    with pytest.raises(json.JSONDecodeError, match="Expecting value") as raised:
        call(pool, json.loads, "[1,?")
    assert raised.value.pos == 3
    with pytest.raises(UnicodeEncodeError, match="surrogates"):
        call(pool, str.encode, "\ud83d")


def test_the_time_limit_counts_cpu_time_only(pool):
    with pytest.raises(LimitError, match="CPU time"):
        call(pool, re.findall, "^(a+)+$", "a" * 60 + "!", cpu_s=0.1)
    assert call(pool, time.sleep, 0.3, cpu_s=0.1) is None


def test_the_memory_limit_applies_to_one_job(pool):
    with pytest.raises(LimitError, match="8 MiB"):
        call(pool, bytes, 16 << 20, memory_bytes=8 << 20)
    assert call(pool, abs, -1, memory_bytes=8 << 20) == 1
    assert len(call(pool, bytes, 16 << 20)) == 16 << 20


def test_one_key_cannot_take_all_workers_or_the_whole_queue(pool, tmp_path):
    gate = tmp_path / "gate"
    os.mkfifo(gate)

    async def scenario():
        jobs = [asyncio.create_task(pool.run(gate.read_text, key="slow")) for _ in range(3)]
        await asyncio.sleep(0)
        with pytest.raises(BusyError):
            await pool.run(abs, -1, key="slow")
        assert await pool.run(abs, -2, key="other") == 2
        for job in jobs[1:]:
            job.cancel()
        await asyncio.wait(jobs[1:])
        admitted = asyncio.create_task(pool.run(abs, -3, key="slow"))
        await asyncio.sleep(0)
        gate.write_text("open")
        assert [await jobs[0], await admitted] == ["open", 3]

    asyncio.run(scenario())


def test_a_killed_worker_is_replaced(pool):
    with pytest.raises(BusyError):
        call(pool, signal.raise_signal, signal.SIGKILL)
    assert call(pool, abs, -1) == 1


def test_an_idle_worker_exits():
    pool = Pool(idle_s=0.05)
    assert exits(call(pool, os.getpid))
    assert call(pool, abs, -1) == 1


def test_a_busy_worker_exits_when_its_node_is_killed():
    job = "import os, time; print(os.getpid(), flush=True); time.sleep(120)"
    script = (
        f"import asyncio, sys; sys.path[:] = {sys.path!r}; from headrace import workers; "
        f"asyncio.run(workers.run(exec, {job!r}, key=0))"
    )
    with subprocess.Popen([sys.executable, "-c", script], stderr=subprocess.PIPE) as node:
        worker = int(node.stderr.readline())
        node.kill()
        assert exits(worker)
