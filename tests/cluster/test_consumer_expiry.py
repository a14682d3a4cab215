"""Expiry of the HTTP proxy's consumers, with a real node and a manual clock."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from headrace.bridge.peers import Peers
from headrace.cluster.topic_spec import TopicSpec
from headrace.proxy import actions, consumer, consumers
from headrace.proxy.credentials import Credentials
from headrace.proxy.service import Proxy
from headrace.settings.addresses import ProxyListener
from headrace.tables.service import Tables

IDLE_S = 300


@pytest.mark.node
def test_idle_consumers_expire_and_leave_their_group(run, engine, kafka, admin, monkeypatch):
    """A consumer with a poll in flight is not idle, however long the poll takes."""
    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    for module in (consumer, consumers):
        monkeypatch.setattr(module, "time", clock)
    monkeypatch.setattr(consumers, "EXPIRY_INTERVAL_S", 0.01)
    peers, listener = Peers(engine), ProxyListener(address="127.0.0.1", port=8082)
    proxy = Proxy(engine, peers, None, listener, Tables(engine, peers, Path()))
    credentials = Credentials(kafka.user, None, engine, proxy.credential_checks)
    config = consumer.ConsumerConfig(reset="earliest", timeout_ms=10 * IDLE_S * 1000)

    async def call(name, action):
        return await proxy.consumers.dispatch(credentials, "g", name, action)

    async def wait_for_members(count):
        async with asyncio.timeout(60):
            while True:
                response = await kafka.coordinator("g").consumer_group_describe(
                    {"group_ids": ["g"]}
                )
                if len(response["groups"][0]["members"]) == len(proxy.consumers) == count:
                    return
                await asyncio.sleep(0.05)

    async def scenario():
        await admin.topics.create(TopicSpec("t"))
        expiry = asyncio.create_task(proxy.consumers.expire(IDLE_S))
        for name in ("polling", "idle"):
            await proxy.consumers.create(credentials, "g", name, config)
            await call(name, actions.Subscribe(["t"], None))
        poll = asyncio.create_task(call("polling", actions.Deliveries(None, 1000)))
        clock.now = IDLE_S - 1
        await wait_for_members(2)

        clock.now = 2 * IDLE_S
        await wait_for_members(1)
        await kafka.produce("t", [(0, None, "eA==", [], None)])
        assert len(await poll) == 1

        clock.now = 3 * IDLE_S
        await wait_for_members(0)
        expiry.cancel()

    run(scenario())
