"""`headrace_links` in the role headrace_cluster, run locally against two dev clusters."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from support.hosts.playbooks import ROOT, PlaybookResult
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.securedcluster import TOPIC, create, settings
from support.services.kdc import BROKER_PRINCIPALS, jaas, running_kdc

pytestmark = pytest.mark.long
# Runs the real CLI, after recording the modes of the role's temporary files.
WRAPPER = """#!/bin/sh
find "$TMPDIR" -path '*/headrace-links.*' -printf '%y %m\\n' >>{modes}
exec {python} -m headrace "$@"
"""


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("source"), 1, secured=True)
    try:
        create(settings(cluster), TOPIC)
        yield cluster
    finally:
        cluster.down()


@pytest.fixture
def kdc(tmp_path_factory):
    """Request it before `target`, whose node must inherit its environment."""
    with running_kdc(tmp_path_factory.mktemp("kdc")) as running:
        yield running


@pytest.fixture
def target(start_cluster):
    return start_cluster(1)


@pytest.fixture
def play(target, tmp_path):
    """Return a function that applies links, and checks that no secret is printed or left behind."""
    (temporary := tmp_path / "tmp").mkdir()
    wrapper = WRAPPER.format(
        modes=shlex.quote(str(tmp_path / "modes")), python=shlex.quote(sys.executable)
    )
    (tmp_path / "headrace").write_text(wrapper)
    (tmp_path / "headrace").chmod(0o755)
    environment = {
        **{k: v for k, v in os.environ.items() if not k.startswith("ANSIBLE_")},
        "ANSIBLE_ROLES_PATH": str(ROOT / "roles"),
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "TMPDIR": str(temporary),
        "HEADRACE_ADMIN": target.node(0)["admin"],
        "HEADRACE_BROKERS": target.bootstrap,
    }
    # The entry point validates the arguments, then skips its tasks without the package.
    role = {"name": "headrace_cluster"}
    tasks = [{"import_role": role}, {"import_role": role | {"tasks_from": "apply"}}]

    def run(links: dict, secret: str, *options: str) -> PlaybookResult:
        variables = {"headrace_links": links}
        playbook = [
            {"hosts": "localhost", "gather_facts": False, "vars": variables, "tasks": tasks}
        ]
        (tmp_path / "play.yml").write_text(yaml.safe_dump(playbook))
        process = subprocess.run(
            ["ansible-playbook", "play.yml", "--diff", "-vvv", *options],
            cwd=tmp_path, env=environment, input="", capture_output=True, text=True, check=False,
        )  # fmt: skip
        result = PlaybookResult(process.returncode, process.stdout + process.stderr)
        assert secret not in result.text
        assert not list(temporary.glob("headrace-links.*"))
        return result

    return run


def links(cluster: DevCluster) -> dict[str, dict]:
    listing = headrace("link", "list", "--admin", cluster.node(0)["admin"], "--format=json")
    return {link["name"]: link for link in json.loads(listing)}


def test_links_converge(play, source, target, tmp_path):
    password = settings(source)["sasl.password"]
    link = {"from": source.bootstrap, "client_config": Path(source.info["client"]).read_text()}

    def changed(link: dict, *options: str) -> int:
        return play({"old": link}, password, *options).must_pass().changed["localhost"]

    assert changed(link, "--check") == 1
    assert links(target) == {}
    assert changed(link) == 1
    assert links(target)["old"]["topic_states"] == {"mirroring": 1}
    assert changed(link) == 0
    assert changed(link | {"exclude": ["tmp.*"], "acls": False}) == 1
    assert (links(target)["old"]["exclude"], links(target)["old"]["sync_acls"]) == (
        ["tmp.*"],
        False,
    )
    assert set((tmp_path / "modes").read_text().splitlines()) == {"d 700", "f 600"}


def test_a_link_gets_its_keytab_from_the_control_node(kdc, play, target, tmp_path):
    keytab = f"headrace.kerberos.keytab={kdc.add(*BROKER_PRINCIPALS)}"
    source = DevCluster.up(tmp_path / "source", 1, keytab, secured=True)
    try:
        config = (
            f"security.protocol=SASL_SSL\nssl.ca.location={settings(source)['ssl.ca.location']}\n"
            f"sasl.jaas.config={jaas('mover', Path('/elsewhere'))}"
        )
        link = {"from": source.bootstrap, "client_config": config, "keytab": str(kdc.add("mover"))}
        for changes in (1, 0):
            assert play({"old": link}, "/elsewhere").must_pass().changed == {"localhost": changes}
        assert links(target)["old"]["mechanism"] == "GSSAPI"
        assert set((tmp_path / "modes").read_text().splitlines()) == {"d 700", "f 600"}
    finally:
        source.down()


def test_a_link_needs_no_client_config(play, start_cluster, target):
    link = {"from": [start_cluster(1).bootstrap], "standby": True}
    assert play({"dr": link}, "unused secret").must_pass().changed == {"localhost": 1}
    assert links(target)["dr"]["mode"] == "standby"


def test_mistakes_are_reported_without_the_password(play, source, target):
    secret = "wrong-s3cret"
    login = settings(source, sasl_password=secret)
    link = {"from": source.bootstrap, "client_config": "\n".join(map("=".join, login.items()))}
    for entry, message in (
        (link, "authentication failed"),
        (link | {"topcs": ["a"]}, "topcs"),
        (link | {"client_config": login}, "client_config"),
        (None, "needs settings"),
    ):
        result = play({"old": entry}, secret).must_fail()
        assert message in result.one_line.rpartition("fatal:")[2].lower(), result.text[-3000:]
    assert links(target) == {}
