"""A partition goes on with the copy that somebody chose: no majority is left to elect a leader.

The controller gives the partition to that node alone, the node makes its replica the only member,
and the other nodes drop theirs. Only then do they get it anew: their logs may contradict the one
that counts now.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from headrace.admin.models import Copies, Copy, Recovered
from headrace.errors import DeadlineError, RefusedError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from headrace.bridge.client import EngineApi

# What was set aside of a damaged log is read, and written again.
LOOK_TIMEOUT_S = 600
# For elections and for news to travel.
WAIT_S = 30
POLL_INTERVAL_S = 0.2


@dataclass(frozen=True)
class Place:
    """A partition; `topic` is None for the controller's own group."""

    topic: str | None
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}/{self.partition}" if self.topic else "the controller"

    def arguments(self, **more: Any) -> dict[str, Any]:
        """As the engine's operations take it."""
        return {"topic": self.topic, "partition": self.partition} | more


async def _state(engine: EngineApi, place: Place) -> tuple[int | None, list[int]]:
    """Its leader, and the nodes that hold it."""
    if place.topic is None:
        health = await engine.call("health_overview")
        return health["controller_id"], health["all_nodes"]
    partitions = await engine.call("partitions", {"topic": place.topic})
    found = partitions[place.partition] if place.partition < len(partitions) else None
    if found is None:
        # The engine says that there is no such partition.
        await engine.call("copies", place.arguments(nodes=[]))
        raise AssertionError(place)
    return found["leader_id"], found["replicas"]


async def _look(engine: EngineApi, place: Place, nodes: list[int]) -> dict[int, Copy]:
    found = await engine.call("copies", place.arguments(nodes=nodes), LOOK_TIMEOUT_S)
    return {node: Copy(node_id=node, **found[str(node)]) for node in nodes}


async def copies(engine: EngineApi, place: Place) -> Copies:
    """What is left of a partition, and where."""
    leader, nodes = await _state(engine, place)
    return Copies(leader_id=leader, copies=list((await _look(engine, place, nodes)).values()))


async def _until(what: str, holds: Callable[[], Awaitable[bool]]) -> None:
    try:
        async with asyncio.timeout(WAIT_S):
            while not await holds():  # noqa: ASYNC110 - it happens on other nodes
                await asyncio.sleep(POLL_INTERVAL_S)
    except TimeoutError:
        raise DeadlineError("timed_out", f"{what}: not within {WAIT_S} s") from None


async def recover(engine: EngineApi, place: Place, source: int) -> Recovered:
    """Makes the copy on node `source` the one that counts. Raises EngineError."""
    leader, nodes = await _state(engine, place)
    if leader is not None:
        raise RefusedError("refused", f"node {leader} leads {place}: there is nothing to recover")
    found = await _look(engine, place, nodes)
    chosen = _chosen(place, source, found)
    terms = [copy.term for copy in found.values() if copy.term is not None]
    if place.topic is not None:
        await engine.call("reassign", place.arguments(replicas=[source]))
    go_alone = place.arguments(node_id=source, above_term=max(terms))
    await engine.call("go_alone", go_alone, LOOK_TIMEOUT_S)

    async def leads() -> bool:
        return (await _state(engine, place))[0] == source

    await _until(f"node {source} leads {place}", leads)
    replicas = [source]
    if place.topic is not None:
        try:
            replicas = await _replicate(engine, place, source, nodes)
        except DeadlineError as error:
            # Asking again would be refused: it has a leader.
            raise DeadlineError(
                error.code,
                f"{error.message}. Node {source} leads {place} and has its only replica: "
                "kafka-reassign-partitions.sh gives it more",
            ) from error
    return Recovered(leader_id=source, replicas=replicas, copy=chosen)


def _chosen(place: Place, source: int, found: dict[int, Copy]) -> Copy:
    chosen = found.get(source)
    if chosen is None:
        raise RefusedError("refused", f"node {source} holds no replica of {place}")
    if chosen.log_end is None:
        why = chosen.error or "nothing is left of it there"
        raise RefusedError("refused", f"node {source} cannot go on with {place}: {why}")
    ends = {node: copy.log_end for node, copy in found.items() if copy.log_end is not None}
    best = max(ends, key=lambda node: (ends[node], node == source))
    if place.topic is None and best != source:
        # The others keep their copies of it, and would contradict a shorter one.
        raise RefusedError("refused", f"node {best} has more of {place} than node {source}")
    return chosen


async def _replicate(engine: EngineApi, place: Place, source: int, before: list[int]) -> list[int]:
    """Gives the partition to the others again, once each that lives has dropped its old copy."""

    async def is_alone() -> bool:
        return (await _state(engine, place))[1] == [source]

    await _until(f"node {source} holds {place} alone", is_alone)
    health = await engine.call("health_overview")
    living = [node for node in health["all_nodes"] if node not in [source, *health["nodes_down"]]]
    nodes = len(health["all_nodes"])
    # Those that held it before come first, others take the place of the dead.
    living.sort(key=lambda node: (node not in before, (node + place.partition) % nodes))
    others = living[: len(before) - 1]

    async def are_empty() -> bool:
        looked = (await _look(engine, place, others)).values()
        return all(copy.log_end is None and copy.error is None for copy in looked)

    await _until(f"nodes {others} have dropped their copies of {place}", are_empty)
    if others:
        await engine.call("reassign", place.arguments(replicas=[source, *others]))
    return [source, *others]
