"""Raw SASL connections and HTTP clients for a secured cluster, as any user."""

from __future__ import annotations

import contextlib
import json
import ssl
import struct
from typing import TYPE_CHECKING, Any

import httpx
from kafka.record import MemoryRecords

from support.clients.anyrequest import fetch, list_offset
from support.clients.rawkafka import RawConnection, string
from support.nodes.securedcluster import PASSWORD, settings

if TYPE_CHECKING:
    from collections.abc import Iterator

    from support.nodes.devcluster import DevCluster

SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36
SUPERUSER = "admin"
AUDIT_LOG = "__audit_log"
CLUSTER = "cluster:kafka-cluster"


def _trust(cluster: DevCluster) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=settings(cluster)["ssl.ca.location"])


def _password(cluster: DevCluster, user: str) -> str:
    return settings(cluster)["sasl.password"] if user == SUPERUSER else PASSWORD


def start_login(cluster: DevCluster, mechanism: str, message: str) -> RawConnection:
    """Connect and send the first SASL message without waiting for its response."""
    connection = RawConnection(cluster.bootstrap)
    connection.socket = _trust(cluster).wrap_socket(connection.socket, server_hostname="127.0.0.1")
    connection.request(SASL_HANDSHAKE, 1, string(mechanism))
    body = struct.pack(">i", len(message.encode())) + message.encode()
    connection.send(connection.frame(SASL_AUTHENTICATE, 0, body))
    return connection


def login_response(connection: RawConnection) -> tuple[int, bytes]:
    """Return the error code and the SASL message of a SaslAuthenticate response."""
    frame = connection.receive(int.from_bytes(connection.receive(4)))
    error, message_length = struct.unpack_from(">hh", frame, 4)
    return error, frame[12 + max(message_length, 0) :]


def connect(cluster: DevCluster, user: str = SUPERUSER) -> RawConnection:
    """Return an authenticated Kafka connection."""
    connection = start_login(cluster, "PLAIN", f"\0{user}\0{_password(cluster, user)}")
    assert login_response(connection)[0] == 0
    return connection


@contextlib.contextmanager
def http(cluster: DevCluster, port: str = "admin", user: str = SUPERUSER) -> Iterator[httpx.Client]:
    """Yield an authenticated client for `admin`, `registry`, `proxy` or `console`."""
    url, password = cluster.node(0)[port], _password(cluster, user)
    with httpx.Client(
        base_url=url, auth=(user, password), verify=_trust(cluster), timeout=60
    ) as client:
        if port == "console":
            client.headers["sec-fetch-site"] = "same-origin"
            assert client.post("/sign-in", data={"user": user, "password": password}).is_redirect
        yield client


def allow(cluster: DevCluster, user: str, *acls: str) -> None:
    """Create ACLs written like `read topic:orders`."""
    keys = ("operation", "resource_type", "resource")
    rules = [dict(zip(keys, acl.replace(":", " ").split(), strict=True)) for acl in acls]
    body = {"rules": [rule | {"principal": f"User:{user}"} for rule in rules]}
    with http(cluster) as admin:
        admin.post("/v1/security/acls", json=body).raise_for_status()


def create_user(cluster: DevCluster, user: str, *acls: str) -> None:
    """Create a user with `PASSWORD` and these ACLs."""
    with http(cluster) as admin:
        body = {"username": user, "password": PASSWORD}
        admin.post("/v1/security/users", json=body).raise_for_status()
    allow(cluster, user, *acls)


def read_log(cluster: DevCluster) -> list[dict[str, Any]]:
    """Return all audit events so far; an event's index is its offset."""
    events: list[dict[str, Any]] = []
    with connect(cluster) as connection:
        end = list_offset(connection, AUDIT_LOG, -1).offset
        while len(events) < end:
            records = MemoryRecords(fetch(connection, AUDIT_LOG, len(events)).records)
            while records.has_next():
                events += [json.loads(record.value) for record in records.next_batch()]
    return events


def set_properties(cluster: DevCluster, properties: dict[str, Any]) -> None:
    with http(cluster) as admin:
        admin.put("/v1/cluster_config", json={"upsert": properties}).raise_for_status()
