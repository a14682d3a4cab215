"""What strangers can reach on this node, what would keep them out, and certificates that end."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Literal, NamedTuple

from headrace.settings.addresses import is_loopback
from headrace.web.certificate import lacks_node_mark

if TYPE_CHECKING:
    from collections.abc import Iterator

    from headrace.admin.state import AdminState
    from headrace.settings.addresses import ConsoleListener, ProxyListener, RegistryListener
    from headrace.settings.table import NodeSettings

Interface = Literal["kafka", "rpc", "admin", "schema_registry", "http_proxy", "console"]
Issue = Literal["NO_TLS", "NO_AUTHN", "NO_AUTHZ", "CERTIFICATE_ENDS", "CERTIFICATE_UNMARKED"]
FAULTS = {"NO_TLS": "speaks plain text", "NO_AUTHN": "asks nobody for a login"}


# Who renews by hand needs a day for it, who forgot it some more.
WARNED_DAYS = 14


class Alert(NamedTuple):
    """Something that lets strangers in, or will keep everybody out."""

    interface: Interface
    listener: str | None
    issues: tuple[Issue, ...]
    description: str


async def alerts(state: AdminState) -> list[Alert]:
    """What is wrong with this node's security."""
    known = await state.engine.call("access")
    return [
        *_ports(state.settings),
        *_node_mark(state.settings),
        *_rules(known["authorization"], known["rules"]),
        *_certificate(known["certificate_expires"]),
    ]


def _ports(node: NodeSettings) -> Iterator[Alert]:
    for listener in node.kafka_api:
        safe = bool(listener.mechanisms()) or listener.client_certificates == "required"
        yield from _door(
            ("kafka", listener.name, f"Kafka listener {listener.name}"),
            (listener.address, listener.port),
            (listener.is_encrypted(), safe),
            "give it security_protocol: SASL_SSL in headrace.kafka_api",
        )
    rpc = node.rpc_server
    safe = node.rpc_tls == "required"
    place = (rpc.address, rpc.port)
    advice = "set headrace.rpc_tls to required"
    yield from _door(("rpc", None, "the port for other nodes"), place, (safe, safe), advice)
    admin = node.admin
    place = (admin.address, admin.port)
    advice = "set tls and login of headrace.admin to true"
    yield from _door(("admin", None, "the admin API"), place, (admin.tls, admin.login), advice)
    others: tuple[
        tuple[Interface, str, RegistryListener | ProxyListener | ConsoleListener | None], ...
    ] = (
        ("schema_registry", "the schema registry", node.schema_registry),
        ("http_proxy", "the HTTP proxy", node.http_proxy),
        ("console", "the console", node.console),
    )
    for interface, name, other in others:
        if other is not None:
            place = (other.address, other.port)
            advice = f"set tls and login of headrace.{interface} to true"
            has = (other.tls, other.login)
            yield from _door((interface, None, name), place, has, advice)


def _door(
    who: tuple[Interface, str | None, str],
    place: tuple[str, int],
    has: tuple[bool, bool],
    advice: str,
) -> Iterator[Alert]:
    """The door, if it lacks anything (`has`: TLS, a login) and others reach it."""
    interface, listener, name = who
    lacks: dict[Issue, bool] = {"NO_TLS": not has[0], "NO_AUTHN": not has[1]}
    issues = tuple(issue for issue, missing in lacks.items() if missing)
    if not issues or is_loopback(place[0]):
        return
    faults = " and ".join(FAULTS[issue] for issue in issues)
    text = f"{name} ({place[0]}:{place[1]}) {faults}: {advice}"
    yield Alert(interface, listener, issues, text)


def _node_mark(node: NodeSettings) -> Iterator[Alert]:
    """Report a certificate that does not identify its holder as a node."""
    if node.rpc_tls != "off" and node.tls is not None and lacks_node_mark(node.tls):
        text = (
            "this node's certificate is not marked as a node certificate, so the internal RPC port "
            "trusts any certificate served at the address of a seed or member: once all nodes run "
            "0.3.0 or later, reissue their certificates with the URI urn:headrace:cluster:NAME "
            "(headrace security request --cluster NAME); no restart is needed"
        )
        yield Alert("rpc", None, ("CERTIFICATE_UNMARKED",), text)


def _rules(authorization: str, rules: int) -> Iterator[Alert]:
    """Rules that somebody has written and nobody heeds."""
    if rules and authorization != "on":
        text = f"{rules} access rules are stored and refuse nothing: set authorization to on"
        yield Alert("kafka", None, ("NO_AUTHZ",), text)


def _certificate(expires: int | None) -> Iterator[Alert]:
    if expires is None:
        return
    end = datetime.fromtimestamp(expires, UTC)
    if end - datetime.now(UTC) < timedelta(days=WARNED_DAYS):
        text = f"the certificate of this node ends on {end:%Y-%m-%d %H:%M} UTC: renew it"
        yield Alert("kafka", None, ("CERTIFICATE_ENDS",), text)
