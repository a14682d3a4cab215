"""Decide whether restore.yml restores from a bucket or imports a file."""

from typing import Any

from ..plugin_utils import restore
from ..plugin_utils.action import Action


class ActionModule(Action):
    def perform(self) -> dict[str, Any]:
        stored = self.variables_of(self.host).raw.keys() - self.extra_variables
        # Those of a play, or of a playbook that imports this one.
        in_play = {name for name in self.task_vars.keys() - stored if name.startswith("headrace_")}
        unknown = self.args.mapping("unknown")
        return {"is_bucket": restore.is_bucket(self.extra_variables | in_play, stored, unknown)}
