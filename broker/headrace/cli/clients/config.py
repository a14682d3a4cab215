"""Files that tell clients how to log in, with librdkafka's settings, one KEY=VALUE a line."""

import os
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from headrace.cli.errors import USAGE, CliError

# Names the file that counts for every command.
VARIABLE = "HEADRACE_CLIENT_CONFIG"
# Beside a node's configuration: who may read it needs no variable there.
NAME = "client.properties"
BOOTSTRAP = "bootstrap.servers"
MECHANISM = "SCRAM-SHA-512"
JAAS = "org.apache.kafka.common.security.scram.ScramLoginModule required"


def brokers_to_ask() -> str | None:
    """The brokers that $HEADRACE_CLIENT_CONFIG names, if any."""
    named = os.environ.get(VARIABLE)
    return _read(Path(named)).get(BOOTSTRAP) if named else None


def brokers_of_this_node() -> str | None:
    """The brokers that the node's own file names, where there is one for this user."""
    return _of_this_node().get(BOOTSTRAP)


def client_settings(addresses: list[str]) -> dict[str, str]:
    """How to log in there: as the file says that $HEADRACE_CLIENT_CONFIG names.

    A dev cluster's file and a node's count by themselves, for their own cluster only.
    """
    from headrace.cli.options import dev_cluster

    if named := os.environ.get(VARIABLE):
        return _login(_read(Path(named)))
    dev = dev_cluster()
    public = dev.public() if dev is not None else {"nodes": []}
    own = {node[port] for node in public["nodes"] for port in ("kafka", "admin", "registry")}
    if own.issuperset(addresses) and "client" in public:
        return _login(_read(Path(public["client"])))
    found = _of_this_node()
    brokers = found.get(BOOTSTRAP, "").split(",")
    return _login(found) if all(_is_of(brokers, address) for address in addresses) else {}


def requires_tls(settings: dict[str, str]) -> bool:
    """Return whether the credentials of these client settings must only be sent over TLS."""
    if protocol := settings.get("security.protocol"):
        return protocol.upper().endswith("SSL")
    return any(key.startswith("ssl.") for key in settings)


def _is_of(brokers: list[str], address: str) -> bool:
    """Whether a login for these brokers is good there: at other ports of theirs under TLS only."""
    hosts = {urlsplit(f"//{broker}").hostname for broker in brokers}
    return address in brokers or (
        address.startswith("https://") and urlsplit(address).hostname in hosts
    )


def write_client_files(folder: Path, brokers: str, user: str, password: str) -> None:
    """Writes how `user` logs in, for librdkafka and for Java; `ca.crt` lies in the same folder."""
    from headrace.settings.edit import write_atomically

    trusted = folder / "ca.crt"
    shared = {BOOTSTRAP: brokers, "security.protocol": "SASL_SSL", "sasl.mechanism": MECHANISM}
    for name, own in {
        "client-java.properties": {
            "sasl.jaas.config": f'{JAAS} username="{user}" password="{password}";',
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": trusted,
        },
        NAME: {"sasl.username": user, "sasl.password": password, "ssl.ca.location": trusted},
    }.items():
        lines = [f"{key}={value}\n" for key, value in {**shared, **own}.items()]
        write_atomically(folder / name, "".join(lines), new_file_mode=0o600)


def _of_this_node() -> dict[str, str]:
    from headrace.settings import find_config

    try:
        return _read(find_config().with_name(NAME))
    except OSError:
        return {}


def _login(settings: dict[str, str]) -> dict[str, Any]:
    return {key: value for key, value in settings.items() if key != BOOTSTRAP}


def _read(file: Path) -> dict[str, str]:
    """The file's settings. Raises OSError, CliError."""
    settings = {}
    for number, line in enumerate(file.read_text(encoding="utf-8-sig").splitlines(), 1):
        key, sign, value = line.strip().partition("=")
        if not key or key.startswith("#"):
            continue
        if not sign:
            raise CliError(f"{file}, line {number}: write KEY=VALUE", USAGE)
        settings[key.strip()] = value.strip()
    return settings
