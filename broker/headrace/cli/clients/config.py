"""Find and write client configuration files."""

import json
import os
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from headrace.files import write_atomically
from headrace.readers.client_properties import read_properties

CLIENT_CONFIG_VARIABLE = "HEADRACE_CLIENT_CONFIG"
# Used automatically if it is next to the node's configuration file and readable.
CLIENT_FILE = "client.properties"
BOOTSTRAP = "bootstrap.servers"
CA_HINT = (
    "check the host name, and that ssl.ca.location in the client configuration "
    f"(${CLIENT_CONFIG_VARIABLE}) names the cluster's CA certificate"
)
LOGIN_HINT = "check the user name, password and sasl.mechanism in the client configuration"
MECHANISM = "SCRAM-SHA-512"
JAAS = "org.apache.kafka.common.security.scram.ScramLoginModule required"


def configured_brokers() -> str | None:
    """Return the bootstrap servers from the $HEADRACE_CLIENT_CONFIG file, if any."""
    path = os.environ.get(CLIENT_CONFIG_VARIABLE)
    return read_properties(Path(path)).get(BOOTSTRAP) if path else None


def local_node_brokers() -> str | None:
    """Return the bootstrap servers from the local node's client file, if it is readable."""
    return _local_node_properties().get(BOOTSTRAP)


def client_settings(addresses: list[str]) -> dict[str, str]:
    """Return the client properties for connecting to `addresses`.

    $HEADRACE_CLIENT_CONFIG takes precedence. The client file of a dev cluster or of the local node
    is used only for addresses in that cluster.
    """
    from headrace.cli.options import dev_cluster

    if path := os.environ.get(CLIENT_CONFIG_VARIABLE):
        return _without_bootstrap(read_properties(Path(path)))
    dev = dev_cluster()
    description = dev.describe() if dev is not None else {"nodes": []}
    dev_addresses = {
        node[port] for node in description["nodes"] for port in ("kafka", "admin", "registry")
    }
    if dev_addresses.issuperset(addresses) and "client" in description:
        return _without_bootstrap(read_properties(Path(description["client"])))
    settings = _local_node_properties()
    brokers = settings.get(BOOTSTRAP, "").split(",")
    is_local = all(_belongs_to_cluster(brokers, address) for address in addresses)
    return _without_bootstrap(settings) if is_local else {}


def requires_tls(settings: dict[str, str]) -> bool:
    """Return whether the credentials of these client settings must only be sent over TLS."""
    if protocol := settings.get("security.protocol"):
        return protocol.upper().endswith("SSL")
    return any(key.startswith("ssl.") for key in settings)


def _belongs_to_cluster(brokers: list[str], address: str) -> bool:
    """Return whether `address` is one of the brokers or an HTTPS port on a broker's host."""
    hosts = {urlsplit(f"//{broker}").hostname for broker in brokers}
    return address in brokers or (
        address.startswith("https://") and urlsplit(address).hostname in hosts
    )


def write_client_files(directory: Path, brokers: str, user: str, password: str) -> None:
    """Write librdkafka and Java client files for `user`. `directory` must contain `ca.crt`."""
    ca_file = str(directory / "ca.crt")
    shared = {BOOTSTRAP: brokers, "security.protocol": "SASL_SSL", "sasl.mechanism": MECHANISM}
    # Both JAAS strings and Java's properties accept JSON's escapes.
    quoted_user, quoted_password = (json.dumps(s, ensure_ascii=False) for s in (user, password))
    java = {
        "sasl.jaas.config": f"{JAAS} username={quoted_user} password={quoted_password};",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": ca_file,
    }
    java = {key: json.dumps(value)[1:-1].replace('\\"', '"') for key, value in java.items()}
    for name, specific in {
        "client-java.properties": java,
        CLIENT_FILE: {"sasl.username": user, "sasl.password": password, "ssl.ca.location": ca_file},
    }.items():
        lines = [f"{key}={value}\n" for key, value in {**shared, **specific}.items()]
        write_atomically(directory / name, "".join(lines), new_file_mode=0o600)


def _local_node_properties() -> dict[str, str]:
    from headrace.settings import find_config

    try:
        return read_properties(find_config().with_name(CLIENT_FILE))
    except OSError:
        return {}


def _without_bootstrap(settings: dict[str, str]) -> dict[str, Any]:
    return {key: value for key, value in settings.items() if key != BOOTSTRAP}
