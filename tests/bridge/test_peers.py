"""What other nodes hear. The engine is a double: no real one has its errors to order."""

from __future__ import annotations

import asyncio
import json
import logging

import pytest

from headrace.bridge.peers import Peers
from headrace.errors import NotFoundError


class Engine:
    """One question of another node, and the answer to it."""

    def __init__(self):
        self.questions = [(7, json.dumps({"port": "transforms", "question": {"until": 3}}))]
        self.answered = asyncio.Event()
        self.answer = None

    async def call(self, operation, arguments, _wait_s=None):
        if operation == "answer_question":
            self.answer = (arguments["number"], json.loads(arguments["answer"]))
            self.answered.set()
            return {}
        assert operation == "next_question"
        if self.questions:
            return self.questions.pop()
        return await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("error", "level"),
    [(NotFoundError("not_found", "there is no topic"), "INFO"), (KeyError("until"), "ERROR")],
)
def test_only_a_fault_of_ours_is_logged_as_one(caplog, error, level):
    async def answering(_question):
        raise error

    async def ask():
        engine = Engine()
        peers = Peers(engine)
        peers.serve("transforms", answering)
        following = asyncio.create_task(peers.follow())
        await asyncio.wait_for(engine.answered.wait(), 10)
        following.cancel()
        return engine.answer

    with caplog.at_level(logging.INFO):
        assert asyncio.run(ask()) == (7, None)
    assert [record.levelname for record in caplog.records] == [level]
