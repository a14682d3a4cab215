"""Who may do what, how much of it, and the cluster's properties."""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING, Any

from starlette.exceptions import HTTPException
from starlette.routing import Route

from headrace.cli.errors import CliError
from headrace.console.page import Asked, form_of
from headrace.errors import InvalidArgumentError
from headrace.quota_syntax import limits, who
from headrace.web.login import SECURITY_PROPERTIES

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

# What people let others do, and the rules that come of it.
PURPOSES = {
    "write": ("write to the topic", (("topic", "write"),)),
    "read": ("read the topic, as the group", (("topic", "read"), ("group", "read"))),
    "look": ("see the topic and its settings", (("topic", "describe_configs"),)),
    "run": ("change the topic, and delete it", (("topic", "alter_configs"), ("topic", "delete"))),
}
PASSWORD_BYTES = 18
ENTITIES = {"user": "user", "client_id": "client-id", "ip": "ip"}
LIMITS = (
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
)


async def _access(request: Request) -> Response:
    asked = Asked(request)
    await asked.need("describe")
    engine = asked.console.engine
    question = {key: asked.query(key) for key in ("principal", "operation", "resource")}
    verdict: dict[str, Any] | None = None
    why = ""
    if question["principal"]:
        kind, _, name = question["resource"].partition(":")
        try:
            verdict = await engine.call(
                "may",
                {
                    "principal": f"User:{question['principal'].removeprefix('User:')}",
                    "host": asked.user.host,
                    "operation": question["operation"] or "read",
                    "resource_type": kind or "topic",
                    "resource": name,
                },
            )
        except InvalidArgumentError as error:
            why = str(error)
    return asked.show(
        "access.html",
        title="Access",
        access=await engine.call("access"),
        users=await engine.call("users"),
        roles=await engine.call("roles"),
        rules=await engine.call("acls", {}),
        purposes=PURPOSES,
        question=question,
        verdict=verdict,
        why=why,
        may=await asked.console.may(asked.user, "alter", "cluster"),
    )


async def _user(request: Request) -> Response:
    """Makes a user, gives it another password, or deletes it."""
    asked, form = Asked(request), await form_of(request)
    await asked.need("alter")
    engine, name = asked.console.engine, form.get("user", "").strip()
    known = {one["name"] for one in await engine.call("users")}
    if "delete" in form:
        await engine.call("delete_user", {"user": name})
        return asked.done("/access", f"{name} is gone, and can log in nowhere.")
    password = form.get("password", "") or secrets.token_urlsafe(PASSWORD_BYTES)
    change = {"user": name, "password": password, "new": name not in known}
    await engine.call("set_password", change)
    if form.get("password"):
        return asked.done("/access", f"{name} has this password now.")
    # Shown once: it is kept nowhere, and in no address.
    return asked.show("password.html", title=f"Password of {name}", name=name, password=password)


def _rules(form: dict[str, str]) -> list[dict[str, str]]:
    """What a form by purpose comes to. Raises HTTPException."""
    purpose, who = PURPOSES.get(form.get("purpose", "")), form.get("principal", "").strip()
    if purpose is None or not who:
        raise HTTPException(400, "say who may do what")
    found = []
    for kind, operation in purpose[1]:
        name = form.get(kind, "").strip()
        if not name:
            raise HTTPException(400, f"name the {kind}")
        is_prefix = name.endswith("*") and name != "*"
        found.append(
            {
                "principal": who if ":" in who else f"User:{who}",
                "host": "*",
                "permission": "allow",
                "operation": operation,
                "resource_type": kind,
                "resource": name.removesuffix("*") if is_prefix else name,
                "pattern": "prefixed" if is_prefix else "literal",
            }
        )
    return found


async def _rule(request: Request) -> Response:
    """Stores rules, or deletes one."""
    asked, form = Asked(request), await form_of(request)
    await asked.need("alter")
    engine = asked.console.engine
    if "delete" not in form:
        rules = _rules(form)
        await engine.call("create_acls", {"rules": rules})
        return asked.done("/access", f"{rules[0]['principal']} may do that now.")
    keys = (
        "principal", "host", "permission", "operation", "resource_type", "resource", "pattern",
    )  # fmt: skip
    await engine.call("delete_acls", {key: form.get(key, "") for key in keys})
    return asked.done("/access", "The rule is deleted.")


async def _quotas(request: Request) -> Response:
    asked = Asked(request)
    await asked.need("describe_configs")
    found = await asked.console.engine.call("quotas")
    may = await asked.console.may(asked.user, "alter_configs", "cluster")
    return asked.show("quotas.html", title="Quotas", quotas=found, may=may, limits=LIMITS)


async def _limit(request: Request) -> Response:
    """Sets a limit, or takes it away, as `headrace quota set` does."""
    asked, form = Asked(request), await form_of(request)
    await asked.need("alter_configs")
    key = form.get("key", "")
    try:
        entity = who(form.get("who", "").split())
        value = limits({key: form.get("value", "")})[key]
    except CliError as error:
        raise HTTPException(400, str(error)) from error
    if value is not None and not value.replace(".", "", 1).isdecimal():
        raise HTTPException(400, f"{value!r} is no number")
    # `*`: everybody without a limit of their own
    named = {ENTITIES[kind]: None if name == "*" else name for kind, name in entity.items()}
    change = {"entity": named, "values": {key: None if value is None else float(value)}}
    await asked.console.engine.call("set_quotas", change)
    return asked.done("/quotas", f"{key} of {form['who']} is {value or 'not limited'}.")


async def _properties(request: Request) -> Response:
    asked = Asked(request)
    await asked.need("describe_configs")
    text = asked.query("q").lower()
    found = await asked.console.engine.call("cluster_config")
    found = [one for one in found if text in one["name"].lower() or text in one["doc"].lower()]
    return asked.show(
        "properties.html",
        title="Properties",
        properties=sorted(found, key=lambda one: (one["source"] == "default", one["name"])),
        search=asked.query("q"),
        key=asked.query("key"),
        may=await asked.console.may(asked.user, "alter_configs", "cluster"),
    )


async def _set(request: Request) -> Response:
    asked, form = Asked(request), await form_of(request)
    await asked.need("alter_configs")
    key, value = form.get("key", ""), form.get("value", "").strip()
    if key in SECURITY_PROPERTIES:
        await asked.need("alter")
    change: dict[str, Any] = {"remove": [key]} if "default" in form else {"set": {key: value}}
    change["by"] = {"principal": asked.user.names[0], "host": asked.user.host}
    await asked.console.engine.call("set_cluster_config", change)
    done = f"{key} has its default again." if "default" in form else f"{key} is {value}."
    return asked.done("/properties", done)


ROUTES = [
    Route("/access", _access),
    Route("/access/user", _user, methods=["POST"]),
    Route("/access/rule", _rule, methods=["POST"]),
    Route("/quotas", _quotas),
    Route("/quotas", _limit, methods=["POST"]),
    Route("/properties", _properties),
    Route("/properties", _set, methods=["POST"]),
]
