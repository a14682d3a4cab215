"""TLS certificates and settings for benchmark runs.

Both systems encrypt client traffic with the same certificate. Neither encrypts inter-broker
traffic.
"""

from __future__ import annotations

import json
import os
from pathlib import Path

# Passes librdkafka properties to the load generator, one per line.
CLIENT_CONFIG_VARIABLE = "HEADRACE_LOAD_CLIENT"
TLS_PROPERTIES = ("security.protocol", "ssl.ca.location")


def load_properties() -> dict[str, str]:
    """Return the load generator's extra librdkafka properties.

    Raises:
        ValueError: If a line is not `name=value`.
    """
    properties = {}
    for line in filter(str.strip, os.environ.get(CLIENT_CONFIG_VARIABLE, "").splitlines()):
        name, equals, value = line.partition("=")
        if not equals:
            raise ValueError(f"{CLIENT_CONFIG_VARIABLE}: expected name=value, got {line!r}")
        properties[name] = value
    return properties


def client() -> dict[str, str]:
    """Return the librdkafka TLS properties, or {} if TLS is off."""
    return {name: value for name, value in load_properties().items() if name in TLS_PROPERTIES}


def java_client() -> dict[str, str]:
    """Return the TLS properties for Apache Kafka's tools."""
    properties = client()
    if not properties:
        return {}
    return {
        "security.protocol": "SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": properties["ssl.ca.location"],
    }


def headrace_settings() -> dict[str, str]:
    """Return the TLS settings of a Headrace node."""
    if not client():
        return {}
    directory = _certificate_dir()
    files = {"certificate": str(directory / "node.crt"), "key": str(directory / "node.key")}
    return {"headrace.tls": json.dumps(files), "headrace.kafka_api.0.security_protocol": "SSL"}


def kafka_properties() -> list[str]:
    """Return the TLS properties of an Apache Kafka broker."""
    if not client():
        return []
    return [
        "ssl.keystore.type=PEM",
        f"ssl.keystore.location={_certificate_dir() / 'node.pem'}",
        "listener.security.protocol.map=SSL:SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    ]


def _certificate_dir() -> Path:
    return Path(client()["ssl.ca.location"]).parent


def enable(directory: Path) -> None:
    """Create a certificate for 127.0.0.1 and enable TLS for nodes and clients started later."""
    from headrace._engine import make_certificate  # noqa: PLC0415 - only this needs the engine

    directory.mkdir(parents=True)
    certificate, key, ca = make_certificate(["127.0.0.1"])
    (directory / "node.crt").write_text(certificate)
    (directory / "node.key").write_text(key)
    # Apache Kafka reads both from one file.
    (directory / "node.pem").write_text(key + certificate)
    (directory / "ca.crt").write_text(ca)
    tls = {"security.protocol": "ssl", "ssl.ca.location": str(directory / "ca.crt")}
    os.environ[CLIENT_CONFIG_VARIABLE] = "\n".join(
        f"{name}={value}" for name, value in (load_properties() | tls).items()
    )
