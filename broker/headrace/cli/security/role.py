"""`headrace role`: named sets of users and groups, through the admin API."""

from collections.abc import Sequence
from typing import Annotated, Any
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import (
    AdminOption,
    DryRunOption,
    Format,
    FormatOption,
    TimeoutOption,
    command_group,
)
from headrace.cli.output import emit, emit_deletion, escape, table
from headrace.cli.security.acl import check_member
from headrace.readers.acl_syntax import PRINCIPAL_TYPES, split_principal

app = command_group("Manage roles and their members.")
ROLES = "/v1/security/roles"

NameArgument = Annotated[str, typer.Argument(metavar="ROLE", help="Role name.")]
MembersArgument = Annotated[
    list[str],
    typer.Argument(metavar="MEMBER...", help="User names, or group:NAME for a token group."),
]


@app.command("create")
def create(
    name: NameArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Create a role.

    Grant it permissions with ACLs, for example: `headrace acl create role:ops all cluster`
    """
    admin_client(admin, timeout).post(ROLES, {"role": name})
    emit(fmt, {"role": name}, f"created {escape(name)}")


@app.command("list")
def list_roles(
    member: Annotated[
        str | None, typer.Option("--member", "-m", help="Filter by user or group:NAME.")
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """List roles and their members."""
    api = admin_client(admin, timeout)
    query = {}
    if member:
        principal = parse_member(member)
        query = {"principal": principal["name"], "principal_type": principal["principal_type"]}
    names = [role["name"] for role in api.get(ROLES, **query)["roles"]]
    roles = [api.get(role_path(name)) for name in names]
    rows = [(role["name"], " ".join(map(format_member, role["members"]))) for role in roles]
    emit(fmt, roles, table(("ROLE", "MEMBERS"), rows) if rows else "no roles")


@app.command("assign")
def assign(
    name: NameArgument,
    members: MembersArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Assign a role to users or groups."""
    for member in members:
        check_member(member)
    _update_members(admin_client(admin, timeout), name, fmt, add=members)


@app.command("unassign")
def unassign(
    name: NameArgument,
    members: MembersArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Remove users or groups from a role."""
    _update_members(admin_client(admin, timeout), name, fmt, remove=members)


@app.command("delete")
def delete(
    name: NameArgument,
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Delete a role and its ACLs."""
    api = admin_client(admin, timeout)
    (api.get if dry_run else api.delete)(role_path(name))
    emit_deletion(fmt, {"deleted": name}, f"{escape(name)} and its ACLs", dry_run=dry_run)


def role_path(name: str) -> str:
    return f"{ROLES}/{quote(name, safe='')}"


def parse_member(text: str) -> dict[str, str]:
    """Convert `ann` or `group:sales` to the admin API format, or raise CliError."""
    kind, name = split_principal(text)
    if kind not in (PRINCIPAL_TYPES["user"], PRINCIPAL_TYPES["group"]) or not name:
        raise CliError(f"invalid role member {text}: expected a user name or group:NAME", USAGE)
    return {"name": name, "principal_type": kind}


def format_member(member: dict[str, Any]) -> str:
    prefix = "" if member["principal_type"] == "User" else "group:"
    return f"{prefix}{member['name']}"


def _update_members(
    api: AdminApi, name: str, fmt: Format, *, add: Sequence[str] = (), remove: Sequence[str] = ()
) -> None:
    body = {
        "add": [parse_member(member) for member in add],
        "remove": [parse_member(member) for member in remove],
    }
    response = api.post(f"{role_path(name)}/members", body)
    lines = [f"added {format_member(member)} to role {name}" for member in response["added"]]
    lines += [f"removed {format_member(member)} from role {name}" for member in response["removed"]]
    emit(fmt, response, "\n".join(map(escape, lines)) or "nothing to change")
