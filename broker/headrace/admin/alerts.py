"""Security alerts: unprotected listeners, unenforced ACLs and expiring certificates."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Literal, NamedTuple

from headrace.settings.addresses import is_loopback, join_host_port
from headrace.web.certificate import lacks_node_mark

if TYPE_CHECKING:
    from collections.abc import Iterator

    from headrace.admin.state import AdminState
    from headrace.settings.addresses import (
        Address,
        AdminListener,
        ConsoleListener,
        KafkaListener,
        ProxyListener,
        RegistryListener,
    )
    from headrace.settings.table import NodeSettings

    HttpService = AdminListener | RegistryListener | ProxyListener | ConsoleListener

Interface = Literal["kafka", "rpc", "admin", "schema_registry", "http_proxy", "console"]
# The interface, the name of a Kafka listener, and the label in messages.
Identity = tuple[Interface, str | None, str]
Issue = Literal["NO_TLS", "NO_AUTHN", "NO_AUTHZ", "CERTIFICATE_ENDS", "CERTIFICATE_UNMARKED"]
ISSUE_TEXT = {"NO_TLS": "is not encrypted", "NO_AUTHN": "does not require authentication"}
# Leaves time for a manual renewal.
EXPIRY_WARNING_DAYS = 14


class Alert(NamedTuple):
    interface: Interface
    listener: str | None
    issues: tuple[Issue, ...]
    description: str


async def alerts(state: AdminState) -> list[Alert]:
    access = await state.cluster.access.status()
    return [
        *_listeners(state.settings),
        *_node_mark(state.settings),
        *_unenforced_acls(access["authorization"], access["rules"]),
        *_certificate(access["certificate_expires"]),
    ]


def _listeners(node: NodeSettings) -> Iterator[Alert]:
    for listener in node.kafka_api:
        yield from _unprotected(
            ("kafka", listener.name, f"Kafka listener {listener.name}"),
            listener,
            "set security_protocol: SASL_SSL in headrace.kafka_api",
            tls=listener.is_encrypted(),
            auth=bool(listener.mechanisms()) or listener.client_certificates == "required",
        )
    yield from _unprotected(
        ("rpc", None, "the internal RPC listener"),
        node.rpc_server,
        "set headrace.rpc_tls to required",
        tls=node.rpc_tls == "required",
        auth=node.rpc_tls == "required",
    )
    services: list[tuple[Interface, str, HttpService | None]] = [
        ("admin", "the admin API", node.admin),
        ("schema_registry", "the schema registry", node.schema_registry),
        ("http_proxy", "the HTTP proxy", node.http_proxy),
        ("console", "the console", node.console),
    ]
    for interface, name, service in services:
        if service is not None:
            identity = (interface, None, name)
            advice = f"set tls and login of headrace.{interface} to true"
            yield from _unprotected(identity, service, advice, tls=service.tls, auth=service.login)


def _unprotected(
    identity: Identity, endpoint: Address | KafkaListener, advice: str, *, tls: bool, auth: bool
) -> Iterator[Alert]:
    """Report a listener that is reachable from other hosts and lacks TLS or authentication."""
    interface, listener, name = identity
    is_missing: dict[Issue, bool] = {"NO_TLS": not tls, "NO_AUTHN": not auth}
    issues = tuple(issue for issue, missing in is_missing.items() if missing)
    if issues and not is_loopback(endpoint.address):
        summary = " and ".join(ISSUE_TEXT[issue] for issue in issues)
        text = f"{name} ({join_host_port(endpoint.address, endpoint.port)}) {summary}: {advice}"
        yield Alert(interface, listener, issues, text)


def _node_mark(node: NodeSettings) -> Iterator[Alert]:
    """Report a certificate that does not identify its holder as a node."""
    if node.rpc_tls != "off" and node.tls is not None and lacks_node_mark(node.tls):
        text = (
            "this node's certificate is not marked as a node certificate, so the internal RPC port "
            "trusts any certificate served at the address of a seed or member: reissue the "
            "nodes' certificates with the URI urn:headrace:cluster:NAME "
            "(headrace security csr --cluster NAME), which needs no restart, or list them in "
            "tls.node_certificates"
        )
        yield Alert("rpc", None, ("CERTIFICATE_UNMARKED",), text)


def _unenforced_acls(authorization: str, acl_count: int) -> Iterator[Alert]:
    if acl_count and authorization != "on":
        text = f"{acl_count} ACLs are defined but not enforced: set authorization to on"
        yield Alert("kafka", None, ("NO_AUTHZ",), text)


def _certificate(expires: int | None) -> Iterator[Alert]:
    if expires is None:
        return
    expiry = datetime.fromtimestamp(expires, UTC)
    if expiry - datetime.now(UTC) < timedelta(days=EXPIRY_WARNING_DAYS):
        text = f"this node's certificate expires on {expiry:%Y-%m-%d %H:%M} UTC: renew it"
        yield Alert("kafka", None, ("CERTIFICATE_ENDS",), text)
