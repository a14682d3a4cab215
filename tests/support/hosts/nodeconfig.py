"""Render headrace.yaml as the role `headrace_configure` does, without starting Ansible.

Jinja stands in for Ansible's templating of the role's defaults. tests/infra/test_roles.py checks
that a playbook gives the same text.
"""

from typing import Any

import yaml
from jinja2.nativetypes import NativeEnvironment

from support.hosts.ansibleplugins import ROOT, load

DEFAULTS = ROOT / "roles/headrace_configure/defaults/main.yml"


def host(number: int, inventory: dict[str, Any]) -> tuple[Any, Any]:
    """Return the variables and the settings of the host at 10.9.0.NUMBER."""
    raw = {"playbook_dir": str(ROOT), "headrace_advertised_address": f"10.9.0.{number}"}
    raw |= {"headrace_rack": 7, "headrace_seeds": ["a", "b", "c"], **inventory}
    variables = load("plugin_utils.variables").Variables(raw)
    settings = load("plugin_utils.settings").read(variables)
    raw["ansible_facts"] = {"headrace_settings": settings.as_facts()}
    for name, template in yaml.safe_load(DEFAULTS.read_text()).items():
        raw[name] = NativeEnvironment().from_string(template).render(raw)
    return variables, settings


def render(**inventory: Any) -> str:
    """Return the file of the second of three hosts, which has these variables."""
    hosts = [host(1, {}), host(2, inventory), host(3, {})]
    config = load("plugin_utils.node_config").NodeConfig(*hosts[1])
    return config.render(config.document([variables for variables, _ in hosts], "required"))
