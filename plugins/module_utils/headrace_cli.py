"""Run the Headrace CLI from an Ansible module."""

from __future__ import annotations

import base64
import codecs
import json
import os
import re
import shutil
from pathlib import Path
from typing import Any
from uuid import UUID

from ansible.module_utils.basic import AnsibleModule

_COMMON_OPTIONS = {
    "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
    "admin": {"type": "list", "elements": "str"},
    "brokers": {"type": "list", "elements": "str"},
    "client_config": {"type": "path"},
    "executable": {"type": "path", "default": "headrace"},
    "timeout": {"type": "int", "default": 30},
}
_VARIABLES = {
    "admin": "HEADRACE_ADMIN",
    "brokers": "HEADRACE_BROKERS",
    "registry": "HEADRACE_REGISTRY",
    "client_config": "HEADRACE_CLIENT_CONFIG",
}


def _kafka_id(cluster: dict[str, Any]) -> str:
    """Return the ID in the output of `headrace cluster info` as Kafka clients see it."""
    return base64.urlsafe_b64encode(UUID(cluster["cluster_uuid"]).bytes).decode().rstrip("=")


class Cli:
    """A module invocation and its cluster. A failed command fails the task."""

    def __init__(self, options: dict[str, Any], **constraints: Any) -> None:
        self.module = AnsibleModule(
            {**_COMMON_OPTIONS, **options}, supports_check_mode=True, **constraints
        )
        self.params: dict[str, Any] = self.module.params
        self.check_mode: bool = self.module.check_mode
        self.diff_mode: bool = self.module._diff  # noqa: SLF001 - Ansible has no public name
        self._executable = shutil.which(self.params["executable"])
        if self._executable is None:
            self.module.fail_json(
                f"{self.params['executable']} not found; run this task on a broker host, or set "
                "`executable` to the path of the Headrace CLI"
            )
        self._connection: dict[str, str] = {}
        for option, variable in _VARIABLES.items():
            value = self.params.get(option) or os.environ.get(variable, "")
            self._connection[option] = ",".join(value) if isinstance(value, list) else value

    def connect(self, *used: str) -> None:
        """Fail if the task names another cluster, but an address in `used` is the local one's.

        `used` lists the address options that the module's commands connect to.
        """
        in_file = self._bootstrap_servers()
        if in_file and self.params["client_config"] and not self.params["brokers"]:
            # The CLI would prefer $HEADRACE_BROKERS to the task's own option.
            self._connection["brokers"] = ""
        addresses = {**self._connection, "brokers": self._connection["brokers"] or in_file}
        named = [option for option in ("admin", "brokers") if addresses[option]]
        if not named or (len(named) == 1 and named == list(used)):
            return
        defaults = [option for option in used if option not in named]
        # Another cluster's credentials must not go to the local node without need.
        credentials = self._connection["client_config"] if defaults else ""
        local = self._probe("cluster info", admin="", client_config=credentials)
        other = [o for o in named if not (local and self._is_local(o, local))]
        if other and (wrong := [option for option in used if option not in other]):
            self._refuse(other[0], wrong[0])
        # Without root, the local cluster may be unidentifiable, and yet be one of the two.
        if other == ["admin", "brokers"] and (cluster := self._probe("cluster info")):
            cluster_id = self._probe("topic list").get("cluster_id")
            if cluster_id not in {None, _kafka_id(cluster)}:
                self._refuse("admin", "brokers")

    def _bootstrap_servers(self) -> str:
        """Return the brokers in the client file. The CLI reports a file that cannot be read."""
        path = self._connection["client_config"]
        try:
            raw = Path(path).read_bytes()
        except OSError:
            return ""
        is_utf16 = raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
        text = raw.decode("utf-16" if is_utf16 else "utf-8-sig", "replace")
        if "\0" in text:
            self.module.fail_json(f"{path} has an unsupported encoding; save it as UTF-8")
        # Drop line continuations and Java's escapes.
        text = re.sub(r"\\(\r?\n\s*)?", "", text)
        values = re.findall(r"^\s*bootstrap\.servers[ \t=:]+(.*)", text, re.MULTILINE)
        return values[-1].strip() if values else ""

    def _refuse(self, named: str, wrong: str) -> None:
        self.module.fail_json(
            f"cannot confirm that `{named}` and `{wrong}` belong to the same cluster, so nothing "
            f"was changed; set `{wrong}` to an address of the cluster that `{named}` names, and "
            "check `client_config` and the HEADRACE_* variables"
        )

    def _is_local(self, option: str, local: dict[str, Any]) -> bool:
        if option == "admin":
            return bool(self._probe("cluster info").get("cluster_uuid") == local["cluster_uuid"])
        return bool(self._probe("topic list").get("cluster_id") == _kafka_id(local))

    def _probe(self, command: str, **connection: str) -> dict[str, Any]:
        """Return a command's output, which is empty if it fails."""
        status, stdout, _ = self._execute(command.split(), (), None, connection)
        return json.loads(stdout) if status == 0 else {}

    def _execute(
        self,
        command: list[str],
        arguments: tuple[str, ...],
        stdin: str | None,
        connection: dict[str, str],
    ) -> Any:
        options = ["--format=json", f"--timeout={self.params['timeout']}"]
        settings = {**self._connection, **connection}
        return self.module.run_command(
            [self._executable, *command, *options, "--", *arguments],
            data=stdin,
            environ_update={_VARIABLES[option]: value for option, value in settings.items()},
            expand_user_and_vars=False,
        )

    def selection(self, single: str, value: Any, several: str) -> dict[str, Any]:
        """Return the mapping in option `several`, or map the name in option `single` to `value`."""
        if self.params[several] is not None:
            return dict(self.params[several])
        if not self.params[single]:
            self.module.fail_json(f"{single} is empty")
        return {self.params[single]: value}

    def run(
        self,
        command: str,
        *arguments: str,
        stdin: str | None = None,
        options: tuple[str, ...] = (),
        tolerate: str | None = None,
    ) -> Any:
        """Run `headrace COMMAND OPTIONS -- ARGUMENTS` and return its JSON output.

        Return None if it fails with a message that contains `tolerate`.
        """
        status, stdout, stderr = self._execute([*command.split(), *options], arguments, stdin, {})
        self._warn(re.findall("^warning: (.*)", stderr, re.MULTILINE))
        if status != 0:
            if tolerate and tolerate in stderr:
                return None
            self.module.fail_json(f"headrace {command}: {stderr.strip()}", rc=status)
        output = json.loads(stdout)
        self._warn(output.get("warnings", []) if isinstance(output, dict) else [])
        return output

    def _warn(self, warnings: list[str]) -> None:
        for warning in warnings:
            self.module.warn(warning)

    def apply(self, group: str, manifest: dict[str, Any], *, dry_run: bool = False) -> list[str]:
        """Run `headrace GROUP apply` and return its changes. Check mode implies `dry_run`."""
        # The CLI parses JSON as YAML, which mangles raw control characters and surrogate pairs.
        text = re.sub(
            "[\x7f-\uffff]",
            lambda match: f"\\u{ord(match[0]):04x}",
            json.dumps(manifest, ensure_ascii=False),
        )
        flag = " --dry-run" if dry_run or self.check_mode else ""
        # Manifests can hold passwords, and command lines are visible to other users.
        return list(self.run(f"{group} apply{flag}", "-", stdin=text)["changes"])

    def converge(
        self, group: str, manifest: dict[str, Any], name: str, before: Any, after: Any
    ) -> None:
        """Apply the manifest of one object and exit. A state of None means that it is absent."""
        states = [{} if state is None else {name: state} for state in (before, after)]
        self.finish(self.apply(group, manifest), *states)

    def finish(self, changes: list[str], before: dict[str, Any], after: dict[str, Any]) -> None:
        """Report the result and exit."""
        diff = {"diff": {"before": before, "after": after}} if self.diff_mode and changes else {}
        self.module.exit_json(changed=bool(changes), changes=changes, **diff)
