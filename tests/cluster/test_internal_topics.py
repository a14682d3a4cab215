"""Every tool hides and guards the same internal topics."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path

import httpx
import pytest
import yaml

from headrace.cluster.internal_topics import INTERNAL_TOPICS, STATE_TOPICS
from headrace.dropin.main import main as kafka_tool

from support.nodes.devcluster import DevCluster
from support.nodes.forkedcli import run_cli

NAMES = Path(__file__).parents[2] / "broker/engine/crates/controller/src/names.rs"
# Kafka's metadata does not flag these, so the broker would delete them.
UNFLAGGED = ["_schemas", "_headrace_transforms", "__audit_log", "_redpanda.transform_logs"]
REFUSAL = "is an internal topic"


def test_the_definition_is_the_engines():
    text = NAMES.read_text()
    constants = dict(re.findall(r'const (\w+): &str = "(.*)";', text))
    listed = re.search(r"SYSTEM_TOPICS.*?= \[(.*?)\]", text, re.DOTALL)[1]
    assert {constants[name] for name in re.findall(r"\w+", listed)} == INTERNAL_TOPICS.keys()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("internal") / "headrace-dev", 1)
    try:
        cli(cluster, "registry schema register orders-value -", stdin='"string"')
        cli(cluster, f"topic create --if-not-exists _own {' '.join(UNFLAGGED)}")
        yield cluster
    finally:
        cluster.down()


@pytest.fixture(autouse=True)
def registry_survives(request):
    yield
    if "cluster" in request.fixturenames:
        cluster = request.node.funcargs["cluster"]
        assert set(UNFLAGGED) <= listed(cluster, "--internal")
        assert "orders-value" in cli(cluster, "registry subject list")


def cli(cluster, line, status=0, stdin=""):
    env = {"PATH": os.environ["PATH"], "HOME": "/nonexistent"}
    process = run_cli(*line.split(), stdin=stdin, env=env, cwd=cluster.folder.parent)
    assert process.returncode == status, process.stderr
    return process.stderr if status else process.stdout


def listed(cluster, options=""):
    output = json.loads(cli(cluster, f"topic list --format json {options}"))
    return {topic["name"] for topic in output["topics"]}


@pytest.mark.node
def test_lists_hide_them(cluster, capfd):
    assert listed(cluster) == {"_own"}
    assert httpx.get(f"{cluster.node(0)['proxy']}/topics").json() == ["_own"]
    options = ["--list", "--exclude-internal", "--bootstrap-server", cluster.bootstrap]
    assert kafka_tool(["kafka-topics", *options]) == 0
    assert capfd.readouterr().out == "_own\n"


@pytest.mark.node
@pytest.mark.parametrize("topic", UNFLAGGED)
def test_cli_needs_an_explicit_option(cluster, topic):
    commands = [f"delete {topic}", f"trim {topic} --before end", f"alter {topic} -p 2"]
    if topic in STATE_TOPICS:
        commands.append(f"alter {topic} --set retention.ms=1")
    for command in commands:
        assert "--allow-internal" in cli(cluster, f"topic {command}", 3)
    manifest = json.dumps({"topics": {topic: {"partitions": 2}}})
    assert REFUSAL in cli(cluster, "cluster apply -", 3, manifest)
    cli(cluster, "cluster apply - --allow-internal --dry-run", 0, manifest)
    cli(cluster, f"topic delete {topic} --allow-internal --dry-run")


@pytest.mark.node
def test_producing_to_them_needs_the_option(cluster):
    assert "--allow-internal" in cli(cluster, "topic produce _schemas", 3, "")
    cli(cluster, "topic produce _schemas --allow-internal", 0, "")


@pytest.mark.node
def test_safe_settings_stay_open_and_compaction_stays_on(cluster):
    cli(cluster, "topic alter __audit_log --set retention.ms=30d")
    cli(cluster, "topic alter _schemas --set min.insync.replicas=1 --set cleanup.policy=compact")
    cli(cluster, "topic alter _schemas --set max.message.bytes=8MiB --allow-internal")
    change = "topic alter _schemas --set cleanup.policy=delete --allow-internal"
    assert "must stay compacted" in cli(cluster, change, 3)


@pytest.mark.node
def test_backups_leave_out_the_state_topics(cluster):
    assert not yaml.safe_load(cli(cluster, "cluster backup -"))["topics"].keys() & STATE_TOPICS
    older = "topics: {_schemas: {replicas: 3, config: {retention.ms: 1}}}"
    assert cli(cluster, "cluster restore -", stdin=older) == "nothing to change\n"


@pytest.mark.node
def test_proxy_refuses(cluster):
    (described,) = httpx.get(f"{cluster.node(0)['proxy']}/v3/clusters").json()["data"]
    url = f"{described['metadata']['self']}/topics/_schemas"
    assert httpx.get(url).json()["is_internal"]
    for response in (
        httpx.delete(url),
        httpx.patch(url, json={"partitions_count": 2}),
        httpx.put(f"{url}/configs/retention.ms", json={"value": "1"}),
        httpx.delete(f"{url}/configs/cleanup.policy"),
    ):
        assert response.status_code == 400
        assert "_schemas" in response.json()["message"]


@pytest.mark.node
def test_console_refuses(cluster):
    console = cluster.node(0)["console"]
    url = f"{console}/topics/_schemas"
    page = httpx.get(f"{url}/settings", timeout=60).text
    assert "Internal topic" in page
    assert "_schemas/delete" not in page
    for path, form in {
        "delete": {"name": "_schemas"},
        "delete-records": {"name": "_schemas", "0": "1"},
        "produce": {"key": "k", "no_value": "on"},
        "add-partitions": {"total": "2"},
        "settings": {"key": "retention.ms", "value": "1h"},
    }.items():
        response = httpx.post(f"{url}/{path}", data=form, headers={"origin": console}, timeout=60)
        assert REFUSAL in response.text, path


@pytest.mark.node
def test_kafka_tools_refuse_a_name_and_skip_a_pattern(cluster, capfd):
    for line, status, message in [
        ("topics --delete --topic _schemas", 1, REFUSAL),
        ("topics --alter --partitions 2 --topic _schemas", 1, REFUSAL),
        ("configs --alter --topic _schemas --add-config retention.ms=1", 1, REFUSAL),
        ("topics --delete --topic _[^o].*", 0, "skipped the internal topic _schemas"),
    ]:
        arguments = [*f"kafka-{line}".split(), "--bootstrap-server", cluster.bootstrap]
        assert kafka_tool(arguments) == status
        assert message in capfd.readouterr().err
