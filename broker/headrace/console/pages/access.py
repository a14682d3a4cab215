"""Users, ACLs, quotas and the cluster configuration."""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

from headrace.cluster.configs import SECURITY_PROPERTIES
from headrace.cluster.kafka import User
from headrace.console.context import PAGE_ROWS, Form, RequestContext, Routes, paginate
from headrace.console.properties import PER_NODE, Property, form_value, sections
from headrace.errors import InvalidArgumentError
from headrace.readers.acl_syntax import (
    SINGLETON_RESOURCES,
    check_host,
    check_principal_name,
    check_resource_name,
    split_principal,
)
from headrace.readers.quota_syntax import check_entity, parse_entity, parse_limits
from headrace.readers.units import InvalidValueError

if TYPE_CHECKING:
    from starlette.responses import Response

# Common grants: the label, and the resource type and operation of each ACL.
ACL_PRESETS = {
    "write": ("Produce (write)", (("topic", "write"),)),
    "read": ("Consume (read topic, read group)", (("topic", "read"), ("group", "read"))),
    "look": ("View configuration (describe_configs)", (("topic", "describe_configs"),)),
    "run": ("Manage (alter_configs, delete)", (("topic", "alter_configs"), ("topic", "delete"))),
}
OPERATIONS = (
    "read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs",
    "idempotent_write", "cluster_action", "all",
)  # fmt: skip
RESOURCE_TYPES = ("topic", "group", "transactional_id", "subject", *SINGLETON_RESOURCES)
PASSWORD_BYTES = 18
ENTITIES = {"user": "user", "client_id": "client-id", "ip": "ip"}
QUOTA_TYPES = (
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
)

ROUTES = Routes()


@ROUTES.get("/access")
async def _access(context: RequestContext) -> Response:
    await context.authorize("describe")
    access = context.cluster.access
    decision, message = None, ""
    if principal := context.query("principal"):
        user = User((f"User:{principal.removeprefix('User:')}",), context.user.host)
        resource_type, _, name = context.query("resource").partition(":")
        operation = context.query("operation") or "read"
        try:
            decision = await access.explain(user, operation, resource_type or "topic", name)
        except InvalidArgumentError as error:
            message = str(error)
    text, start = context.query("q").lower(), context.number("from")
    acls = [acl for acl in await access.acls() if text in " ".join(map(str, acl.values())).lower()]
    return context.render(
        "access.html",
        title="Security",
        access=await access.status(),
        users=await access.users(),
        acls=acls[start : start + PAGE_ROWS],
        page=paginate(len(acls), start),
        operations=OPERATIONS,
        decision=decision,
        message=message,
        is_allowed=await context.is_allowed("alter", "cluster"),
    )


@ROUTES.get("/access/user")
async def _user_form(context: RequestContext) -> Response:
    is_allowed = await context.is_allowed("alter", "cluster")
    return context.render("user_create.html", title="Create user", is_allowed=is_allowed)


@ROUTES.post("/access/user", _user_form)
async def _change_user(context: RequestContext, form: Form) -> Response:
    """Create a user, reset its password or delete it."""
    await context.authorize("alter")
    access, name = context.cluster.access, form.get("user", "").strip()
    if "delete" in form:
        await access.delete_user(name)
        return context.redirect("/access", f"User {name} deleted.")
    password = form.get("password", "") or secrets.token_urlsafe(PASSWORD_BYTES)
    is_new = all(user["name"] != name for user in await access.users())
    if "new" in form and not is_new:
        raise HTTPException(409, f"user {name} already exists; reset its password instead")
    await access.set_password(name, password, create=is_new)
    if form.get("password"):
        return context.redirect("/access", f"Password set for {name}.")
    # Rendered directly, so that the password never appears in a URL or cookie.
    return context.render(
        "password.html", title=f"Password for {name}", name=name, password=password
    )


def _acl(form: Form, operation: str, resource_type: str, pattern: str) -> dict[str, str]:
    """Return one ACL for a form's principal and host. Raises InvalidValueError."""
    principal_type, principal = split_principal(form.get("principal", "").strip())
    host = form.get("host", "").strip() or "*"
    pattern = SINGLETON_RESOURCES.get(resource_type, pattern.strip())
    if not principal or not pattern:
        raise InvalidValueError(f"a principal and a {resource_type} name are required")
    name = pattern.removesuffix("*") or "*"
    check_principal_name(principal)
    check_resource_name(resource_type, name)
    check_host(host)
    return {
        "principal": f"{principal_type}:{principal}",
        "host": host,
        "permission": form.get("permission", "allow"),
        "operation": operation,
        "resource_type": resource_type,
        "resource": name,
        "pattern": "literal" if name == pattern else "prefixed",
    }


