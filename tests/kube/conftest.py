"""A Kubernetes cluster and a Helm release shared by the suite."""

from __future__ import annotations

import itertools
import json
import os
import subprocess
import sys
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import pytest

from support.kube.kubecluster import CHART, ROOT, SECONDS, KubeCluster, poll, programs, run
from support.kube.kubewatch import is_ready

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

IMAGE = ROOT / "dist" / "headrace-image-here.tar"


class Release:
    """A Helm release, with helpers to operate it."""

    def __init__(self, cluster: KubeCluster, name: str, helm: str = "helm") -> None:
        self.cluster, self.name = cluster, name
        self._helm = programs(helm) / "helm"
        self._disks = itertools.count()

    def helm(self, *arguments: str, timeout: float = 600) -> str:
        """Run Helm as a namespace admin without cluster-wide permissions."""
        env = {**os.environ, "KUBECONFIG": str(self.cluster.tenant)}
        return run(self._helm, *arguments, env=env, timeout=timeout)

    def upgrade(
        self,
        *settings: str,
        values: dict[str, Any] | None = None,
        options: tuple[str, ...] = ("--timeout", "9m"),
    ) -> str:
        """Install or upgrade the release with a values file and `--set` values."""
        file = self.cluster.folder / "values.json"
        # The default of two CPUs can fill a host, which leaves no room for the chart's jobs.
        file.write_text(json.dumps({"cpu": 1, **(values or {})}))
        flags = [f"--values={file}", *(f"--set={setting}" for setting in settings)]
        return self.helm("upgrade", "--install", self.name, str(CHART), *options, *flags)

    def uids(self) -> dict[str, str]:
        return {name: pod["metadata"]["uid"] for name, pod in self.pods().items()}

    def disks(self, count: int, size: str = "50Gi") -> None:
        """Create empty, unclaimed persistent volumes."""
        for _ in range(count):
            self.cluster.disk(f"{self.name}-{next(self._disks)}", size)

    def pods(self) -> dict[str, Any]:
        pods = self.cluster.get("pods", "-l", f"app.kubernetes.io/instance={self.name}")
        return {pod["metadata"]["name"]: pod for pod in pods}

    def wait(self, replicas: int = 3) -> None:
        """Wait until exactly `replicas` pods are up to date and ready."""

        def is_done() -> bool:
            selector = f"app.kubernetes.io/instance={self.name}"
            state, *pods = self.cluster.get("statefulset,pods", "-l", selector)
            status = state["status"]
            return (
                len(pods) == replicas
                and all(
                    is_ready(pod) and "deletionTimestamp" not in pod["metadata"] for pod in pods
                )
                and status.get("observedGeneration") == state["metadata"]["generation"]
                and status.get("updatedReplicas", 0) == replicas
            )

        poll(is_done, f"{replicas} nodes that have caught up")

    def headrace(self, *command: str, **options: Any) -> str:
        """Run the CLI in the first pod."""
        inside = ("exec", f"{self.name}-0", "--", "headrace", *command)
        return self.cluster.kubectl(*inside, **options)

    def health(self) -> dict[str, Any]:
        """Return the health report. The CLI exits with 3 if the cluster is unhealthy."""
        return json.loads(self.headrace("cluster", "health", "--format", "json", expected=(0, 3)))

    @contextmanager
    def load(self, topic: str, rate: int = 200) -> Iterator[None]:
        """Produce with acks=all from the pod network, and assert no errors or data loss."""
        env = {**os.environ, "PYTHONPATH": f"{ROOT}/broker:{ROOT}/tests"}
        program = ROOT / "tests/support/kube/kubeload.py"
        bootstrap = f"{self.name}.default.svc.cluster.local:9092"
        command = self.cluster.inside(sys.executable, program, bootstrap, topic, str(rate))
        with subprocess.Popen(
            command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as load:
            assert load.stdout is not None
            assert load.stdout.readline() == "begun\n"
            yield
            output, _ = load.communicate(timeout=SECONDS)
            assert load.returncode == 0, output
            sys.stdout.write(f"{topic}: {output}")


@pytest.fixture(scope="session")
def kube() -> Iterator[KubeCluster]:
    """Start five Kubernetes nodes with the image preloaded."""
    with KubeCluster(5) as cluster:
        cluster.load_image(IMAGE)
        yield cluster


@pytest.fixture
def new_release(kube) -> Iterator[Callable[..., Release]]:
    """Yield a factory for releases whose pods are removed after the test."""
    names = []

    def create(name: str, disks: int, helm: str = "helm") -> Release:
        names.append(name)
        created = Release(kube, name, helm)
        created.disks(disks)
        return created

    yield create
    for name in names:
        selector = f"--selector=app.kubernetes.io/instance={name}"
        kube.kubectl("delete", "statefulset,service,job", selector)
        kube.kubectl("delete", "pods", selector, "--now")


@pytest.fixture(scope="session")
def release(kube) -> Release:
    """Install the chart with default values, except for the CPU request."""
    installed = Release(kube, "headrace")
    installed.disks(8)
    installed.upgrade()
    installed.wait()
    return installed
