"""The typed cluster operations on a real in-process node."""

import asyncio

import pytest
from freeport import free_port

from headrace.bridge.client import Engine
from headrace.cluster.acls import AclBinding
from headrace.cluster.api import Cluster, KafkaAdmin
from headrace.cluster.configs import ConfigChange, ConfigSource, ResourceType
from headrace.cluster.errors import NO_GROUP, KafkaError, RequestError
from headrace.cluster.kafka import Kafka, TopicPartition, User
from headrace.cluster.topic_spec import TopicSpec
from headrace.node.engine_config import engine_config_json
from headrace.settings import Settings

ROOT = User(("User:root",), "127.0.0.1")
ANN = User(("User:ann",), "127.0.0.1")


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
def admin(engine):
    return KafkaAdmin(Kafka(engine, ROOT))


def test_topic_is_created_grown_and_deleted(run, engine, admin):
    spec = TopicSpec("orders", partitions=9, assignments=[(0, [0]), (1, [0])])
    run(admin.topics.create(spec, validate_only=True))
    assert run(admin.topics.create(spec)).partitions == 2
    with pytest.raises(KafkaError, match="already exists"):
        run(admin.topics.create(spec))
    run(admin.topics.set_partition_count("orders", 3))
    assert run(Cluster(engine).partitions.topic("orders"))["partitions"] == 3
    assert run(admin.topics.reassignments("orders")) == []
    run(admin.topics.delete("orders"))
    with pytest.raises(KafkaError, match="orders"):
        run(admin.topics.sizes(["orders"]))


def test_config_override_is_set_and_removed(run, admin):
    def overrides():
        entries = run(admin.configs.describe(ResourceType.TOPIC, "events"))
        source = ConfigSource.DYNAMIC_TOPIC_CONFIG
        return {e["name"]: e["value"] for e in entries if e["config_source"] == source}

    run(admin.topics.create(TopicSpec("events", configs=[("retention.ms", "5000")])))
    assert overrides() == {"retention.ms": "5000"}
    changes = [ConfigChange("retention.ms", delete=True), ConfigChange("cleanup.policy", "compact")]
    run(admin.configs.alter(ResourceType.TOPIC, "events", changes))
    assert overrides() == {"cleanup.policy": "compact"}


def test_group_is_listed_with_its_offsets(run, engine, admin):
    run(admin.topics.create(TopicSpec("clicks")))
    offsets = {TopicPartition("clicks", 0): 7}
    run(Kafka(engine, ROOT).commit("readers", offsets))
    assert run(admin.groups.committed_offsets("readers")) == offsets
    assert run(admin.groups.local_offsets(10)) == {"readers": offsets}
    assert run(admin.groups.describe("readers")).state == "Empty"
    with pytest.raises(RequestError) as caught:
        run(admin.groups.describe("unknown"))
    assert caught.value.code == NO_GROUP


def test_operations_are_authorized_as_the_user(run, engine, admin):
    topics = KafkaAdmin(Kafka(engine, ANN)).topics
    with pytest.raises(KafkaError) as caught:
        run(topics.create(TopicSpec("ann-1")))
    assert caught.value.http_status == 403
    acl = AclBinding("TOPIC", "ann-", "PREFIXED", ANN.principal, "*", "CREATE", "ALLOW")
    run(admin.acls.create([acl]))
    run(topics.create(TopicSpec("ann-1")))
    assert run(admin.acls.describe(acl)) == run(admin.acls.delete(acl)) == [acl]
    assert not run(Cluster(engine).access.is_allowed(ANN, "create", "topic", "ann-2"))
