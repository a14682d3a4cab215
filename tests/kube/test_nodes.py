"""Restarts, scaling and failures on Kubernetes while a client produces with acks=all."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from headrace import __version__

from support.kube.kubecluster import ROOT, poll, run
from support.kube.kubewatch import Watch, is_ready
from support.released.releasedpackage import COMMIT

pytestmark = pytest.mark.timeout(1200)
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"


@pytest.fixture
def topic(release, request) -> str:
    """Create a topic with 12 partitions and the chart's default replication factor."""
    name = request.node.name[5:50]
    release.headrace("topic", "create", name, "--partitions", "12")
    return name


def test_default_values_give_three_nodes_and_three_replicas(release, topic):
    health = release.health()
    assert (health["is_healthy"], len(health["all_nodes"])) == (True, 3)
    assert "3" in release.headrace("topic", "describe", topic).split()
    assert len({pod["spec"]["nodeName"] for pod in release.pods().values()}) == 3
    before = release.uids()
    release.upgrade()
    time.sleep(3)
    release.wait()
    assert release.uids() == before


def test_deleted_pods_stop_one_at_a_time(release, topic):
    with release.load(topic), Watch(release.cluster) as watch:
        with ThreadPoolExecutor(2) as executor:
            for pod in ("headrace-1", "headrace-2"):
                executor.submit(release.cluster.kubectl, "delete", "pod", pod)
        release.wait()
        release.cluster.kubectl("delete", "pod", "headrace-0", "--force", "--grace-period=0")
        release.wait()
    assert watch.fewest_ready() == 2


