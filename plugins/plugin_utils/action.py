"""The base class of the action plugins."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ansible.constants import DEFAULT_LOCAL_TMP
from ansible.plugins.action import ActionBase

from .settings import Settings
from .variables import InventoryError, Variables

# Tells this run's facts from cached ones. Each run of a playbook has its own temporary directory.
RUN = Path(DEFAULT_LOCAL_TMP).name


class ModuleError(Exception):
    """A module failed. The argument is its result."""


class Action(ActionBase):  # type: ignore[misc]
    """Gives `perform` the task's variables, and turns its errors into a failed task."""

    _requires_connection = False

    def perform(self) -> dict[str, Any]:
        """Return the task's result."""
        raise NotImplementedError

    def run(self, tmp: None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        super().run(tmp, task_vars)
        self.task_vars: dict[str, Any] = task_vars or {}
        self.variables = Variables(self.task_vars, self._templar.template)
        self.args = Variables(self._task.args)
        self.host: str = self.task_vars["inventory_hostname"]
        self._hosts: dict[str, Variables] = {}
        try:
            return {"changed": False, **self.perform()}
        except InventoryError as error:
            return {"failed": True, "msg": str(error)}
        except ModuleError as error:
            return dict(error.args[0])
        finally:
            self._remove_tmp_path(self._connection._shell.tmpdir)  # noqa: SLF001 - no public name

    @property
    def extra_variables(self) -> set[str]:
        """The names that were passed with `-e`."""
        return set(map(str, self._task.get_variable_manager().extra_vars))

    @property
    def settings(self) -> Settings:
        return Settings.from_facts(self._facts("headrace_settings"))

    @property
    def node(self) -> Mapping[str, Any]:
        return self._facts("headrace_node")

    def _facts(self, name: str) -> dict[str, Any]:
        facts = self.task_vars.get("ansible_facts", {})
        if facts.get("headrace_node", {}).get("run") != RUN:
            raise InventoryError(
                "this run has not read the node's state; do not skip the tag always"
            )
        return dict(facts[name])

    def node_of(self, host: str) -> Mapping[str, Any]:
        """Return another host's facts. With `serial`, those of later batches are empty."""
        node = self.variables_of(host).raw.get("ansible_facts", {}).get("headrace_node", {})
        return dict(node) if node.get("run") == RUN else {}

    def variables_of(self, host: str) -> Variables:
        """Return the variables of any inventory host, as in `hostvars`."""
        if host not in self._hosts:
            hostvars = self.task_vars["hostvars"]
            raw = {**hostvars.raw_get(host), "hostvars": hostvars}
            templar = self._templar.copy_with_new_env(available_variables=raw)
            self._hosts[host] = Variables(raw, templar.template)
        return self._hosts[host]

    def group(self, name: str) -> dict[str, Variables]:
        return {host: self.variables_of(host) for host in self.task_vars["groups"].get(name, [])}

    def module(self, name: str, **arguments: Any) -> dict[str, Any]:
        """Run a module on the host. Raises ModuleError."""
        result = self._execute_module(name, arguments, task_vars=self.task_vars)
        if result.get("failed"):
            raise ModuleError(result)
        return dict(result)
