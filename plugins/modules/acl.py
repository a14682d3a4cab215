"""The headrace.cluster.acl module."""

from __future__ import annotations

import re
from typing import Any, NamedTuple

from ..module_utils.headrace_cli import Cli

DOCUMENTATION = """
module: acl
short_description: Manage Headrace ACLs
description:
  - Adds, removes or replaces the ACLs of a principal.
author: Headrace maintainers
version_added: 0.3.0
extends_documentation_fragment: [headrace.cluster.connection]
attributes:
  check_mode:
    description: Reports the ACLs that would be added or removed.
    support: full
  diff_mode:
    description: Shows the ACLs of each principal.
    support: full
options:
  principal:
    description:
      - A user name, V(role:NAME), V(group:NAME) for a token's group, or V(*) for all users.
      - Required unless O(principals) is set.
    type: str
  rules:
    description:
      - ACLs in the form C([deny] OPERATION RESOURCE [from ADDRESS]). Required with O(principal).
      - A resource is C(topic:NAME), C(group:NAME), C(transactional_id:NAME), C(subject:NAME),
        C(cluster) or C(registry). A trailing C(*) makes the name a prefix.
    type: list
    elements: str
  principals:
    description: Lists of rules by principal, to manage several principals. Faster than a loop.
    type: dict
  exclusive:
    description: Also remove all other ACLs of the principals. Requires O(state=present).
    type: bool
    default: false
  state:
    description: V(absent) removes the listed ACLs.
    type: str
    choices: [present, absent]
    default: present
"""

EXAMPLES = """
- name: Allow a user to consume a topic
  headrace.cluster.acl:
    principal: billing
    rules: ["read topic:orders", "read group:billing-*"]

- name: Replace all ACLs of a role
  headrace.cluster.acl:
    principal: role:support
    rules: ["read topic:tickets-*", "deny read topic:tickets-hr"]
    exclusive: true

- name: Remove an ACL
  headrace.cluster.acl:
    principal: billing
    rules: ["read topic:orders"]
    state: absent
"""

RETURN = """
changes:
  description: A description of each change.
  returned: success
  type: list
  elements: str
  sample: ["User:billing: read topic:orders"]
"""

# This module runs without the headrace package. A test compares its parser with the CLI's.
_SYNTAX = re.compile(r"(?:(allow|deny)\s+)?(\S+)\s+(.+?)(?:\s+from\s+(\S+))?", re.IGNORECASE)
_PRINCIPAL_TYPES = {"user": "User", "group": "Group", "role": "RedpandaRole"}
_SINGLETONS = {"cluster": "kafka-cluster", "registry": "registry"}
RESOURCE_TYPES = (
    "topic", "group", "transactional_id", "subject", "delegation_token", "user", *_SINGLETONS,
)  # fmt: skip
OPERATIONS = (
    "all", "read", "write", "create", "delete", "alter", "describe", "cluster_action",
    "describe_configs", "alter_configs", "idempotent_write", "create_tokens", "describe_tokens",
    "two_phase_commit",
)  # fmt: skip


class Rule(NamedTuple):
    """An ACL without its principal. The fields are those of `headrace acl list`."""

    permission: str
    operation: str
    resource_type: str
    resource: str
    pattern: str
    host: str

    @property
    def target(self) -> str:
        """The resource as the CLI accepts it."""
        star = "*" if self.pattern == "prefixed" else ""
        if _SINGLETONS.get(self.resource_type) == self.resource + star:
            return self.resource_type
        return f"{self.resource_type}:{self.resource}{star}"

    def __str__(self) -> str:
        deny = "deny " if self.permission == "deny" else ""
        origin = "" if self.host == "*" else f" from {self.host}"
        return f"{deny}{self.operation} {self.target}{origin}"


def _keyword(text: str, choices: tuple[str, ...]) -> str:
    """Match DescribeConfigs or describe-configs to describe_configs. Raises ValueError."""
    for choice in choices:
        if choice.replace("_", "") == re.sub("[-_]", "", text).lower():
            return choice
    raise ValueError(f"{text!r} is not one of {', '.join(choices)}")


