"""ACLs and authorization."""

import pytest

from headrace.cluster.acls import Acl
from headrace.cluster.api import Cluster, KafkaAdmin
from headrace.cluster.errors import KafkaError
from headrace.cluster.kafka import Kafka, User
from headrace.cluster.topic_spec import TopicSpec

ANN = User(("User:ann",), "127.0.0.1")


@pytest.mark.node
def test_operations_are_authorized_as_the_user(run, engine, admin):
    topics = KafkaAdmin(Kafka(engine, ANN)).topics
    with pytest.raises(KafkaError) as caught:
        run(topics.create(TopicSpec("ann-1")))
    assert caught.value.http_status == 403
    acl = Acl.from_names(
        resource_type="TOPIC",
        resource_name="ann-",
        pattern_type="PREFIXED",
        principal=ANN.principal,
        host="*",
        operation="CREATE",
        permission="ALLOW",
    )
    run(admin.acls.create([acl]))
    run(topics.create(TopicSpec("ann-1")))
    exact = acl.to_filter()
    assert run(admin.acls.describe(exact)) == run(admin.acls.delete(exact)) == [acl]
    assert not run(Cluster(engine).access.is_allowed(ANN, "create", "topic", "ann-2"))
