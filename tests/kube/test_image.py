"""The image without Kubernetes: `podman run` with one volume is a working node."""

from __future__ import annotations

import subprocess

import pytest

from headrace import __version__
from headrace_infra.local.podman import limit_options, runtime_options

from support.clients.records import eventually
from support.kube.kubecluster import ROOT, run

NAME = "headrace-image-test"
SECONDS = 60


@pytest.fixture
def start():
    """Return a function that starts the container as a given user."""
    run("podman", "load", "-i", ROOT / "dist" / "headrace-image-here.tar")

    def node(user: str) -> None:
        options = ("-d", "--name", NAME, "--user", user, "--read-only", *limit_options())
        mounted = ("-v", f"{NAME}:/var/lib/headrace")
        run("podman", *runtime_options(), "run", *options, *mounted, f"headrace:{__version__}")

    yield node
    subprocess.run(["podman", "rm", "-f", NAME], check=False)
    subprocess.run(["podman", "volume", "rm", NAME], check=False)


def headrace(*command: str) -> str:
    return run("podman", "exec", NAME, "headrace", *command)


def is_up() -> bool:
    process = subprocess.run(["podman", "exec", NAME, "headrace", "cluster", "health"], check=False)
    return process.returncode == 0


def test_container_keeps_records_on_its_volume(start):
    # An arbitrary UID, as OpenShift assigns.
    start("1234567:0")
    eventually(is_up, "a node", SECONDS)
    headrace("topic", "create", "orders")
    produce = ["podman", "exec", "-i", NAME, "headrace", "topic", "produce", "orders"]
    subprocess.run(produce, check=True, input="a record\n", text=True)
    assert run("podman", "exec", NAME, "/bin/sh", expected=(126, 127)) == "", (
        "the image has a shell"
    )
    run("podman", "rm", "-f", NAME)
    start("1234567:0")
    eventually(is_up, "the restarted node", SECONDS)
    assert headrace("topic", "consume", "orders", "--until-end") == "a record\n"
