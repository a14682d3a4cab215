"""`headrace acl`: manage ACLs through the admin API."""

import re
from functools import partial
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import admin_client
from headrace.cli.errors import REJECTED, USAGE, CliError
from headrace.cli.options import (
    AdminOption,
    DryRunOption,
    Format,
    FormatOption,
    TimeoutOption,
    command_group,
)
from headrace.cli.output import emit, note, table
from headrace.readers.acl_syntax import (
    PRINCIPAL_TYPES,
    SECOND_RESOURCE,
    SINGLETON_RESOURCES,
    AmbiguousNameError,
    check_host,
    check_principal_name,
    check_resource_name,
    split_principal,
)

app = command_group("Manage and test ACLs.")
ACLS = "/v1/security/acls"
DECISION_REASONS = {
    "super_user": "the principal is a superuser",
    "no_rule": "the resource has ACLs, but none allows this operation",
    "uncovered": "the resource has no ACLs, so allow.everyone.if.no.acl.found applies",
}

PrincipalArgument = Annotated[
    str,
    typer.Argument(
        metavar="PRINCIPAL",
        help="User name, role:NAME, group:NAME (a token group), or * for all users.",
    ),
]
OperationArgument = Annotated[
    str,
    typer.Argument(
        metavar="OPERATION", help="Operation, such as all, read, write, create or describe."
    ),
]
ResourceArgument = Annotated[
    str,
    typer.Argument(
        metavar="RESOURCE",
        help="topic:NAME, group:NAME, transactional_id:NAME, subject:NAME, cluster or "
        "registry. A trailing * makes NAME a prefix.",
    ),
]
HostOption = Annotated[
    str, typer.Option(metavar="IP", help="Client address, CIDR block, or * for any.")
]


