"""The headrace.cluster.connector module."""

from __future__ import annotations

import json
import shutil
from typing import Any

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: connector
short_description: Manage Kafka Connect connectors
description:
  - Validates a connector's configuration, applies it and waits until its tasks run.
  - Fails with the task's own error if it does not start. Restarts a connector that has failed.
  - Works with any Kafka Connect cluster of version 3.7 or newer.
author: Headrace maintainers
version_added: 0.4.0
requirements:
  - The Headrace CLI, version 0.5.0 or newer, on the managed host.
attributes:
  check_mode:
    description: Validates the configuration and reports the change without applying it.
    support: full
  diff_mode:
    description: Shows the state and the configuration, with secrets masked.
    support: full
options:
  name:
    description: Connector name.
    type: str
    required: true
  config:
    description:
      - The connector's properties. Required unless O(state=absent).
      - Secrets must be references to a config provider. Literal passwords are rejected.
    type: dict
  state:
    description: V(present) is the same as V(running), except that a paused connector stays paused.
    type: str
    choices: [present, running, paused, absent]
    default: present
  validate:
    description: If false, check mode only compares the configurations. A real run always validates.
    type: bool
    default: true
  urls:
    description: REST addresses of the workers. Defaults to those of O(connect_config).
    type: list
    elements: str
  connect_config:
    description: A connect.yaml on the managed host. Defaults to /etc/headrace/connect.yaml.
    type: path
  executable:
    description: Name or path of the Headrace CLI.
    type: path
    default: headrace
  timeout:
    description: Seconds to wait for each request, and for the connector to start.
    type: int
    default: 120
"""

EXAMPLES = """
- name: Copy the orders into the warehouse
  headrace.cluster.connector:
    name: warehouse
    config:
      connector.class: JdbcSinkConnector
      topics: shop.public.orders
      connection.url: jdbc:postgresql://db.example.com/warehouse
      connection.username: loader
      connection.password: ${env:WAREHOUSE_PASSWORD}
"""

RETURN = """
changes:
  description: A description of each change.
  returned: success
  type: list
  elements: str
  sample: ["create connector warehouse"]
"""

_STATES = ["present", "running", "paused", "absent"]


class _Module(AnsibleModule):  # type: ignore[misc]
    """Keeps `config` out of the system log, because it may contain a password by mistake."""

    def _log_invocation(self) -> None:
        pass


def main() -> None:
    module = _Module(
        {
            "name": {"type": "str", "required": True},
            "config": {"type": "dict"},
            "state": {"type": "str", "choices": _STATES, "default": "present"},
            "validate": {"type": "bool", "default": True},
            "urls": {"type": "list", "elements": "str"},
            "connect_config": {"type": "path"},
            "executable": {"type": "path", "default": "headrace"},
            "timeout": {"type": "int", "default": 120},
        },
        supports_check_mode=True,
    )
    params: dict[str, Any] = module.params
    # Ansible repeats the remaining parameters in the task's result.
    connector = {**(params.pop("config") or {}), "state": params["state"]}
    if (executable := shutil.which(params["executable"])) is None:
        module.fail_json(f"{params['executable']} not found; set `executable` to the Headrace CLI")
    options = ["--format=json", f"--timeout={params['timeout']}"]
    if module.check_mode:
        options.append("--dry-run" if params["validate"] else "--compare")
    environment = {}
    if params["urls"] or params["connect_config"]:
        environment["HEADRACE_CONNECT"] = ",".join(params["urls"] or ())
    if params["connect_config"]:
        environment["HEADRACE_CONNECT_CONFIG"] = params["connect_config"]
    status, stdout, stderr = module.run_command(
        [executable, "connect", "apply", "-", *options],
        data=json.dumps({"connectors": {params["name"]: connector}}),
        environ_update=environment,
        expand_user_and_vars=False,
    )
    if status != 0:
        module.fail_json(stderr.strip(), rc=status)
    result = json.loads(stdout)
    changes = result.pop("changes")
    diff = {"diff": result} if module._diff and changes else {}  # noqa: SLF001 - no public name
    module.exit_json(changed=bool(changes), changes=changes, **diff)


if __name__ == "__main__":
    main()
