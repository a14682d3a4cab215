"""`headrace acl`: who may do what, through the admin API."""

import re
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import AdminApi, admin_addresses
from headrace.cli.errors import REFUSED, USAGE, CliError
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import emit, table

app = typer.Typer(
    help="Create, list, delete and try access rules.",
    no_args_is_help=True,
    rich_markup_mode=None,
)
ACLS = "/v1/security/acls"
# What there is one of, and its name in rules.
ONLY = {"cluster": "kafka-cluster", "registry": "registry"}
# What may stand before a name, and what the stored rules call it.
KINDS = {"user": "User", "group": "Group", "role": "RedpandaRole"}
BECAUSE = {
    "super_user": "a superuser may do everything",
    "no_rule": "rules are about it, and none allows this",
    "uncovered": "no rule is about it, so allow.everyone.if.no.acl.found decides",
}

UserArgument = Annotated[
    str,
    typer.Argument(
        metavar="USER", help="A user's name; *: everybody; role:NAME; group:NAME as tokens name it."
    ),
]
OperationArgument = Annotated[
    str, typer.Argument(metavar="OPERATION", help="all, read, write, create, delete, describe, …")
]
ResourceArgument = Annotated[
    str,
    typer.Argument(
        metavar="RESOURCE",
        help="topic:NAME, group:NAME, transactional_id:NAME, subject:NAME (of the schema "
        "registry), cluster or registry. A * at the end of NAME: all names that begin so.",
    ),
]
HostOption = Annotated[str, typer.Option("--host", help="Only from this address; *: from any.")]


@app.command("create")
def create(
    user: UserArgument,
    operation: OperationArgument,
    resource: ResourceArgument,
    deny: Annotated[
        bool, typer.Option("--deny", help="Forbid it; this beats every allow.")
    ] = False,
    host: HostOption = "*",
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Allow a user to do something, e.g. `headrace acl create ann read topic:orders`."""
    rule = rule_of(user, operation, resource, host, deny=deny)
    AdminApi(admin_addresses(admin), timeout).post(ACLS, {"rules": [rule]})
    emit(form, rule, _table([rule]))


@app.command("list")
def list_rules(
    user: Annotated[str | None, typer.Option("--user", "-u", help="Only this user's.")] = None,
    resource: Annotated[
        str | None, typer.Option("--resource", "-r", help="Only rules written for it.")
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """List the access rules."""
    query = {"principal": principal_of(user)} if user else {}
    query |= _resource(resource) if resource else {}
    rules = AdminApi(admin_addresses(admin), timeout).get(ACLS, **query)
    emit(form, rules, _table(rules) if rules else "no rules")


@app.command("delete")
def delete(
    user: UserArgument,
    operation: OperationArgument,
    resource: ResourceArgument,
    deny: Annotated[bool, typer.Option("--deny", help="The rule that forbids it.")] = False,
    host: HostOption = "*",
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Delete a rule, written as for `create`."""
    rule = rule_of(user, operation, resource, host, deny=deny)
    deleted = AdminApi(admin_addresses(admin), timeout).delete(ACLS, **rule)
    emit(form, deleted, f"deleted:\n{_table([deleted])}")


@app.command("test")
def decide(
    user: UserArgument,
    operation: OperationArgument,
    resource: ResourceArgument,
    host: Annotated[str, typer.Option("--host", help="Where from.")] = "127.0.0.1",
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Say whether a user may do something, and which rule decides. Exit status 3 if not."""
    found = _resource(resource)
    if found.pop("pattern") == "prefixed":
        raise CliError("try one name, without a * at its end", USAGE)
    question = {"principal": principal_of(user), "host": host, "operation": operation, **found}
    verdict = AdminApi(admin_addresses(admin), timeout).post(f"{ACLS}/test", question)
    rule = verdict["rule"]
    lines = ["allowed" if verdict["allowed"] else "refused"]
    lines.append(f"by this rule:\n{_table([rule])}" if rule else BECAUSE[verdict["because"]])
    if verdict["authorization"] != "on":
        lines.append("rules are not heeded yet: the cluster property authorization is not on")
    emit(form, verdict, "\n".join(lines))
    if not verdict["allowed"]:
        raise typer.Exit(REFUSED)


def rule_of(user: str, operation: str, resource: str, host: str, *, deny: bool) -> dict[str, str]:
    """A rule as the admin API has it. Raises CliError."""
    # DescribeConfigs and describe-configs are describe_configs
    parted = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", operation)
    return {
        "principal": principal_of(user),
        "host": host,
        "permission": "deny" if deny else "allow",
        "operation": parted.replace("-", "_").lower(),
        **_resource(resource),
    }


def principal_of(user: str) -> str:
    """`User:ann` for `ann`."""
    return ":".join(parted(user))


def parted(user: str) -> tuple[str, str]:
    """`User` and `ann` for `ann`; `role:ops` is a role."""
    kind, colon, name = user.partition(":")
    return (KINDS.get(kind.lower(), kind), name) if colon else (KINDS["user"], user)


def _resource(text: str) -> dict[str, str]:
    """`topic:orders*` as a rule has it. Raises CliError."""
    kind, colon, name = text.partition(":")
    if kind.lower() in ONLY and not colon:
        name = ONLY[kind.lower()]
    if not name:
        raise CliError(f"{text}: write topic:NAME, group:NAME, …, cluster or registry", USAGE)
    prefix = name.removesuffix("*")
    is_prefix = prefix not in ("", name)
    return {
        "resource_type": kind.lower(),
        "resource": prefix if is_prefix else name,
        "pattern": "prefixed" if is_prefix else "literal",
    }


def text_of(rule: dict[str, Any]) -> str:
    """What a rule says, as files for `headrace security apply` have it."""
    verb = "deny " if rule["permission"] == "deny" else ""
    origin = "" if rule["host"] == "*" else f" from {rule['host']}"
    return f"{verb}{rule['operation']} {_resource_text(rule)}{origin}"


def _resource_text(rule: dict[str, Any]) -> str:
    if rule["resource_type"] in ONLY:
        return str(rule["resource_type"])
    star = "*" if rule["pattern"] == "prefixed" else ""
    return f"{rule['resource_type']}:{rule['resource']}{star}"


def _table(rules: list[dict[str, Any]]) -> str:
    """The rules, with resources written as commands take them."""
    keys = ("principal", "permission", "operation")
    rows = [(*(rule[key] for key in keys), _resource_text(rule), rule["host"]) for rule in rules]
    return table(("PRINCIPAL", "RULE", "OPERATION", "RESOURCE", "FROM"), rows)