@app.command("create")
def create(
    principal: PrincipalArgument,
    operation: OperationArgument,
    resource: ResourceArgument,
    deny: Annotated[
        bool, typer.Option("--deny", help="Create a deny ACL, which overrides allow ACLs.")
    ] = False,
    host: HostOption = "*",
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Create an ACL.

    Example: `headrace acl create ann read topic:orders`
    """
    acl = build_acl(principal, operation, resource, host, deny=deny)
    check_acl(acl)
    admin_client(admin, timeout).post(ACLS, {"rules": [acl]})
    emit(fmt, acl, _table([acl]))


@app.command("list")
def list_acls(
    principal: Annotated[
        str | None, typer.Option("--user", "-u", help="Filter by principal.")
    ] = None,
    resource: Annotated[
        str | None,
        typer.Option("--resource", "-r", help="Filter by resource, such as topic:orders."),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """List ACLs."""
    query = {"principal": qualify_principal(principal)} if principal else {}
    query |= _parse_resource(resource) if resource else {}
    acls = admin_client(admin, timeout).get(ACLS, **query)
    emit(fmt, acls, _table(acls) if acls else "no ACLs")


@app.command("delete")
def delete(
    principal: PrincipalArgument,
    operation: OperationArgument,
    resource: ResourceArgument,
    deny: Annotated[bool, typer.Option("--deny", help="Delete a deny ACL.")] = False,
    host: HostOption = "*",
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Delete an ACL.

    Pass the same arguments that created it.
    """
    acl = build_acl(principal, operation, resource, host, deny=deny)
    api = admin_client(admin, timeout)
    if not dry_run:
        deleted = api.delete(ACLS, **acl)
        emit(fmt, deleted, f"deleted:\n{_table([deleted])}")
    elif acl in api.get(ACLS, principal=acl["principal"]):
        emit(fmt, {**acl, "dry_run": True}, f"would delete:\n{_table([acl])}")
    else:
        raise CliError("the ACL does not exist; list ACLs with: headrace acl list", REJECTED)


@app.command("test")
def check_access(
    principal: PrincipalArgument,
    operation: OperationArgument,
    resource: ResourceArgument,
    host: Annotated[str, typer.Option(metavar="IP", help="Client address.")] = "127.0.0.1",
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Test whether a principal is authorized for an operation.

    Prints the deciding ACL. Exits with status 3 if access is denied.
    """
    target = _parse_resource(resource)
    if target.pop("pattern") == "prefixed":
        raise CliError("specify a literal resource name, without a trailing *", USAGE)
    request = {
        "principal": qualify_principal(principal),
        "host": host,
        "operation": operation,
        **target,
    }
    decision = admin_client(admin, timeout).post(f"{ACLS}/test", request)
    acl = decision["rule"]
    lines = ["allowed" if decision["allowed"] else "denied"]
    lines.append(f"by this ACL:\n{_table([acl])}" if acl else DECISION_REASONS[decision["because"]])
    if decision["authorization"] != "on":
        lines.append("ACLs are not enforced yet: the cluster property `authorization` is not `on`")
    emit(fmt, decision, "\n".join(lines))
    if not decision["allowed"]:
        raise typer.Exit(REJECTED)


def build_acl(
    principal: str, operation: str, resource: str, host: str, *, deny: bool
) -> dict[str, str]:
    """Build an ACL in the admin API format, or raise CliError."""
    return {
        "principal": qualify_principal(principal),
        "host": host,
        "permission": "deny" if deny else "allow",
        "operation": _snake_case(operation),
        **_parse_resource(resource),
    }


def check_acl(acl: dict[str, str]) -> None:
    """Reject a new ACL that could never match. Existing ones can still be listed and deleted."""
    check_resource = partial(check_resource_name, acl["resource_type"])
    for check, name in ((check_principal, acl["principal"]), (check_resource, acl["resource"])):
        try:
            check(name)
        except AmbiguousNameError:
            # A mistaken deny leaves access open.
            if acl["permission"] == "deny":
                raise
            _warn_literal(name)
    if acl["pattern"] == "prefixed" and acl["resource"] == "*":
        raise CliError("invalid resource name '**': write * for all resources", USAGE)
    check_host(acl["host"])


def check_principal(principal: str) -> None:
    kind, name = split_principal(principal)
    if kind not in PRINCIPAL_TYPES.values():
        raise CliError(
            f"invalid principal {principal!r}: expected NAME, user:NAME, group:NAME or role:NAME",
            USAGE,
        )
    check_principal_name(name)


def check_member(principal: str) -> None:
    """Check a role member or superuser. A type, as in `group:Sales, EMEA`, marks one whole name."""
    try:
        check_principal(principal)
    except AmbiguousNameError:
        if principal.count(":") != 1 or re.search("[;*{]", principal):
            raise
        _warn_literal(principal)


def _warn_literal(name: str) -> None:
    note(f"warning: {name!r} is matched literally, not as a list, pattern or placeholder")


def _snake_case(name: str) -> str:
    """Normalize DescribeConfigs and describe-configs to describe_configs."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])|[-.]", "_", name.strip()).lower()


def qualify_principal(principal: str) -> str:
    """Qualify a name with its principal type: `ann` becomes `User:ann`."""
    return ":".join(split_principal(principal))


def _parse_resource(text: str) -> dict[str, str]:
    """Parse a resource pattern such as `topic:orders*`, or raise CliError."""
    kind, _, name = text.partition(":")
    kind = _snake_case(kind)
    if not SECOND_RESOURCE.search(name):
        name = SINGLETON_RESOURCES.get(kind, name)
    if not name:
        raise CliError(
            f"invalid resource {text}: expected TYPE:NAME (such as topic:orders), cluster or "
            "registry",
            USAGE,
        )
    prefix = name.removesuffix("*")
    is_prefix = prefix not in ("", name)
    return {
        "resource_type": kind,
        "resource": prefix if is_prefix else name,
        "pattern": "prefixed" if is_prefix else "literal",
    }


def format_acl(acl: dict[str, Any]) -> str:
    """Format an ACL in the manifest syntax of `headrace security apply`."""
    verb = "deny " if acl["permission"] == "deny" else ""
    origin = "" if acl["host"] == "*" else f" from {acl['host']}"
    return f"{verb}{acl['operation']} {_format_resource(acl)}{origin}"


def _format_resource(acl: dict[str, Any]) -> str:
    if acl["resource_type"] in SINGLETON_RESOURCES:
        return str(acl["resource_type"])
    star = "*" if acl["pattern"] == "prefixed" else ""
    return f"{acl['resource_type']}:{acl['resource']}{star}"


def _table(acls: list[dict[str, Any]]) -> str:
    keys = ("principal", "permission", "operation")
    rows = [(*(acl[key] for key in keys), _format_resource(acl), acl["host"]) for acl in acls]
    return table(("PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "HOST"), rows)
