"""The Kafka Connect guide on a secured cluster with two workers and PostgreSQL, in file order."""

from __future__ import annotations

import json
import shlex
import shutil
import ssl
import subprocess

import connectguide
import httpx
import pytest
import yaml
from playbooks import ROOT, PlaybookResult, play
from readback import read_back, values
from records import eventually

from headrace.readers.client_properties import read_properties
from headrace_infra import down, stacks, up
from headrace_infra.local import podman

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(3000)]
STACK = "connect"
INVENTORY = ROOT / "inventories" / STACK
BROKERS = ("connect-a1", "connect-b1", "connect-c1")
BROKER, DATABASE, WORKERS = BROKERS[0], "connect-db", ("connect-w1", "connect-w2")
# site.yml leaves a monitor host bare.
NODES = {
    "w1": {"zone": "a", "host_number": 21, "role": "connect"},
    "w2": {"zone": "b", "host_number": 22, "role": "connect"},
    "db": {"zone": "c", "host_number": 23, "role": "monitor"},
}
JVM = {"headrace_connect_java_options": "-Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1"}
WAIT_SECONDS = 400


def address(node: str) -> str:
    return str(stacks.network_of(STACK)[NODES[node]["host_number"]])


def run(host: str, command: str) -> str:
    return podman.exec_in(host, ["sh", "-ec", command])


def sql(database: str, script: str) -> str:
    psql = f"runuser -u postgres -- psql -qAtX -v ON_ERROR_STOP=1 {database}"
    return run(DATABASE, f"cd /; printf %s {shlex.quote(script)} | {psql}")


def records(topic: str) -> list[bytes]:
    client = read_properties(INVENTORY / "private/client.properties")
    bootstrap = client.pop("bootstrap.servers")
    return list(values(read_back(bootstrap, topic, "read_committed", **client)).values())


def pids() -> list[str]:
    return [run(host, "systemctl show -P MainPID headrace-connect") for host in WORKERS]


def wait_until_copied(worker: str = WORKERS[0]) -> None:
    try:
        eventually(lambda: connectguide.is_copied(sql), "the checksums match", WAIT_SECONDS)
    except AssertionError as error:
        error.add_note(run(worker, "journalctl --unit headrace-connect --lines 200"))
        raise


def assert_no_secret(text: str) -> None:
    generated = [file.read_text().strip() for file in INVENTORY.glob("private/connect*.password")]
    assert not [
        secret for secret in (*connectguide.MARKERS, "r0tated", *generated) if secret in text
    ]


def deploy(playbook: str = "connect.yml", *options: str, **variables) -> PlaybookResult:
    extra = f"--extra-vars={json.dumps(variables)}"
    result = play(playbook, INVENTORY / "hosts.yml", "--diff", "-v", extra, *options)
    assert_no_secret(result.text)
    return result


@pytest.fixture(scope="module", autouse=True)
def machines():
    down.down(STACK, INVENTORY)
    file = stacks.project_directory(STACK) / f"Pulumi.{STACK}.yaml"
    settings = yaml.safe_load(file.read_text())
    settings["config"]["headrace:nodes"] |= NODES
    file.write_text(yaml.safe_dump(settings))
    variables = INVENTORY / "group_vars/headrace_connect"
    try:
        up.up(STACK, INVENTORY, up.find_package(None), machines_only=True)
        variables.mkdir(parents=True, exist_ok=True)
        (variables / "main.yml").write_text(connectguide.inventory(address("db")))
        (variables / "test.yml").write_text(json.dumps(connectguide.PASSWORDS | JVM))
        script = """
            apt-get update -qq && apt-get install -qy --no-install-recommends postgresql
            cd /etc/postgresql/*/main
            echo "listen_addresses = '*'" >>postgresql.conf
            echo 'host all all samenet scram-sha-256' >>pg_hba.conf
            systemctl restart postgresql
        """
        subprocess.run(["podman", "exec", DATABASE, "sh", "-ec", script], check=True, timeout=900)
        sql("postgres", connectguide.setup_script())
        yield
    finally:
        shutil.rmtree(variables.parent, ignore_errors=True)
        down.down(STACK, INVENTORY)


def test_a_bad_checksum_and_check_mode_install_nothing():
    plugins = [{"name": "debezium-postgres", "sha256": "0" * 64}]
    result = deploy(headrace_connect_plugins=plugins).must_fail()
    assert "debezium-postgres: checksum mismatch" in result.one_line
    assert "start a worker at https://" in deploy("connect.yml", "--check").must_pass().one_line
    run(WORKERS[0], "test ! -e /etc/headrace-connect")


def test_a_wrong_wal_level_is_named():
    result = deploy("site.yml").must_fail()
    assert "wal_level" in result.text, result.text[-5000:]


def test_twenty_lines_copy_a_table():
    assert len(connectguide.inventory("db").splitlines()) <= 20
    run(DATABASE, "systemctl restart postgresql")
    deploy().must_pass()
    wait_until_copied()
    run(BROKER, "test ! -e /usr/bin/java")


def test_a_second_run_changes_nothing():
    result = deploy("site.yml").must_pass()
    assert set(result.changed.values()) == {0}, result.text[-20000:]


def test_workers_need_a_login_and_have_few_permissions():
    context = ssl.create_default_context(cafile=INVENTORY / "private/ca.crt")
    assert httpx.get(f"https://{address('w1')}:8083/connectors", verify=context).status_code == 401
    acls = json.loads(run(BROKER, "headrace acl list --format json"))
    names = {acl["resource"] for acl in acls if "headrace-connect" in acl["principal"]}
    assert {name for name in names if "connect" not in name} == {
        "shop",
        "shop.",
        "shop.public.orders",
        "__debezium-heartbeat.shop",
    }


