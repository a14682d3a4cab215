"""What a secured dev cluster has beside its nodes: certificates, and settings for its clients."""

import secrets
from pathlib import Path
from typing import Any

from headrace.cli.clients.config import write_client_files
from headrace.cli.dev.ports import HOST

SECURED = "secured"
SUPERUSER = "admin"
PASSWORD_BYTES = 18


def client_files(folder: Path) -> dict[str, str]:
    """Clients' settings of the cluster in `folder`; empty if nobody logs in there."""
    files = {"client": "client.properties", "client_java": "client-java.properties"}
    found = {key: folder / SECURED / name for key, name in files.items()}
    return {key: str(file) for key, file in found.items() if file.exists()}


def is_secured(folder: Path) -> bool:
    """Whether the cluster in `folder` was made to ask for a login."""
    return (folder / SECURED).exists()


def secured(folder: Path, node: dict[str, Any]) -> dict[str, Any]:
    """A node's section, with what a secured cluster's says besides."""
    if not is_secured(folder):
        return node
    names = {"certificate": "node.crt", "key": "node.key", "ca": "ca.crt"}
    return {
        **node,
        "kafka_api": [{**one, "security_protocol": "SASL_SSL"} for one in node["kafka_api"]],
        "admin": {**node["admin"], "tls": True, "login": True},
        "schema_registry": {**node["schema_registry"], "tls": True, "login": True},
        "http_proxy": {**node["http_proxy"], "tls": True, "login": True},
        "console": {**node["console"], "tls": True, "login": True},
        "tls": {key: str(folder / SECURED / name) for key, name in names.items()},
        "rpc_tls": "required",
    }


def make_certificates(folder: Path) -> None:
    """Writes a certificate that all nodes show, its key, and who signed it."""
    from headrace._engine import make_certificate

    place = folder / SECURED
    place.mkdir(mode=0o700, parents=True, exist_ok=True)
    certificate, key, ca = make_certificate(["localhost", HOST])
    _write(place / "node.crt", certificate)
    _write(place / "node.key", key)
    _write(place / "ca.crt", ca)


def make_first_user(folder: Path, data_directory: Path, brokers: str) -> None:
    """Makes a user who may do everything, writes clients' settings, and has rules heeded."""
    from headrace.cli.clients.admin import AdminApi, Target
    from headrace.cli.security.commands import make_superuser
    from headrace.cli.security.user import USERS

    password = secrets.token_urlsafe(PASSWORD_BYTES)
    api = AdminApi(Target([], data_directory), 30)
    if SUPERUSER in api.get(USERS):
        # of a start that was broken off before anybody was told the password
        api.delete(f"{USERS}/{SUPERUSER}")
    make_superuser(api, SUPERUSER, password)
    write_client_files(folder / SECURED, brokers, SUPERUSER, password)


def _write(file: Path, text: str) -> None:
    """Writes a file that only its owner reads."""
    from headrace.settings.edit import write_atomically

    write_atomically(file, text, new_file_mode=0o600)
