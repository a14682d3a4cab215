"""Add a TLS listener to a single node. Both systems use the same certificate."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

HOST = "127.0.0.1"
# From a node's plaintext port to an unused port in its block.
PORT_OFFSET = 7


def write_certificate(directory: Path) -> None:
    """Create a certificate for the loopback address, and its authority's `ca.crt`."""
    from headrace._engine import make_certificate  # noqa: PLC0415 - only this needs the engine

    certificate, key, ca = make_certificate([HOST])
    (directory / "node.crt").write_text(certificate)
    (directory / "node.key").write_text(key)
    # Apache Kafka reads both from one file.
    (directory / "node.pem").write_text(key + certificate)
    (directory / "ca.crt").write_text(ca)


def address(port: int) -> str:
    """Return the TLS address of the node whose plaintext port is `port`."""
    return f"{HOST}:{port + PORT_OFFSET}"


def headrace_settings(directory: Path, port: int) -> dict[str, str]:
    files = {"certificate": str(directory / "node.crt"), "key": str(directory / "node.key")}
    listeners = [
        {"name": "internal", "address": HOST, "port": port},
        {"name": "tls", "address": HOST, "port": port + PORT_OFFSET, "security_protocol": "SSL"},
    ]
    return {"headrace.tls": json.dumps(files), "headrace.kafka_api": json.dumps(listeners)}


def kafka_settings(directory: Path, port: int) -> dict[str, str]:
    listeners = f"PLAINTEXT://{HOST}:{port},SSL://{address(port)}"
    return {
        "listeners": f"{listeners},CONTROLLER://{HOST}:{port + 1}",
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "SSL:SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(directory / "node.pem"),
    }
