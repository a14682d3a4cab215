"""Wait until an Apache Kafka broker has applied a metadata change.

Kafka responds once the controller has committed a change, so the next request may not see it.
Headrace gets no such barrier: the tests require it to apply a change before it responds.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from conversation import api_step, codes

if TYPE_CHECKING:
    from conversation import Body, Conversation, Step

METADATA_WRITES = {
    "AlterClientQuotas",
    "AlterConfigs",
    "AlterPartitionReassignments",
    "AlterUserScramCredentials",
    "CreateAcls",
    "CreateDelegationToken",
    "CreatePartitions",
    "CreateTopics",
    "DeleteAcls",
    "DeleteTopics",
    "ElectLeaders",
    "ExpireDelegationToken",
    "IncrementalAlterConfigs",
    "RenewDelegationToken",
    "UpdateFeatures",
}
MARKER_CLIENT_ID = "metadata-barrier"
POLL_SECONDS = 0.005


def wait_until_applied(operator: Conversation, step: Step, response: Body | str) -> None:
    """If the step may have changed metadata, set a marker quota and remove it again.

    A broker applies metadata in order, but can show the marker before the rest of its batch takes
    effect. The removal is in a later batch, so everything before it is applied once it is visible.
    """
    if step.api not in METADATA_WRITES or 0 not in codes(response):
        return
    for present in (True, False):
        for request in (_set_marker(present=present), _read_marker(present=present)):
            assert request.until is not None
            result = operator.send(request, pause_seconds=POLL_SECONDS)
            assert isinstance(result, dict), f"after {step.name}: {result}"
            assert request.until(result), f"after {step.name}: {result}"


def _succeeded(response: Body) -> bool:
    """Kafka applies ACL changes one by one, and may deny the operator in between."""
    return not any(codes(response))


def _set_marker(*, present: bool) -> Step:
    entry = {
        "Entity": [{"EntityType": "client-id", "EntityName": MARKER_CLIENT_ID}],
        "Ops": [{"Key": "consumer_byte_rate", "Value": 1024.0, "Remove": not present}],
    }
    return api_step("AlterClientQuotas", 1, "marker", {"Entries": [entry]}, until=_succeeded)


def _read_marker(*, present: bool) -> Step:
    def is_applied(response: Body) -> bool:
        return _succeeded(response) and bool(response["Entries"]) == present

    exact = {"EntityType": "client-id", "MatchType": 0, "Match": MARKER_CLIENT_ID}
    return api_step("DescribeClientQuotas", 1, "marker", {"Components": [exact]}, until=is_applied)
