"""Failed and resumed rolling restarts, upgrades, removal and reinstallation.

The tests run in file order.
"""

from __future__ import annotations

import json
import subprocess
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pytest
from confluent_kafka.admin import AdminClient

from support.clients import steadyload
from support.hosts.singlehost import newest_package

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(2400)]
RATE = 200
# Tasks at which a rolling restart is killed.
STEPS = (
    "Create the restart marker file",
    "Enter maintenance mode under the restart permit",
    "Wait until partition leadership is drained",
    "Stop the broker",
    "Start the broker",
    "Wait until the node's replicas are in sync",
    "Exit maintenance mode",
)
UPGRADED = "upgraded"
MARKER = "/var/cache/headrace-install/roll-in-progress"
INSTALLED = "/var/cache/headrace-install/installed"
DROP_IN = "/etc/systemd/system/headrace.service.d"
PACKAGE_PATHS = (
    "/etc/headrace",
    "/opt/headrace",
    "/usr/bin/headrace",
    "/var/cache/headrace-install",
)
SHORT_HEALTH_TIMEOUT = "--extra-vars=headrace_roll_health_timeout_seconds=6"
SHORT_READY_TIMEOUT = "--extra-vars=headrace_bootstrap_timeout_seconds=10"


def hosts_with_marker(hosts) -> list[str]:
    return [name for name in hosts.names if hosts.exists(name, MARKER)]


def versions(hosts) -> list[str]:
    show = "dpkg-query --show --showformat='${Version}' headrace"
    return [hosts.run(name, show) for name in hosts.names]


@contextmanager
def unable_to_start(hosts, host):
    """Make every start of the host's broker fail."""
    hosts.run(host, f"mkdir {DROP_IN}")
    unit = r"printf '[Service]\nExecStartPre=/bin/false\nRestart=no\n'"
    hosts.run(host, f"{unit} > {DROP_IN}/broken.conf && systemctl daemon-reload")
    try:
        yield
    finally:
        hosts.run(host, f"rm -r {DROP_IN} && systemctl daemon-reload")


def repackage(directory, suffix: str, change: Callable[[Path], None]) -> tuple[str, Path]:
    """Rebuild the package with a change and a higher version. Return the version and path."""
    tree, old = directory / "tree", newest_package()
    subprocess.run(["dpkg-deb", "--raw-extract", str(old), str(tree)], check=True)
    control = tree / "DEBIAN/control"
    text = control.read_text()
    version = next(line.split()[1] for line in text.splitlines() if line.startswith("Version:"))
    control.write_text(text.replace(f"Version: {version}", f"Version: {version}+{suffix}"))
    change(tree)
    package = directory / old.name.replace(version, f"{version}+{suffix}")
    build = ["dpkg-deb", "-Zgzip", "-z1", "--build", str(tree), str(package)]
    subprocess.run(build, check=True, capture_output=True)
    return f"{version}+{suffix}", package


@pytest.fixture(scope="module")
def newer(tmp_path_factory):
    """Build a newer package with one extra file."""
    directory = tmp_path_factory.mktemp("newer")
    return repackage(directory, "later", lambda tree: (tree / "opt/headrace/later").touch())


@pytest.fixture(scope="module")
def broken(tmp_path_factory):
    """Build a package that lacks the engine."""

    def remove_engine(tree: Path) -> None:
        next(tree.glob("opt/headrace/python/lib/*/site-packages/headrace/_engine*.so")).unlink()

    return repackage(tmp_path_factory.mktemp("broken"), "later.broken", remove_engine)


def test_rolling_restart_does_not_begin_while_a_node_is_down(hosts):
    started, down = hosts.started(), hosts.names[1]
    hosts.run(down, "systemctl stop headrace.service")
    try:
        others = f"--limit=headrace:!{down}"
        run = hosts.play("roll-restart.yml", SHORT_HEALTH_TIMEOUT, others).must_fail()
        assert "the cluster is not healthy after 6 s" in run.one_line
        assert "nodes_down" in run.one_line
    finally:
        hosts.run(down, "systemctl start headrace.service")
    hosts.wait_healthy()
    changed = {node for node, since in hosts.started().items() if since != started[node]}
    assert [hosts.node(node)["host"] for node in changed] == [down]
    assert hosts_with_marker(hosts) == []


def test_restart_that_takes_a_topic_offline_requires_opt_in(hosts):
    steadyload.make_topic(hosts.bootstrap, "single", 1, replicas=1)
    hosts.wait_healthy()
    leader = steadyload.elected_leaders(hosts.bootstrap, "single")[0]
    host, started = hosts.node(leader)["host"], hosts.started()
    run = hosts.play("roll-restart.yml", f"--limit={host}", SHORT_HEALTH_TIMEOUT).must_fail()
    assert "would make 1 partitions unavailable: kafka/single/0" in run.one_line
    assert "The node was not touched." in run.one_line
    assert hosts.started() == started
    assert hosts.wait_healthy()["nodes_in_maintenance"] == []
    accepted = '--extra-vars={"headrace_roll_accept_unavailable_topics": ["single"]}'
    hosts.play("roll-restart.yml", f"--limit={host}", accepted).must_pass()
    restarted = hosts.started()
    assert {node for node in restarted if restarted[node] != started[node]} == {leader}
    admin = AdminClient({"bootstrap.servers": hosts.bootstrap})
    admin.delete_topics(["single"])["single"].result(60)


