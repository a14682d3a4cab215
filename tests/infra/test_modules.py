"""The collection's modules, and the roles that use them, against a secured node."""

import contextlib
import importlib
import io
import itertools
import json
import os
import shlex
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import get_args

import pytest
import yaml
from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.testing import patch_module_args

from headrace.admin.redpanda.security import Operation, ResourceType
from headrace.cli.app import run
from headrace.cli.security.acl import qualify_principal
from headrace.cli.security.apply import _parse_acl

from support.hosts.playbooks import ROOT, PlaybookResult
from support.nodes.devcluster import DevCluster
from support.nodes.securedcluster import deliver, secured_cluster, settings
from support.released.releasedpackage import COMMIT, released_command

SECRET = "$HOME 'é\" \\ \u2028 \U0001f511"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("modules")) as node:
        yield node


@pytest.fixture
def load(monkeypatch):
    monkeypatch.syspath_prepend(ROOT)
    return lambda name: importlib.import_module(f"plugins.modules.{name}")


def install_cli(directory: Path, command: list[str]) -> str:
    (directory / "headrace").write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    (directory / "headrace").chmod(0o755)
    return str(directory / "headrace")


def run_in_process(_module, argv, data, environ_update, **_options):
    """Replace AnsibleModule.run_command with the real CLI, without its start-up time."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in environ_update.items():
            patch.setenv(name, value)
        patch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO((data or "").encode())))
        patch.setattr(sys, "stdout", stdout := io.StringIO())
        patch.setattr(sys, "stderr", stderr := io.StringIO())
        return run(argv[1:]), stdout.getvalue(), stderr.getvalue()


@pytest.fixture(
    params=[
        "current",
        pytest.param(COMMIT, marks=[pytest.mark.long, pytest.mark.timeout(3600)]),
    ]
)
def task(request, cluster, load, monkeypatch, tmp_path):
    """Return a function that runs a module with the current CLI or that of the previous release."""
    if request.param == "current":
        monkeypatch.setattr(AnsibleModule, "run_command", run_in_process)
        executable = sys.executable
    else:
        executable = install_cli(tmp_path, released_command(request.param))
    common = {
        "admin": cluster.node(0)["admin"], "brokers": cluster.bootstrap, "executable": executable,
        "_ansible_diff": True, "_ansible_no_log": True,
    }  # fmt: skip

    def run_module(module: str, **arguments) -> dict:
        with (
            patch_module_args({**common, **arguments}),
            contextlib.redirect_stdout(io.StringIO()) as stdout,
            pytest.raises(SystemExit),
        ):
            load(module).main()
        result = json.loads(stdout.getvalue())
        # Newer versions of Ansible return secrets to the controller, which masks them.
        assert "$HOME" not in str({k: v for k, v in result.items() if not k.startswith("_ansible")})
        return result

    return run_module


def converge(task, module: str, **arguments) -> tuple[dict, dict]:
    """Assert that check mode predicts a change that happens once, and return its diff."""
    predicted = task(module, _ansible_check_mode=True, **arguments)
    assert predicted.get("changed"), predicted
    applied = task(module, **arguments)
    assert (applied.get("changes"), applied.get("diff")) == (
        predicted["changes"],
        predicted["diff"],
    )
    assert task(module, **arguments)["changed"] is False
    return applied["diff"]["before"], applied["diff"]["after"]


@pytest.mark.node
def test_topic_lifecycle(task):
    name, week = "-orders", {"retention.ms": "7d"}
    assert converge(task, "topic", name=name, config=week) == ({}, {name: {"config": week}})
    compact = {"cleanup.policy": "compact"}
    topics = {name: {"partitions": 9, "config": week | compact}, "other": None}
    before, after = converge(task, "topic", topics=topics)
    stored = {"retention.ms": "604800000"}
    assert before[name]["config"] == stored
    assert after[name] == {"partitions": 9, "replicas": 1, "config": stored | compact}
    assert "9 partitions" in task("topic", topics={"never": None, name: {"partitions": 1}})["msg"]
    deleted, _ = converge(task, "topic", topics=topics | {"never": None}, state="absent")
    assert deleted.keys() == topics.keys()
    assert deleted[name] == after[name]


@pytest.mark.node
def test_user_lifecycle(task, cluster):
    assert converge(task, "user", name="bob", password="initial") == ({}, {"bob": "present"})
    assert not task("user", name="bob", password=SECRET, update_password="on_create")["changed"]
    assert not task("user", name="bob")["changed"]
    assert "new password" in task("user", users={"bob": SECRET})["diff"]["after"]["bob"]
    task("acl", principal="bob", rules=["write topic:guarded"])
    assert deliver(settings(cluster, sasl_username="bob", sasl_password=SECRET)) is None
    assert converge(task, "user", name="bob", state="absent") == ({"bob": "present"}, {})
    assert not task("acl", principal="bob", rules=[], exclusive=True)["changed"]


@pytest.mark.node
def test_acl_lifecycle(task):
    def rules(*requested: str, **options) -> list[str]:
        _, after = converge(task, "acl", principal="CN=a b,O=c", rules=list(requested), **options)
        return after["User:CN=a b,O=c"]["rules"]

    deny, describe = "deny read group:$PATH x* from ::1", "describe_configs cluster"
    assert rules(deny) == [deny]
    assert rules("ALLOW DescribeConfigs Cluster") == [deny, describe]
    assert rules(deny, "read topic:none", state="absent") == [describe]
    assert rules("all topic:*", exclusive=True) == ["all topic:*"]
    assert rules(exclusive=True) == []


@pytest.mark.node
def test_null_removes_a_topic_override(task):
    converge(task, "topic", name="reset", config={"retention.ms": 5000, "segment.ms": None})
    before, after = converge(task, "topic", name="reset", config={"retention.ms": None})
    assert (before["reset"]["config"], after["reset"]["config"]) == ({"retention.ms": "5000"}, {})
    assert "retension.ms" in task("topic", name="reset", config={"retension.ms": None})["msg"]


@pytest.mark.node
def test_warnings_reach_ansible(task, monkeypatch):
    # Once another test has loaded Ansible's controller, it prints warnings instead of keeping them.
    warnings = []
    monkeypatch.setattr(AnsibleModule, "warn", lambda _, warning: warnings.append(warning))
    task("user", name="multiline", password="secret\n", _ansible_check_mode=True)
    assert "ends with a line break" in str(warnings)


@pytest.mark.node
def test_role_lifecycle(task):
    both = ["ann", "group:sales"]
    assert converge(task, "role", name="r", members=both) == ({}, {"r": both})
    assert not task("role", name="r")["changed"]
    assert converge(task, "role", name="r", members=[]) == ({"r": both}, {"r": []})
    assert converge(task, "role", name="r", state="absent") == ({"r": []}, {})


@pytest.mark.node
def test_quota_lifecycle(task):
    entity, name = {"user": "ann", "client_id": "*"}, "user:ann client_id:*"
    converge(task, "quota", **entity, limits={"consumer_byte_rate": 5000})
    converge(task, "quota", **entity, limits={"producer_byte_rate": "1MiB"})
    stored = {name: {"producer_byte_rate": 2**20}}
    assert converge(task, "quota", **entity, state="absent") == (stored, {})


@pytest.mark.node
def test_schema_lifecycle(task, cluster):
    subject = {"subject": "orders-value", "registry": cluster.node(0)["registry"]}
    assert task("schema", **subject, schema="{", _ansible_check_mode=True).get("failed")
    converge(task, "schema", **subject, schema={"type": "string"})
    rejected = task("schema", **subject, schema='"int"', _ansible_check_mode=True)
    assert "incompatible" in rejected["msg"]
    assert task("schema", **subject, schema="{", compatibility="NONE").get("failed")
    assert converge(task, "schema", **subject, schema='"int"', compatibility="NONE") == (
        {"schema": '"string"', "compatibility": "BACKWARD"},
        {"schema": '"int"', "compatibility": "NONE"},
    )
    assert not task("schema", **subject, schema='"string"')["changed"]
    assert converge(task, "schema", **subject, state="absent") == ({"schema": '"int"'}, {})


@pytest.mark.node
def test_link_lifecycle(task, pair):
    link = {"name": "old", "source": pair[1].bootstrap, "acls": False, "quotas": False}
    _, created = converge(task, "link", **link, topics=["a*"])
    before, after = converge(task, "link", **link, topics=["a*", "b*"])
    assert before == created
    assert converge(task, "link", name="old", state="absent") == (after, {})


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        clusters = []
        for name in ("local", "other"):
            directory = tmp_path_factory.mktemp(name)
            clusters.append(DevCluster.up(directory, 1))
            stack.callback(clusters[-1].down)
            clusters[-1].node(0)["file"] = str(next(directory.rglob("headrace.yaml")))
        yield clusters


@pytest.fixture
def nodes(pair, monkeypatch, tmp_path):
    """Act as a broker host of one cluster, and return its node and that of another cluster."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("HEADRACE_CLIENT_CONFIG", raising=False)
    monkeypatch.setenv("HEADRACE_CONFIG", pair[0].node(0)["file"])
    for name, each in zip(("local", "other"), pair, strict=True):
        Path(name).write_text(f"bootstrap.servers={each.bootstrap}\n")
    return [each.node(0) for each in pair]


