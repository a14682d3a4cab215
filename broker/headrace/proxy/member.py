"""A member of a consumer group: keeps its place by heartbeats and takes the partitions it is given.

The group's coordinator assigns (KIP-848), so nothing here depends on when a client reads.
"""

from __future__ import annotations

import asyncio
import logging
import time
import uuid
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import MOVING, TopicPartition
from headrace.proxy.errors import KafkaError, ProxyError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from headrace.cluster.kafka import Kafka

log = logging.getLogger(__name__)

# How long the group waits for partitions that a member is to give back.
REBALANCE_TIMEOUT_MS = 60_000
JOIN, LEAVE = 0, -1
RETRY_S = 0.2
# A member without partitions asks again soon for a while: its client waits, and others may be about
# to give some back.
EAGER_S, EAGER_FOR_S = 0.1, 10.0
# The group went on without this member: it joins anew.
LOST = frozenset({"UNKNOWN_MEMBER_ID", "FENCED_MEMBER_EPOCH", "STALE_MEMBER_EPOCH"})


class Member:
    """One member, from joining to leaving."""

    def __init__(
        self,
        kafka: Kafka,
        group: str,
        subscription: dict[str, Any],
        change: Callable[[set[TopicPartition]], Awaitable[None]],
    ) -> None:
        """`subscription`: fields of a heartbeat. `change` is told of each new assignment."""
        self.id = str(uuid.uuid4())
        self.epoch = JOIN
        self.error: ProxyError | None = None
        self._kafka = kafka
        self._group = group
        self._subscription = subscription
        self._change = change
        self._has: dict[str, list[int]] = {}
        # The coordinator sends an assignment once; it is kept until applying it succeeds.
        self._target: dict[str, list[int]] = {}
        self._names: dict[str, str] = {}
        self._begun = time.monotonic()
        self._task = asyncio.create_task(self._run())

    async def leave(self) -> None:
        """Gives everything back."""
        self._task.cancel()
        await asyncio.wait([self._task])
        if self.epoch != JOIN:
            try:
                await self._heartbeat(LEAVE)
            except ProxyError as error:
                log.info("a member of %s could not say that it leaves: %s", self._group, error)

    async def _run(self) -> None:
        while True:
            try:
                answer = await self._heartbeat(self.epoch)
                pause_s = await self._heard(answer)
                self.error = None
            except ProxyError as error:
                # a client that reads is told; it may go away by itself
                self.error = None if getattr(error, "name", "") in MOVING else error
                pause_s = RETRY_S
            await asyncio.sleep(pause_s)

    async def _heartbeat(self, epoch: int) -> dict[str, Any]:
        owned = [{"topic_id": id_, "partitions": found} for id_, found in self._has.items()]
        request = {
            "group_id": self._group,
            "member_id": self.id,
            "member_epoch": epoch,
            "rebalance_timeout_ms": REBALANCE_TIMEOUT_MS,
            "topic_partitions": owned,
            **self._subscription,
        }
        return await self._kafka.call("ConsumerGroupHeartbeat", request, group=self._group)

    async def _heard(self, answer: dict[str, Any]) -> float:
        """Takes an answer in; returns when to speak again."""
        if number := answer["error_code"]:
            error = KafkaError(number, answer["error_message"], self._group)
            if error.name not in LOST:
                raise error
            self.epoch, self._has, self._target = JOIN, {}, {}
            await self._change(set())
            return 0
        self.epoch = answer["member_epoch"]
        assignment = answer["assignment"]
        if assignment is not None:
            topics = assignment["topic_partitions"]
            self._target = {topic["topic_id"]: topic["partitions"] for topic in topics}
        given = self._target
        if given == self._has:
            is_eager = not given and time.monotonic() - self._begun < EAGER_FOR_S
            return EAGER_S if is_eager else float(answer["heartbeat_interval_ms"] / 1000)
        await self._learn_names(given)
        places = {
            TopicPartition(self._names[id_], p) for id_, found in given.items() for p in found
        }
        await self._change(places)
        self._has = given
        # the group waits to hear that this is done
        return 0

    async def _learn_names(self, ids: dict[str, Any]) -> None:
        if unknown := [{"topic_id": id_} for id_ in ids if id_ not in self._names]:
            found = await self._kafka.call("Metadata", {"topics": unknown})
            for topic in found["topics"]:
                if topic["error_code"]:
                    raise KafkaError(topic["error_code"])
                self._names[topic["topic_id"]] = topic["name"]
