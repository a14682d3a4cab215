"""For each ACL operation and API, Headrace denies the same requests as Apache Kafka.

The clients are unauthenticated; the ACLs distinguish them by their loopback source address.
"""

from __future__ import annotations

import dataclasses
import sys
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

ROOT = Path(__file__).parents[2]
sys.path[:0] = [str(ROOT / "tests/clients" / directory) for directory in ("compat", "oracle")]

import script_admin  # noqa: E402
from clusters import ClusterSpec, running  # noqa: E402
from conversation import Conversation, api_step, codes  # noqa: E402
from kafkamessages import CLIENTS_JAR, Messages  # noqa: E402
from metadatabarrier import wait_until_applied  # noqa: E402
from wholescript import script  # noqa: E402

from peer import assemble, cache_dir  # noqa: E402

if TYPE_CHECKING:
    from collections.abc import Callable

    from conversation import Body, Step

OPERATOR, CLIENT = "127.0.0.1", "127.0.0.2"
RESOURCES = {"topic": (2, "*"), "group": (3, "*"), "cluster": (4, "kafka-cluster"), "txn": (5, "*")}
ALL = 2
# Kafka's ACL operation codes, with the destructive ones last.
OPERATIONS = {
    "nothing": None,
    "describe": 8,
    "describe_configs": 10,
    "read": 3,
    "write": 4,
    "idempotent_write": 12,
    "cluster_action": 9,
    "create": 5,
    "alter": 7,
    "alter_configs": 11,
    "delete": 6,
}
# TOPIC_, GROUP_, CLUSTER_, TRANSACTIONAL_ID_ and DELEGATION_TOKEN_AUTHORIZATION_FAILED.
AUTHORIZATION_ERRORS = {29, 30, 31, 53, 65}
# Excluded steps. Most have two errors, which the brokers check in a different order.
KNOWN_DIFFERENCES = {
    "IncrementalAlterConfigs v1: *": "Kafka validates values before authorizing",
    "ListOffsets v11: twice the same partition": "Kafka authorizes before validating",
    "SyncGroup v5: in a newer group": "Kafka checks the protocol name first",
    "DescribeTopicPartitions v0: from a topic that is not asked for": "the cursor is checked first",
    "DescribeUserScramCredentials v0: *": "Kafka adds a result without a user, or fails",
    "DescribeShareGroupOffsets v1: no such partition": "Kafka does not respond",
    "OffsetDelete v0: a topic that is read": "the group no longer exists on Kafka",
}
SPECS = {
    "headrace": ClusterSpec(1),
    "kafka": ClusterSpec(
        1,
        properties={
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            # Needed to create the first ACLs.
            "allow.everyone.if.no.acl.found": "true",
        },
    ),
}


def acl(host: str, operation: int, kind: int, name: str) -> Body:
    return {
        "ResourceType": kind,
        "ResourceName": name,
        "ResourcePatternType": 3,
        "Principal": "User:ANONYMOUS",
        "Host": host,
        "Operation": operation,
        "PermissionType": 3,
    }


def grant(host: str, operation: int) -> Step:
    acls = [acl(host, operation, *resource) for resource in RESOURCES.values()]
    return api_step("CreateAcls", 3, f"grant {operation} to {host}", {"Creations": acls})


def revoke_all(host: str) -> Step:
    acl_filter = {
        "ResourceTypeFilter": 1,
        "ResourceNameFilter": None,
        "PatternTypeFilter": 1,
        "PrincipalFilter": None,
        "HostFilter": host,
        "Operation": 1,
        "PermissionType": 1,
    }
    return api_step("DeleteAcls", 3, f"revoke all from {host}", {"Filters": [acl_filter]})


def enforce_acls() -> Step:
    values = {"authorization": "on", "allow.everyone.if.no.acl.found": "true"}
    configs = [{"Name": key, "ConfigOperation": 0, "Value": values[key]} for key in values]
    resource = {"ResourceType": 4, "ResourceName": "", "Configs": configs}
    return api_step("IncrementalAlterConfigs", 1, "enforce ACLs", {"Resources": [resource]})


def probe_steps() -> list[Step]:
    """Return the steps for the latest version of each API, without their wait conditions."""
    steps = [step for step in script() if step.raw is None]
    newest: dict[str, int] = {}
    for step in steps:
        newest[step.api] = max(step.version, newest.get(step.api, 0))
    return [
        dataclasses.replace(step, keep=None, until=None)
        for step in steps
        # Keep the operator's ACLs.
        if step.version == newest[step.api] and step.api != "DeleteAcls"
    ]


def replay(target: str, messages: Messages, directory: Path) -> dict[str, Body | str]:
    """Return one broker's responses to a client that has each permission in turn."""
    responses: dict[str, Body | str] = {}
    with running(target, SPECS[target], directory) as cluster:
        operator = Conversation(messages, cluster.addresses[0], OPERATOR)
        client = Conversation(messages, cluster.addresses[0], CLIENT)

        def run(send: Callable[[Step], Body | str], step: Step) -> Body | str:
            response = send(step)
            if target == "kafka":
                wait_until_applied(operator, step, response)
            return response

        # Create the resources and state that the steps refer to.
        grant_operator = grant(OPERATOR, ALL)
        prepare = [grant_operator, *script(), *script_admin.create_test_topics(), grant_operator]
        if target == "headrace":
            prepare.append(enforce_acls())
        for step in prepare:
            run(operator.send, step)
        client.state = operator.state
        for name, operation in OPERATIONS.items():
            run(operator.send, revoke_all(CLIENT))
            if operation is not None:
                run(operator.send, grant(CLIENT, operation))
            for step in probe_steps():
                responses[f"{name}: {step.name}"] = run(client.send_once, step)
        operator.close()
        client.close()
    return responses


def denials(response: Body | str) -> list[int] | str:
    """Return only the authorization errors; test_oracle.py compares the rest."""
    return (
        response
        if isinstance(response, str)
        else [c for c in codes(response) if c in AUTHORIZATION_ERRORS]
    )


@pytest.mark.long
def test_each_permission_matches_apache_kafka(tmp_path: Path) -> None:
    messages = Messages(assemble(cache_dir()) / CLIENTS_JAR)
    ours = replay("headrace", messages, tmp_path / "headrace")
    theirs = replay("kafka", messages, tmp_path / "kafka")
    denied = [step for step, response in ours.items() if denials(response)]
    assert len(denied) > len(ours) / 3
    mismatches = [
        f"{step}: ours {denials(response)}, Kafka {denials(theirs[step])}"
        for step, response in ours.items()
        if denials(response) != denials(theirs[step])
        and not any(fnmatchcase(step.partition(": ")[2], steps) for steps in KNOWN_DIFFERENCES)
    ]
    assert not mismatches, f"{len(mismatches)} of {len(ours)} responses differ:\n" + "\n".join(
        mismatches
    )
