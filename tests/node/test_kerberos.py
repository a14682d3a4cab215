"""Kerberos settings, and nodes without the Kerberos library. None of this needs a KDC."""

from __future__ import annotations

import contextlib
import subprocess
import sys
from pathlib import Path

import pytest
from pydantic import ValidationError

from headrace.node.engine_config import engine_config
from headrace.settings import Settings, load

from support.clients.records import eventually
from support.nodes.devcluster import ROOT, DevCluster
from support.nodes.forkedcli import run_cli
from support.nodes.linking import Side, run
from support.nodes.nodeprocess import admin_get
from support.released.releasedarchive import ARCHIVE_DIR, KILLED, unpack
from support.services.kdc import kerberos_node, make_keytab

LIBRARY = "libgssapi_krb5.so.2"
PACKAGES = "install the package libgssapi-krb5-2 (Debian, Ubuntu) or krb5-libs (RHEL)"
KERBEROS = {"keytab": "/etc/headrace/headrace.keytab"}


def kafka_config(kerberos=KERBEROS, **listener):
    listeners = [{"address": "127.0.0.1", "security_protocol": "SASL_PLAINTEXT"} | listener]
    node = {"kafka_api": listeners, "kerberos": kerberos}
    return engine_config(Settings.model_validate({"headrace": node}))["kafka"]


def test_sasl_listeners_offer_gssapi_unless_they_list_other_mechanisms():
    assert kafka_config()["listeners"][0]["sasl"] == ["SCRAM-SHA-256", "SCRAM-SHA-512", "GSSAPI"]
    assert kafka_config()["kerberos"]["principal_to_local_rules"] == ["DEFAULT"]
    assert "GSSAPI" not in kafka_config(None)["listeners"][0]["sasl"]
    assert kafka_config(sasl_mechanisms=["PLAIN"])["kerberos"] is None
    with pytest.raises(ValidationError, match="GSSAPI needs a keytab"):
        kafka_config(None, sasl_mechanisms=["gssapi"])


@pytest.mark.parametrize(
    ("rule", "problem"),
    [
        ("RULE:[1:$1@$0](.*@CORP.COM)s/@.*///L", ""),
        ("RULE:^CN=(.*)$/$1/", "RULE:[n:format]"),
        ("RULE:[1:$1]s/(?<=a)b//", "look-around"),
    ],
)
def test_lint_checks_the_rules(tmp_path, rule, problem):
    config = kerberos_node(tmp_path, KERBEROS | {"principal_to_local_rules": [rule]})
    result = run_cli("config", "lint", "--config", config)
    assert (result.returncode, problem in result.stderr) == (bool(problem), True), result.stderr


@pytest.mark.node
def test_node_without_the_library(tmp_path, monkeypatch):
    """The dynamic loader stops at an empty file that precedes the system's library."""
    (tmp_path / LIBRARY).touch()
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path))
    result = run_cli("start", "--config", kerberos_node(tmp_path, KERBEROS), forked=False)
    assert (result.returncode, PACKAGES in result.stderr) == (2, True), result.stderr

    cluster = DevCluster.up(tmp_path / "cluster", 1, forked=False)
    try:
        side = Side(cluster.bootstrap)
        assert side.send(side.create("orders"), 1) == [0]
        assert LIBRARY not in Path(f"/proc/{cluster.node(0)['pid']}/maps").read_text()
    finally:
        cluster.down()


@pytest.mark.node
def test_link_with_kerberos_waits_for_the_end_of_an_upgrade(tmp_path):
    """The third node stays down, so the cluster knows it with its earlier release."""
    unpack(ARCHIVE_DIR / "data-66cce3b3.tar.xz", tmp_path)
    configs = sorted((tmp_path / KILLED).glob("node-*/headrace.yaml"))[:2]
    node = load(configs[0]).headrace
    admin = f"127.0.0.1:{node.admin.port}"
    (keytab := tmp_path / "keytab").write_bytes(make_keytab("mover@EXAMPLE.TEST"))
    client = tmp_path / "client"
    client.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.kerberos.keytab={keytab}\n")
    options = ("--from", f"127.0.0.1:{node.kafka_api[0].port}", "--client-config", client)
    with contextlib.ExitStack() as stack:
        for config in configs:
            command = [sys.executable, "-m", "headrace", "start", "--config", config]
            process = subprocess.Popen(command, cwd=ROOT / "broker")
            stack.callback(stack.enter_context(process).kill)
        eventually(lambda: admin_get(admin, "/v1/status/ready"), "the node is ready")
        status, output = run("create", "old", *options, "--admin", admin)
    assert (status, "needs feature level 5; finish the upgrade" in output) == (3, True), output
