"""The headrace.cluster.schema module."""

from __future__ import annotations

import json
import os
from functools import partial

from ..module_utils.headrace_cli import Cli

DOCUMENTATION = """
module: schema
short_description: Manage Headrace schemas
description:
  - Registers a schema under a subject, unless one of its versions already has that schema.
author: Headrace maintainers
version_added: 0.4.0
extends_documentation_fragment: [headrace.cluster.connection]
attributes:
  check_mode:
    description: Reports the changes without applying them.
    support: partial
    details: Does not check the schema against a compatibility level that the task changes.
  diff_mode:
    description: Shows the latest schema and the compatibility level.
    support: full
options:
  subject:
    description: Subject name, such as V(orders-value).
    type: str
    required: true
  schema:
    description: The schema as text, or as data for Avro and JSON. Required with O(state=present).
    type: raw
  type:
    description: Schema type.
    type: str
    choices: [avro, protobuf, json]
    default: avro
  references:
    description: Referenced schemas, each as C(NAME=SUBJECT[:VERSION]).
    type: list
    elements: str
    default: []
  compatibility:
    description: Compatibility level, such as V(FULL). Set first, if another level is in effect.
    type: str
  registry:
    description: Schema registry addresses. Defaults to the node on the managed host.
    type: list
    elements: str
  state:
    description: V(absent) soft-deletes the subject. Its schemas remain available by ID.
    type: str
    choices: [present, absent]
    default: present
"""

EXAMPLES = """
- name: Register a schema
  headrace.cluster.schema:
    subject: orders-value
    schema: "{{ lookup('ansible.builtin.file', 'order.avsc') }}"
    compatibility: FULL
"""

RETURN = """
changes:
  description: A description of each change.
  returned: success
  type: list
  elements: str
  sample: ["registered a schema under orders-value"]
"""

_LEVELS = (
    "NONE", "BACKWARD", "FORWARD", "FULL",
    "BACKWARD_TRANSITIVE", "FORWARD_TRANSITIVE", "FULL_TRANSITIVE",
)  # fmt: skip


def _register(cli: Cli, subject: str, before: dict[str, str]) -> None:
    schema, level = cli.params["schema"], cli.params["compatibility"]
    text = schema if isinstance(schema, str) else json.dumps(schema)
    references = (f"--reference={reference}" for reference in cli.params["references"])
    run = partial(cli.run, stdin=text, options=(f"--type={cli.params['type']}", *references))
    if level:
        current = cli.run("registry compatibility get", subject)
        before["compatibility"] = current["compatibilityLevel"]
    has_new_level = level != before.get("compatibility")
    # The new level may allow a schema that the current one rejects.
    tolerate = "is incompatible with" if has_new_level and "schema" in before else None
    plan = run("registry schema register --dry-run", subject, "-", tolerate=tolerate)
    changes, after = [], dict(before)
    if has_new_level:
        if not cli.check_mode:
            cli.run("registry compatibility set", level, subject)
        changes.append(f"{subject}: compatibility {level}")
        after["compatibility"] = level
    if plan is None or plan["version"] is None:
        if not cli.check_mode:
            run("registry schema register", subject, "-")
        changes.append(f"registered a schema under {subject}")
        after["schema"] = text
    cli.finish(changes, before, after)


def main() -> None:
    cli = Cli(
        {
            "subject": {"type": "str", "required": True},
            "schema": {"type": "raw"},
            "type": {"type": "str", "choices": ["avro", "protobuf", "json"], "default": "avro"},
            "references": {"type": "list", "elements": "str", "default": []},
            "compatibility": {"type": "str", "choices": _LEVELS},
            "registry": {"type": "list", "elements": "str"},
        },
        required_if=[("state", "present", ["schema"])],
    )
    if not (subject := cli.params["subject"]):
        cli.module.fail_json("subject is empty")
    # The variable may belong to another cluster than the task's own options.
    has_options = any(cli.params[option] for option in ("admin", "brokers", "client_config"))
    if not cli.params["registry"] and (has_options or not os.environ.get("HEADRACE_REGISTRY")):
        cli.connect("registry")
    latest = cli.run("registry schema get", subject, tolerate="not found")
    before = {"schema": latest["schema"]} if latest else {}
    if cli.params["state"] == "present":
        _register(cli, subject, before)
        return
    if latest and not cli.check_mode:
        cli.run("registry subject delete", subject)
    cli.finish([f"deleted subject {subject}"] if latest else [], before, {})


if __name__ == "__main__":
    main()