def test_failed_rolling_restart_resumes_at_the_failed_node(hosts):
    """Fail the last host, so that resuming must change the inventory order."""
    steadyload.make_topic(hosts.bootstrap, "broken", 6)
    hosts.wait_healthy()
    broken, started = hosts.names[-1], hosts.started()
    config = '--extra-vars={"headrace_tuners": {"tune_numa_balancing": false}}'
    with steadyload.SteadyLoad(hosts.bootstrap, "broken", RATE) as load:
        load.wait_for(RATE)
        with unable_to_start(hosts, broken):
            run = hosts.play("roll-restart.yml", f"--limit={broken}").must_fail()
            assert f'{broken}: "Start the broker" failed' in run.one_line
            assert "The node is out of service" in run.one_line
            assert not hosts.admin("/v1/restart_permit")
            assert hosts_with_marker(hosts) == [broken]
            load.wait_for(RATE)

            # While that node is broken, the others must not restart despite pending changes.
            run = hosts.play("site.yml", config, SHORT_READY_TIMEOUT).must_fail()
            assert "No node was restarted" in run.one_line
            assert "the broker is not ready after 10 s" in run.one_line
            others = {node["id"] for node in hosts.cluster["nodes"] if node["host"] != broken}
            assert {node: hosts.started()[node] for node in others}.items() <= started.items()
            load.wait_for(RATE)
        run = hosts.play("site.yml", config).must_pass()
        assert "an earlier restart was interrupted" in run.one_line
        load.wait_for(RATE)
    restarted = hosts.started()
    assert all(restarted[node] != started[node] for node in started)
    assert hosts_with_marker(hosts) == []
    assert hosts.wait_healthy()["nodes_in_maintenance"] == []
    for name in hosts.names:
        output = hosts.run(name, "headrace config print --format json")
        assert json.loads(output)["tuner"]["tune_numa_balancing"] is False
    load.check()


def test_rolling_restart_resumes_after_ansible_is_killed_at_any_step(hosts):
    """Each run resumes the one before it, and is killed one step later."""
    steadyload.make_topic(hosts.bootstrap, "killed", 6)
    hosts.wait_healthy()
    host, started = hosts.names[1], hosts.started()
    limit = f"--limit={host}"
    with steadyload.SteadyLoad(hosts.bootstrap, "killed", RATE) as load:
        for step in STEPS:
            hosts.play_until(step, "roll-restart.yml", limit)
            load.wait_for(RATE)
        hosts.play("roll-restart.yml", limit).must_pass()
        load.wait_for(RATE)
    load.check()
    changed = {node for node, since in hosts.started().items() if since != started[node]}
    assert [hosts.node(node)["host"] for node in changed] == [host]
    assert hosts_with_marker(hosts) == []
    assert hosts.wait_healthy()["nodes_in_maintenance"] == []
    assert not hosts.admin("/v1/restart_permit")


def test_cluster_configuration_and_topics_are_applied_without_a_restart(hosts):
    started = hosts.started()
    topics = {"declared": {"partitions": 4, "config": {"retention.ms": "3d"}}}
    variables = {
        "headrace_cluster_properties": {"log.retention.ms": "2d"},
        "headrace_topics": topics,
    }
    options = ("--tags=cluster", f"--extra-vars={json.dumps(variables)}")
    dry_run = hosts.play("site.yml", "--check", *options).must_pass()
    assert "log.retention.ms=172800000" in dry_run.one_line
    assert "created topic declared" in dry_run.one_line
    assert hosts.admin("/v1/cluster_config")["log.retention.ms"] != "172800000"
    hosts.play("site.yml", *options).must_pass()
    assert hosts.admin("/v1/cluster_config")["log.retention.ms"] == "172800000"
    assert hosts.admin("/v1/topics/declared")["partitions"] == 4
    assert "created topic" not in hosts.play("site.yml", *options).must_pass().one_line
    assert hosts.started() == started


