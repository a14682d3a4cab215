"""`headrace connect prepare`: the part of the Ansible role that handles secrets."""

import re
from pathlib import Path
from typing import Any

from pydantic import Field

from headrace.cli.connect.manifest import parse
from headrace.cli.manifest import Section, TextList, validate
from headrace.connect import provision
from headrace.readers.yamlfile import Document, read_yaml

# The name is also that of a directory and a role.
NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")


class Entry(Section, extra="allow"):
    secrets: dict[str, str] = Field(default_factory=dict)
    acls: TextList = Field(default_factory=list)


class Request(Section):
    group: str
    salt: str
    # The workers' Kafka user, if the cluster enforces ACLs.
    user: str = ""
    client: dict[str, str]
    connectors: dict[str, Entry] = Field(default_factory=dict)


def prepare(file: Path, directory: Path, *, prune: bool, dry_run: bool) -> dict[str, Any]:
    """Store the secrets. Return the connectors without them, and one role for each connector."""
    document = Document(read_yaml(file), "headrace_connectors")
    request = validate(Request, document)
    connectors, roles, absent, secrets = [], {}, [], {}
    slots: dict[str, str] = {}
    warnings: list[str] = []
    for name, entry in request.connectors.items():
        if not NAME.fullmatch(name):
            reason = "use up to 100 letters, digits, '.', '_' and '-'"
            raise document.error(reason, "connectors", name)
        desired = parse(document, name, (entry.model_extra or {}) | entry.secrets, name)
        role, config = f"{request.group}-{name}", {}
        if desired.state == "absent":
            absent.append(f"role:{role}")
        else:
            config = provision.with_defaults(name, desired.config, request.client)
            slot = [config.get(key) for key in ("slot.name", "database.hostname", "database.port")]
            if slot[0] and (owner := slots.setdefault(str(slot), name)) != name:
                raise document.error(f"{owner} uses the slot {slot[0]}; set slot.name", name)
            warnings += provision.warnings(name, config)
            rules = [*provision.topic_acls(config), *entry.acls]
            if request.user and not rules:
                reason = "cannot tell which topics it uses; list `acls` such as write topic:NAME"
                raise document.error(reason, name)
            rules += provision.runtime_acls(name, config, request.group)
            roles[role] = {"members": [request.user], "rules": list(dict.fromkeys(rules))}
        config, secrets[name] = provision.externalize(
            config, entry.secrets, directory / name, request.salt
        )
        connectors.append({"name": name, "state": desired.state, "config": config})
    changes = [
        f"update the secrets of {name}"
        for name, files in secrets.items()
        if provision.store(directory / name, files, prune=prune, dry_run=dry_run)
    ]
    plan = {"changes": changes, "connectors": connectors, "roles": roles, "absent": absent}
    return plan | {"warnings": warnings}
