"""A real in-process node and a superuser's clients."""

import asyncio

import pytest

from headrace.bridge.client import Engine
from headrace.cluster.api import Cluster, KafkaAdmin
from headrace.cluster.kafka import Kafka, User
from headrace.node.engine_config import engine_config_json

from support.nodes.nodesettings import small_node

ROOT = User(("User:root",), "127.0.0.1")


@pytest.fixture(scope="module")
def run():
    with asyncio.Runner() as runner:
        yield runner.run


@pytest.fixture(scope="module")
def engine(run, tmp_path_factory):
    settings = small_node(tmp_path_factory.mktemp("data"))

    async def create():
        return Engine(engine_config_json(settings))

    engine = run(create())
    run(engine.start())
    run(engine.call("wait_ready", {"timeout_ms": 30_000}, 60))
    run(Cluster(engine).config.alter(ROOT, {"super.users": ROOT.principal, "authorization": "on"}))
    yield engine
    run(engine.stop())
    engine.close()


@pytest.fixture
def kafka(engine):
    return Kafka(engine, ROOT)


@pytest.fixture
def admin(kafka):
    return KafkaAdmin(kafka)
