"""The headrace.cluster.link module."""

from __future__ import annotations

from typing import Any

from ..module_utils.headrace_cli import Cli

DOCUMENTATION = """
module: link
short_description: Manage Headrace links
description:
  - Creates, updates and deletes a link that mirrors another Kafka cluster.
  - Never switches or fails over a topic.
author: Headrace maintainers
version_added: 0.4.0
extends_documentation_fragment: [headrace.cluster.connection]
attributes:
  check_mode:
    description: Reports the changes without applying them.
    support: partial
    details: Does not contact the source, detect new credentials or predict a refused deletion.
  diff_mode:
    description: Shows the link's settings, but no credentials.
    support: full
options:
  name:
    description: Link name.
    type: str
    required: true
  source:
    description: Bootstrap servers of the source. Defaults to those of O(source_config).
    type: list
    elements: str
    aliases: [from]
  source_config:
    description: Client file for the source, on the managed host. If omitted, the login is kept.
    type: path
  topics:
    description: Names or shell-style patterns of the topics to mirror. Defaults to all topics.
    type: list
    elements: str
  exclude:
    description: Names or patterns of the topics to skip.
    type: list
    elements: str
  standby:
    description: Create a standby instead of a migration. Cannot be changed later.
    type: bool
    default: false
  acls:
    description: Copy ACLs.
    type: bool
    default: true
  quotas:
    description: Copy quotas.
    type: bool
    default: true
  timeout:
    description: Seconds to wait for each request. Creating a link includes its first sync.
    type: int
    default: 90
  state:
    description: V(absent) deletes the link, and fails while it still mirrors a topic.
    type: str
    choices: [present, absent]
    default: present
"""

EXAMPLES = """
- name: Mirror the order topics
  headrace.cluster.link:
    name: old
    source: [kafka-1.example.com:9093]
    source_config: /etc/headrace/old.properties
    topics: ["orders.*"]
"""

RETURN = """
changes:
  description: A description of each change.
  returned: success
  type: list
  elements: str
  sample: ["create link old"]
"""

_LIST = {"type": "list", "elements": "str"}
_SETTINGS = ("topics", "exclude", "standby", "acls", "quotas")


def _describe(link: dict[str, Any]) -> dict[str, Any]:
    """Convert an entry of `headrace link list` to the keys of a manifest."""
    return {
        "from": link["servers"],
        "topics": link["include"],
        "exclude": link["exclude"],
        "standby": link["mode"] == "standby",
        "acls": link["sync_acls"],
        "quotas": link["sync_quotas"],
    }


def main() -> None:
    cli = Cli(
        {
            "name": {"type": "str", "required": True},
            "source": {**_LIST, "aliases": ["from"]},
            "source_config": {"type": "path"},
            "topics": _LIST,
            "exclude": _LIST,
            "standby": {"type": "bool", "default": False},
            "acls": {"type": "bool", "default": True},
            "quotas": {"type": "bool", "default": True},
            "timeout": {"type": "int", "default": 90},
        },
        required_if=[("state", "present", ["source", "source_config"], True)],
    )
    cli.connect("admin")
    name = cli.params["name"]
    before = {link["name"]: _describe(link) for link in cli.run("link list")}.get(name)
    if cli.params["state"] == "absent":
        if before and not cli.check_mode:
            cli.run("link delete --yes", name)
        cli.finish([f"delete link {name}"] if before else [], {name: before}, {})
        return
    settings = {key: cli.params[key] for key in _SETTINGS if cli.params[key] is not None}
    source, file = cli.params["source"], cli.params["source_config"]
    link = {"name": name, "from": source, "client_config": file, **settings}
    after = {"from": source or f"as in {file}", "topics": [], "exclude": [], **settings}
    cli.converge("link", {"links": [link]}, name, before, after)


if __name__ == "__main__":
    main()