@pytest.mark.node
def test_a_task_that_names_another_cluster_leaves_the_local_one_unchanged(task, nodes, monkeypatch):
    local, other = nodes
    task = partial(task, admin=None, brokers=None)
    task("topic", name="kept")
    delete = {"name": "kept", "state": "absent"}
    for module, arguments in [
        ("topic", {**delete, "admin": other["admin"]}),
        ("topic", {**delete, "admin": other["admin"], "client_config": "local"}),
        ("topic", {"name": "new", "admin": other["admin"]}),
        ("topic", {"name": "new", "admin": other["admin"], "brokers": local["kafka"]}),
        ("user", {"name": "new", "password": "secret", "brokers": other["kafka"]}),
        ("acl", {"principal": "a", "rules": ["all cluster"], "client_config": "other"}),
        ("role", {"name": "new", "admin": local["admin"], "brokers": other["kafka"]}),
        ("quota", {"user": "a", "state": "absent", "brokers": other["kafka"]}),
        ("link", {**delete, "brokers": other["kafka"]}),
        ("schema", {"subject": "s", "schema": '"int"', "admin": other["admin"]}),
    ]:
        assert "same cluster" in task(module, **arguments).get("msg", ""), (module, arguments)
    with monkeypatch.context() as patch:
        patch.setenv("HEADRACE_ADMIN", other["admin"])
        assert "same cluster" in task("topic", **delete)["msg"]
    assert task("topic", name="kept", admin=other["admin"], client_config="other")["changed"]
    with monkeypatch.context() as patch:
        patch.setenv("HEADRACE_BROKERS", local["kafka"])
        assert task("topic", **delete, client_config="other")["changed"]
    alias = local["kafka"].replace("127.0.0.1", "localhost")
    for address in ({"admin": local["admin"]}, {"brokers": alias}, {"client_config": "local"}):
        assert task("topic", name="kept", **address)["changed"] is False


