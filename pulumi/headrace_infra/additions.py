"""Carry what an operator added to a generated hosts.yml over to the next version of the file."""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

# The variables that only the stack sets, by group. They disappear when it no longer sets them.
_GROUP_VARIABLES = {
    "all": ("ansible_ssh_private_key_file",),
    "headrace": (
        "headrace_security",
        "headrace_open_ports",
        "headrace_listeners",
        "headrace_storage_url",
        "headrace_data_mount",
    ),
}
_HOST_VARIABLES = (
    "headrace_replication_address",
    "headrace_dns_names",
    "headrace_data_device",
    "headrace_data_devices",
    "headrace_data_mount",
)
_SECTIONS = ("children", "hosts", "vars")


def keep(new: dict[str, Any], old: Mapping[str, Any]) -> None:
    """Add the variables, groups and hosts of `old` to `new`, which wins where both have a value."""
    _keep_groups(new, old, _stack_hosts(old) - _stack_hosts(new))


def lost(new: Mapping[str, Any], old: Mapping[str, Any]) -> list[str]:
    """Name the hosts and variables of `old` that `new` lacks or gives another value."""
    return sorted(set(_differences(new, old)))


def _differences(new: Mapping[str, Any], old: Mapping[str, Any]) -> Iterator[str]:
    for name, value in old.items():
        if isinstance(value, dict) and (name in _SECTIONS or isinstance(new.get(name), dict)):
            yield from _differences(_section(new, name), value)
        elif name not in new or value not in (None, new[name]):
            yield str(name)


def _stack_hosts(document: Mapping[str, Any]) -> set[str]:
    return {
        name
        for group in _section(_section(document, "all"), "children").values()
        for name, variables in _section(group, "hosts").items()
        if "headrace_advertised_address" in (variables or {})
    }


def _keep_groups(new: dict[str, Any], old: Mapping[str, Any], removed: Collection[str]) -> None:
    for name, old_group in old.items():
        group = new.get(name, {})
        # The stack alone decides which hosts are seeds and which rack they are in.
        is_closed = name == "headrace_seeds" or name.startswith("rack_")
        for host, variables in _section(old_group, "hosts").items():
            if host in group.get("hosts", {}) or not (host in removed or is_closed):
                kept = group.setdefault("hosts", {}).setdefault(host, {})
                _keep_variables(
                    kept, variables or {}, _HOST_VARIABLES if name == "headrace" else ()
                )
        if variables := _section(old_group, "vars"):
            _keep_variables(group.setdefault("vars", {}), variables, _GROUP_VARIABLES.get(name, ()))
        if children := _section(old_group, "children"):
            _keep_groups(group.setdefault("children", {}), children, removed)
        # A group without content only declares a child of its parent.
        if group or not old_group:
            new[name] = group


def _keep_variables(new: dict[str, Any], old: Mapping[str, Any], skip: Collection[str]) -> None:
    for name, value in old.items():
        if isinstance(value, dict) and isinstance(new.get(name), dict):
            new[name] = value | new[name]
        elif name not in skip:
            new.setdefault(name, value)


def _section(parent: Mapping[str, Any] | None, key: str) -> Mapping[str, Any]:
    return (parent or {}).get(key) or {}
