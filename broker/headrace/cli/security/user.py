"""`headrace user`: manage SASL users through the admin API."""

import secrets
from pathlib import Path
from typing import Annotated
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import admin_client
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.options import (
    AdminOption,
    DryRunOption,
    Format,
    FormatOption,
    TimeoutOption,
    command_group,
)
from headrace.cli.output import emit, emit_deletion, escape, table
from headrace.readers.textfile import read_secret

app = command_group("Manage SASL users.")
USERS = "/v1/security/users"
# Enough entropy that guessing a generated password is infeasible.
PASSWORD_BYTES = 24

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="User name.")]
PasswordOption = Annotated[
    Path | None,
    typer.Option(
        "--password-file",
        help="File whose first line is the password, or - for standard input. If omitted, a "
        "password is generated and shown once.",
        allow_dash=True,
        dir_okay=False,
    ),
]


@app.command("create")
def create(
    name: NameArgument,
    file: PasswordOption = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Create a user, with the principal User:NAME."""
    password = read_or_generate_password(file)
    api = admin_client(admin, timeout)
    api.post(USERS, {"username": name, "password": password})
    _report(fmt, f"created {name}", name, None if file else password)


@app.command("password")
def password(
    name: NameArgument,
    file: PasswordOption = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Change a user's password.

    Existing connections stay open.
    """
    new_password = read_or_generate_password(file)
    api = admin_client(admin, timeout)
    response = api.put(user_path(name), {"password": new_password})
    text = (
        f"changed the password of {name}"
        if response["changed"]
        else f"user {name} has that password already"
    )
    _report(fmt, text, name, None if file else new_password)


@app.command("list")
def list_users(
    admin: AdminOption = None, timeout: TimeoutOption = 30, fmt: FormatOption = Format.TEXT
) -> None:
    """List users."""
    names = admin_client(admin, timeout).get(USERS)
    emit(fmt, names, table(("USER",), [(name,) for name in names]) if names else "no users")


@app.command("delete")
def delete(
    name: NameArgument,
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Delete a user.

    The user's connections are closed on their next request. The user's ACLs are kept.
    """
    api = admin_client(admin, timeout)
    if not dry_run:
        api.delete(user_path(name))
    elif name not in api.get(USERS):
        raise CliError(f'user "{name}" not found', REJECTED)
    emit_deletion(fmt, {"deleted": name}, escape(name), dry_run=dry_run)


def user_path(name: str) -> str:
    return f"{USERS}/{quote(name, safe='')}"


def read_or_generate_password(file: Path | None) -> str:
    """Return the first line of `file`, or a generated password if `file` is None."""
    return secrets.token_urlsafe(PASSWORD_BYTES) if file is None else read_secret(file)


def _report(fmt: Format, summary: str, name: str, generated: str | None) -> None:
    text = f"{summary}; password (shown only once): {generated}" if generated else summary
    emit(fmt, {"user": name, "password": generated}, escape(text))
