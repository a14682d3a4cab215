"""Runtime selection, resource limits and ownership checks of the podman wrapper."""

from __future__ import annotations

import json

import pytest

from headrace_infra import paths
from headrace_infra.local import image, podman


def test_cgroup_v2_leaves_the_runtime_to_podman(tmp_path):
    (tmp_path / "cgroup.controllers").touch()
    assert podman.runtime_options(tmp_path) == []


def test_cgroup_v1_needs_runc(tmp_path, monkeypatch):
    monkeypatch.setattr(podman.shutil, "which", lambda _: "/usr/sbin/runc")
    assert podman.runtime_options(tmp_path) == ["--runtime", "runc"]
    monkeypatch.setattr(podman.shutil, "which", lambda _: None)
    with pytest.raises(podman.PodmanError, match="apt install runc"):
        podman.runtime_options(tmp_path)


@pytest.mark.parametrize(
    ("may_raise", "hard", "files", "processes"),
    [
        (True, 20_000, 1_048_576, 1_048_576),
        (False, 20_000, 20_000, 20_000),
        (False, 2_000_000, 1_048_576, 32_768),
        (False, podman.resource.RLIM_INFINITY, 1_048_576, 32_768),
    ],
)
def test_ulimits_respect_the_hard_limits(monkeypatch, may_raise, hard, files, processes):
    monkeypatch.setattr(podman, "_has_capability", lambda _: may_raise)
    monkeypatch.setattr(podman.resource, "getrlimit", lambda _: (hard, hard))
    assert podman.limit_options() == [
        f"--ulimit=nofile={files}:{files}",
        f"--ulimit=nproc={processes}:{processes}",
    ]


def test_mac_address_is_derived_from_the_ip_address():
    assert podman.mac_address("10.233.64.11") == "02:48:0a:e9:40:0b"


def inspect_output(kind: str, label: str | None) -> str:
    labels = {podman.OWNER_LABEL: label} if label else {}
    if kind == "container":
        return json.dumps([{"Config": {"Labels": labels}}])
    return json.dumps([{"labels" if kind == "network" else "Labels": labels}])


@pytest.mark.parametrize("kind", ["container", "network", "volume"])
def test_resource_with_another_owner_is_rejected(monkeypatch, kind):
    for label in (None, "headrace/other"):
        monkeypatch.setattr(podman, "run", lambda *_, _l=label, **__: inspect_output(kind, _l))
        with pytest.raises(podman.PodmanError, match="does not belong to this stack"):
            podman.check_ownership(kind, "hr-a1", "headrace/local")
    monkeypatch.setattr(podman, "run", lambda *_, **__: inspect_output(kind, "headrace/local"))
    assert podman.check_ownership(kind, "hr-a1", "headrace/local")
    monkeypatch.setattr(podman, "run", lambda *_, **__: "")
    assert not podman.check_ownership(kind, "hr-a1", "headrace/local")


def test_container_with_another_owner_is_never_removed(monkeypatch):
    calls: list[tuple[str, ...]] = []

    def run(*arguments: str, **_: object) -> str:
        calls.append(arguments)
        return inspect_output("container", "headrace/other")

    monkeypatch.setattr(podman, "run", run)
    with pytest.raises(podman.PodmanError, match="does not belong to this stack"):
        podman.remove_container("hr-a1", "headrace/local")
    assert all(arguments[0] != "rm" for arguments in calls)


def test_missing_podman_gives_an_install_hint(monkeypatch):
    def missing(*_: object, **__: object) -> None:
        raise FileNotFoundError

    monkeypatch.setattr(podman.subprocess, "run", missing)
    with pytest.raises(podman.PodmanError, match="apt install podman"):
        podman.run("ps")


def test_environment_overrides_cache_and_state_directories(monkeypatch, tmp_path):
    monkeypatch.setenv("HEADRACE_CACHE", str(tmp_path))
    assert image.Recipe().archive.is_relative_to(tmp_path)
    monkeypatch.setenv("HEADRACE_STATE", str(tmp_path / "state"))
    assert paths.stack_directory("x") == tmp_path / "state" / "stacks" / "x"
    (tmp_path / "stacks" / "old").mkdir(parents=True)
    assert paths.stack_directory("old") == tmp_path / "stacks" / "old"


def test_image_digest_depends_on_the_recipe():
    assert image.Recipe().digest == image.Recipe().digest
    assert image.Recipe().digest != image.Recipe(mirror="http://mirror.example/debian").digest
    assert image.Recipe().digest in image.Recipe().reference
    assert image.Recipe().digest in image.Recipe().archive.name
