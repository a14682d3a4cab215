"""Consumer groups and their offsets."""

import pytest

from headrace.cluster.errors import NO_GROUP, RequestError
from headrace.cluster.topic_spec import TopicSpec
from headrace.cluster.transport import TopicPartition


@pytest.mark.node
def test_group_is_listed_with_its_offsets(run, kafka, admin):
    run(admin.topics.create(TopicSpec("clicks")))
    offsets = {TopicPartition("clicks", 0): 7}
    run(kafka.commit("readers", offsets))
    assert run(admin.groups.committed_offsets("readers")) == offsets
    assert run(admin.groups.local_offsets(["readers"])) == {"readers": offsets}
    assert run(admin.groups.describe("readers")).state == "Empty"
    with pytest.raises(RequestError) as caught:
        run(admin.groups.describe("unknown"))
    assert caught.value.code == NO_GROUP
