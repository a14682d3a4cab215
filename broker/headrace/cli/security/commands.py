"""`headrace security`: set up and check authentication, authorization and certificates."""

from pathlib import Path
from typing import Annotated

import typer

from headrace.cli.clients.admin import CLUSTER_CONFIG, AdminApi, admin_client
from headrace.cli.errors import REJECTED, USAGE, CliError
from headrace.cli.options import (
    AdminOption,
    Format,
    FormatOption,
    TimeoutOption,
    command_group,
    file_argument,
)
from headrace.cli.output import emit, emit_changes, escape, note
from headrace.cli.security.user import USERS, PasswordOption, read_or_generate_password
from headrace.files import write_atomically
from headrace.readers.textfile import read_pem

app = command_group("Set up and check cluster security.")


@app.command("init")
def init(
    user: Annotated[str, typer.Option("--user", "-u", help="The superuser's name.")] = "admin",
    file: PasswordOption = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Create a superuser and enable ACL enforcement.

    Run this command as root on a node. Running it again with the same password changes nothing.
    """
    if ";" in user:
        raise CliError("--user must not contain ';', which separates super.users", USAGE)
    api = admin_client(admin, timeout)
    password = read_or_generate_password(file)
    changed = create_superuser(api, user, password)
    generated = None if file else password
    summary = f"{escape(user)} is a superuser, and ACLs are enforced"
    password_line = f"\npassword (shown only once): {generated}" if generated else ""
    emit(fmt, {"user": user, "password": generated, "changed": changed}, summary + password_line)


def create_superuser(api: AdminApi, user: str, password: str) -> bool:
    """Create a superuser and enable ACL enforcement. Return whether anything changed."""
    try:
        changed = bool(api.post(USERS, {"username": user, "password": password})["changed"])
    except CliError as error:
        if "already" not in str(error):
            raise
        message = f"{error}; the password differs, change it with `headrace user password {user}`"
        raise CliError(message, error.exit_status) from error
    current = api.get(CLUSTER_CONFIG)
    principal = f"User:{user}"
    superusers = [name for name in current["super.users"].split(";") if name]
    desired = {"authorization": "on", "super.users": ";".join(sorted({*superusers, principal}))}
    if all(current[key] == value for key, value in desired.items()):
        return changed
    api.put(CLUSTER_CONFIG, {"upsert": desired})
    return True


@app.command("apply")
def apply(
    file: Annotated[
        Path,
        file_argument("YAML manifest of users, roles, ACLs and quotas, or - for standard input."),
    ],
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run", help="Show the changes (except to passwords) without applying them."
        ),
    ] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Apply users, roles, ACLs and quotas from a manifest.

    Anything that the manifest omits is left unchanged.
    """
    from headrace.cli.security.apply import Reconciler, read
    from headrace.readers.yamlfile import read_yaml

    manifest = read(read_yaml(file), str(file))
    reconciler = Reconciler(admin_client(admin, timeout), dry_run=dry_run)
    reconciler.apply(manifest)
    emit_changes(fmt, reconciler.changes, dry_run=dry_run)


@app.command("csr")
def csr(
    names: Annotated[
        list[str],
        typer.Argument(metavar="NAME...", help="Host names and IP addresses for the certificate."),
    ],
    key: Annotated[
        Path, typer.Option(help="Private key file. Generated if it does not exist.", dir_okay=False)
    ],
    cluster: Annotated[
        str | None,
        typer.Option(
            help="Mark the certificate as a node of this cluster. Omit it for client certificates."
        ),
    ] = None,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Print a certificate signing request (PKCS #10)."""
    from headrace._engine import request_certificate
    from headrace.settings.addresses import host

    existing_key = read_pem(key) if key.exists() else None
    try:
        names = [host(name) for name in names]
        csr_pem, key_pem = request_certificate(names[0], names, cluster, existing_key)
    except ValueError as error:
        raise CliError(f"{error} ({', '.join(names)}; --key {key})", USAGE) from error
    if existing_key is None:
        write_atomically(key, key_pem, new_file_mode=0o640)
    if cluster is None and fmt is Format.TEXT:
        note("this is not a request for a node certificate; add --cluster NAME to make it one")
    emit(fmt, {"request": csr_pem, "key": str(key)}, csr_pem.rstrip())


@app.command("check")
def check(
    admin: AdminOption = None, timeout: TimeoutOption = 5, fmt: FormatOption = Format.TEXT
) -> None:
    """Check a node for insecure settings.

    Lists each finding with its fix, and exits with status 3 if there are any.
    """
    report = admin_client(admin, timeout).get("/v1/security/report")
    findings = list(dict.fromkeys(alert["description"] for alert in report["alerts"]))
    emit(fmt, report, "\n".join(map(escape, findings)) or "no security issues found")
    if findings:
        raise typer.Exit(REJECTED)
