"""The names, types and scopes of inventory variables, and the check of an inventory."""

import difflib
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import yaml
from ansible.errors import AnsibleError
from ansible.module_utils.common.arg_spec import ArgumentSpecValidator

from . import settings
from .variables import TYPES, InventoryError, UnresolvedError, Variables

PREFIX = "headrace_"
# Variables that several roles or a playbook read. Each role declares its own in
# meta/argument_specs.yml. Those of type "secret" are never evaluated here, because a playbook that
# does not use them must run without the vault password.
CLUSTER_WIDE = {
    "absent_users": "list",
    "audit": "bool",
    "certificate_directory": "path",
    "cluster_name": "str",
    "cluster_properties": "dict",
    "kerberos_realm": "str",
    "kerberos_rules": "list",
    "kerberos_service_name": "str",
    "links": "secret",
    "open_ports": "bool",
    "private_directory": "path",
    "quotas": "dict",
    "roles": "dict",
    "security": "bool",
    "seeds": "list",
    "storage_url": "secret",
    "superuser": "str",
    "superuser_password": "secret",
    "superusers": "list",
    "tables": "dict",
    "topics": "dict",
    "users": "secret",
}
PER_HOST = dict.fromkeys(settings.PORTS, "int") | {
    "accept_untuned": "list",
    "advertised_address": "str",
    "allow_downgrade": "bool",
    "backup_folder": "path",
    "bundle_folder": "path",
    "data_device": "str",
    "data_devices": "list",
    "data_directory": "path",
    "data_mount": "path",
    "decommission_timeout_seconds": "int",
    "dns_names": "list",
    "kerberos_keytab": "path",
    "listeners": "list",
    "measure_disk": "str",
    "node_properties": "dict",
    "package_file": "path",
    "package_key": "path",
    "package_proxy": "secret",
    "package_repository": "secret",
    "package_version": "str",
    "rack": "str",
    "remove_confirm": "str",
    "remove_data": "bool",
    "replace_timeout_seconds": "int",
    "replaced": "str",
    "replication_address": "str",
    "strict": "bool",
    "tuners": "dict",
    "upgrade_bake_seconds": "int",
    "volume_ids": "list",
}
# The roles set these themselves.
OUTPUTS = {"node": "output", "ports_open": "output", "settings": "output"}


@dataclass
class Findings:
    errors: list[str] = field(default_factory=list)
    # These are errors too, unless headrace_strict is false.
    warnings: list[str] = field(default_factory=list)
    # Each unknown variable, with the nearest valid name or an empty string.
    unknown: dict[str, str] = field(default_factory=dict)


@cache
def _options(roles: Path) -> dict[str, dict[str, Any]]:
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    return {
        name: option
        for file in roles.glob("headrace_*/meta/argument_specs.yml")
        for entry in yaml.load(file.read_bytes(), loader)["argument_specs"].values()  # noqa: S506
        for name, option in (entry.get("options") or {}).items()
    }


def load(roles: Path) -> dict[str, str]:
    """Return the type of every variable that the roles in a directory and the playbooks read."""
    # An option that holds secrets beside names has `no_log: false`.
    types = {
        name: "secret" if "no_log" in option else option.get("type", "str")
        for name, option in _options(roles).items()
    }
    shared = CLUSTER_WIDE | PER_HOST | OUTPUTS
    return types | {PREFIX + name: kind for name, kind in shared.items()}


def check(
    types: Mapping[str, str],
    hosts: Mapping[str, Variables],
    brokers: list[str],
    play_names: Collection[str] = (),
) -> Findings:
    """Check the variables of the hosts, and the names of the play's variables.

    `brokers` names the hosts that are in the cluster.
    """
    findings = Findings()
    errors: dict[str, list[str]] = {}
    warnings: dict[str, list[str]] = {}
    for host, variables in hosts.items():
        for name in sorted(n for n in {*variables.raw, *play_names} if _is_ours(str(n), types)):
            if name not in types:
                if name not in findings.unknown:
                    findings.unknown[name] = nearest(name, types)
                advice = findings.unknown[name] and f"; did you mean {findings.unknown[name]}?"
                warnings.setdefault(f"unknown variable {name}{advice}", []).append(host)
            elif types[name] in TYPES and (problem := _type_problem(variables, name, types[name])):
                errors.setdefault(problem, []).append(host)
            elif types[name] in TYPES and _has_misspelled_reference(variables, name):
                warnings.setdefault(f"{name} refers to an undefined variable", []).append(host)
    findings.errors = [_with_hosts(text, names, len(hosts)) for text, names in errors.items()]
    findings.warnings = [_with_hosts(text, names, len(hosts)) for text, names in warnings.items()]
    findings.warnings += _scope_problems(hosts, brokers)
    return findings


