"""The headrace.cluster.user module."""

from __future__ import annotations

from ..module_utils.headrace_cli import Cli

DOCUMENTATION = """
module: user
short_description: Manage Headrace SASL users
description:
  - Creates and deletes users, and sets their passwords.
  - Grant permissions with M(headrace.cluster.acl).
author: Headrace maintainers
version_added: 0.3.0
extends_documentation_fragment: [headrace.cluster.connection]
attributes:
  check_mode:
    description: Reports the users that would be created or deleted.
    support: partial
    details: A different password of an existing user is detected only when it is set.
  diff_mode:
    description: Shows user names and whether a password changed, but never a password.
    support: full
options:
  name:
    description: User name. Required unless O(users) is set.
    type: str
  password:
    description: Required to create the user. If omitted, an existing password is kept.
    type: str
  users:
    description: Passwords by user name, to manage several users. Faster than a loop.
    type: dict
  update_password:
    description: V(on_create) keeps the passwords of existing users.
    type: str
    choices: [always, on_create]
    default: always
  state:
    description: V(absent) deletes the users and their ACLs.
    type: str
    choices: [present, absent]
    default: present
"""

EXAMPLES = """
- name: Create a user
  headrace.cluster.user:
    name: billing
    password: "{{ vault_billing_password }}"

- name: Delete a user and its ACLs
  headrace.cluster.user:
    name: billing
    state: absent
"""

RETURN = """
changes:
  description: A description of each change.
  returned: success
  type: list
  elements: str
  sample: [created billing]
"""


def main() -> None:
    cli = Cli(
        {
            "name": {"type": "str"},
            "password": {"type": "str", "no_log": True},
            "users": {"type": "dict", "no_log": True},
            "update_password": {
                "type": "str",
                "choices": ["always", "on_create"],
                "default": "always",
                "no_log": False,
            },
        },
        required_one_of=[("name", "users")],
        mutually_exclusive=[("users", "name"), ("users", "password")],
    )
    passwords = cli.selection("name", cli.params["password"], "users")
    cli.connect("admin")
    before = {name: "present" for name in cli.run("user list") if name in passwords}
    if cli.params["state"] == "absent":
        absent = [f"User:{name}" for name in passwords]
        cli.finish(cli.apply("security", {"absent": absent}), before, {})
        return
    if missing := [name for name in passwords if name not in before and passwords[name] is None]:
        cli.module.fail_json(f"a password is required to create {', '.join(missing)}")
    users = {
        name: {"password": password}
        for name, password in passwords.items()
        if name not in before or cli.params["update_password"] == "always"  # noqa: S105
    }
    after, changes = dict.fromkeys(passwords, "present"), []
    if cli.diff_mode and not cli.check_mode:
        # Only setting a password reveals whether it differs, so validate all and then set each.
        cli.apply("security", {"users": users}, dry_run=True)
        for name in sorted(users.keys() & before.keys()):
            if changed := cli.apply("security", {"users": {name: users.pop(name)}}):
                after[name] = "present, with a new password"
                changes += changed
    cli.finish(changes + cli.apply("security", {"users": users}), before, after)


if __name__ == "__main__":
    main()
