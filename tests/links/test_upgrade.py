"""Links that an earlier release created keep their states and offsets after the upgrade."""

from __future__ import annotations

import pytest

from support.clients.records import eventually
from support.released.releasedarchive import ARCHIVE_DIR
from support.released.releasedlinks import LINKS, STATES, STOPPED, Topic, started, status

pytestmark = pytest.mark.long


@pytest.fixture(
    scope="module", params=sorted(ARCHIVE_DIR.glob("links-*.tar.xz")), ids=lambda path: path.name
)
def upgraded(request, tmp_path_factory):
    with started(request.param, tmp_path_factory.mktemp("links")) as links:
        yield links


def check_states_and_offsets(topics: list[Topic]) -> None:
    for topic in topics:
        current = topic.status()
        assert current["state"] == STATES[topic.history], current
        assert bool(current["error"]) == (topic.history in STOPPED), current
        assert topic.listed() == topic.offsets, topic.name


@pytest.mark.parametrize("name", LINKS)
def test_link_continues_after_the_upgrade(upgraded, name):
    topics = upgraded[name]
    link = topics[0].link
    mode, layout = name.split("-", 1)
    # The failover of its last topic paused the link.
    is_paused = layout in {"paused", "failed-over"}
    assert (status(link)["mode"], status(link)["paused"]) == (mode, is_paused)
    check_states_and_offsets(topics)
    if is_paused:
        link.run("resume")
    eventually(lambda: status(link)["synced_ms_ago"] is not None, "the link has synced")
    link.sync()
    check_states_and_offsets(topics)

    for topic in topics:
        topic.check_copying()
        if topic.history not in {"recreated", "failed-over"}:
            topic.consume(link.source, "stayed")
        # In one layout the group stays idle, so the switch back must copy its pre-upgrade offset.
        if topic.history != "recreated" and layout != "reversed":
            topic.consume(link.target, "local" if "local" in topic.offsets else "moved")
    link.sync()
    for topic in topics:
        topic.wait_for_offsets()
    check_states_and_offsets(topics)

    for topic in topics:
        topic.finish()
    link.run("delete", "--yes")
    for topic in topics:
        assert topic.listed() == topic.offsets, topic.name
        link.target.send(topic.name, 1)