def test_rolling_update_during_a_host_drain(release, topic):
    with release.load(topic), Watch(release.cluster) as watch:
        host = release.pods()["headrace-0"]["spec"]["nodeName"]
        with ThreadPoolExecutor(1) as executor:
            drained = executor.submit(
                release.cluster.kubectl,
                *("drain", host, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=170s"),
            )
            release.upgrade("config.log_level=debug")
            drained.result()
            release.cluster.kubectl("uncordon", host)
        release.wait()
        release.helm("rollback", release.name)
        release.wait()
    assert watch.fewest_ready() == 2


def wait_for_members(release, count: int) -> None:
    def is_complete() -> bool:
        health = release.health()
        return health["is_healthy"] and len(health["all_nodes"]) == count

    poll(is_complete, f"a healthy cluster of {count} nodes")
    release.wait(count)


def test_cluster_scales_in_by_rollback_and_by_upgrade(release, topic):
    release.disks(4)
    with release.load(topic), Watch(release.cluster) as watch:
        release.upgrade("replicas=5", "topics.spread.partitions=20")
        wait_for_members(release, 5)
        release.helm("rollback", release.name)
        wait_for_members(release, 3)
        release.headrace("topic", "delete", "spread")
        release.upgrade("replicas=4")
        wait_for_members(release, 4)
        # The hook decommissions a node, and then Kubernetes rejects the StatefulSet.
        with pytest.raises(AssertionError, match="has been rolled back"):
            release.upgrade("storage.className=other", options=("--rollback-on-failure",))
        wait_for_members(release, 4)
        release.upgrade()
        wait_for_members(release, 3)
    assert watch.fewest_ready() >= 2


def test_single_node_of_the_released_chart_scales_to_three(new_release, tmp_path):
    """Use Helm 3, and the current image with both charts."""
    run("git", "archive", "-o", tmp_path / "tar", COMMIT, "packaging", "roles", cwd=ROOT)
    run("tar", "-xf", "tar", cwd=tmp_path)
    grown = new_release("grown", disks=3, helm="helm3")
    values = f"--set=replicas=1,cpu=1,image.tag={__version__}"
    grown.helm("install", "grown", str(tmp_path / "packaging/chart/headrace"), values)
    grown.wait(1)
    cluster = grown.headrace("cluster", "info").splitlines()[0]
    grown.upgrade("replicas=3", options=("--reuse-values",))
    grown.wait(3)
    assert grown.headrace("cluster", "info").splitlines()[0] == cluster
    wait_for_members(grown, 3)


def test_all_pods_die_at_once(release):
    cluster = release.headrace("cluster", "info").splitlines()[0]
    release.cluster.kubectl("delete", "pod", "--all", "--force", "--grace-period=0")
    release.wait()
    assert release.headrace("cluster", "info").splitlines()[0] == cluster
    poll(lambda: release.health()["is_healthy"], "a healthy cluster")


def test_reinstall_keeps_the_data(release, topic):
    with release.load(topic):
        pass
    cluster = release.headrace("cluster", "info").splitlines()[0]
    started = time.monotonic()
    release.helm("uninstall", release.name, "--wait", "--timeout", "4m")
    poll(lambda: not release.pods(), "no pod")
    # Pods must not wait for each other until the grace period expires.
    assert time.monotonic() - started < 120
    release.upgrade()
    release.wait()
    assert release.headrace("cluster", "info").splitlines()[0] == cluster
    assert release.headrace("topic", "consume", topic, "--num", "1")


def test_lost_volume_is_rebuilt_from_peers(release, topic):
    with release.load(topic):
        release.disks(1)
        release.cluster.kubectl("delete", "pvc", "data-headrace-1", "--wait=false")
        release.cluster.kubectl("delete", "pod", "headrace-1")
        release.wait()
        poll(lambda: release.health()["is_healthy"], "a healthy cluster")
        assert len(release.health()["all_nodes"]) == 3


def test_node_identity_follows_the_volume(release, topic):
    with release.load(topic):
        pass
    cluster = release.cluster
    cluster.kubectl("scale", "statefulset", "headrace", "--replicas=0")
    poll(lambda: not release.pods(), "no pod")
    volumes = {
        claim["metadata"]["name"]: claim["spec"]["volumeName"] for claim in cluster.get("pvc")
    }
    first, second = (cluster.folder / "disks" / volumes[f"data-headrace-{n}"] for n in (0, 1))
    first.rename(temporary := first.with_name("aside"))
    second.rename(first)
    temporary.rename(second)
    with pytest.raises(AssertionError, match="pre-upgrade hooks failed"):
        release.upgrade("replicas=1")
    assert "paused cluster" in cluster.kubectl("logs", "job/headrace-prepare")
    release.upgrade(options=("--force-conflicts",))
    release.wait()
    poll(lambda: release.health()["is_healthy"], "a healthy cluster")
    assert len(release.health()["all_nodes"]) == 3
    assert release.headrace("topic", "consume", topic, "--num", "1")


def test_pod_is_rescheduled_after_a_host_failure(release, topic):
    cluster = release.cluster
    host = release.pods()["headrace-1"]["spec"]["nodeName"]
    # Avoid the first host, which runs the client.
    pod = "headrace-1" if host != cluster.hosts[0] else "headrace-2"
    host = release.pods()[pod]["spec"]["nodeName"]
    with release.load(topic):
        cluster.stop_host(host)
        poll(lambda: not is_ready(release.pods()[pod]), "the pod to become unready")
        # The documented procedure for a host that is confirmed to be down.
        cluster.kubectl("taint", "node", host, f"{OUT_OF_SERVICE}=nodeshutdown:NoExecute")
        release.wait()
        assert release.pods()[pod]["spec"]["nodeName"] != host
        poll(lambda: release.health()["is_healthy"], "a healthy cluster")
        cluster.start_host(host)
        cluster.kubectl("taint", "node", host, f"{OUT_OF_SERVICE}-")


def test_bad_upgrade_stops_at_the_first_pod_and_rolls_back(release, topic):
    with release.load(topic), Watch(release.cluster) as watch:
        before = release.uids()
        # The pre-upgrade job uses the same image, so it fails before any pod is replaced.
        with pytest.raises(AssertionError, match="pre-upgrade hooks failed"):
            release.upgrade("image.tag=none", options=("--timeout", "20s"))
        # Passes the schema, but conflicts with another setting.
        conflicting = "config.message_max_bytes=150000000"
        with pytest.raises(AssertionError, match="pre-upgrade hooks failed"):
            release.upgrade(conflicting)
        job_log = release.cluster.kubectl("logs", "job/headrace-prepare")
        assert "must not exceed kafka_request_max_bytes" in job_log
        assert release.uids() == before
        release.upgrade()
        release.upgrade(conflicting, options=("--no-hooks",))
        poll(lambda: release.uids() != before, "the first pod")
        time.sleep(20)
        assert sum(map(is_ready, release.pods().values())) == 2
        # A container that restarted now would still find a configuration that it accepts.
        assert release.headrace("config", "get", "headrace.message_max_bytes") != "150000000\n"
        release.helm("rollback", release.name)
        release.wait()
    assert watch.fewest_ready() == 2


def test_volume_claims_expand_without_restarting_pods(release):
    """Check only the claims, because the test storage cannot expand.

    This test must run last: claims cannot shrink again.
    """
    before = release.uids()
    release.upgrade("storage.size=60Gi")
    release.wait()
    assert release.uids() == before

    def sizes() -> set[str]:
        (template,) = release.cluster.get("statefulset", release.name)["spec"][
            "volumeClaimTemplates"
        ]
        claims = [release.cluster.get("pvc", f"data-{pod}") for pod in before]
        return {claim["spec"]["resources"]["requests"]["storage"] for claim in (template, *claims)}

    assert sizes() == {"60Gi"}
    # The template returns to its old size, and the volumes keep theirs.
    release.helm("rollback", release.name)
    release.wait()
    assert sizes() == {"50Gi", "60Gi"}
    release.upgrade("storage.size=55Gi")
    assert sizes() == {"55Gi", "60Gi"}
    with pytest.raises(AssertionError, match="pre-upgrade hooks failed"):
        release.upgrade("storage.size=50Gi")
    assert "cannot shrink" in release.cluster.kubectl("logs", "job/headrace-prepare")
    assert (sizes(), release.uids()) == ({"55Gi", "60Gi"}, before)
