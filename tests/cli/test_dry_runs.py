"""Commands that use the admin API or the registry predict their result with --dry-run."""

import json
import os

import pytest

from headrace.cli.app import command_tree

from support.clients.records import eventually
from support.nodes.forkedcli import run_cli


@pytest.fixture
def cli(dev_cluster):
    node = dev_cluster.node(0)
    env = os.environ | {
        "HEADRACE_ADMIN": node["admin"],
        "HEADRACE_REGISTRY": node["registry"],
        "HEADRACE_BROKERS": node["kafka"],
    }

    def run(line, status=0):
        result = run_cli(*line.split(), "--format", "json", env=env, stdin='"int"')
        assert result.returncode == status, result.stderr
        return result.stderr if status else json.loads(result.stdout)

    return run


def test_every_deleting_command_has_a_dry_run():
    commands = list(command_tree().commands.values())
    for command in commands:
        commands += getattr(command, "commands", {}).values()
        if command.name.startswith(("delete", "abort", "trim", "seek", "resync")):
            assert "dry_run" in {parameter.name for parameter in command.params}, command.help


@pytest.mark.parametrize(
    ("create", "delete"),
    [
        ("user create {}", "user delete {}"),
        ("role create {}", "role delete {}"),
        ("acl create {} Read topic:a*", "acl delete {} READ topic:a*"),
        ("registry schema register {} - --type avro", "registry subject delete {}"),
        ("registry schema register {} - --type avro", "registry schema delete {} 1"),
    ],
)
def test_dry_run_predicts_a_deletion(cli, unique, create, delete):
    name = unique("dry")
    cli(create.format(name))
    commands = [delete.format(name)]
    if delete.startswith("registry"):
        commands.append(f"{commands[0]} --permanent")
        assert "without --permanent first" in cli(f"{commands[1]} --dry-run", 3)
    for command in commands:
        assert cli(f"{command} --dry-run") == cli(command) | {"dry_run": True}
        cli(f"{command} --dry-run", 3)


def test_cluster_property_is_set_and_unset(cli):
    key = "log.retention.ms"
    change = {"name": key, "old": None, "new": "777600000"}
    for option in ("--dry-run", ""):
        assert cli(f"cluster config --set {key}=9d {option}")["changes"] == [change]
    assert cli(f"cluster config --unset {key}")["changes"][0]["old"] == change["new"]
    assert cli(f"cluster config --unset {key}")["changes"] == []


def test_replication_factor_and_leader_change(cli, make_topic):
    def partition():
        return cli(f"topic describe {topic}")["partitions"][0]

    topic = make_topic(replicas=1)
    assert "exceeds the number of nodes" in cli(f"cluster replicate {topic} 4", 3)
    for option in ("--dry-run", ""):
        assert len(cli(f"cluster replicate {topic} 3 {option}")["partitions"][0]["before"]) == 1
    eventually(lambda: len(partition()["in_sync"]) == 3, "three replicas")
    replicas = partition()["replicas"][::-1]
    cli(f"cluster reassign {topic} 0 {','.join(map(str, replicas))}")
    eventually(lambda: partition()["replicas"] == replicas, "the new order")
    cli(f"cluster elect-leaders {topic}")
    eventually(lambda: partition()["leader"] == replicas[0], "the preferred leader")
