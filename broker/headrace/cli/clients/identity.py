"""Compare cluster IDs, because each of a command's addresses has its own default."""

import base64
from uuid import UUID

from headrace.cli.clients.admin import AdminApi
from headrace.cli.clients.config import configured_brokers
from headrace.cli.clients.kafka import Session
from headrace.cli.errors import USAGE, CliError


def admin_cluster_id(api: AdminApi) -> str:
    return _kafka_form(api.get("/v1/cluster/uuid")["cluster_uuid"])


def kafka_cluster_id(session: Session) -> str:
    admin = session.admin()
    return str(admin.run(admin.kafka.cluster())["cluster_id"])


def registry_cluster_id(registry: AdminApi) -> str | None:
    """Return None for a registry that is unavailable or does not belong to a Headrace cluster."""
    try:
        return _kafka_form(registry.get("/v1/metadata/id")["id"])
    except (CliError, KeyError, TypeError, ValueError):
        return None


def check_brokers(
    api: AdminApi, admin: str | None, brokers: str | None, timeout_s: float, *, uses_kafka: bool
) -> None:
    """Raise CliError if the admin API and the brokers belong to different clusters."""
    if not (brokers or (uses_kafka if admin else configured_brokers())):
        return
    try:
        session = Session(brokers, timeout_s)
    except CliError:
        # There are no default brokers, so no request can reach the wrong ones.
        return
    try:
        expected, actual = admin_cluster_id(api), kafka_cluster_id(session)
    except CliError:
        if admin and not uses_kafka:
            return
        raise
    if actual != expected:
        raise CliError(
            f"the admin API and the brokers {session.brokers} belong to different clusters; "
            "set both --admin and --brokers to addresses of one cluster",
            USAGE,
        )


def _kafka_form(uuid: str) -> str:
    return base64.urlsafe_b64encode(UUID(uuid).bytes).decode().rstrip("=")
