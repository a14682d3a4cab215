"""`headrace quota`: manage client quotas through the admin API."""

from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import admin_client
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
from headrace.readers.quota_syntax import check_entity, format_entity, parse_entity, parse_limits

app = command_group("Manage client quotas.")
QUOTAS = "/v1/security/quotas"
EntityArgument = Annotated[
    list[str],
    typer.Argument(
        metavar="ENTITY...",
        help="user:NAME, client:ID, both, or ip:ADDRESS. The name * selects the default quota.",
    ),
]


@app.command("set")
def set_quota(
    arguments: Annotated[
        list[str],
        typer.Argument(
            metavar="ENTITY... LIMIT=VALUE...",
            help="ENTITY is user:NAME, client:ID, both, or ip:ADDRESS; the name * selects "
            "the default quota. LIMIT is producer_byte_rate, consumer_byte_rate, "
            "request_percentage, controller_mutation_rate or, for an address, "
            "connection_creation_rate. Byte rates accept units, such as 10MiB. An empty "
            "VALUE removes the limit.",
        ),
    ],
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Set a quota, which each broker enforces separately.

    Example: `headrace quota set user:ann producer_byte_rate=10MiB`
    """
    # The name of a certificate's user contains `=` too.
    components = [text for text in arguments if "=" not in text or ":" in text.partition("=")[0]]
    entity = parse_entity(components)
    check_entity(entity)
    limits = dict(text.split("=", 1) for text in arguments if text not in components)
    if not limits:
        raise CliError("specify at least one limit, such as producer_byte_rate=10MiB", USAGE)
    api = admin_client(admin, timeout)
    existing = [quota for quota in api.get(QUOTAS) if entity == _entity(quota)]
    merged = {**(existing[0]["limits"] if existing else {}), **parse_limits(limits)}
    quota = api.put(QUOTAS, {**entity, "limits": merged})
    emit(fmt, quota, _table([quota]))


@app.command("list")
def list_quotas(
    admin: AdminOption = None, timeout: TimeoutOption = 30, fmt: FormatOption = Format.TEXT
) -> None:
    """List quotas."""
    quotas = admin_client(admin, timeout).get(QUOTAS)
    emit(fmt, quotas, _table(quotas) if quotas else "no quotas")


@app.command("delete")
def delete(
    components: EntityArgument,
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Delete all quotas of an entity."""
    entity = parse_entity(components)
    api = admin_client(admin, timeout)
    subject = f"the quotas of {escape(format_entity(entity))}"
    if dry_run:
        subject += f"\n{_table([quota for quota in api.get(QUOTAS) if entity == _entity(quota)])}"
    else:
        api.put(QUOTAS, {**entity, "limits": {}})
    emit_deletion(fmt, entity, subject, dry_run=dry_run)


def _entity(quota: dict[str, Any]) -> dict[str, str]:
    return {key: quota[key] for key in ("user", "client_id", "ip") if quota.get(key)}


def _table(quotas: list[dict[str, Any]]) -> str:
    rows = [
        (format_entity(quota), key, value)
        for quota in quotas
        for key, value in quota["limits"].items()
        if value is not None
    ]
    return table(("ENTITY", "LIMIT", "VALUE"), rows) if rows else "no limits"
