"""`headrace security apply`: reconcile users, roles, ACLs and quotas with a manifest."""

import re
from collections.abc import Callable
from typing import Any, Literal

from pydantic import BaseModel, Field

from headrace.cli.clients.admin import CLUSTER_CONFIG, AdminApi
from headrace.cli.errors import USAGE, CliError
from headrace.cli.manifest import parse_manifest
from headrace.cli.security.acl import (
    ACLS,
    PRINCIPAL_TYPES,
    build_acl,
    format_acl,
    qualify_principal,
    split_principal,
)
from headrace.cli.security.quota import QUOTAS
from headrace.cli.security.role import ROLES, format_member, parse_member, role_path
from headrace.cli.security.user import USERS, user_path
from headrace.quota_syntax import format_entity, parse_entity, parse_limits

ACL_SYNTAX = re.compile(r"(?:(allow|deny)\s+)?(\S+)\s+(.+?)(?:\s+from\s+(\S+))?", re.IGNORECASE)


class User(BaseModel, extra="forbid"):
    password: str | None = Field(default=None, min_length=1)
    rules: list[str] | None = None


class Role(BaseModel, extra="forbid"):
    members: list[str] | None = None
    rules: list[str] | None = None


class SecurityManifest(BaseModel, extra="forbid"):
    """Desired security state. Omitted fields are left unchanged, at every level."""

    authorization: Literal["off", "report", "on"] | None = None
    audit: Literal["off", "on"] | None = None
    superusers: list[str] | None = None
    users: dict[str, User | None] = {}
    roles: dict[str, Role | None] = {}
    absent: list[str] = []
    quotas: dict[str, dict[str, Any] | None] = {}


def read(text: str, name: str) -> SecurityManifest:
    """Parse a manifest. Error messages never include passwords."""
    return parse_manifest(SecurityManifest, text, name)


