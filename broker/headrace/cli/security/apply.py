"""`headrace security apply`: users, roles, rules and quotas as one file says, and nothing twice."""

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any, Literal, TypeVar
from urllib.parse import quote

from pydantic import BaseModel, ConfigDict, Field

from headrace.cli.clients.admin import AdminApi
from headrace.cli.errors import USAGE, CliError
from headrace.cli.manifest import read_as
from headrace.cli.security.acl import ACLS, KINDS, parted, principal_of, rule_of, text_of
from headrace.cli.security.quota import QUOTAS
from headrace.cli.security.role import ROLES, member_of, path_of, text_of_member
from headrace.cli.security.user import USERS
from headrace.quota_syntax import format_entity, parse_entity, parse_limits

CONFIG = "/v1/cluster_config"
RULE = re.compile(r"(?:(allow|deny)\s+)?(\S+)\s+(.+?)(?:\s+from\s+(\S+))?", re.IGNORECASE)
T = TypeVar("T")


class _Strict(BaseModel):
    model_config = ConfigDict(extra="forbid")


class User(_Strict):
    """What a user is to have. What is left out stays as it is."""

    password: str | None = Field(default=None, min_length=1)
    rules: list[str] | None = None


class Role(_Strict):
    """What a role is to be. What is left out stays as it is."""

    members: list[str] | None = None
    rules: list[str] | None = None


class Access(_Strict):
    """All that the file may say. What is left out stays as it is."""

    authorization: Literal["off", "report", "on"] | None = None
    audit: Literal["off", "on"] | None = None
    superusers: list[str] | None = None
    users: dict[str, User | None] = {}
    roles: dict[str, Role | None] = {}
    absent: list[str] = []
    quotas: dict[str, dict[str, Any] | None] = {}


def read(text: str, name: str) -> Access:
    """Reads the file. Raises CliError, which names the place and never a password."""
    return read_as(Access, text, name)


class Changes:
    """Brings the cluster to what a file says, and remembers what that took."""

    def __init__(self, api: AdminApi, *, dry: bool) -> None:
        self._api = api
        self._dry = dry
        self.made: list[str] = []

    def apply(self, wanted: Access) -> None:
        """Users and their rules come first: nobody is kept out who is to get in."""
        # all words are read before anything is changed
        named = {f"role:{name}": role for name, role in wanted.roles.items()}
        rules = {
            principal_of(name): [_rule(name, text) for text in one.rules]
            for name, one in (wanted.users | named).items()
            if one is not None and one.rules is not None
        }
        members = {
            name: [member_of(text) for text in role.members]
            if role and role.members is not None
            else None
            for name, role in wanted.roles.items()
        }
        absent = [parted(name) for name in wanted.absent]
        quotas = [
            (parse_entity(name.split()), parse_limits(of or {}))
            for name, of in wanted.quotas.items()
        ]
        passwords = {name: user.password for name, user in wanted.users.items() if user}
        known = self._api.get(USERS)
        for name, password in passwords.items():
            if password is not None:
                self._password(name, password, is_new=name not in known)
        has_roles = bool(members) or any(kind == KINDS["role"] for kind, _ in absent)
        known_roles = [one["name"] for one in self._api.get(ROLES)["roles"]] if has_roles else []
        self._roles(members, known_roles)
        self._rules(rules | {principal_of(name): [] for name in wanted.absent})
        for kind, name in absent:
            if kind == KINDS["role"] and name in known_roles:
                self._do(f"deleted role {name}", self._api.delete, path_of(name))
            elif kind == KINDS["user"] and name in known:
                self._do(f"deleted {name}", self._api.delete, _path(name))
        self._quotas(quotas)
        self._properties(wanted)

    def _do(self, what: str, action: Callable[..., T], *arguments: Any, **query: Any) -> None:
        if not self._dry:
            action(*arguments, **query)
        self.made.append(what)

    def _password(self, name: str, password: str, *, is_new: bool) -> None:
        if is_new:
            user = {"username": name, "password": password}
            self._do(f"created {name}", self._api.post, USERS, user)
        # only setting a password tells whether it is another one
        elif not self._dry and self._api.put(_path(name), {"password": password})["changed"]:
            self.made.append(f"{name} has another password")

    def _roles(self, wanted: dict[str, list[dict[str, str]] | None], known: list[str]) -> None:
        """Members are exactly those that the file names."""
        for name, new in wanted.items():
            if name not in known:
                self._do(f"created role {name}", self._api.post, ROLES, {"role": name})
            if new is None:
                continue
            old = self._api.get(path_of(name))["members"] if name in known else []
            change = {
                "add": [one for one in new if one not in old],
                "remove": [one for one in old if one not in new],
            }
            if any(change.values()):
                text = " ".join(text_of_member(one) for one in new) or "no members"
                self._do(f"role {name}: {text}", self._api.post, f"{path_of(name)}/members", change)

    def _rules(self, wanted: dict[str, list[dict[str, str]]]) -> None:
        if not wanted:
            return
        present = self._api.get(ACLS)
        for principal, rules in wanted.items():
            old = [rule for rule in present if rule["principal"] == principal]
            new = [rule for rule in rules if rule not in old]
            if new:
                texts = ", ".join(text_of(rule) for rule in new)
                self._do(f"{principal}: {texts}", self._api.post, ACLS, {"rules": new})
            for rule in old:
                if rule not in rules:
                    text = f"{principal}: no longer {text_of(rule)}"
                    self._do(text, self._api.delete, ACLS, **rule)

    def _quotas(self, wanted: list[tuple[dict[str, str], dict[str, Any]]]) -> None:
        present = {
            format_entity(one): _given(one["limits"])
            for one in (self._api.get(QUOTAS) if wanted else [])
        }
        for entity, new in wanted:
            name = format_entity(entity)
            if _given(new) != present.get(name, {}):
                text = ", ".join(f"{key}={value}" for key, value in _given(new).items())
                quota = {**entity, "limits": new}
                self._do(f"{name}: {text or 'no quota'}", self._api.put, QUOTAS, quota)

    def _properties(self, wanted: Access) -> None:
        new = {}
        if wanted.superusers is not None:
            new["super.users"] = ";".join(
                sorted({principal_of(name) for name in wanted.superusers})
            )
        if wanted.authorization is not None:
            new["authorization"] = wanted.authorization
        if wanted.audit is not None:
            new["audit.log.enable"] = "true" if wanted.audit == "on" else "false"
        known = self._api.get(CONFIG) if new else {}
        new = {key: value for key, value in new.items() if known[key] != value}
        if new:
            text = ", ".join(f"{key}={value}" for key, value in new.items())
            self._do(text, self._api.put, CONFIG, {"upsert": new})


def apply(api: AdminApi, file: Path, text: str, *, dry: bool) -> list[str]:
    """Does what the file's text says; what that changed, a line each. Raises CliError."""
    changes = Changes(api, dry=dry)
    changes.apply(read(text, str(file)))
    return changes.made


def _path(name: str) -> str:
    return f"{USERS}/{quote(name, safe='')}"


def _given(values: dict[str, Any]) -> dict[str, float]:
    return {key: float(value) for key, value in values.items() if value is not None}


def _rule(name: str, text: str) -> dict[str, str]:
    """`read topic:orders`, `deny write topic:orders from 10.0.0.1`. Raises CliError."""
    found = RULE.fullmatch(text.strip())
    if found is None:
        raise CliError(f"{name}: {text!r}: write a rule as `read topic:orders`", USAGE)
    verb, operation, resource, host = found.groups()
    return rule_of(name, operation, resource, host or "*", deny=(verb or "").lower() == "deny")
