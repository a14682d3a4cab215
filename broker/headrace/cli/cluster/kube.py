"""`headrace kube`: what the Helm chart has done before Kubernetes changes a cluster's pods."""

import os
import time
from pathlib import Path
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import AdminApi, Target
from headrace.cli.cluster.reassignments import until_left
from headrace.cli.errors import REFUSED, CliError
from headrace.cli.options import Format, FormatOption
from headrace.cli.output import emit, note

app = typer.Typer(
    help="Prepare a cluster on Kubernetes for a change; the Helm chart does.",
    no_args_is_help=True,
    rich_markup_mode=None,
)
ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
NEXT_CONFIG = "HEADRACE_NEXT_CONFIG"
NOT_FOUND = 404
TIMEOUT_S = 30.0
GONE_WITHIN_S = 60.0
# Binary and decimal powers, as Kubernetes writes sizes.
POWERS = {"": 1, "k": 10**3, **{unit: 1000 ** (i + 2) for i, unit in enumerate("MGTPE")}}
POWERS |= {f"{unit}i": 1024 ** (i + 1) for i, unit in enumerate("KMGTPE")}


def size(text: str) -> int:
    """`50Gi` in bytes."""
    number = text.rstrip("kKMGTPEi")
    return int(float(number) * POWERS[text.removeprefix(number)])


class Kubernetes:
    """The API server, with the rights of this pod's account."""

    def __init__(self, namespace: str) -> None:
        """Connects at the first request."""
        import httpx

        from headrace.web.trust import trust

        host, port = os.environ["KUBERNETES_SERVICE_HOST"], os.environ["KUBERNETES_SERVICE_PORT"]
        self._namespace = namespace
        self._client = httpx.Client(
            base_url=f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}",
            headers={"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}"},
            verify=trust(ACCOUNT / "ca.crt"),
            trust_env=False,
            timeout=TIMEOUT_S,
        )

    def ask(self, method: str, what: str, body: Any = None, **query: str) -> Any:
        """An answer; None: there is no such object."""
        group = "apis/apps/v1" if what.startswith("statefulsets") else "api/v1"
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        response = self._client.request(
            method,
            f"/{group}/namespaces/{self._namespace}/{what}",
            json=body,
            params=query,
            headers={"Content-Type": kind},
        )
        if response.status_code == NOT_FOUND:
            return None
        if response.is_error:
            why = response.json().get("message", response.reason_phrase)
            raise CliError(f"Kubernetes refuses: {why}", REFUSED)
        return response.json()


@app.callback()
def kube() -> None:
    """Prepare a cluster on Kubernetes for a change; the Helm chart does."""


@app.command("prepare")
def prepare(
    name: Annotated[str, typer.Option(help="The StatefulSet.")],
    namespace: Annotated[str, typer.Option(help="Its namespace.")],
    replicas: Annotated[int, typer.Option(help="Nodes that there shall be.", min=1)],
    storage: Annotated[str, typer.Option(help="The size of each node's volume, such as 50Gi.")],
    admin: Annotated[str, typer.Option(help="The admin API of a node that stays.")],
    form: FormatOption = Format.TEXT,
) -> None:
    """Have what a StatefulSet cannot do itself done before it changes.

    The nodes' new configuration, in $HEADRACE_NEXT_CONFIG, is checked. Nodes that are to go hand
    their replicas to others first, and volumes grow. It does nothing where nothing is to be done,
    and goes on where it was broken off.
    """
    if text := os.environ.get(NEXT_CONFIG):
        from headrace.settings import ConfigError, check, parse

        try:
            check(parse(text, Path("config")))
        except ConfigError as error:
            # No other try would help.
            raise CliError(str(error), REFUSED) from error
    kubernetes = Kubernetes(namespace)
    present = kubernetes.ask("GET", f"statefulsets/{name}")
    if present is None:
        emit(form, {"nodes": 0}, "there is no cluster yet: nothing to do")
        return
    (claim,) = present["spec"]["volumeClaimTemplates"]
    held = claim["spec"]["resources"]["requests"]["storage"]
    if size(storage) < size(held):
        raise CliError(f"volumes cannot shrink: they have {held}, not {storage}", REFUSED)
    for ordinal in reversed(range(replicas, present["spec"]["replicas"])):
        _empty(kubernetes, f"{name}-{ordinal}", admin)
    if size(storage) > size(held):
        _grow(kubernetes, name, min(replicas, present["spec"]["replicas"]), storage)
    emit(form, {"nodes": replicas}, "ready for the change")


def _empty(kubernetes: Kubernetes, pod: str, admin: str) -> None:
    """Takes a pod's node out of the cluster, and gives its empty volume away with the pod."""
    api = AdminApi(Target([admin]), TIMEOUT_S)
    nodes = api.get("/v1/brokers")
    for node in nodes:
        if node["internal_rpc_address"].partition(".")[0] == pod:
            note(f"{pod} is node {node['node_id']}, which leaves")
            api.put(f"/v1/brokers/{node['node_id']}/decommission", None)
            until_left(api, node["node_id"])
    # A node that has left for good does not start on its old data.
    kubernetes.ask("DELETE", f"persistentvolumeclaims/data-{pod}")


def _grow(kubernetes: Kubernetes, name: str, replicas: int, storage: str) -> None:
    """Raises each volume, then has the StatefulSet made anew around its pods, which run on."""
    wanted = {"spec": {"resources": {"requests": {"storage": storage}}}}
    for ordinal in range(replicas):
        kubernetes.ask("PATCH", f"persistentvolumeclaims/data-{name}-{ordinal}", wanted)
    kubernetes.ask("DELETE", f"statefulsets/{name}", propagationPolicy="Orphan")
    until = time.monotonic() + GONE_WITHIN_S
    while kubernetes.ask("GET", f"statefulsets/{name}") is not None:
        if time.monotonic() > until:
            raise CliError(f"the StatefulSet {name} is still there; run this again", REFUSED)
        time.sleep(1)
    note(f"volumes grow to {storage}")
