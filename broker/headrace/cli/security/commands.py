"""`headrace security`: from an open cluster to one that asks who comes."""

import sys
from pathlib import Path
from typing import Annotated

import typer

from headrace.cli.clients.admin import AdminApi, admin_addresses
from headrace.cli.errors import REFUSED, USAGE, CliError
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import emit, note
from headrace.cli.security.user import USERS, PasswordOption, password_from

app = typer.Typer(
    help="Make the first user, and see what is open to strangers.",
    no_args_is_help=True,
    rich_markup_mode=None,
)
CONFIG = "/v1/cluster_config"


@app.command("init")
def init(
    user: Annotated[str, typer.Option("--user", "-u", help="The superuser's name.")] = "admin",
    file: PasswordOption = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Make a user who may do everything, and have access rules heeded from now on.

    Run it on a node, as root. Again with the same password it changes nothing.
    """
    if ";" in user:
        raise CliError("--user must not contain ';', which separates super.users", USAGE)
    api = AdminApi(admin_addresses(admin), timeout)
    password = password_from(file)
    made = make_superuser(api, user, password)
    shown = None if file else password
    done = f"{user} may do everything, and access rules are heeded"
    secret = f"\nits password, shown only now: {shown}" if shown else ""
    emit(form, {"user": user, "password": shown, "changed": made}, done + secret)


def make_superuser(api: AdminApi, user: str, password: str) -> bool:
    """Makes the user and switches access rules on; false if all was so already."""
    try:
        made = bool(api.post(USERS, {"username": user, "password": password})["changed"])
    except CliError as error:
        if "already" not in str(error):
            raise
        why = f"{error}, with another password; `headrace user password {user}` changes it"
        raise CliError(why, error.status) from error
    known = api.get(CONFIG)
    principal = f"User:{user}"
    names = [name for name in known["super.users"].split(";") if name]
    wanted = {"authorization": "on", "super.users": ";".join(sorted({*names, principal}))}
    if all(known[key] == value for key, value in wanted.items()):
        return made
    api.put(CONFIG, {"upsert": wanted})
    return True


@app.command("apply")
def apply(
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE",
            help="YAML with users, their rules, and quotas; -: standard input.",
            allow_dash=True,
            dir_okay=False,
        ),
    ],
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Only say what would change, passwords aside.")
    ] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Bring users, rules and quotas to what a file says; what it leaves out stays."""
    from headrace.cli.security import apply as access

    text = sys.stdin.read() if str(file) == "-" else file.read_text(encoding="utf-8-sig")
    made = access.apply(AdminApi(admin_addresses(admin), timeout), file, text, dry=dry_run)
    emit(form, {"changes": made}, "\n".join(made) or "nothing to change")


@app.command("request")
def request(
    names: Annotated[
        list[str],
        typer.Argument(metavar="NAME", help="Addresses and host names that others use."),
    ],
    key: Annotated[
        Path,
        typer.Option(
            "--key", help="The node's private key; made if there is none.", dir_okay=False
        ),
    ],
    cluster: Annotated[
        str | None,
        typer.Option(
            "--cluster",
            help="Mark the certificate as a node of this cluster. Omit it for client certificates.",
            show_default=False,
        ),
    ] = None,
    form: FormatOption = Format.TEXT,
) -> None:
    """Print a request for this node's certificate (PKCS #10), for an authority to sign."""
    from headrace._engine import request_certificate
    from headrace.settings.addresses import host
    from headrace.settings.edit import write_atomically

    known = key.read_text(encoding="ascii") if key.exists() else None
    try:
        names = [host(name) for name in names]
        text, made = request_certificate(names[0], names, cluster, known)
    except ValueError as error:
        raise CliError(f"{error} ({', '.join(names)}; --key {key})", USAGE) from error
    if known is None:
        write_atomically(key, made, new_file_mode=0o640)
    if cluster is None and form is Format.TEXT:
        note("this request is not marked as a node's; add --cluster NAME for a node certificate")
    emit(form, {"request": text, "key": str(key)}, text.rstrip())


@app.command("check")
def check(
    admin: AdminOption = None, timeout: TimeoutOption = 5, form: FormatOption = Format.TEXT
) -> None:
    """Show what a node leaves open to other machines, and what closes it. Exit status 3 if any."""
    report = AdminApi(admin_addresses(admin), timeout).get("/v1/security/report")
    texts = list(dict.fromkeys(alert["description"] for alert in report["alerts"]))
    emit(form, report, "\n".join(texts) if texts else "nothing is open to strangers")
    if texts:
        raise typer.Exit(REFUSED)
