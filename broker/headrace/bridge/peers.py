"""Questions of this node's ports to the same ports of other nodes, over their connections."""

from __future__ import annotations

import asyncio
import json
import logging
from typing import TYPE_CHECKING, Any

from headrace.errors import EngineError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from headrace.bridge.client import EngineApi

    Answer = Callable[[dict[str, Any]], Awaitable[Any]]

log = logging.getLogger(__name__)

ASKED_MS = 30_000


class Peers:
    """The other nodes, and what this one tells them."""

    def __init__(self, engine: EngineApi) -> None:
        """Answers nothing yet."""
        self._engine = engine
        self._answers: dict[str, Answer] = {}

    def serve(self, port: str, answer: Answer) -> None:
        """Has the questions to a port answered; what `answer` returns must be good for JSON."""
        self._answers[port] = answer

    async def ask(self, node: int, port: str, question: dict[str, Any], wait_s: float) -> Any:
        """The answer of another node. Raises EngineError if there is none in time."""
        asked = json.dumps({"port": port, "question": question})
        arguments = {"node": node, "question": asked, "wait_ms": int(wait_s * 1000)}
        return json.loads(await self._engine.call("ask_node", arguments, wait_s + 1))

    async def broadcast(self, port: str, question: dict[str, Any], wait_s: float) -> dict[int, Any]:
        """The answers of the other nodes that live; who does not answer in time is missing."""
        here = self._engine.status()["node_id"]
        brokers = await self._engine.call("brokers")
        others = [one["id"] for one in brokers if one["is_alive"] and one["id"] != here]
        asked = (self.ask(node, port, question, wait_s) for node in others)
        answers = await asyncio.gather(*asked, return_exceptions=True)
        return {
            node: answer
            for node, answer in zip(others, answers, strict=True)
            if answer is not None and not isinstance(answer, BaseException)
        }

    async def follow(self) -> None:
        """Answers other nodes for as long as this one lives."""
        under_way: set[asyncio.Task[None]] = set()
        while True:
            try:
                asked = await self._engine.call("next_question", {"wait_ms": ASKED_MS}, 60)
            except EngineError as error:
                log.debug("no questions of other nodes: %s", error)
                await asyncio.sleep(1)
                continue
            if asked is not None:
                task = asyncio.create_task(self._answer(*asked))
                under_way.add(task)
                task.add_done_callback(under_way.discard)

    async def _answer(self, number: int, text: str) -> None:
        asked, answer = json.loads(text), None
        if answering := self._answers.get(asked["port"]):
            try:
                answer = await answering(asked["question"])
            except EngineError as error:
                # This node may not have caught up yet, or a leader may be missing.
                log.info("the %s have no answer for another node yet: %s", asked["port"], error)
            except Exception:
                log.exception("a question of another node to the %s failed", asked["port"])
        arguments = {"number": number, "answer": json.dumps(answer)}
        await self._engine.call("answer_question", arguments)
