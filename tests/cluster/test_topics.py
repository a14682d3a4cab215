"""Creating, configuring and deleting topics."""

import pytest

from headrace.cluster.api import Cluster
from headrace.cluster.configs import ConfigChange, ConfigSource, ResourceType
from headrace.cluster.errors import KafkaError
from headrace.cluster.topic_spec import TopicSpec

pytestmark = pytest.mark.node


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
