"""Keeps a node's background tasks running."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable

log = logging.getLogger(__name__)

FIRST_DELAY_S, MAX_DELAY_S = 1.0, 30.0
# By task name, since the process started.
FAILURES: Counter[str] = Counter()


async def supervise(name: str, task: Callable[[], Awaitable[None]]) -> None:
    """Run a task until it returns, and restart it with a growing delay whenever it raises.

    Stopping the node instead would let one bad input stop every broker of the cluster.
    """
    FAILURES.setdefault(name, 0)
    delay_s = FIRST_DELAY_S
    while True:
        try:
            return await task()
        except Exception:
            FAILURES[name] += 1
            log.exception("background task failed: task=%s restart_in_s=%g", name, delay_s)
        await asyncio.sleep(delay_s)
        delay_s = min(2 * delay_s, MAX_DELAY_S)