def test_mistakes_leave_the_running_connectors_alone():
    before = records("headrace-connect-configs")
    connectors = yaml.safe_load(connectguide.inventory(address("db")))["headrace_connectors"]
    connectors["warehouse"]["connector.class"] = "S3SinkConnector"
    result = deploy(capture_password="c4pture-wrong", headrace_connectors=connectors).must_fail()
    assert "password authentication failed for user" in result.one_line
    assert "no plugin provides S3SinkConnector" in result.one_line
    assert "schema.evolution" not in result.text, "a rejected configuration may hold a secret"
    assert records("headrace-connect-configs") == before


def test_changes_that_would_break_workers_are_refused():
    before, file = pids(), INVENTORY / "private/connect.password"
    result = deploy(headrace_connect_plugins=["debezium-postgres"]).must_fail()
    assert "connector warehouse needs JdbcSinkConnector" in result.one_line
    result = deploy("connect.yml", headrace_connect_properties={"plugin.path": "/usr/share/java"})
    assert "instead of setting plugin.path" in result.must_fail().one_line
    password = file.read_text()
    for text, cause in (("\ufeff\n", "connect.password is empty"), ("r0tated", "no --limit")):
        file.write_text(text)
        result = play("connect.yml", INVENTORY / "hosts.yml", f"--limit={WORKERS[0]}")
        file.write_text(password)
        assert cause in result.must_fail().one_line
    deploy("connect.yml", "--check", f"--limit={WORKERS[0]}").must_pass()
    assert pids() == before


def test_each_update_arrives_once_although_a_broker_and_a_worker_are_killed():
    status = json.loads(run(BROKER, "headrace connect status shop --format json"))
    worker = WORKERS[not status["tasks"][0]["worker"].startswith(address("w1"))]
    (survivor,) = set(WORKERS) - {worker}
    # The survivor must read this topic to take over a source, and still knows its old leader.
    topic = run(BROKER, "headrace topic describe headrace-connect-configs --format json")
    broker = BROKERS[json.loads(topic)["partitions"][0]["leader"]]
    before = len(records("shop.public.orders"))
    for step in range(60):
        sql("shop", "UPDATE orders SET revision = revision + 1 WHERE id % 10 = 0")
        if victim := {20: broker, 40: worker}.get(step):
            podman.run("kill", victim)
    sql("shop", "DELETE FROM orders WHERE id <= 50")
    try:
        wait_until_copied(survivor)
    finally:
        podman.run("start", broker, worker)
    # A deletion is an event and a tombstone.
    assert len(records("shop.public.orders")) - before == 60 * 100 + 2 * 50
    check = "headrace connect workers >/dev/null && echo healthy || true"
    eventually(lambda: run(worker, check), "both workers are healthy", WAIT_SECONDS)


def test_a_roll_stops_at_the_first_worker_that_fails():
    properties = {"session.timeout.ms": "soon", "registry.url": "https://user:c4pture@registry"}
    before, broken = pids(), {"headrace_connect_properties": properties}
    result = deploy("connect.yml", "--check", **broken).must_pass()
    assert all(f"restart the worker on {host}" in result.text for host in WORKERS)
    assert pids() == before
    assert "Invalid value soon" in deploy(**broken).must_fail().one_line
    assert pids()[1] == before[1]


def test_passwords_and_keys_are_rotated():
    before = pids()
    sql("shop", "ALTER USER loader PASSWORD 'l0ader-new'")
    for name in ("connect", "connect-rest"):
        (INVENTORY / f"private/{name}.password").write_text(f'r0tated "{name}" \\ $é:\n')
    deploy(loader_password="l0ader-new", headrace_connect_renew_key=True).must_pass()
    assert not set(pids()) & set(before)
    sql("shop", "UPDATE orders SET item = 'rotated'")
    wait_until_copied()
    for host in WORKERS:
        assert run(host, "cat /etc/headrace-connect/secrets/warehouse/*") == "l0ader-new"


def test_no_secret_is_in_a_topic_or_a_log():
    for topic in ("headrace-connect-configs", "headrace-connect-status"):
        assert_no_secret(str(records(topic)))
    for host in (BROKER, *WORKERS):
        assert_no_secret(run(host, "journalctl --all --output verbose"))


def test_a_plugin_is_removed_only_after_its_connectors():
    plugins = {"headrace_connect_plugins": ["debezium-postgres"]}
    absent = {"headrace_connectors": {"warehouse": {"state": "absent"}}}
    # The workers have the full name of the class.
    cause = "connector warehouse needs io.debezium.connector.jdbc.JdbcSinkConnector"
    result = deploy(**plugins, **absent).must_fail()
    assert cause in result.one_line
    # Now only the other worker knows of the connector.
    run(WORKERS[0], "systemctl stop headrace-connect; ls -d /opt/headrace-connect/debezium-jdbc*")
    result = deploy("connect.yml", f"--limit={WORKERS[0]}", **plugins, headrace_connectors={})
    assert cause in result.must_fail().one_line
    run(WORKERS[1], "systemctl stop headrace-connect")
    result = deploy("connect.yml", **plugins, headrace_connectors={}).must_fail()
    assert "cannot tell whether a connector needs debezium-jdbc" in result.one_line
    deploy(**absent).must_pass()
    deploy(**plugins, **absent).must_pass()
    assert not [host for host in WORKERS if "jdbc" in run(host, "ls /opt/headrace-connect")]