def test_a_package_whose_canary_crashes_goes_no_further(hosts, newer):
    version, package = newer
    before, tags = versions(hosts), "--tags=preflight,install,roll"
    options = (
        tags,
        f"--extra-vars=headrace_package_file={package} headrace_upgrade_bake_seconds=5",
    )
    hosts.play_until(
        "Mark the node as the canary until it has passed", "roll-upgrade.yml", *options
    )
    hosts.play_until("Wait for the canary bake time", "site.yml", *options)
    upgraded = versions(hosts)
    canary, other = (hosts.names[upgraded.index(wanted)] for wanted in (version, before[0]))
    hosts.run(canary, "systemctl kill --signal=KILL headrace.service")
    hosts.run(canary, "until [ $(systemctl show -P NRestarts headrace) = 1 ]; do sleep 1; done")
    hosts.run(canary, "systemctl start headrace.service")
    assert "the broker crashed" in hosts.play("site.yml", *options).must_fail().one_line
    assert not hosts.admin("/v1/restart_permit")
    limited = hosts.play("site.yml", *options, f"--limit={other}").must_fail()
    assert f"has not passed its bake time on {canary}" in limited.one_line
    # Without this record, a host counts as new.
    hosts.run(other, f"mv {INSTALLED} {INSTALLED}.kept")
    limited = hosts.play("site.yml", *options, f"--limit={other}").must_fail()
    assert f"has not passed its bake time on {canary}" in limited.one_line
    hosts.run(other, f"mv {INSTALLED}.kept {INSTALLED}")
    hosts.play("roll-restart.yml", f"--limit={other}").must_pass()
    refused = hosts.play("site.yml", tags).must_fail()
    assert f"downgrade Headrace from {version} to {before[0]}" in refused.one_line
    assert set(refused.changed.values()) == {0}
    assert versions(hosts) == upgraded
    hosts.play("site.yml", tags, "--extra-vars=headrace_allow_downgrade=true").must_pass()
    assert versions(hosts) == before


def test_rolling_upgrade_causes_no_produce_errors(hosts, newer):
    version, package = newer
    package_option = f"--extra-vars=headrace_package_file={package}"
    steadyload.make_topic(hosts.bootstrap, UPGRADED, 6)
    hosts.wait_healthy()
    before = hosts.started()
    # A killed dpkg leaves its journal behind.
    hosts.run(hosts.names[0], "touch /var/lib/dpkg/updates/0000")
    with steadyload.SteadyLoad(hosts.bootstrap, UPGRADED, RATE) as load:
        load.wait_for(RATE)
        run = hosts.play("site.yml", package_option).must_pass()
        load.wait_for(RATE)
    assert run.one_line.count("the package differs, the configuration differs") == len(hosts.names)
    assert versions(hosts) == [version] * len(hosts.names)
    for name in hosts.names:
        assert hosts.exists(name, "/opt/headrace/later")
    restarted = hosts.started()
    assert all(restarted[node] != before[node] for node in before)
    load.check()


def test_a_configuration_that_fails_is_withdrawn_and_keeps_the_version(hosts, newer):
    version, package = newer
    variables = {
        "headrace_package_file": str(package),
        "headrace_node_properties": {"tls": {"key": "/missing"}},
    }
    run = hosts.play("site.yml", "--tags=configure,roll", "-e", json.dumps(variables)).must_fail()
    assert "The node was rolled back" in run.one_line
    assert versions(hosts) == [version] * len(hosts.names)
    preview = hosts.play("roll-restart.yml", "--check").must_pass()
    assert preview.one_line.count(": restart requested") == len(hosts.names)


def test_package_that_fails_to_start_is_rolled_back(hosts, broken):
    before = versions(hosts)
    steadyload.make_topic(hosts.bootstrap, "canary", 6)
    hosts.wait_healthy()
    with steadyload.SteadyLoad(hosts.bootstrap, "canary", RATE) as load:
        load.wait_for(RATE)
        options = f"--extra-vars=headrace_package_file={broken[1]}"
        run = hosts.play("roll-upgrade.yml", options).must_fail()
        assert "The node was rolled back to its previous package" in run.one_line
        hosts.wait_healthy()
        load.wait_for(RATE)
    load.check()
    assert versions(hosts) == before
    assert hosts_with_marker(hosts) == []


def test_removal_requires_confirmation_and_keeps_the_data(hosts):
    records = steadyload.read_topic(hosts.bootstrap, UPGRADED)
    assert records
    run = hosts.play("remove.yml").must_fail()
    assert f"-e headrace_remove_confirm={hosts.stack}" in run.one_line
    confirm = f"--extra-vars=headrace_remove_confirm={hosts.stack}"
    hosts.play("remove.yml", confirm, "--check").must_pass()
    assert hosts.wait_healthy()
    hosts.play("remove.yml", confirm).must_pass()
    for name in hosts.names:
        assert not hosts.exists(name, "/usr/bin/headrace")
        assert hosts.processes(name) == []
    # Reinstall the original, older package.
    hosts.play("site.yml").must_pass()
    hosts.wait_healthy()
    assert steadyload.read_topic(hosts.bootstrap, UPGRADED) == records


def test_removing_with_the_data_leaves_bare_hosts(hosts):
    confirm = f"--extra-vars=headrace_remove_confirm={hosts.stack}"
    hosts.play("remove.yml", confirm, "--extra-vars=headrace_remove_data=true").must_pass()
    for name in hosts.names:
        assert [path for path in PACKAGE_PATHS if hosts.exists(name, path)] == []
        # The data disk stays mounted, with nothing on it.
        assert hosts.run(name, "find /var/lib/headrace -mindepth 1") == ""
        assert hosts.run(name, "find /etc/systemd -name 'headrace*'") == ""
        assert hosts.processes(name) == []
    assert hosts.play("remove.yml", confirm).must_pass().changed == dict.fromkeys(hosts.names, 0)
