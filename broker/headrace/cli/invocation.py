"""What the running command line says about its cluster.

Commands do not pass this on, so each client that a command creates sees all of its addresses.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

# Commands that delete or overwrite data, access or capacity, and what they announce.
DESTRUCTIVE = {
    "acl delete": "deleting ACLs",
    "cluster apply": "applying the manifest",
    "cluster config": "changing cluster properties",
    "cluster decommission": "decommissioning a node",
    "cluster finalize": "finalizing the upgrade",
    "cluster reassign": "reassigning a partition",
    "cluster reassignments": "canceling reassignments",
    "cluster replace": "replacing a node",
    "cluster replicate": "changing the replication factor",
    "cluster restore": "restoring metadata",
    "connect apply": "applying connectors",
    "connect delete": "deleting a connector",
    "connect offsets alter": "changing a connector's offsets",
    "connect offsets reset": "resetting a connector's offsets",
    "group delete": "deleting groups",
    "group delete-offsets": "deleting committed offsets",
    "group seek": "resetting offsets",
    "link apply": "applying links",
    "link delete": "deleting a link",
    "link end-reverse": "ending reverse copying",
    "link failback": "failing back",
    "link failover": "failing over",
    "link resync": "copying a topic again",
    "link switch": "switching topics",
    "node drain": "draining a node",
    "operation cancel": "canceling an operation",
    "partition acknowledge-loss": "acknowledging lost records",
    "partition recover": "recovering partitions",
    "quota delete": "deleting a quota",
    "registry schema delete": "deleting a schema",
    "registry subject delete": "deleting a subject",
    "role delete": "deleting a role",
    "role unassign": "removing role members",
    "security apply": "applying users and ACLs",
    "security init": "enabling authorization",
    "storage set": "setting the bucket",
    "storage unset": "removing the bucket",
    "table drop": "dropping a table",
    "topic alter": "altering a topic",
    "topic delete": "deleting topics",
    "topic redrive": "redriving dead letters",
    "topic trim": "deleting records",
    "transaction abort": "aborting a transaction",
    "transaction abort-hanging": "aborting a transaction",
    "transform delete": "deleting a transform",
    "user delete": "deleting a user",
    "user password": "changing a password",
}
# Those that are destructive only with certain arguments.
_CONDITIONS: dict[str, Callable[[Mapping[str, Any]], Any]] = {
    "cluster config": lambda arguments: arguments["assignments"] or arguments["unset"],
    "cluster reassignments": lambda arguments: arguments["cancel"],
    "cluster restore": lambda arguments: arguments["file"],
    "connect apply": lambda arguments: not arguments["compare"],
    "node drain": lambda arguments: not arguments["cancel"],
    "partition recover": lambda arguments: (
        arguments["source"] is not None or arguments["every"] or arguments["empty"]
    ),
}


@dataclass
class Invocation:
    # The values of the address options, by parameter name.
    addresses: dict[str, str | None] = field(default_factory=dict, repr=False)
    profile: str | None = None
    # What a destructive command has yet to announce.
    action: str | None = None
    # The cluster that it has announced.
    label: str | None = None


_running: ContextVar[Invocation] = ContextVar("invocation")


def current() -> Invocation:
    """Return the running command's invocation, or an empty one outside a command."""
    return _running.get(Invocation())


@contextmanager
def running(invocation: Invocation) -> Iterator[None]:
    token = _running.set(invocation)
    try:
        yield
    finally:
        _running.reset(token)


def destructive_action(command: str, arguments: Mapping[str, Any]) -> str | None:
    """Return what a command announces, or None if it destroys nothing with these arguments."""
    if arguments.get("dry_run") or (command in _CONDITIONS and not _CONDITIONS[command](arguments)):
        return None
    return DESTRUCTIVE.get(command)
