"""ACLs and authorization."""

import pytest

from headrace.cluster.acls import AclBinding
from headrace.cluster.api import Cluster, KafkaAdmin
from headrace.cluster.errors import KafkaError
from headrace.cluster.kafka import Kafka, User
from headrace.cluster.topic_spec import TopicSpec

ANN = User(("User:ann",), "127.0.0.1")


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