def check_choices(roles: Path, hosts: Mapping[str, Variables]) -> list[str]:
    """Check the variables that take one of a few words, even if their role does not run."""
    problems: dict[str, list[str]] = {}
    for name, option in _options(roles).items():
        if "choices" not in option:
            continue
        validator = ArgumentSpecValidator({name: {k: option[k] for k in ("type", "choices")}})
        for host, variables in hosts.items():
            with suppress(AnsibleError, UnresolvedError):
                if (value := variables.value(name)) is not None:
                    for error in validator.validate({name: value}).error_messages:
                        problems.setdefault(error, []).append(host)
    return [_with_hosts(text, names, len(hosts)) for text, names in problems.items()]


def _is_ours(name: str, types: Mapping[str, str]) -> bool:
    """Return whether the name has our prefix, or is a valid one with a misspelled prefix."""
    first, rest = _split(name)
    return name.lower().startswith(PREFIX) or (
        PREFIX + rest in types and bool(difflib.get_close_matches(first, [PREFIX], cutoff=0.8))
    )


def _split(name: str) -> tuple[str, str]:
    """Return the first word of a name, and the rest."""
    first, _, rest = name.lower().replace("-", "_").partition("_")
    return first, rest


def nearest(name: str, types: Mapping[str, str]) -> str:
    """Return the valid name that is most like `name`, or an empty string."""
    names = [known.removeprefix(PREFIX) for known, kind in types.items() if kind != "output"]
    matches = difflib.get_close_matches(_split(name)[1], names, n=1)
    return PREFIX + matches[0] if matches else ""


def _type_problem(variables: Variables, name: str, kind: str) -> str:
    try:
        if name == "headrace_listeners":
            settings.listeners(variables)
        variables.get(name, kind)
    except (AnsibleError, UnresolvedError):
        # For example, it is encrypted or needs facts. A role that uses the variable reports that.
        pass
    except InventoryError as error:
        return str(error)
    return ""


def _has_misspelled_reference(variables: Variables, name: str) -> bool:
    """Facts are gathered later, so only a reference to a plain variable is certainly wrong."""
    try:
        if not variables.is_unresolved(name):
            return False
        text = str(variables.raw[name])
        return not any(word in text for word in ("ansible_", "hostvars", PREFIX))
    except AnsibleError:
        return False


def _with_hosts(text: str, hosts: list[str], total: int) -> str:
    return text if len(hosts) == total else f"{_some(hosts)}: {text}"


def _some(hosts: list[str]) -> str:
    shown = 3
    more = f" and {len(hosts) - shown} more" if len(hosts) > shown else ""
    return ", ".join(hosts[:shown]) + more


def _scope_problems(hosts: Mapping[str, Variables], brokers: list[str]) -> Iterator[str]:
    """Find cluster-wide variables that some brokers lack. The roles apply one broker's value."""
    for name in (PREFIX + name for name in CLUSTER_WIDE) if brokers else ():
        first, *others = (hosts[broker].raw.get(name) for broker in brokers)
        values = zip(brokers[1:], others, strict=True)
        differing = [host for host, value in values if _differ(first, value)]
        advice = "set it once, for the group of all brokers"
        if differing:
            yield f"{name} differs between {brokers[0]} and {_some(differing)}; {advice}"
        elif first is None and (ignored := [h for h in hosts if hosts[h].raw.get(name)]):
            yield f"{name} is set only for {_some(ignored)}, which is not a broker; {advice}"


def _differ(first: Any, second: Any) -> bool:
    try:
        return first is not second and bool(first != second)
    except AnsibleError:
        # Encrypted values cannot be compared without the vault password.
        return False
