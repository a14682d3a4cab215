"""Users, ACLs, quotas and the cluster configuration."""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

from headrace.cluster.configs import SECURITY_PROPERTIES
from headrace.cluster.kafka import User
from headrace.console.context import Form, RequestContext, Routes
from headrace.errors import InvalidArgumentError
from headrace.quota_syntax import parse_entity, parse_limits
from headrace.units import InvalidValueError

if TYPE_CHECKING:
    from starlette.responses import Response

# Common grants: the label, and the resource type and operation of each ACL.
ACL_PRESETS = {
    "write": ("Produce", (("topic", "write"),)),
    "read": ("Consume", (("topic", "read"), ("group", "read"))),
    "look": ("View configuration", (("topic", "describe_configs"),)),
    "run": ("Configure and delete", (("topic", "alter_configs"), ("topic", "delete"))),
}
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
    return context.render(
        "access.html",
        title="Security",
        access=await access.status(),
        users=await access.users(),
        acls=await access.acls(),
        presets=ACL_PRESETS,
        decision=decision,
        message=message,
        is_allowed=await context.is_allowed("alter", "cluster"),
    )


@ROUTES.post("/access/user")
async def _change_user(context: RequestContext, form: Form) -> Response:
    """Create a user, reset its password or delete it."""
    await context.authorize("alter")
    access, name = context.cluster.access, form.get("user", "").strip()
    if "delete" in form:
        await access.delete_user(name)
        return context.redirect("/access", f"User {name} deleted.")
    password = form.get("password", "") or secrets.token_urlsafe(PASSWORD_BYTES)
    is_new = all(user["name"] != name for user in await access.users())
    await access.set_password(name, password, create=is_new)
    if form.get("password"):
        return context.redirect("/access", f"Password set for {name}.")
    # Rendered directly, so that the password never appears in a URL or cookie.
    return context.render(
        "password.html", title=f"Password for {name}", name=name, password=password
    )


def _preset_acls(form: Form) -> list[dict[str, str]]:
    """Return the ACLs of the preset that a form selects. Raises HTTPException."""
    preset, principal = ACL_PRESETS.get(form.get("purpose", "")), form.get("principal", "").strip()
    if preset is None or not principal:
        raise HTTPException(400, "a principal and an access type are required")
    acls = []
    for resource_type, operation in preset[1]:
        name = form.get(resource_type, "").strip()
        if not name:
            raise HTTPException(400, f"a {resource_type} name is required")
        is_prefix = name.endswith("*") and name != "*"
        acls.append(
            {
                "principal": principal if ":" in principal else f"User:{principal}",
                "host": "*",
                "permission": "allow",
                "operation": operation,
                "resource_type": resource_type,
                "resource": name.removesuffix("*") if is_prefix else name,
                "pattern": "prefixed" if is_prefix else "literal",
            }
        )
    return acls


@ROUTES.post("/access/rule")
async def _change_acls(context: RequestContext, form: Form) -> Response:
    """Create ACLs or delete one."""
    await context.authorize("alter")
    if "delete" not in form:
        acls = _preset_acls(form)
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


@ROUTES.post("/quotas")
async def _set_quota(context: RequestContext, form: Form) -> Response:
    """Set or remove a quota, like `headrace quota set`."""
    await context.authorize("alter_configs")
    key = form.get("key", "")
    try:
        entity = parse_entity(form.get("who", "").split())
        value = parse_limits({key: form.get("value", "")})[key]
    except InvalidValueError as error:
        raise HTTPException(400, str(error)) from error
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
    text = context.query("q").lower()
    configs = [
        config
        for config in await context.cluster.config.describe()
        if text in config["name"].lower() or text in config["doc"].lower()
    ]
    return context.render(
        "cluster_config.html",
        title="Cluster configuration",
        configs=sorted(configs, key=lambda config: (config["source"] == "default", config["name"])),
        search=context.query("q"),
        key=context.query("key"),
        is_allowed=await context.is_allowed("alter_configs", "cluster"),
    )


@ROUTES.post("/properties")
async def _alter_config(context: RequestContext, form: Form) -> Response:
    await context.authorize("alter_configs")
    key, value = form.get("key", ""), form.get("value", "").strip()
    if key in SECURITY_PROPERTIES:
        await context.authorize("alter")
    if "default" in form:
        await context.cluster.config.alter(context.user, {}, [key])
        return context.redirect("/properties", f"Reset {key} to its default.")
    await context.cluster.config.alter(context.user, {key: value})
    return context.redirect("/properties", f"Set {key} to {value}.")
