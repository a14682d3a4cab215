"""`headrace kube`: the Helm chart's pre-upgrade hook."""

import os
import time
from pathlib import Path
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import AdminApi, Target
from headrace.cli.cluster.reassignments import wait_for_decommission
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.options import Format, FormatOption, command_group
from headrace.cli.output import emit, note

app = command_group("Run Kubernetes hooks (used by the Helm chart).")
SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
NEXT_CONFIG = "HEADRACE_NEXT_CONFIG"
NOT_FOUND = 404
TIMEOUT_S = 30.0
DELETE_TIMEOUT_S = 60.0
# Decimal and binary suffixes of Kubernetes quantities.
MULTIPLIERS = {"": 1, "k": 10**3, **{unit: 1000 ** (i + 2) for i, unit in enumerate("MGTPE")}}
MULTIPLIERS |= {f"{unit}i": 1024 ** (i + 1) for i, unit in enumerate("KMGTPE")}


def parse_quantity(text: str) -> int:
    """Convert a Kubernetes quantity such as `50Gi` to bytes."""
    number = text.rstrip("kKMGTPEi")
    return int(float(number) * MULTIPLIERS[text.removeprefix(number)])


class Kubernetes:
    """Kubernetes API client that authenticates with the pod's service account."""

    def __init__(self, namespace: str) -> None:
        import httpx

        from headrace.web.trust import trust

        host, port = os.environ["KUBERNETES_SERVICE_HOST"], os.environ["KUBERNETES_SERVICE_PORT"]
        self._namespace = namespace
        self._client = httpx.Client(
            base_url=f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}",
            headers={"Authorization": f"Bearer {(SERVICE_ACCOUNT / 'token').read_text()}"},
            verify=trust(SERVICE_ACCOUNT / "ca.crt"),
            trust_env=False,
            timeout=TIMEOUT_S,
        )

    def request(self, method: str, resource: str, body: Any = None, **query: str) -> Any:
        """Return the response body, or None if the resource does not exist."""
        group = "apis/apps/v1" if resource.startswith("statefulsets") else "api/v1"
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        response = self._client.request(
            method,
            f"/{group}/namespaces/{self._namespace}/{resource}",
            json=body,
            params=query,
            headers={"Content-Type": content_type},
        )
        if response.status_code == NOT_FOUND:
            return None
        if response.is_error:
            reason = response.json().get("message", response.reason_phrase)
            raise CliError(f"Kubernetes rejected the request: {reason}", REJECTED)
        return response.json()


@app.command("prepare")
def prepare(
    name: Annotated[str, typer.Option(help="StatefulSet name.")],
    namespace: Annotated[str, typer.Option(help="Namespace of the StatefulSet.")],
    replicas: Annotated[int, typer.Option(help="Desired number of nodes.", min=1)],
    storage: Annotated[str, typer.Option(metavar="SIZE", help="Volume size, such as 50Gi.")],
    admin: Annotated[str, typer.Option(metavar="HOST:PORT", help="Admin API of a remaining node.")],
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Prepare the cluster for a StatefulSet update.

    Validates the new node configuration in $HEADRACE_NEXT_CONFIG, decommissions the nodes that a
    scale-down removes, and expands volumes. The command is idempotent and resumes after an
    interruption.
    """
    if text := os.environ.get(NEXT_CONFIG):
        from headrace.settings import ConfigError, check, parse

        try:
            check(parse(text, Path("config")))
        except ConfigError as error:
            # Retrying cannot fix an invalid configuration.
            raise CliError(str(error), REJECTED) from error
    kubernetes = Kubernetes(namespace)
    stateful_set = kubernetes.request("GET", f"statefulsets/{name}")
    if stateful_set is None:
        emit(fmt, {"nodes": 0}, "the cluster does not exist yet; nothing to do")
        return
    (claim,) = stateful_set["spec"]["volumeClaimTemplates"]
    current_storage = claim["spec"]["resources"]["requests"]["storage"]
    if parse_quantity(storage) < parse_quantity(current_storage):
        raise CliError(f"volumes cannot shrink from {current_storage} to {storage}", REJECTED)
    for ordinal in reversed(range(replicas, stateful_set["spec"]["replicas"])):
        _decommission_pod(kubernetes, f"{name}-{ordinal}", admin)
    if parse_quantity(storage) > parse_quantity(current_storage):
        _expand_volumes(kubernetes, name, min(replicas, stateful_set["spec"]["replicas"]), storage)
    emit(fmt, {"nodes": replicas}, "the cluster is ready for the update")


def _decommission_pod(kubernetes: Kubernetes, pod: str, admin: str) -> None:
    """Decommission a pod's node and delete its volume claim."""
    api = AdminApi(Target([admin]), TIMEOUT_S)
    nodes = api.get("/v1/brokers")
    for node in nodes:
        if node["internal_rpc_address"].partition(".")[0] == pod:
            note(f"decommissioning node {node['node_id']} (pod {pod})")
            api.put(f"/v1/brokers/{node['node_id']}/decommission", None)
            wait_for_decommission(api, node["node_id"])
    # A decommissioned node cannot start with its old data directory.
    kubernetes.request("DELETE", f"persistentvolumeclaims/data-{pod}")


def _expand_volumes(kubernetes: Kubernetes, name: str, replicas: int, storage: str) -> None:
    """Expand each volume, then delete the StatefulSet but not its pods, so Helm recreates it."""
    patch = {"spec": {"resources": {"requests": {"storage": storage}}}}
    for ordinal in range(replicas):
        kubernetes.request("PATCH", f"persistentvolumeclaims/data-{name}-{ordinal}", patch)
    kubernetes.request("DELETE", f"statefulsets/{name}", propagationPolicy="Orphan")
    deadline = time.monotonic() + DELETE_TIMEOUT_S
    while kubernetes.request("GET", f"statefulsets/{name}") is not None:
        if time.monotonic() > deadline:
            raise CliError(
                f"timed out deleting StatefulSet {name}; run the command again", REJECTED
            )
        time.sleep(1)
    note(f"expanding volumes to {storage}")
