"""A real in-process node and a superuser's clients."""

import asyncio

import pytest
from freeport import free_port

from headrace.bridge.client import Engine
from headrace.cluster.api import Cluster, KafkaAdmin
from headrace.cluster.kafka import Kafka, User
from headrace.node.engine_config import engine_config_json
from headrace.settings import Settings

ROOT = User(("User:root",), "127.0.0.1")


@pytest.fixture(scope="module")
def run():
    with asyncio.Runner() as runner:
        yield runner.run


@pytest.fixture(scope="module")
def engine(run, tmp_path_factory):
    node = {
        "data_directory": str(tmp_path_factory.mktemp("data")),
        "rpc_server": {"address": "127.0.0.1", "port": free_port()},
        "kafka_api": [{"name": "a", "address": "127.0.0.1", "port": free_port()}],
        "journal_bytes": 1 << 20,
        "shards": 1,
    }

    async def create():
        return Engine(engine_config_json(Settings.model_validate({"headrace": node})))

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
