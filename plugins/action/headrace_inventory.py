"""Check the names, types and scopes of the inventory's variables."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from ..plugin_utils import schema, unread
from ..plugin_utils.action import Action
from ..plugin_utils.variables import InventoryError, Variables


class ActionModule(Action):
    def perform(self) -> dict[str, Any]:
        roles = Path(self.variables.text("role_path")).parent
        brokers = self.group(self.variables.text("headrace_preflight_group", "headrace"))
        hosts = dict(brokers)
        for group in unread.SERVICE_GROUPS:
            hosts |= self.group(group)
        for host in self.task_vars["ansible_play_hosts_all"]:
            hosts[host] = self.variables_of(host)
        # A play's own variables are not in hostvars.
        play_names = self.task_vars.keys() - self.variables_of(self.host).raw.keys()
        findings = schema.check(schema.load(roles), hosts, list(brokers), play_names)
        findings.warnings += schema.check_choices(roles, hosts)
        findings.warnings += self._unread(hosts, list(brokers))
        if findings.errors:
            raise InventoryError("\n".join(findings.errors + findings.warnings))
        # A group's setting also covers the hosts that have none, such as the monitoring host.
        chosen = {v.get("headrace_strict", "bool") for v in (self.variables, *hosts.values())}
        if findings.warnings and chosen - {None} != {False}:
            advice = "Nothing was changed. With headrace_strict set to false, these are warnings."
            raise InventoryError("\n".join([*findings.warnings, advice]))
        return {"warnings": findings.warnings, "unknown": findings.unknown}

    def _unread(self, hosts: Mapping[str, Variables], brokers: list[str]) -> Iterator[str]:
        groups = self.task_vars["groups"]
        yield from unread.command_line(self.extra_variables)
        yield from unread.group_names(groups)
        yield from unread.variables(hosts, brokers, groups)
        for directory in sorted({host.text("inventory_dir") for host in hosts.values()} - {""}):
            yield from unread.files(Path(directory), groups, groups["all"])
