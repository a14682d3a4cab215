"""The headrace.cluster.topic module."""

from __future__ import annotations

import re
from typing import Any

from ..module_utils.headrace_cli import Cli

DOCUMENTATION = """
module: topic
short_description: Manage Headrace topics
description:
  - Creates and deletes topics, adds partitions and sets topic configuration.
  - Settings that are not listed keep their values.
author: Headrace maintainers
version_added: 0.3.0
extends_documentation_fragment: [headrace.cluster.connection]
attributes:
  check_mode:
    description: The cluster validates the changes without applying them.
    support: full
  diff_mode:
    description: Shows the partition count, replication factor and configuration overrides.
    support: full
options:
  name:
    description: Topic name. Required unless O(topics) is set.
    type: str
  partitions:
    description: Partition count, which can only increase. New topics default to the cluster's.
    type: int
  replicas:
    description: Replication factor. The task fails if an existing topic has a different one.
    type: int
    aliases: [replication_factor]
  config:
    description:
      - Topic configuration. Durations and sizes accept units, such as V(7d) or V(1GiB).
      - V(null) removes an override.
    type: dict
  topics:
    description:
      - Several topics by name, each with optional C(partitions), C(replicas) and C(config).
      - Faster than a loop.
    type: dict
  state:
    description: V(absent) permanently deletes the topics and their records.
    type: str
    choices: [present, absent]
    default: present
"""

EXAMPLES = """
- name: Create a topic
  headrace.cluster.topic:
    name: orders
    partitions: 12
    config: {retention.ms: 30d}

- name: Create several topics
  headrace.cluster.topic:
    topics:
      payments: {partitions: 6}
      customers: {config: {cleanup.policy: compact}}

- name: Delete a topic
  headrace.cluster.topic:
    name: payments
    state: absent
"""

RETURN = """
changes:
  description: A description of each change.
  returned: success
  type: list
  elements: str
  sample: [created topic orders]
"""

_SETTINGS = ("partitions", "replicas", "config")


def _existing(cli: Cli, names: list[str]) -> dict[str, Any]:
    """Return the topics in `names` that exist, with their overrides if a diff needs them."""
    listed = {topic["name"]: topic for topic in cli.run("topic list --internal")["topics"]}
    return {
        name: {
            "partitions": listed[name]["partitions"],
            "replicas": listed[name]["replicas"],
            "config": _overrides(cli, name) if cli.diff_mode else {},
        }
        for name in names
        if name in listed
    }


def _overrides(cli: Cli, name: str) -> dict[str, str]:
    configs = cli.run("topic describe", name)["configs"]
    return {c["name"]: c["value"] for c in configs if c["source"] == "dynamic_topic"}


def _without_nulls(values: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in values.items() if value is not None}


def _predict(current: dict[str, Any] | None, desired: dict[str, Any], plan: str) -> dict[str, Any]:
    """Return a topic's state after the planned changes."""
    desired = _without_nulls(desired)
    if current is None:
        return {k: _without_nulls(v) if k == "config" else v for k, v in desired.items()}
    # Only the CLI knows that 7d equals 604800000, so take the changed keys from its plan.
    updates = {key: value for key, value in desired.get("config", {}).items() if f" {key}=" in plan}
    return {**current, **desired, "config": _without_nulls({**current["config"], **updates})}


def _apply(cli: Cli, topics: dict[str, Any]) -> None:
    cli.connect("admin", "brokers")
    manifest = {"topics": topics}
    # A dry run first, so that one invalid topic leaves all of them unchanged.
    changes = cli.apply("cluster", manifest, dry_run=True)
    plans: dict[str, str] = {}
    for change in changes if cli.diff_mode else []:
        if match := re.search(r"topic ([\w.-]+)", change):
            plans[match[1]] = f"{plans.get(match[1], '')} {change}"
    before = _existing(cli, list(plans)) if plans else {}
    after = {name: _predict(before.get(name), topics[name] or {}, plans[name]) for name in plans}
    if changes and not cli.check_mode:
        changes = cli.apply("cluster", manifest)
    cli.finish(changes, before, after)


def _delete(cli: Cli, topics: dict[str, Any]) -> None:
    cli.connect("brokers")
    before = _existing(cli, list(topics))
    if before and not cli.check_mode:
        cli.run("topic delete", *before)
    cli.finish([f"deleted topic {name}" for name in before], before, {})


def main() -> None:
    cli = Cli(
        {
            "name": {"type": "str"},
            "partitions": {"type": "int"},
            "replicas": {"type": "int", "aliases": ["replication_factor"]},
            "config": {"type": "dict"},
            "topics": {"type": "dict"},
        },
        required_one_of=[("name", "topics")],
        mutually_exclusive=[("topics", key) for key in ("name", *_SETTINGS)],
    )
    settings = {key: cli.params[key] for key in _SETTINGS if cli.params[key] is not None}
    topics = cli.selection("name", settings, "topics")
    (_apply if cli.params["state"] == "present" else _delete)(cli, topics)


if __name__ == "__main__":
    main()