@pytest.mark.parametrize(
    ("encoding", "message"),
    [
        ("utf-8-sig", "same cluster"),
        ("utf-16", "same cluster"),
        ("utf-16-le", "save it as UTF-8"),
        ("utf-32", "save it as UTF-8"),
    ],
)
@pytest.mark.node
def test_the_brokers_of_a_client_file_are_never_overlooked(task, nodes, encoding, message):
    Path("saved").write_bytes(f"bootstrap.servers={nodes[1]['kafka']}\r\n".encode(encoding))
    arguments = {"admin": None, "brokers": None, "client_config": "saved"}
    assert message in task("user", name="new", password="secret", **arguments)["msg"]


@pytest.mark.node
def test_two_clusters_are_rejected_without_access_to_the_local_node(task, nodes, monkeypatch):
    monkeypatch.setenv("HEADRACE_CONFIG", "missing")
    addresses = {"admin": nodes[1]["admin"], "brokers": nodes[0]["kafka"]}
    assert "same cluster" in task("topic", name="kept", state="absent", **addresses)["msg"]


@pytest.mark.node
def test_cli_commands_reject_addresses_of_two_clusters(nodes, capsys):
    local, other = nodes
    admin, brokers = f"--admin={other['admin']}", f"--brokers={other['kafka']}"
    Path("topics").write_text("topics: {mixed: {}}")
    Path("properties").write_text("properties: {log.retention.ms: 1d}")
    for cause, *arguments in [
        ("no broker address", "apply", "topics", admin),
        ("no admin API address", "apply", "properties", brokers),
        ("different clusters", "apply", "topics", admin, f"--brokers={local['kafka']}"),
        ("no broker address", "restore", "topics", admin),
        ("no admin API address", "restore", "topics", f"--registry={other['registry']}"),
        ("no admin API address", "backup", "-", brokers),
        ("no schema registry address", "backup", "-", admin, brokers),
    ]:
        assert run(["cluster", *arguments]) == 2, arguments
        assert cause in capsys.readouterr().err
    assert run(["cluster", "apply", "properties", admin]) == 0
    assert run(["cluster", "backup", "-", f"--admin={local['admin']}"]) == 0
    assert "mixed" not in capsys.readouterr().out
    run(["topic", "produce", "mixed", "--schema=missing", brokers])
    assert "no schema registry address" in capsys.readouterr().err


