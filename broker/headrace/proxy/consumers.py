"""All consumers that this node keeps, and the way to those of others.

A consumer is found through every node: its generated name says where it lives, and of a name that
the client chose all nodes are asked. Questions go over the connections between nodes.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import re
import secrets
import time
from typing import TYPE_CHECKING, Any, NamedTuple

from headrace.cluster.kafka import Kafka, TopicPartition, User
from headrace.errors import EngineError
from headrace.proxy.consumer import Consumer, Options
from headrace.proxy.errors import (
    CONSUMER_EXISTS,
    NO_CONSUMER,
    TOO_MANY,
    UNAUTHENTICATED,
    KafkaError,
    ProxyError,
    no_consumer,
)
from headrace.proxy.logins import IDLE_CHECK_S, Login

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from headrace.bridge.client import EngineApi
    from headrace.bridge.peers import Peers
    from headrace.proxy.formats import Decoder, Delivery

log = logging.getLogger(__name__)

POLL_INTERVAL_S = 1.0
# Under which other nodes' questions come.
PORT = "http_proxy"
# How long another node may take beside the time that a read waits.
PATIENCE_S = 15.0
OWN_NAME = re.compile(r"rest-(\d+)-[\w-]{22}")
CLOSING_S = 3.0
SEARCH_S = 2.0
CLAIM_RETRY_S = 0.02

Key = tuple[str, str]


class Use(NamedTuple):
    """The latest request for a consumer that came in through this node."""

    owner: int
    login: Login
    finished_at: float


class Consumers:
    """Consumers by group and name."""

    def __init__(
        self,
        engine: EngineApi,
        peers: Peers,
        decoder: Callable[[User, str], Decoder],
        most: int,
    ) -> None:
        """`decoder` makes what reads a format for a user."""
        self.engine = engine
        self._peers = peers
        peers.serve(PORT, self._answer)
        self._decoder = decoder
        self._most = most
        self._here: dict[Key, Consumer] = {}
        # Names that this node is in the process of creating.
        self._claims: set[Key] = set()
        # Entries expire like their consumers.
        self._recent: dict[Key, Use] = {}

    def __len__(self) -> int:
        return len(self._here)

    def _node(self) -> int:
        return int(self.engine.status()["node_id"])

    async def create(self, login: Login, group: str, name: str | None, options: Options) -> str:
        """A new consumer of this node; returns its name. Raises ProxyError."""
        if len(self._here) + len(self._claims) >= self._most:
            raise ProxyError(TOO_MANY, f"This node has {self._most} consumers, which is the most.")
        if name is None:
            name = f"rest-{self._node()}-{secrets.token_urlsafe(16)}"
        elif not await self._claim((group, name)):
            why = f"Consumer with specified consumer ID already exists in group {group}."
            raise ProxyError(CONSUMER_EXISTS, why)
        kafka = Kafka(self.engine, login.user)
        decode = self._decoder(login.user, options.format)
        self._here[group, name] = Consumer(kafka, group, options, decode)
        self._recent[group, name] = Use(self._node(), login, time.monotonic())
        return name

    async def _claim(self, key: Key) -> bool:
        """Return whether this node may create the consumer, which it must do before any await.

        A node records its claim before it queries its peers, so of two concurrent claims at least
        one sees the other. The higher node id yields; the lower one waits for the outcome.
        """
        if key in self._here or key in self._claims:
            return False
        self._claims.add(key)
        try:
            deadline = time.monotonic() + PATIENCE_S
            while time.monotonic() < deadline:
                peers = await self._peers.broadcast(PORT, {"has": key}, SEARCH_S)
                if any(response["result"] for response in peers.values()):
                    return False
                rivals = [node for node, response in peers.items() if response.get("claimed")]
                if not rivals or min(rivals) < self._node():
                    return not rivals
                await asyncio.sleep(CLAIM_RETRY_S)
            return False
        finally:
            self._claims.remove(key)

    async def ask(
        self, login: Login, group: str, name: str, action: str, wait_ms: int = 0, **arguments: Any
    ) -> Any:
        """Has a consumer do something, wherever it lives. Raises ProxyError."""
        key = (group, name)
        async for owner in self._owners(key):
            try:
                result = await self._send(owner, login.user, key, action, wait_ms, **arguments)
            except ProxyError as error:
                if error.code == NO_CONSUMER:
                    continue
                self._recent[key] = Use(owner, login, time.monotonic())
                raise
            if action == "delete":
                self._recent.pop(key, None)
            else:
                self._recent[key] = Use(owner, login, time.monotonic())
            return result
        raise no_consumer(name)

    async def _owners(self, key: Key) -> AsyncIterator[int]:
        """Yield the node that had the consumer, then any node on which it was recreated."""
        if key in self._here:
            yield self._node()
            return
        expected = None
        if key in self._recent:
            expected = self._recent[key].owner
        elif generated := OWN_NAME.fullmatch(key[1]):
            expected = int(generated[1])
        if expected is not None:
            yield expected
        peers = await self._peers.broadcast(PORT, {"has": key}, SEARCH_S)
        for node, response in peers.items():
            if response["result"] and node != expected:
                yield node

    async def _send(
        self, owner: int, user: User, key: Key, action: str, wait_ms: int = 0, **arguments: Any
    ) -> Any:
        """Run an action on the node `owner`. Raises ProxyError."""
        if owner == self._node():
            return await self._do(user, key, action, arguments)
        if "metadata" in arguments and not await Kafka(self.engine, user).is_upgraded():
            del arguments["metadata"]
        question = {"user": [user.names, user.host], "key": key, "do": action, **arguments}
        try:
            patience = wait_ms / 1000 + PATIENCE_S
            answer = await self._peers.ask(owner, PORT, question, patience)
        except EngineError as error:
            # a node that is down has taken its consumers along
            log.info("a consumer's node %s does not answer: %s", owner, error)
            answer = None
        if answer is None:
            raise no_consumer(key[1])
        if "error" in answer:
            raise ProxyError(*answer["error"])
        return answer["result"]

    # -- what this node's consumers do --

    async def _do(self, user: User, key: Key, action: str, arguments: dict[str, Any]) -> Any:
        consumer = self._here.get(key)
        if consumer is None or consumer.kafka.user.names[0] != user.names[0]:
            raise no_consumer(key[1])
        if action == "revoke":
            # A later request, through any node, came with newer credentials.
            return await self._close_if_idle(key, arguments["idle_s"])
        consumer.busy += 1
        try:
            return await getattr(self, f"_{action}")(consumer, key, **arguments)
        finally:
            consumer.busy -= 1
            consumer.used = time.monotonic()

    async def _describe(self, consumer: Consumer, _: Key) -> dict[str, Any]:
        options = consumer.options
        return {"format": options.format, "timeout_ms": options.timeout_ms, "deliveries": True}

    async def _delete(self, consumer: Consumer, key: Key) -> None:
        self._here.pop(key, None)
        await consumer.close(is_done=True)

    async def _subscribe(
        self, consumer: Consumer, _: Key, topics: list[str], pattern: str | None
    ) -> None:
        await consumer.subscribe(topics, pattern)

    async def _unsubscribe(self, consumer: Consumer, _: Key) -> None:
        await consumer.unsubscribe()

    async def _subscription(self, consumer: Consumer, _: Key) -> list[str]:
        return consumer.subscription()

    async def _assign(self, consumer: Consumer, _: Key, places: list[Any]) -> None:
        await consumer.assign([TopicPartition(*place) for place in places])

    async def _assignment(self, consumer: Consumer, _: Key) -> list[TopicPartition]:
        return consumer.assignment()

    async def _records(
        self, consumer: Consumer, _: Key, timeout_ms: int | None, max_bytes: int
    ) -> list[dict[str, Any]]:
        """Serve a node of version 0.2, which expects parsed records."""
        deliveries = await consumer.records(timeout_ms, max_bytes)
        return [record for each in deliveries for record in json.loads(f"[{each.text}]")]

    async def _deliveries(
        self, consumer: Consumer, _: Key, timeout_ms: int | None, max_bytes: int
    ) -> list[Delivery]:
        return await consumer.records(timeout_ms, max_bytes)

    async def _commit(
        self,
        consumer: Consumer,
        _: Key,
        offsets: list[Any] | None,
        metadata: list[Any] | None = None,
    ) -> None:
        await consumer.commit(
            None if offsets is None else _by_place(offsets), _by_place(metadata or [])
        )

    async def _committed(self, consumer: Consumer, _: Key, places: list[Any]) -> list[Any]:
        asked = [TopicPartition(*place) for place in places] or consumer.assignment()
        found = await consumer.kafka.committed(consumer.group, asked)
        return [
            [*place, found[place]["committed_offset"], found[place]["metadata"] or ""]
            for place in asked
            if place in found
        ]

    async def _seek(self, consumer: Consumer, _: Key, offsets: list[Any], times: list[Any]) -> None:
        consumer.seek(_by_place(offsets))
        if times:
            await consumer.seek_to(_by_place(times))

    async def _rewind(self, consumer: Consumer, _: Key, offsets: list[Any]) -> None:
        consumer.rewind(_by_place(offsets))

    # -- beside requests --

    async def _answer(self, question: dict[str, Any]) -> dict[str, Any]:
        """To another node."""
        if "has" in question:
            key = tuple(question["has"])
            return {"result": key in self._here, "claimed": key in self._claims}
        return await self._answer_for(**question)

    async def _answer_for(
        self, user: tuple[list[str], str], key: list[str], do: str, **arguments: Any
    ) -> dict[str, Any]:
        names, host = user
        group, name = key
        try:
            asked = User(tuple(names), host)
            return {"result": await self._do(asked, (group, name), do, arguments)}
        except ProxyError as error:
            return {"error": [error.code, error.message]}
        except Exception:
            log.exception("a question of another node failed: %s", do)
            return {"error": [500, "the node failed to answer; its log says more"]}

    async def expire(self, idle_s: int) -> None:
        """Closes those that nobody has asked for anything so long: their clients are gone."""
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            for key in list(self._here):
                await self._close_if_idle(key, idle_s)
            oldest = time.monotonic() - idle_s
            self._recent = {
                key: use for key, use in self._recent.items() if use.finished_at > oldest
            }

    async def _close_if_idle(self, key: Key, idle_s: float) -> None:
        consumer = self._here.get(key)
        if consumer and not consumer.busy and time.monotonic() - consumer.used >= idle_s:
            log.info("consumer %s of group %s expired", key[1], key[0])
            del self._here[key]
            await self._close(consumer)

    async def watch_logins(self) -> None:
        """Close idle consumers whose credentials are no longer valid, releasing their partitions.

        The node that received the credentials checks them, so they never travel between nodes.
        """
        while True:
            await asyncio.sleep(IDLE_CHECK_S)
            for key, use in list(self._recent.items()):
                if time.monotonic() - use.finished_at < IDLE_CHECK_S:
                    continue
                try:
                    await use.login.verify()
                except ProxyError as error:
                    if error.code == UNAUTHENTICATED and self._recent.get(key) is use:
                        await self._revoke(key)

    async def _revoke(self, key: Key) -> None:
        owner, login, finished_at = self._recent.pop(key)
        # If the owner is unreachable or too old, the consumer still expires when idle.
        with contextlib.suppress(ProxyError):
            if owner == self._node() or await Kafka(self.engine, login.user).is_upgraded():
                idle_s = time.monotonic() - finished_at
                await self._send(owner, login.user, key, "revoke", idle_s=idle_s)

    async def close(self) -> None:
        """Has all leave their groups, which others of these need not wait for then."""
        consumers, self._here = list(self._here.values()), {}
        closing = [asyncio.create_task(self._close(consumer)) for consumer in consumers]
        if closing:
            await asyncio.wait(closing, timeout=CLOSING_S)

    @staticmethod
    async def _close(consumer: Consumer) -> None:
        try:
            await consumer.close(is_done=False)
        except (ProxyError, KafkaError) as error:
            log.info("a consumer of group %s did not leave well: %s", consumer.group, error)


def _by_place(entries: list[Any]) -> dict[TopicPartition, Any]:
    """Index (topic, partition, value) triples by partition."""
    return {TopicPartition(topic, partition): value for topic, partition, value in entries}
