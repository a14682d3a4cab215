"""`headrace security apply`: reconcile users, roles, ACLs and quotas with a manifest."""

import re
from collections.abc import Callable
from functools import partial
from typing import Annotated, Any, Literal, get_args

from pydantic import BeforeValidator, Field

from headrace.cli.clients.admin import CLUSTER_CONFIG, AdminApi
from headrace.cli.errors import USAGE, CliError
from headrace.cli.manifest import Section, TextList, validate
from headrace.cli.output import escape, note
from headrace.cli.security.acl import (
    ACLS,
    build_acl,
    check_acl,
    check_member,
    format_acl,
    qualify_principal,
)
from headrace.cli.security.quota import QUOTAS
from headrace.cli.security.role import ROLES, format_member, parse_member, role_path
from headrace.cli.security.user import USERS, user_path
from headrace.cluster.acls import AclOperation
from headrace.errors import HeadraceError
from headrace.readers.acl_syntax import (
    PLACEHOLDER,
    PRINCIPAL_TYPES,
    AmbiguousNameError,
    split_principal,
)
from headrace.readers.quota_syntax import check_entity, format_entity, parse_entity, parse_limits
from headrace.readers.yamlfile import Document

ACL_SYNTAX = re.compile(
    r"(?:(allow|deny)\s++)?(\S+)\s++(.*?\S)(?:\s++from\s++(\S+))?", re.IGNORECASE
)
OPERATIONS = [name.lower() for name in get_args(AclOperation) if name != "ANY"]
RESOURCE_TYPES = (
    "topic", "group", "transactional_id", "subject", "cluster", "registry", "user",
    "delegation_token",
)  # fmt: skip
# YAML 1.1 tools such as Ansible rewrite `on` as `true`.
SWITCHES = {"true": "on", "yes": "on", "false": "off", "no": "off"}
Switch = BeforeValidator(lambda value: SWITCHES.get(str(value).lower(), str(value).lower()))


class User(Section):
    password: str | None = Field(default=None, min_length=1)
    rules: TextList | None = None


class Role(Section):
    members: TextList | None = None
    rules: TextList | None = None


class SecurityManifest(Section):
    """Desired security state. Omitted fields are left unchanged, at every level."""

    authorization: Annotated[Literal["off", "report", "on"], Switch] | None = None
    audit: Annotated[Literal["off", "on"], Switch] | None = None
    superusers: TextList | None = None
    users: dict[str, User | None] = {}
    roles: dict[str, Role | None] = {}
    absent: TextList = []
    quotas: dict[str, dict[str, str | None] | None] = {}


def read(text: str, name: str) -> SecurityManifest:
    """Parse a manifest. Error messages never include passwords."""
    document = Document(text, name, SecurityManifest.model_fields)
    manifest = validate(SecurityManifest, document)
    declared: set[str] = set()
    for section, prefix in (("users", ""), ("roles", "role:")):
        for key, spec in getattr(manifest, section).items():
            principal = prefix + key
            if spec and spec.rules is not None:
                if qualify_principal(principal) in declared:
                    raise document.error("repeats a principal under another name", section, key)
                declared.add(qualify_principal(principal))
            _check_list(
                document,
                (section, key, "rules"),
                spec and spec.rules,
                partial(_check_acl, principal),
            )
    for key, user in manifest.users.items():
        _check_password(document, key, user.password if user else None)
        _check_user_name(document, key, user)
    for key, role in manifest.roles.items():
        _check_list(
            document, ("roles", key, "members"), role.members if role else None, check_member
        )
    _check_list(document, ("superusers",), manifest.superusers, check_member)
    for key, limits in manifest.quotas.items():
        with document.at("quotas", key):
            entity = parse_entity(key.split())
            if limits:
                check_entity(entity)
        for limit, value in (limits or {}).items():
            with document.at("quotas", key, limit):
                parse_limits({limit: value})
    return manifest


def _check_list(
    document: Document, path: tuple[str, ...], items: list[str] | None, check: Callable[[str], Any]
) -> None:
    if items is None and document.is_blank(*path):
        _warn(document, "is empty and stays unchanged; write [] to remove all entries", *path)
    for index, item in enumerate(items or ()):
        with document.at(*path, index):
            check(item)


def _check_password(document: Document, user: str, password: str | None) -> None:
    path = ("users", user, "password")
    if document.is_blank(*path) or document.has_unused_anchor(*path):
        raise document.error(
            "is empty or incomplete; quote a password that starts with # or &", *path
        )
    if password and PLACEHOLDER.fullmatch(password):
        _warn(document, "looks like a placeholder, but is used as written", *path)
    if password and password.endswith("\n"):
        _warn(document, "ends with a line break; write |- instead of | to omit it", *path)


def _check_user_name(document: Document, name: str, user: User | None) -> None:
    if user is None or user.password is None:
        return
    kind, bare_name = split_principal(name)
    has_type = bare_name != name and kind in PRINCIPAL_TYPES.values()
    if has_type and user.rules:
        reason = f"the ACLs would not apply to a user with this name; write {bare_name!r}"
        raise document.error(reason, "users", name)
    if has_type or PLACEHOLDER.search(name):
        _warn(document, "is used as the user name exactly as written", "users", name)


def _warn(document: Document, reason: str, *path: str) -> None:
    note(escape(f"warning: {document.error(reason, *path)}"))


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
        _check_missing_users(manifest, existing_users)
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


def _check_missing_users(manifest: SecurityManifest, existing: list[str]) -> None:
    """Report the entries that have no effect because no such user exists."""
    for principal in manifest.absent:
        # `absent: ann, bob` is one name to YAML.
        kind, name = split_principal(principal)
        if kind == PRINCIPAL_TYPES["user"] and name in existing:
            continue
        try:
            check_member(principal)
        except AmbiguousNameError:
            raise
        except HeadraceError as error:
            # Other tools can create ACLs for such a principal.
            note(f"warning: absent: {error}")
    for name, user in manifest.users.items():
        if name not in existing and user in (None, User()):
            note(f"warning: user {name!r} is not created, because it has no password")


def _active_limits(values: dict[str, Any]) -> dict[str, float]:
    return {key: float(value) for key, value in values.items() if value is not None}


def _parse_acl(name: str, text: str) -> dict[str, str]:
    """Parse an ACL such as `read topic:orders` or `deny write topic:orders from 10.0.0.1`."""
    match = ACL_SYNTAX.fullmatch(text.strip())
    if match is None:
        raise CliError(f"invalid ACL {text!r}: expected a form such as `read topic:orders`", USAGE)
    permission, operation, resource, host = match.groups()
    acl = build_acl(
        name, operation, resource, host or "*", deny=(permission or "").lower() == "deny"
    )
    for field, valid in (("operation", OPERATIONS), ("resource_type", RESOURCE_TYPES)):
        if acl[field] not in valid:
            expected = f"expected one {field.replace('_', ' ')}: {', '.join(valid)}"
            raise CliError(f"invalid ACL {text!r}: {expected}", USAGE)
    return acl


def _check_acl(name: str, text: str) -> None:
    check_acl(_parse_acl(name, text))