@pytest.mark.node
@pytest.mark.parametrize(
    ("module", "arguments", "message"),
    [
        ("topic", {"name": ""}, "name is empty"),
        ("topic", {"name": "t", "config": {"retension.ms": 1}}, "retension.ms"),
        ("topic", {"topics": {"t": {"state": "absent"}}}, "state"),
        ("topic", {"name": "t", "executable": "/missing"}, "/missing not found"),
        ("user", {"name": "new"}, "a password is required to create new"),
        ("acl", {"principal": "a", "rules": ["reed topic:t"], "state": "absent"}, "'reed' is not"),
        ("acl", {"principal": "a", "rules": ["read topic"]}, "write topic:NAME"),
        ("acl", {"principals": {"a": None}, "exclusive": True}, "expected a list"),
        ("acl", {"principals": {}, "exclusive": True, "state": "absent"}, "requires state"),
    ],
)
def test_mistakes_fail_in_check_mode(task, module, arguments, message):
    assert message in task(module, _ansible_check_mode=True, **arguments)["msg"]


def test_acl_module_parses_rules_like_the_cli(load):
    acl = load("acl")
    assert set(acl.OPERATIONS) == set(get_args(get_args(Operation)[0]))
    assert set(acl.RESOURCE_TYPES) == set(get_args(get_args(ResourceType)[0]))
    for principal, *words in itertools.product(
        ["ann", "*", "role:ops", "GROUP:a:b"],
        ["", "allow", "DENY"],
        ["READ", "AlterConfigs", "idempotent-write"],
        ["cluster", "Registry", "topic:*", "TOPIC:a*", "group:a b:c"],
        ["", "from 10.0.0.1"],
    ):
        rule = acl.parse_rule(" ".join(words))
        expected = {"principal": qualify_principal(principal), **rule._asdict()}
        assert acl.qualify(principal) == expected["principal"]
        assert (
            _parse_acl(principal, " ".join(words)) == _parse_acl(principal, str(rule)) == expected
        )


@pytest.mark.long
def test_roles_find_their_modules_with_only_roles_path(cluster, tmp_path):
    install_cli(tmp_path, [sys.executable, "-m", "headrace"])
    users = {
        "eve": {"password": "eve's secret", "rules": ["write topic:declared"]},
        "CN=app": {"rules": ["read topic:declared"]},
        "unmanaged": None,
    }
    variables = {
        "__headrace_access_password": settings(cluster)["sasl.password"],
        "headrace_users": users,
        "headrace_roles": {"ops": {"members": ["eve"], "rules": ["describe cluster"]}},
        "headrace_absent_users": ["ann"],
        "headrace_cluster_properties": {"log.retention.ms": "2d"},
        "headrace_topics": {"declared": {"partitions": 2}, 2026: None},
    }
    tasks = [
        {"import_role": {"name": f"headrace_{role}", "tasks_from": "apply"}, "vars": variables}
        for role in ("access", "cluster")
    ]
    playbook = [{"hosts": "localhost", "gather_facts": False, "tasks": tasks}]
    (tmp_path / "play.yml").write_text(yaml.safe_dump(playbook, sort_keys=False))
    environment = {
        **{k: v for k, v in os.environ.items() if not k.startswith("ANSIBLE_")},
        "ANSIBLE_ROLES_PATH": str(ROOT / "roles"),
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "HEADRACE_ADMIN": cluster.node(0)["admin"],
        "HEADRACE_BROKERS": cluster.bootstrap,
    }
    for options, changed in ((["--check"], 6), ([], 6), ([], 0)):
        process = subprocess.run(
            ["ansible-playbook", "play.yml", "--diff", "-vvv", *options],
            cwd=tmp_path, env=environment, input="", capture_output=True, text=True, check=False,
        )  # fmt: skip
        result = PlaybookResult(process.returncode, process.stdout + process.stderr).must_pass()
        assert result.changed == {"localhost": changed}
        assert "eve's secret" not in result.text
    client = settings(cluster, sasl_username="eve", sasl_password="eve's secret")
    assert deliver(client, "declared") is None
