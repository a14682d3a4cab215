"""Peer request handling. The engine is a fake, because a real one cannot fail on demand."""

from __future__ import annotations

import asyncio
import json
import logging

import pytest

from headrace.bridge.generated.operations import Operations
from headrace.bridge.peers import Peers
from headrace.errors import NotFoundError, UnavailableError


class Engine(Operations):
    """Delivers one peer request and records the response."""

    def __init__(self, is_stopping):
        self.is_stopping = is_stopping
        self.requests = [(7, json.dumps({"port": "transforms", "question": {"until": 3}}))]
        self.responded = asyncio.Event()
        self.response = None

    async def call(self, operation, arguments, _wait_s=None):
        if operation == "respond_to_peer":
            self.response = (arguments["request_id"], json.loads(arguments["response"]))
            self.responded.set()
            if self.is_stopping:
                raise UnavailableError("unavailable", "the engine is stopping")
            return {}
        assert operation == "next_peer_request"
        if self.requests:
            return self.requests.pop()
        return await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("error", "level"),
    [(NotFoundError("not_found", "topic not found"), "INFO"), (KeyError("until"), "ERROR")],
)
@pytest.mark.parametrize("is_stopping", [False, True])
def test_only_unexpected_exceptions_are_logged_as_errors(caplog, error, level, is_stopping):
    async def handler(_request):
        raise error

    async def scenario():
        engine = Engine(is_stopping)
        peers = Peers(engine)
        peers.serve("transforms", handler)
        serving = asyncio.create_task(peers.run())
        await asyncio.wait_for(engine.responded.wait(), 10)
        serving.cancel()
        return engine.response

    with caplog.at_level(logging.INFO):
        assert asyncio.run(scenario()) == (7, None)
    assert [record.levelname for record in caplog.records] == [level]