def parse_rule(text: str) -> Rule:
    """Parse a rule such as `deny write topic:orders from 10.0.0.1`. Raises ValueError."""
    match = _SYNTAX.fullmatch(text.strip())
    if match is None:
        raise ValueError(f"{text!r} does not have a form such as `read topic:orders`")
    permission, operation, resource, host = match.groups()
    kind, _, name = resource.partition(":")
    kind = _keyword(kind, RESOURCE_TYPES)
    name = name or _SINGLETONS.get(kind, "")
    if not name:
        raise ValueError(f"{text!r} has no resource name; write {kind}:NAME")
    is_prefix = name.endswith("*") and name != "*"
    return Rule(
        permission=(permission or "allow").lower(),
        operation=_keyword(operation, OPERATIONS),
        resource_type=kind,
        resource=name[:-1] if is_prefix else name,
        pattern="prefixed" if is_prefix else "literal",
        host=host or "*",
    )


def qualify(principal: str) -> str:
    """Add the principal type: `ann` becomes `User:ann`."""
    kind, colon, name = principal.partition(":")
    return f"{_PRINCIPAL_TYPES.get(kind.lower(), kind)}:{name}" if colon else f"User:{principal}"


def _requested(cli: Cli) -> dict[str, set[Rule]]:
    requested: dict[str, set[Rule]] = {}
    for principal, rules in cli.selection("principal", cli.params["rules"], "principals").items():
        if not isinstance(rules, list):
            cli.module.fail_json(f"{principal}: expected a list of rules")
        try:
            parsed = {parse_rule(str(rule)) for rule in rules}
        except ValueError as error:
            cli.module.fail_json(f"{principal}: invalid ACL: {error}")
        requested.setdefault(qualify(principal), set()).update(parsed)
    return requested


def _describe(acls: dict[str, set[Rule]]) -> dict[str, Any]:
    return {name: {"rules": sorted(map(str, rules))} for name, rules in acls.items()}


def _change_each(cli: Cli, before: dict[str, set[Rule]], after: dict[str, set[Rule]]) -> list[str]:
    """Create or delete single ACLs, which cannot overwrite a concurrent change to other ACLs."""
    changes = []
    for principal, rules in after.items():
        # Never grant too much in between: add deny rules first, and remove them last.
        for rule in sorted(rules ^ before[principal], reverse=cli.params["state"] == "present"):
            action = "create" if rule in rules else "delete"
            flags = f"--host={rule.host}" + (" --deny" if rule.permission == "deny" else "")
            if not cli.check_mode:
                cli.run(f"acl {action} {flags}", principal, rule.operation, rule.target)
            changes.append(f"{principal}: {'' if rule in rules else 'removed '}{rule}")
    return changes


def main() -> None:
    cli = Cli(
        {
            "principal": {"type": "str"},
            "rules": {"type": "list", "elements": "str"},
            "principals": {"type": "dict"},
            "exclusive": {"type": "bool", "default": False},
        },
        required_one_of=[("principal", "principals")],
        required_together=[("principal", "rules")],
        mutually_exclusive=[("principal", "principals")],
    )
    is_present = cli.params["state"] == "present"
    if cli.params["exclusive"] and not is_present:
        cli.module.fail_json("exclusive requires state: present; use `rules: []` to remove all")
    requested = _requested(cli)
    cli.connect("admin")
    before: dict[str, set[Rule]] = {principal: set() for principal in requested}
    for acl in cli.run("acl list"):
        if acl["principal"] in before:
            before[acl["principal"]].add(Rule(*(acl[field] for field in Rule._fields)))
    manifest = {"users": _describe(requested)}
    if cli.params["exclusive"]:
        after = requested
        changes = cli.apply("security", manifest) if after != before else []
    else:
        after = {
            name: before[name] | rules if is_present else before[name] - rules
            for name, rules in requested.items()
        }
        if is_present and after != before:
            # Validate all rules before the first change.
            cli.apply("security", manifest, dry_run=True)
        changes = _change_each(cli, before, after)
    cli.finish(changes, _describe(before), _describe(after))


if __name__ == "__main__":
    main()
