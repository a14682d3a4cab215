"""Headrace's responses differ from Apache Kafka's only as documented."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

ROOT = Path(__file__).parents[2]
sys.path[:0] = [str(ROOT / "tests/clients" / directory) for directory in ("compat", "oracle")]

import script_groups  # noqa: E402
from clusters import ClusterSpec, running  # noqa: E402
from comparison import Difference, differences, read_documented, unexplained  # noqa: E402
from conversation import Conversation  # noqa: E402
from kafkamessages import CLIENTS_JAR, Messages  # noqa: E402
from metadatabarrier import wait_until_applied  # noqa: E402
from wholescript import script  # noqa: E402

from peer import assemble, cache_dir  # noqa: E402

if TYPE_CHECKING:
    from conversation import Body

DIFFERENCES_PAGE = ROOT / "docs/protocol/differences.md"
VERSIONS_PAGE = ROOT / "docs/protocol/api-versions.md"
# Headrace always stores ACLs; Kafka needs an authorizer that allows the test's requests.
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
# The same goes for topology descriptions, which Kafka stores only with a plugin.
DESCRIPTIONS = {
    "group.streams.topology.description.plugin.class": (
        "org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin"
    )
}
SPECS = {"headrace": ClusterSpec(1), "kafka": ClusterSpec(1, properties=AUTHORIZER | DESCRIPTIONS)}


def replay(target: str, messages: Messages, directory: Path) -> dict[str, Body | str]:
    """Run the whole script against one broker."""
    responses: dict[str, Body | str] = {}
    with running(target, SPECS[target], directory) as cluster:
        conversation = Conversation(messages, cluster.addresses[0])
        try:
            for step in script():
                responses[step.name] = conversation.send(step)
                if target == "kafka":
                    wait_until_applied(conversation, step, responses[step.name])
        finally:
            conversation.close()
    return responses


def test_no_two_requests_share_a_name() -> None:
    names = [step.name for step in script()]
    duplicates = {name for name in names if names.count(name) > 1}
    assert duplicates <= {script_groups.find_coordinator_steps()[0].name}


# API versions that the script skips, with reasons.
NOT_COVERED: dict[str, str] = {}


def test_script_covers_every_api_version() -> None:
    """Other tests check the documented table against the code and a live broker."""
    rows = re.findall(
        r"(?m)^\| \d+ \| (\w+) \| .+ \| ([-\d]+) \| [-\d]+ \|$", VERSIONS_PAGE.read_text()
    )
    assert len(rows) > 70
    covered = {(step.api, step.version) for step in script()}
    missing = []
    for api, versions in rows:
        first, _, last = versions.partition("-")
        for version in range(int(first), int(last or first) + 1):
            missing += [f"{api} v{version}"] * ((api, version) not in covered)
    assert set(missing) == set(NOT_COVERED)


@pytest.mark.long
def test_every_difference_is_documented(tmp_path: Path) -> None:
    messages = Messages(assemble(cache_dir()) / CLIENTS_JAR)
    ours = replay("headrace", messages, tmp_path / "headrace")
    theirs = replay("kafka", messages, tmp_path / "kafka")
    observed: list[Difference] = []
    for step, response in ours.items():
        observed += differences(step, response, theirs[step])
    undocumented, stale = unexplained(
        observed, read_documented(DIFFERENCES_PAGE.read_text(encoding="utf-8"))
    )
    assert not undocumented, f"{len(undocumented)} undocumented differences:\n" + "\n".join(
        undocumented
    )
    assert not stale, "listed in differences.md, but there is no such difference:\n" + "\n".join(
        stale
    )
