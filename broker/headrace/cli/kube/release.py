"""The steps of an upgrade or rollback that a StatefulSet cannot take itself."""

import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from headrace.cli.clients.admin import AdminApi
from headrace.cli.clients.kubernetes import Kubernetes
from headrace.cli.cluster.reassignments import wait_for_decommission
from headrace.cli.errors import REJECTED, USAGE, CliError
from headrace.cli.output import note
from headrace.readers.yamlfile import load_plain

CONFIG_ANNOTATION = "headrace/node-config"
# Set on a volume claim before its node is decommissioned, so that a later run can undo that.
REMOVAL_ANNOTATION = "headrace/decommissioning"
# Nodes can communicate only if their modes are equal or adjacent.
RPC_TLS_MODES = ("off", "accepted", "preferred", "required")
# Decimal and binary suffixes of Kubernetes quantities. The API returns 1.1Gi in millibytes.
MULTIPLIERS = {
    **{unit: Decimal(1000) ** power for power, unit in enumerate(["m", "", *"kMGTPE"], -1)},
    **{f"{unit}i": Decimal(1024) ** power for power, unit in enumerate("KMGTPE", 1)},
}


def parse_quantity(text: str) -> int:
    """Convert a Kubernetes quantity such as `50Gi` to bytes."""
    number = text.rstrip("mkKMGTPEi")
    try:
        return int(Decimal(number) * MULTIPLIERS[text.removeprefix(number)])
    except (ArithmeticError, KeyError, ValueError):
        raise CliError(f"invalid size {text!r}: expected a quantity such as 50Gi", USAGE) from None


def check_rpc_tls(running: set[str], desired: str) -> None:
    """Raise CliError if a node in the desired mode could not reach one of the running nodes."""
    target = RPC_TLS_MODES.index(desired)
    for index, mode in enumerate(RPC_TLS_MODES):
        if mode in running and abs(target - index) > 1:
            step = RPC_TLS_MODES[index + (1 if target > index else -1)]
            raise CliError(
                f"TLS between nodes cannot change from {mode} to {desired}, because nodes in these "
                f"modes cannot communicate; first upgrade with tls.betweenNodes={step} and wait "
                "for the rollout",
                REJECTED,
            )


