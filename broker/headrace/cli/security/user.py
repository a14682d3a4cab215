"""`headrace user`: who may log in, through the admin API."""

import secrets
import sys
from pathlib import Path
from typing import Annotated
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import AdminApi, admin_addresses
from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import emit, table

app = typer.Typer(
    help="Create, list and delete the users that log in.",
    no_args_is_help=True,
    rich_markup_mode=None,
)
USERS = "/v1/security/users"
# 24 bytes: as hard to guess as the keys that are derived from it.
MADE_BYTES = 24

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The user's name.")]
PasswordOption = Annotated[
    Path | None,
    typer.Option(
        "--password-file",
        help="File with the password in its first line; -: standard input. Without it, a password "
        "is made and shown this once.",
        allow_dash=True,
        dir_okay=False,
        show_default=False,
    ),
]


@app.command("create")
def create(
    name: NameArgument,
    file: PasswordOption = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Create a user. Access rules call it User:NAME."""
    password = password_from(file)
    api = AdminApi(admin_addresses(admin), timeout)
    api.post(USERS, {"username": name, "password": password})
    _tell(form, f"created {name}", name, None if file else password)


@app.command("password")
def password(
    name: NameArgument,
    file: PasswordOption = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Give a user another password. Its open connections stay open."""
    new = password_from(file)
    api = AdminApi(admin_addresses(admin), timeout)
    done = api.put(f"{USERS}/{quote(name, safe='')}", {"password": new})
    text = f"{name} has another password" if done["changed"] else f"{name} has that password"
    _tell(form, text, name, None if file else new)


@app.command("list")
def list_users(
    admin: AdminOption = None, timeout: TimeoutOption = 30, form: FormatOption = Format.TEXT
) -> None:
    """List the users."""
    names = AdminApi(admin_addresses(admin), timeout).get(USERS)
    emit(form, names, table(("USER",), [(name,) for name in names]) if names else "no users")


@app.command("delete")
def delete(
    name: NameArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Delete a user. Its open connections end with their next request; its rules stay."""
    AdminApi(admin_addresses(admin), timeout).delete(f"{USERS}/{quote(name, safe='')}")
    emit(form, {"deleted": name}, f"deleted {name}")


def password_from(file: Path | None) -> str:
    """The first line of the file, or a new password. Raises CliError."""
    if file is None:
        return secrets.token_urlsafe(MADE_BYTES)
    if str(file) == "-":
        text = sys.stdin.readline()
    else:
        try:
            text = file.read_text(encoding="utf-8-sig")
        except UnicodeDecodeError as error:
            raise CliError(f"{file}: not in UTF-8", USAGE) from error
    first = text.splitlines()[0] if text else ""
    if not first:
        raise CliError(f"{file}: the first line is empty; it must be the password", USAGE)
    return first


def _tell(form: Format, done: str, name: str, shown: str | None) -> None:
    text = f"{done}; its password, shown only now: {shown}" if shown else done
    emit(form, {"user": name, "password": shown}, text)