class Reconciler:
    """Applies a manifest and records a description of each change."""

    def __init__(self, api: AdminApi, *, dry_run: bool) -> None:
        self._api = api
        self._dry_run = dry_run
        self.changes: list[str] = []

    def apply(self, manifest: SecurityManifest) -> None:
        """Apply users and ACLs before enabling enforcement, to avoid locking out clients."""
        # Parse everything before making the first change.
        role_principals = {f"role:{name}": role for name, role in manifest.roles.items()}
        acls = {
            qualify_principal(name): [_parse_acl(name, text) for text in spec.rules]
            for name, spec in (manifest.users | role_principals).items()
            if spec is not None and spec.rules is not None
        }
        members = {
            name: [parse_member(text) for text in role.members]
            if role and role.members is not None
            else None
            for name, role in manifest.roles.items()
        }
        absent = [split_principal(name) for name in manifest.absent]
        quotas = [
            (parse_entity(name.split()), parse_limits(limits or {}))
            for name, limits in manifest.quotas.items()
        ]
        passwords = {name: user.password for name, user in manifest.users.items() if user}
        existing_users = self._api.get(USERS)
        for name, password in passwords.items():
            if password is not None:
                self._apply_password(name, password, is_new=name not in existing_users)
        has_roles = bool(members) or any(kind == PRINCIPAL_TYPES["role"] for kind, _ in absent)
        existing_roles = (
            [role["name"] for role in self._api.get(ROLES)["roles"]] if has_roles else []
        )
        self._apply_roles(members, existing_roles)
        self._apply_acls(acls | {qualify_principal(name): [] for name in manifest.absent})
        for kind, name in absent:
            if kind == PRINCIPAL_TYPES["role"] and name in existing_roles:
                self._change(f"deleted role {name}", self._api.delete, role_path(name))
            elif kind == PRINCIPAL_TYPES["user"] and name in existing_users:
                self._change(f"deleted {name}", self._api.delete, user_path(name))
        self._apply_quotas(quotas)
        self._apply_properties(manifest)

    def _change(
        self, description: str, action: Callable[..., Any], *arguments: Any, **query: Any
    ) -> None:
        if not self._dry_run:
            action(*arguments, **query)
        self.changes.append(description)

    def _apply_password(self, name: str, password: str, *, is_new: bool) -> None:
        if is_new:
            user = {"username": name, "password": password}
            self._change(f"created {name}", self._api.post, USERS, user)
        # The only way to learn whether a password differs is to set it.
        elif (
            not self._dry_run and self._api.put(user_path(name), {"password": password})["changed"]
        ):
            self.changes.append(f"changed the password of {name}")

    def _apply_roles(
        self, desired: dict[str, list[dict[str, str]] | None], existing: list[str]
    ) -> None:
        """Create missing roles and make their members match the manifest exactly."""
        for name, members in desired.items():
            if name not in existing:
                self._change(f"created role {name}", self._api.post, ROLES, {"role": name})
            if members is None:
                continue
            current = self._api.get(role_path(name))["members"] if name in existing else []
            change = {
                "add": [member for member in members if member not in current],
                "remove": [member for member in current if member not in members],
            }
            if any(change.values()):
                text = " ".join(format_member(member) for member in members) or "no members"
                self._change(
                    f"role {name}: {text}", self._api.post, f"{role_path(name)}/members", change
                )

    def _apply_acls(self, desired: dict[str, list[dict[str, str]]]) -> None:
        if not desired:
            return
        existing = self._api.get(ACLS)
        for principal, acls in desired.items():
            current = [acl for acl in existing if acl["principal"] == principal]
            missing = [acl for acl in acls if acl not in current]
            if missing:
                texts = ", ".join(format_acl(acl) for acl in missing)
                self._change(f"{principal}: {texts}", self._api.post, ACLS, {"rules": missing})
            for acl in current:
                if acl not in acls:
                    text = f"{principal}: removed {format_acl(acl)}"
                    self._change(text, self._api.delete, ACLS, **acl)

    def _apply_quotas(self, desired: list[tuple[dict[str, str], dict[str, Any]]]) -> None:
        existing = {
            format_entity(quota): _active_limits(quota["limits"])
            for quota in (self._api.get(QUOTAS) if desired else [])
        }
        for entity, limits in desired:
            name = format_entity(entity)
            if _active_limits(limits) != existing.get(name, {}):
                text = ", ".join(f"{key}={value}" for key, value in _active_limits(limits).items())
                quota = {**entity, "limits": limits}
                self._change(f"{name}: {text or 'no quota'}", self._api.put, QUOTAS, quota)

    def _apply_properties(self, manifest: SecurityManifest) -> None:
        updates = {}
        if manifest.superusers is not None:
            updates["super.users"] = ";".join(
                sorted({qualify_principal(name) for name in manifest.superusers})
            )
        if manifest.authorization is not None:
            updates["authorization"] = manifest.authorization
        if manifest.audit is not None:
            updates["audit.log.enable"] = "true" if manifest.audit == "on" else "false"
        current = self._api.get(CLUSTER_CONFIG) if updates else {}
        updates = {key: value for key, value in updates.items() if current[key] != value}
        if updates:
            text = ", ".join(f"{key}={value}" for key, value in updates.items())
            self._change(text, self._api.put, CLUSTER_CONFIG, {"upsert": updates})


def _active_limits(values: dict[str, Any]) -> dict[str, float]:
    return {key: float(value) for key, value in values.items() if value is not None}


def _parse_acl(name: str, text: str) -> dict[str, str]:
    """Parse an ACL such as `read topic:orders` or `deny write topic:orders from 10.0.0.1`."""
    match = ACL_SYNTAX.fullmatch(text.strip())
    if match is None:
        raise CliError(
            f"{name}: invalid ACL {text!r}: expected a form such as `read topic:orders`", USAGE
        )
    permission, operation, resource, host = match.groups()
    return build_acl(
        name, operation, resource, host or "*", deny=(permission or "").lower() == "deny"
    )