class Release:
    """A snapshot of a release's StatefulSet, pods and claims, and the operations on them.

    `connect` is called only if nodes must be changed, so a broken cluster can be rolled back.
    """

    def __init__(self, kubernetes: Kubernetes, name: str, connect: Callable[[], AdminApi]) -> None:
        self._kubernetes, self._name, self._connect = kubernetes, name, connect
        # An interrupted volume expansion leaves the pods without a StatefulSet.
        self._stateful_set = kubernetes.request("GET", f"statefulsets/{name}")
        selector = f"app.kubernetes.io/instance={name}"
        self._pods = self._by_ordinal("pods", f"{name}-", labelSelector=selector)
        # Claims that were restored from snapshots may have no labels.
        self._claims = self._by_ordinal("persistentvolumeclaims", f"data-{name}-")

    def exists(self) -> bool:
        return bool(self._stateful_set or self._pods)

    def check_tls(self, replicas: int, rpc_tls: str, *, admin_tls: bool) -> None:
        """Reject TLS settings that the running nodes cannot reach in one rolling restart."""
        # Ignore unready pods: a rollback must be able to replace one that is already isolated.
        configs = [_config(pod) for pod in self._pods.values() if _is_ready(pod)]
        if replicas > 1:
            check_rpc_tls({config.get("rpc_tls", "off") for config in configs}, rpc_tls)
        if self._surplus(replicas) and {c["admin"]["tls"] for c in configs} == {not admin_tls}:
            raise CliError(
                "cannot remove nodes while enabling or disabling TLS; use two upgrades", REJECTED
            )

    def check_storage(self, storage: str) -> None:
        current = self._template_size()
        if current and parse_quantity(storage) < parse_quantity(current):
            raise CliError(f"volumes cannot shrink from {current} to {storage}", REJECTED)

    def scale(self, replicas: int) -> None:
        """Decommission surplus nodes, and restore those of an abandoned scale-down."""
        if not self._pods and (highest := max(self._claims, default=0)) >= replicas:
            raise CliError(
                f"cannot remove nodes from a paused cluster; resume it with replicas={highest + 1}",
                REJECTED,
            )
        for ordinal, claim in self._claims.items():
            is_marked = REMOVAL_ANNOTATION in claim["metadata"].get("annotations", {})
            if is_marked and ordinal < replicas and self._pods:
                self._restore(ordinal)
        for ordinal in reversed(self._surplus(replicas)):
            self._decommission(ordinal)

    def resize(self, replicas: int, storage: str) -> None:
        """Expand smaller volumes and keep larger ones."""
        size, current = parse_quantity(storage), self._template_size()
        if current and parse_quantity(current) == size:
            return
        patch = {"spec": {"resources": {"requests": {"storage": storage}}}}
        for ordinal, claim in self._claims.items():
            if ordinal < replicas and parse_quantity(_size(claim)) < size:
                note(f"expanding volume {claim['metadata']['name']} to {storage}")
                self._kubernetes.request("PATCH", self._claim(ordinal), patch)
        # The claim template is immutable. Helm recreates the StatefulSet, which adopts the pods.
        self._kubernetes.delete_and_wait(f"statefulsets/{self._name}", "Orphan")

    def _decommission(self, ordinal: int) -> None:
        api = self._connect()
        for node_id in self._node_ids(api, ordinal):
            note(f"decommissioning node {node_id} (pod {self._name}-{ordinal})")
            self._mark(ordinal, str(node_id))
            api.put(f"/v1/brokers/{node_id}/decommission", None)
            wait_for_decommission(api, node_id)
        # A decommissioned node cannot start with its old data directory.
        self._kubernetes.request("DELETE", self._claim(ordinal))

    def _restore(self, ordinal: int) -> None:
        api = self._connect()
        node_id = int(self._claims[ordinal]["metadata"]["annotations"][REMOVAL_ANNOTATION])
        if any(node["node_id"] == node_id for node in api.get("/v1/moves")["leaving"]):
            note(f"canceling the decommission of node {node_id}")
            api.put(f"/v1/brokers/{node_id}/recommission", None)
        members = {node["node_id"] for node in api.get("/v1/brokers")}
        if node_id in members or self._node_ids(api, ordinal):
            self._mark(ordinal, None)
            return
        note(f"replacing node {node_id}, which is already decommissioned")
        self._kubernetes.request("DELETE", self._claim(ordinal))
        self._kubernetes.request("DELETE", f"pods/{self._name}-{ordinal}")

    def _mark(self, ordinal: int, node_id: str | None) -> None:
        patch = {"metadata": {"annotations": {REMOVAL_ANNOTATION: node_id}}}
        self._kubernetes.request("PATCH", self._claim(ordinal), patch)

    def _node_ids(self, api: AdminApi, ordinal: int) -> list[int]:
        return [
            node["node_id"]
            for node in api.get("/v1/brokers")
            if node["internal_rpc_address"].partition(".")[0] == f"{self._name}-{ordinal}"
        ]

    def _surplus(self, replicas: int) -> range:
        if self._stateful_set:
            return range(replicas, self._stateful_set["spec"]["replicas"])
        return range(replicas, max(self._pods) + 1)

    def _claim(self, ordinal: int) -> str:
        return f"persistentvolumeclaims/data-{self._name}-{ordinal}"

    def _template_size(self) -> str | None:
        if self._stateful_set is None:
            return None
        return _size(self._stateful_set["spec"]["volumeClaimTemplates"][0])

    def _by_ordinal(self, resource: str, prefix: str, **query: str) -> dict[int, Any]:
        return {
            int(name.removeprefix(prefix)): item
            for item in self._kubernetes.request("GET", resource, **query)["items"]
            if re.fullmatch(rf"{re.escape(prefix)}\d+", name := item["metadata"]["name"])
        }


def _config(pod: dict[str, Any]) -> Any:
    return load_plain(pod["metadata"]["annotations"][CONFIG_ANNOTATION])["headrace"]


def _size(claim: dict[str, Any]) -> str:
    return str(claim["spec"]["resources"]["requests"]["storage"])


def _is_ready(pod: dict[str, Any]) -> bool:
    conditions = pod["status"].get("conditions", [])
    return any(entry["type"] == "Ready" and entry["status"] == "True" for entry in conditions)