def _new_acls(form: Form) -> list[dict[str, str]]:
    """Return the ACLs of the selected preset, or the custom ACL. Raises InvalidValueError."""
    if preset := ACL_PRESETS.get(form.get("purpose", "")):
        return [_acl(form, operation, kind, form.get(kind, "")) for kind, operation in preset[1]]
    return [_acl(form, *(form.get(key, "") for key in ("operation", "resource_type", "resource")))]


@ROUTES.get("/access/rule")
async def _acl_form(context: RequestContext) -> Response:
    await context.authorize("describe")
    return context.render(
        "acl_create.html",
        title="Create ACLs",
        users=await context.cluster.access.users(),
        presets={key: label for key, (label, _) in ACL_PRESETS.items()},
        operations=OPERATIONS,
        resource_types=RESOURCE_TYPES,
        is_allowed=await context.is_allowed("alter", "cluster"),
    )


@ROUTES.post("/access/rule", _acl_form)
async def _change_acls(context: RequestContext, form: Form) -> Response:
    """Create ACLs or delete one."""
    await context.authorize("alter")
    if "delete" not in form:
        acls = _new_acls(form)
        await context.cluster.access.create_acls(acls)
        return context.redirect("/access", f"ACLs created for {acls[0]['principal']}.")
    keys = (
        "principal", "host", "permission", "operation", "resource_type", "resource", "pattern",
    )  # fmt: skip
    await context.cluster.access.delete_acls({key: form.get(key, "") for key in keys})
    return context.redirect("/access", "ACL deleted.")


@ROUTES.get("/quotas")
async def _quotas(context: RequestContext) -> Response:
    await context.authorize("describe_configs")
    quotas = await context.cluster.access.quotas()
    is_allowed = await context.is_allowed("alter_configs", "cluster")
    return context.render(
        "quotas.html", title="Quotas", quotas=quotas, is_allowed=is_allowed, quota_types=QUOTA_TYPES
    )


@ROUTES.post("/quotas", _quotas)
async def _set_quota(context: RequestContext, form: Form) -> Response:
    """Set or remove a quota, like `headrace quota set`."""
    await context.authorize("alter_configs")
    key = form.get("key", "")
    entity = parse_entity(form.get("who", "").split())
    value = parse_limits({key: form.get("value", "")})[key]
    if value is not None:
        check_entity(entity)
    if value is not None and not value.replace(".", "", 1).isdecimal():
        raise HTTPException(400, f"{key}: {value!r} is not a number")
    # `*` is the default entity.
    components = {ENTITIES[kind]: None if name == "*" else name for kind, name in entity.items()}
    await context.cluster.access.set_quotas(
        components, {key: None if value is None else float(value)}
    )
    return context.redirect("/quotas", f"Set {key} for {form['who']} to {value or 'unlimited'}.")


@ROUTES.get("/properties")
async def _cluster_config(context: RequestContext) -> Response:
    await context.authorize("describe_configs")
    properties = [
        Property(
            config["name"],
            config["value"],
            config["doc"],
            is_override=config["source"] == "cluster",
            is_read_only=config["name"] in PER_NODE,
        )
        for config in await context.cluster.config.describe()
    ]
    return context.render(
        "cluster_config.html",
        title="Cluster configuration",
        sections=sections(properties, context.query("q")),
        is_allowed=await context.is_allowed("alter_configs", "cluster"),
    )


@ROUTES.post("/properties", _cluster_config)
async def _alter_config(context: RequestContext, form: Form) -> Response:
    await context.authorize("alter_configs")
    key, value = form.get("key", ""), form.get("value", "").strip()
    if key in SECURITY_PROPERTIES:
        await context.authorize("alter")
    if "default" in form:
        await context.cluster.config.alter(context.user, {}, [key])
        return context.redirect("/properties", f"Reset {key} to its default.")
    value = form_value(key, value)
    await context.cluster.config.alter(context.user, {key: value})
    return context.redirect("/properties", f"Set {key} to {value}.")
