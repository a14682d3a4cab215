"""Find settings that have a valid name and type, but that no role would read."""

import difflib
import re
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from ansible.errors import AnsibleError
from ansible.parsing.dataloader import DataLoader

from .variables import InventoryError, Variables

# The variables that only the hosts of each group read.
SERVICE_GROUPS = {
    "headrace_connect": re.compile(r"headrace_connect(_|ors$)"),
    "headrace_monitoring": re.compile(r"headrace_monitoring_(?!receivers$|node_exporter$)"),
}
GROUPS = ("headrace", *SERVICE_GROUPS)
NEED_SECURITY = ("absent_users", "quotas", "roles", "superusers", "users")
GROUP_SIMILARITY = 0.85
# Ansible stores here the words of `-e` that are not part of a NAME=VALUE.
STRAY_WORDS = "_raw_params"


def command_line(extra_variables: Collection[str]) -> Iterator[str]:
    if STRAY_WORDS in extra_variables:
        yield (
            "-e ignores words without `=`, so a value ends at its first space; pass it as JSON: "
            """-e '{"NAME": "VALUE"}'"""
        )


def variables(
    hosts: Mapping[str, Variables], brokers: list[str], groups: Mapping[str, list[str]]
) -> Iterator[str]:
    """Find variables that are set for the wrong hosts, or for a feature that is disabled."""
    if not brokers:
        return
    broker = hosts[brokers[0]]
    for group, pattern in SERVICE_GROUPS.items():
        members = [hosts[host].raw for host in groups.get(group, [])]
        for name in sorted(name for name in broker.raw if pattern.match(str(name))):
            if members and not any(name in member for member in members):
                yield f"{name} has no effect in the brokers' variables; set it for {group}"
    for name in (f"headrace_{name}" for name in NEED_SECURITY):
        try:
            if not broker.boolean("headrace_security") and broker.raw.get(name):
                yield f"{name} has no effect unless headrace_security is true"
        except (AnsibleError, InventoryError):
            # It is encrypted, or the check of its type reports it.
            continue


def group_names(groups: Mapping[str, list[str]]) -> Iterator[str]:
    """Find a misspelled group, whose hosts every playbook would skip."""
    for name, members in groups.items():
        if members and (meant := _intended_group(name)) and not groups.get(meant):
            yield f"no playbook uses the group {name}; did you mean {meant}?"


def files(directory: Path, groups: Collection[str], hosts: Collection[str]) -> Iterator[str]:
    """Find the variable files of an inventory directory that Ansible skips without a warning."""
    for folder, names in ((directory / "group_vars", groups), (directory / "host_vars", hosts)):
        for path in sorted(folder.glob("[!.]*")):
            name = re.sub(r"\.(ya?ml|json)$", "", path.name)
            if name in names:
                # Of NAME/, NAME.yml and NAME.yaml, Ansible reads only the first that exists.
                read = map(Path, DataLoader().find_vars_files(str(folder), name))
                if path.is_file() and path not in read:
                    yield f"Ansible ignores {path}, because {name} has another file or directory"
            elif names is groups and (meant := _intended_group(name)) in groups:
                yield f"Ansible ignores {path}, which matches no group; did you mean {meant}?"


def _intended_group(name: str) -> str:
    """Return the group of which `name` is a misspelling, or an empty string."""
    for group in difflib.get_close_matches(name.lower(), GROUPS, n=1, cutoff=GROUP_SIMILARITY):
        # A suffix, such as `_a`, `2` or an editor's `~`, is no typing error.
        if not re.fullmatch(rf"{group}([^a-z].*)?", name):
            return group
    return ""
