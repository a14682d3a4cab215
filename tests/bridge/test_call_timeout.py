"""Timeouts of calls to the engine, with a responsive and with a blocked event loop."""

import asyncio
import select
import time

import pytest
import uvloop

from headrace.bridge.client import Engine
from headrace.errors import DeadlineError, UnavailableError
from headrace.node.engine_config import engine_config_json

from support.nodes.freeport import free_port
from support.nodes.nodesettings import small_node

pytestmark = pytest.mark.node

TIMEOUT_S = 0.2


@pytest.fixture(params=[uvloop.new_event_loop, asyncio.new_event_loop], ids=["uvloop", "asyncio"])
def run(request):
    with asyncio.Runner(loop_factory=request.param) as runner:
        yield runner.run


@pytest.fixture
def engine(run, tmp_path):
    """Yield a node that never becomes ready, because its seed does not exist."""
    settings = small_node(tmp_path, seed_servers=[{"host": "127.0.0.1", "port": free_port()}])

    async def create():
        return Engine(engine_config_json(settings))

    engine = run(create())
    run(engine.start())
    yield engine
    run(engine.stop())
    engine.close()


def test_response_that_arrived_while_the_loop_was_blocked_is_delivered(run, engine):
    def block():
        assert select.select([engine._native], [], [], 60)[0]
        time.sleep(2 * TIMEOUT_S)

    async def call():
        asyncio.get_running_loop().call_soon(block)
        await engine.wait_ready(timeout_ms=50, timeout_s=TIMEOUT_S)

    with pytest.raises(UnavailableError):
        run(call())


def test_call_without_a_response_times_out(run, engine):
    with pytest.raises(DeadlineError, match=r"wait_ready timed out after 0\.2 s"):
        run(engine.wait_ready(timeout_ms=600_000, timeout_s=TIMEOUT_S))
