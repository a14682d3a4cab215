"""`headrace role`: named sets of users and groups, through the admin API."""

from typing import Annotated, Any
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import AdminApi, admin_addresses
from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import emit, table
from headrace.cli.security.acl import KINDS, parted

app = typer.Typer(
    help="Create, list and delete roles, and say who has them.",
    no_args_is_help=True,
    rich_markup_mode=None,
)
ROLES = "/v1/security/roles"

NameArgument = Annotated[str, typer.Argument(metavar="ROLE", help="The role's name.")]
MembersArgument = Annotated[
    list[str],
    typer.Argument(metavar="MEMBER…", help="Users by name, or group:NAME as tokens name groups."),
]


@app.command("create")
def create(
    name: NameArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Create a role. Rules for it: `headrace acl create role:ops all cluster`."""
    AdminApi(admin_addresses(admin), timeout).post(ROLES, {"role": name})
    emit(form, {"role": name}, f"created {name}")


@app.command("list")
def list_roles(
    member: Annotated[
        str | None, typer.Option("--member", "-m", help="Only the roles of this user or group.")
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """List the roles and who has them."""
    api = AdminApi(admin_addresses(admin), timeout)
    wanted = member_of(member) if member else None
    query = (
        {"principal": wanted["name"], "principal_type": wanted["principal_type"]} if wanted else {}
    )
    names = [role["name"] for role in api.get(ROLES, **query)["roles"]]
    roles = [api.get(path_of(name)) for name in names]
    rows = [
        (role["name"], " ".join(text_of_member(one) for one in role["members"])) for role in roles
    ]
    emit(form, roles, table(("ROLE", "MEMBERS"), rows) if rows else "no roles")


@app.command("assign")
def assign(
    name: NameArgument,
    members: MembersArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Give users or groups a role."""
    _change(AdminApi(admin_addresses(admin), timeout), name, form, add=members)


@app.command("unassign")
def unassign(
    name: NameArgument,
    members: MembersArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Take a role from users or groups."""
    _change(AdminApi(admin_addresses(admin), timeout), name, form, remove=members)


@app.command("delete")
def delete(
    name: NameArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Delete a role, and all rules for it."""
    AdminApi(admin_addresses(admin), timeout).delete(path_of(name))
    emit(form, {"deleted": name}, f"deleted {name}, and its rules")


def path_of(name: str) -> str:
    """Where the admin API has a role."""
    return f"{ROLES}/{quote(name, safe='')}"


def member_of(text: str) -> dict[str, str]:
    """`ann` or `group:sales` as the admin API has it. Raises CliError."""
    kind, name = parted(text)
    if kind not in (KINDS["user"], KINDS["group"]) or not name:
        raise CliError(f"{text}: a role's member is a user or group:NAME", USAGE)
    return {"name": name, "principal_type": kind}


def text_of_member(member: dict[str, Any]) -> str:
    """A member as commands take it."""
    prefix = "" if member["principal_type"] == "User" else "group:"
    return f"{prefix}{member['name']}"


def _change(
    api: AdminApi,
    name: str,
    form: Format,
    *,
    add: list[str] | None = None,
    remove: list[str] | None = None,
) -> None:
    body = {
        "add": [member_of(one) for one in add or []],
        "remove": [member_of(one) for one in remove or []],
    }
    done = api.post(f"{path_of(name)}/members", body)
    said = [f"{text_of_member(one)} has {name}" for one in done["added"]]
    said += [f"{text_of_member(one)} no longer has {name}" for one in done["removed"]]
    emit(form, done, "\n".join(said) or "nothing to change")
