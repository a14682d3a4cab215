"""The headrace.cluster.role module."""

from __future__ import annotations

from ..module_utils.headrace_cli import Cli

DOCUMENTATION = """
module: role
short_description: Manage Headrace roles
description:
  - Creates and deletes a role, and sets its members.
  - Grant permissions with M(headrace.cluster.acl).
author: Headrace maintainers
version_added: 0.4.0
extends_documentation_fragment: [headrace.cluster.connection]
attributes:
  check_mode:
    description: Reports the changes without applying them.
    support: full
  diff_mode:
    description: Shows the members.
    support: full
options:
  name:
    description: Role name.
    type: str
    required: true
  members:
    description: All members, as user names or V(group:NAME). If omitted, the members are kept.
    type: list
    elements: str
  state:
    description: V(absent) deletes the role and its ACLs.
    type: str
    choices: [present, absent]
    default: present
"""

EXAMPLES = """
- name: Create a role
  headrace.cluster.role:
    name: support
    members: [ann, "group:helpdesk"]
"""

RETURN = """
changes:
  description: A description of each change.
  returned: success
  type: list
  elements: str
  sample: ["created role support"]
"""


def main() -> None:
    cli = Cli(
        {"name": {"type": "str", "required": True}, "members": {"type": "list", "elements": "str"}}
    )
    cli.connect("admin")
    name, members = cli.params["name"], cli.params["members"]
    before = {
        role["name"]: sorted(
            ("" if member["principal_type"] == "User" else "group:") + member["name"]
            for member in role["members"]
        )
        for role in cli.run("role list")
    }.get(name)
    if cli.params["state"] == "absent":
        cli.converge("security", {"absent": [f"role:{name}"]}, name, before, None)
    else:
        after = (before or []) if members is None else sorted(members)
        cli.converge("security", {"roles": {name: {"members": members}}}, name, before, after)


if __name__ == "__main__":
    main()
