"""The headrace.cluster.quota module."""

from __future__ import annotations

from ..module_utils.headrace_cli import Cli

DOCUMENTATION = """
module: quota
short_description: Manage Headrace client quotas
description:
  - Sets the limits of a user, a client ID, both together, or an IP address.
  - The name V(*) selects the default quota.
author: Headrace maintainers
version_added: 0.4.0
extends_documentation_fragment: [headrace.cluster.connection]
attributes:
  check_mode:
    description: Reports the changes without applying them.
    support: full
  diff_mode:
    description: Shows the limits.
    support: full
options:
  user:
    description: User name.
    type: str
  client_id:
    description: Client ID.
    type: str
  ip:
    description: IP address. Excludes O(user) and O(client_id).
    type: str
  limits:
    description: >-
      All limits of the quota, out of C(producer_byte_rate), C(consumer_byte_rate),
      C(request_percentage), C(controller_mutation_rate) and C(connection_creation_rate).
      Byte rates accept units, such as V(10MiB). Required with O(state=present).
    type: dict
  state:
    description: V(absent) removes all limits.
    type: str
    choices: [present, absent]
    default: present
"""

EXAMPLES = """
- name: Limit a user's produce rate
  headrace.cluster.quota:
    user: billing
    limits: {producer_byte_rate: 10MiB}
"""

RETURN = """
changes:
  description: A description of each change.
  returned: success
  type: list
  elements: str
  sample: ["user:billing: no quota"]
"""

_ENTITY = ("user", "client_id", "ip")


def main() -> None:
    cli = Cli(
        {**{key: {"type": "str"} for key in _ENTITY}, "limits": {"type": "dict"}},
        required_one_of=[_ENTITY],
        required_if=[("state", "present", ["limits"])],
    )
    cli.connect("admin")
    name = " ".join(f"{key}:{cli.params[key]}" for key in _ENTITY if cli.params[key] is not None)
    before = {
        limit: value
        for quota in cli.run("quota list")
        if all(quota.get(key) == cli.params[key] for key in _ENTITY)
        for limit, value in quota["limits"].items()
        if value is not None
    }
    limits = cli.params["limits"] if cli.params["state"] == "present" else {}
    cli.converge("security", {"quotas": {name: limits}}, name, before or None, limits or None)


if __name__ == "__main__":
    main()
