"""What the action plugins refuse, given a node's facts. tests/e2e runs them in playbooks."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from support.hosts.ansibleplugins import load, variables

RUN = load("plugin_utils.action").RUN
Variables = load("plugin_utils.variables").Variables
InventoryError = load("plugin_utils.variables").InventoryError
MEMBERS = [
    {"node_id": number, "rpc_address": name, "kafka_address": name}
    for number, name in enumerate("ab")
]
FILE = {"sha256": "a", "modified_ns": 0}


def host(name, *, cluster=None, version="0.5.0-1", **settings):
    """Return the variables of a host whose broker runs."""
    records = dict.fromkeys(("installed", "recorded", "staged"), "aa old.deb")
    node = {
        "run": RUN,
        "is_installed": True,
        "is_interrupted": False,
        "service": {"state": "active", "started_ns": 1},
        "package": {"version": version, "canary": [], **records},
        "files": dict.fromkeys(("config", "staged", "package_record"), FILE),
        "cluster": {"id": "one", "members": MEMBERS, "error": ""} | (cluster or {}),
    }
    raw = variables(advertised_address=name, roll_group="headrace", **settings).raw
    return Variables({**raw, "inventory_hostname": name, "ansible_facts": {"headrace_node": node}})


def perform(plugin, first, *others, **arguments):
    """Run a plugin for the first host of a play."""
    hosts = {each.raw["inventory_hostname"]: each for each in (first, *others)}
    action = object.__new__(load(f"action.{plugin}").ActionModule)
    play = {"groups": {"headrace": list(hosts)}, "ansible_play_hosts": list(hosts)}
    action.task_vars, action.variables, action.host = (
        {**first.raw, **play},
        first,
        next(iter(hosts)),
    )
    action.args, action._hosts = Variables(arguments), hosts
    action._task = SimpleNamespace(check_mode=False)
    return action.perform()


@pytest.fixture
def package(tmp_path):
    (tmp_path / "headrace_0.5.0_amd64.deb").touch()
    return str(tmp_path / "headrace_0.5.0_amd64.deb")


def test_a_downgrade_must_be_requested(package):
    def check(version, **settings):
        node = host("a", version=version, install_package_file=package, **settings)
        return perform("headrace_package", node, downgrade=True)

    with pytest.raises(InventoryError, match=r"from 0\.6\.0-1 to 0\.5\.0.*allow_downgrade=true"):
        check("0.6.0-1")
    assert check("0.6.0-1", install_allow_downgrade=True) == check("0.5.0-1") == {}


def test_a_missing_package_is_named(package):
    with pytest.raises(InventoryError, match=r"headrace_package_file: .*\.deb\.old does not exist"):
        perform("headrace_package", host("a", install_package_file=f"{package}.old"))


@pytest.mark.parametrize(
    ("hosts", "message"),
    [
        (
            [host("a", cluster={"error": "the broker is inactive"}), host("b")],
            "cannot list the cluster's nodes: the broker is inactive",
        ),
        ([host("a")], "the cluster has a, b, but inventory group headrace has a$"),
        ([host("a"), host("b", cluster={"id": "two"})], "belong to 2 different clusters"),
        (
            [host("a", roll_after_tasks="/missing.yml"), host("b")],
            "headrace_roll_after_tasks: /missing.yml does not exist",
        ),
    ],
)
def test_a_rolling_restart_does_not_begin(hosts, message):
    with pytest.raises(InventoryError, match=message):
        perform("headrace_restart_plan", *hosts, cluster=True)


def test_an_unchanged_member_needs_no_restart():
    plan = perform("headrace_restart_plan", host("b"), host("a"), cluster=True)
    assert (plan["node_id"], plan["is_due"]) == (1, False)
