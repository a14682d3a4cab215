"""Track pod readiness through a Kubernetes watch."""

from __future__ import annotations

import json
import subprocess
import time
from typing import TYPE_CHECKING, Any, Self

if TYPE_CHECKING:
    from support.kube.kubecluster import KubeCluster


def is_ready(pod: dict[str, Any]) -> bool:
    conditions = pod.get("status", {}).get("conditions", [])
    return any(
        condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions
    )


class Watch:
    """A context manager that records pod events."""

    def __init__(self, cluster: KubeCluster, release: str = "headrace") -> None:
        selector = f"app.kubernetes.io/instance={release}"
        self._log = cluster.folder / f"watch-{time.monotonic_ns()}.json"
        self._command = [
            *(str(cluster.bin / "kubectl"), "--kubeconfig", str(cluster.kubeconfig)),
            *("get", "pods", "-l", selector, "--watch", "--output-watch-events", "-o", "json"),
        ]

    def __enter__(self) -> Self:
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(self._command, stdout=log, stderr=subprocess.DEVNULL)
        time.sleep(1)
        return self

    def __exit__(self, *_: object) -> None:
        self._process.terminate()
        self._process.wait(20)

    def fewest_ready(self) -> int:
        """Return the lowest number of ready pods since all were first ready."""
        text, position, decoder = self._log.read_text(), 0, json.JSONDecoder()
        ready: dict[str, bool] = {}
        counts: list[int] = []
        while position < len(text.rstrip()):
            event, position = decoder.raw_decode(text, position)
            position += len(text[position:]) - len(text[position:].lstrip())
            pod = event["object"]
            ready[pod["metadata"]["name"]] = event["type"] != "DELETED" and is_ready(pod)
            counts.append(sum(ready.values()))
        assert counts, "no pod was seen"
        return min(counts[counts.index(max(counts)) :])
