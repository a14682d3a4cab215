"""When the rolling restart restarts a node, and which package and TLS mode the node gets."""

from __future__ import annotations

import itertools
import shutil
import subprocess

import pytest

from support.hosts.ansibleplugins import load, variables

restart, package = load("plugin_utils.restart"), load("plugin_utils.package")
node_config = load("plugin_utils.node_config")
InventoryError = load("plugin_utils.variables").InventoryError
OLD, NEW = "aa old.deb", "bb new.deb"
PACKAGE, CONFIG, REQUESTED = "the package differs", "the configuration differs", "restart requested"
STARTED_NS = 100


def decide(run=(), *, state="active", staged_config="a", config_ns=0, record_ns=0, **changes):
    node = {
        "service": {"state": state, "started_ns": STARTED_NS},
        "is_interrupted": changes.pop("is_interrupted", False),
        "package": {"installed": OLD, "recorded": OLD, "staged": OLD, "canary": []} | changes,
        "files": {
            "config": {"sha256": "a", "modified_ns": config_ns},
            "staged": {"sha256": staged_config},
            "package_record": {"modified_ns": record_ns},
        },
    }
    return restart.decide(node, restart.Run(**dict(run)))


@pytest.mark.parametrize(
    ("run", "node", "reasons"),
    [
        ({}, {}, []),
        ({"package": OLD}, {"staged_config": ""}, []),
        ({"package": NEW}, {"staged": NEW}, [PACKAGE]),
        ({"package": NEW}, {"staged": NEW, "staged_config": "b"}, [PACKAGE, CONFIG]),
        ({"package": NEW}, {"staged": NEW, "state": "inactive"}, []),
        ({}, {"staged": NEW}, [PACKAGE]),
        # Neither a package that the inventory no longer names, nor its configuration, is activated.
        ({"package": OLD}, {"staged": NEW, "staged_config": "b"}, []),
        ({"is_forced": True}, {"staged": NEW, "staged_config": "b"}, [REQUESTED]),
        ({"is_forced": True}, {"staged_config": "b"}, [CONFIG, REQUESTED]),
        ({"package": NEW}, {}, []),
        ({"package": NEW, "is_check_mode": True}, {}, [PACKAGE]),
        ({"previewed_config_differs": True}, {}, [CONFIG]),
        ({"previewed_config_differs": False}, {"staged_config": "b"}, []),
        ({}, {"config_ns": 101}, ["the configuration is newer than the process"]),
        ({}, {"record_ns": 101}, ["the package is newer than the process"]),
        ({}, {"is_interrupted": True}, ["an earlier restart was interrupted"]),
    ],
)
def test_reasons_for_a_restart(run, node, reasons):
    assert decide(run, **node).reasons == reasons


@pytest.mark.parametrize(
    ("run", "node", "seconds"),
    [
        ({"package": OLD}, {"canary": [OLD, "30"]}, 30),
        ({"package": OLD}, {"canary": [OLD, "30"], "state": "failed"}, 30),
        ({"package": NEW}, {"canary": [NEW, "30"], "staged": NEW}, 30),
        ({"package": NEW}, {"canary": [OLD, "30"], "staged": NEW}, 0),
        ({"is_forced": True}, {"canary": [OLD, "30"]}, 0),
    ],
)
def test_a_canary_owes_its_bake_time_until_its_package_is_replaced(run, node, seconds):
    assert decide(run, **node).bake_seconds == seconds


def test_the_inventory_must_list_exactly_the_members():
    members = [
        {"node_id": 0, "rpc_address": "10.7.0.1", "kafka_address": "x"},
        {"node_id": 1, "rpc_address": "10.7.0.2", "kafka_address": "b"},
    ]
    hosts = {
        "a": variables(advertised_address="a", replication_address="10.7.0.1"),
        "b": variables(advertised_address="b"),
    }
    assert restart.node_ids(hosts, members) == {"a": 0, "b": 1}
    restart.check_membership("headrace", hosts, members)
    for wrong in ({"a": hosts["a"]}, hosts | {"c": variables(advertised_address="c")}):
        with pytest.raises(InventoryError, match="but inventory group headrace has a"):
            restart.check_membership("headrace", wrong, members)


@pytest.mark.skipif(not shutil.which("dpkg"), reason="compares with dpkg")
def test_downgrades_are_recognized_as_dpkg_does():
    versions = ["0.4.0", "0.4.0~rc1", "0.4.0+later", "0.4.0+later.broken", "0.10.0", "0.4.0a"]
    for installed, target in itertools.product(versions, repeat=2):
        process = subprocess.run(
            ["dpkg", "--compare-versions", target, "lt", installed], check=False
        )
        assert package.is_downgrade(f"{installed}-1", target) == (process.returncode == 0)
    assert package.is_downgrade("0.4.0", "")


@pytest.mark.parametrize(
    ("current", "peers", "mode"),
    [
        (None, ([], True, True), "required"),
        ("off", (["off", "accepted"], True, True), "accepted"),
        ("accepted", (["off", "accepted"], True, True), "accepted"),
        ("preferred", (["preferred"], True, True), "required"),
        ("accepted", (["accepted"], False, False), "accepted"),
        (None, (["accepted"], False, True), "accepted"),
        (None, ([], False, False), "preferred"),
        (None, ([], False, False, True), "required"),
    ],
)
def test_tls_between_nodes_advances_only_when_all_nodes_can(current, peers, mode):
    assert node_config.next_rpc_tls(current, node_config.Peers(*peers)) == mode


def test_a_running_node_cannot_skip_a_tls_mode():
    node_config.check_rpc_tls("accepted", {"headrace": {"rpc_tls": False}})
    with pytest.raises(InventoryError, match="rpc_tls is required and would become off"):
        node_config.check_rpc_tls("required", {"headrace": {}})


def test_a_broker_whose_state_is_unknown_does_not_count_as_stopped(tmp_path, monkeypatch):
    """A script stands in for a systemctl that cannot reach systemd."""
    facts = load("modules.headrace_facts")
    (tmp_path / "systemctl").write_text("#!/bin/sh\necho Connection timed out >&2; exit 1\n")
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(facts, "PROGRAM", tmp_path)
    with pytest.raises(facts.CommandError, match="Connection timed out"):
        facts.unit("headrace.service")
