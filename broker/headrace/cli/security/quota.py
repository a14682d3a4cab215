"""`headrace quota`: how much users, client ids and addresses may use, through the admin API."""

from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import AdminApi, admin_addresses
from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import emit, table
from headrace.quota_syntax import format_entity, parse_entity, parse_limits

app = typer.Typer(help="Set, list and delete quotas.", no_args_is_help=True, rich_markup_mode=None)
QUOTAS = "/v1/security/quotas"
WhoArgument = Annotated[
    list[str],
    typer.Argument(
        metavar="WHO...",
        help="user:NAME, client:ID, both, or ip:ADDRESS. With * as the name: everybody without a "
        "quota of their own.",
    ),
]


@app.command("set")
def set_quota(
    words: Annotated[
        list[str],
        typer.Argument(
            metavar="WHO... LIMIT=VALUE...",
            help="WHO: user:NAME, client:ID, both, or ip:ADDRESS; * as the name is everybody "
            "without a quota of their own. LIMIT: producer_byte_rate or consumer_byte_rate "
            "(10MiB), request_percentage, controller_mutation_rate; for an address "
            "connection_creation_rate. An empty VALUE takes the limit away.",
        ),
    ],
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Limit what somebody uses of each node, e.g. `quota set user:ann producer_byte_rate=10MiB`."""
    entity = parse_entity([word for word in words if "=" not in word])
    pairs = dict(word.split("=", 1) for word in words if "=" in word)
    if not pairs:
        raise CliError("write what is limited, e.g. producer_byte_rate=10MiB", USAGE)
    api = AdminApi(admin_addresses(admin), timeout)
    known = [quota for quota in api.get(QUOTAS) if entity == _entity(quota)]
    merged = {**(known[0]["limits"] if known else {}), **parse_limits(pairs)}
    quota = api.put(QUOTAS, {**entity, "limits": merged})
    emit(form, quota, _table([quota]))


@app.command("list")
def list_quotas(
    admin: AdminOption = None, timeout: TimeoutOption = 30, form: FormatOption = Format.TEXT
) -> None:
    """List the quotas."""
    quotas = AdminApi(admin_addresses(admin), timeout).get(QUOTAS)
    emit(form, quotas, _table(quotas) if quotas else "no quotas")


@app.command("delete")
def delete(
    of: WhoArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Take all limits of somebody away."""
    entity = parse_entity(of)
    AdminApi(admin_addresses(admin), timeout).put(QUOTAS, {**entity, "limits": {}})
    emit(form, entity, f"no quota for {format_entity(entity)}")


def _entity(quota: dict[str, Any]) -> dict[str, str]:
    return {key: quota[key] for key in ("user", "client_id", "ip") if quota.get(key)}


def _table(quotas: list[dict[str, Any]]) -> str:
    rows = [
        (format_entity(quota), key, value)
        for quota in quotas
        for key, value in quota["limits"].items()
        if value is not None
    ]
    return table(("WHO", "LIMIT", "VALUE"), rows) if rows else "no limits"
