"""`headrace profile`, and the choice between two real clusters."""

from __future__ import annotations

import json
import os
from contextlib import ExitStack
from pathlib import Path

import pytest

from support.inputs.savedas import VARIANTS
from support.nodes.devcluster import DevCluster
from support.nodes.forkedcli import run_cli

SECRET = "hunter2"


@pytest.fixture(scope="module")
def clusters(tmp_path_factory):
    """Yield an open dev cluster, which commands find in its parent directory, and a secured one."""
    with ExitStack() as stack:
        started = []
        for secured in (False, True):
            directory = tmp_path_factory.mktemp("cluster") / "headrace-dev"
            started.append(DevCluster.up(directory, 1, secured=secured))
            stack.callback(started[-1].down)
        yield started


@pytest.fixture
def file(tmp_path):
    return tmp_path / ".config/headrace/profiles.json"


@pytest.fixture
def cli(tmp_path):
    def run(line, status=0, stdin="", cwd=tmp_path, **variables):
        env = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "HEADRACE_CONFIG": "none"}
        process = run_cli(*line.split(), stdin=stdin, env=env | variables, cwd=cwd)
        assert process.returncode == status, process.stderr
        assert SECRET not in process.stdout + process.stderr
        return process

    return run


def test_lifecycle_keeps_secrets_private(cli, file, tmp_path):
    (tmp_path / "connect.yaml").write_text(f"{{urls: 'w:8083', username: u, password: {SECRET}}}")
    options = f"--registry https://key:{SECRET}@r:8081 --connect-config connect.yaml --user ann"
    options += f" --password-file - --set ssl.ca.location=ca.crt --set ssl.key.pem={SECRET}"
    cli(f"profile create prod --brokers a:9093,b:9093 {options}", stdin=f"{SECRET}\n")
    assert file.stat().st_mode & 0o777 == 0o600
    assert "already exists" in cli("profile create prod --brokers a:1", 2).stderr
    file.chmod(0o644)
    cli("profile use prod")
    assert file.stat().st_mode & 0o777 == 0o600
    assert "*  prod" in cli("profile list").stdout
    assert "ann" in cli("profile show").stdout
    cli("profile set prod --admin a:9644 --connect= --set ssl.key.pem=")
    (shown,) = json.loads(cli("profile list --format json").stdout)["profiles"]
    assert (shown["admin"], shown["connect"], shown["connect_login"]) == (["a:9644"], [], {})
    assert shown["client"] == {
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.password": "********",
        "sasl.username": "ann",
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(tmp_path / "ca.crt"),
    }
    cli("profile delete prod")
    assert json.loads(file.read_text()) == {"current": None, "profiles": {}}


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("create a/b --brokers a:1", "invalid profile name"),
        ("create a", "needs an address"),
        ("create a --brokers a:1;b:1", "expected HOST:PORT"),
        ("create a --brokers a:1 --user ann", "--password-file"),
        (f"create a --brokers a:1 --set {SECRET}", "KEY=VALUE"),
        (f"create a --connect http://u:{SECRET}@w:1", "without credentials"),
        ("set a --admin a:1", "not found"),
        ("use a", "not found"),
        ("show", "no profile is selected"),
    ],
)
def test_invalid_input_changes_nothing(cli, file, line, message):
    assert message in cli(f"profile {line}", 2).stderr
    assert not file.exists()


@pytest.mark.parametrize(
    "text",
    [f'{{"{SECRET}', "[]", '{"profiles": {"a": {"client": ""}}}', '{"profiles": {"a": {"b": ""}}}'],
)
def test_a_damaged_file_is_named_instead_of_ignored(cli, file, text):
    file.parent.mkdir(parents=True)
    file.write_text(text)
    assert str(file) in cli("user delete ann", 2).stderr


def test_files_are_read_in_every_variant(cli, file, tmp_path):
    texts = {
        "client-config": "bootstrap.servers=a:1\nsasl.username=zoë\n",
        "connect-config": "{urls: 'w:1', username: zoë, password: zoë}\n",
        "password-file": "zoë\n",
    }
    options = " ".join(f"--{option} {option}" for option in texts)
    for number, save in enumerate(VARIANTS.values()):
        for name, text in texts.items():
            (tmp_path / name).write_bytes(save(text))
        cli(f"profile create {number} {options}")
    first, *others = json.loads(file.read_text())["profiles"].values()
    assert first["client"] == {"sasl.username": "zoë", "sasl.password": "zoë"}
    assert all(other == first for other in others)


def test_a_node_cannot_have_a_current_profile(cli, tmp_path):
    (tmp_path / "none").write_text("headrace: {}")
    cli("profile create a --brokers a:1")
    assert "--profile a" in cli("profile use a", 2).stderr


@pytest.mark.node
def test_a_profile_reaches_all_services_of_its_cluster_only(cli, clusters):
    dev, secured = clusters
    node, cwd = secured.node(0), dev.folder.parent
    addresses = f"--admin {node['admin']} --registry {node['registry']}"
    cli(f"profile create prod --client-config {secured.info['client']} {addresses}")
    cli("user create ann", cwd=cwd)
    cli("profile use prod")
    cli("user create ann", cwd=cwd)
    cli("topic create orders", cwd=cwd)
    cli("registry schema register orders-value -", stdin='"string"', cwd=cwd)
    assert "1 topics, 1 schemas" in cli(f"cluster backup {cwd}/backup", cwd=cwd).stdout
    deletion = cli("user delete ann --format json", cwd=cwd)
    assert json.loads(deletion.stdout) == {"deleted": "ann"}
    assert deletion.stderr == f"deleting a user in profile prod ({node['admin']})\n"
    cli("profile use --none")
    assert "ann" in cli("user list", cwd=cwd).stdout
    assert "orders" not in cli("topic list", cwd=cwd).stdout
    foreign = {"HEADRACE_CLIENT_CONFIG": secured.info["client"]}
    assert "no admin API address" in cli("user delete ann", 2, cwd=cwd, **foreign).stderr
    cli(f"profile set prod --admin {dev.node(0)['admin']}")
    assert "different clusters" in cli("cluster backup - --profile prod", 2).stderr


@pytest.mark.node
def test_another_name_of_the_local_node_is_recognized_by_its_cluster_id(cli, clusters):
    node = clusters[0].node(0)
    local = {"HEADRACE_CONFIG": str(Path(node["dir"], "headrace.yaml"))}
    # The resolver expands this short form to 127.0.0.1.
    cli("user list", HEADRACE_BROKERS=node["kafka"].replace("127.0.0.1", "127.1"), **local)
