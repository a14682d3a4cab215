"""The Kafka Connect guide on a secured cluster with two workers and PostgreSQL, in file order."""

from __future__ import annotations

import json
import shlex
import shutil
import ssl
import subprocess
import tarfile

import httpx
import pytest
import yaml

from headrace.readers.client_properties import read_properties
from headrace_infra import down, stacks, up
from headrace_infra.local import podman

from support.clients.readback import read_back, values
from support.clients.records import eventually
from support.hosts.playbooks import ANSIBLE_VARIABLE, ROOT, PlaybookResult, play
from support.inputs import connectguide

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
# Hardened hosts mount /home and /tmp noexec, as containers do /dev/shm.
NOEXEC = "/dev/shm/ansible"  # noqa: S108 - on the test's own hosts
SETTINGS = JVM | {"headrace_connect_files": ["db.p12"]}
ACTIVE = "/etc/headrace-connect/active"
WAIT_SECONDS = 400
COMPANY_CA = """
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout root.key \
    -out root.crt -subj /CN=Company -days 400 -addext keyUsage=critical,keyCertSign
cat "$0" root.crt >ca.crt
"""
SIGN = """
for request in "$@"; do
    openssl x509 -req -in "$request" -CA root.crt -CAkey root.key -days "$0" -copy_extensions copy \
        -extfile <(echo extendedKeyUsage=serverAuth,clientAuth) -out "${request%.csr}.crt"
done
"""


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
        (variables / "test.yml").write_text(json.dumps(connectguide.PASSWORDS | SETTINGS))
        (INVENTORY / "db.p12").write_text("first")
        # With closed ports, Prometheus needs the CA too.
        (variables.parent / "all.yml").write_text("headrace_monitoring_grafana: false")
        (variables.parent / "headrace.yml").write_text("headrace_open_ports: false")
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
        (INVENTORY / "db.p12").unlink(missing_ok=True)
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


def test_the_guide_copies_a_table():
    assert len(connectguide.inventory("db").splitlines()) <= 30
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


def test_mistakes_leave_the_running_connectors_alone(monkeypatch):
    monkeypatch.setenv(ANSIBLE_VARIABLE, "newest")
    before = records("headrace-connect-configs")
    connectors = yaml.safe_load(connectguide.inventory(address("db")))["headrace_connectors"]
    connectors["warehouse"]["connector.class"] = "S3SinkConnector"
    result = deploy(capture_password="c4pture-wrong", headrace_connectors=connectors).must_fail()
    assert 'password authentication failed for user "capture"' in result.one_line
    assert "connector warehouse: no plugin provides S3SinkConnector" in result.one_line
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


def test_invalid_properties_restart_no_worker():
    properties = {"session.timeout.ms": "soon", "registry.url": "https://user:c4pture@registry"}
    before, broken = pids(), {"headrace_connect_properties": properties}
    result = deploy("connect.yml", "--check", **broken).must_pass()
    assert all(f"restart the worker on {host}" in result.text for host in WORKERS)
    assert "Invalid value soon" in deploy(**broken).must_fail().one_line
    assert pids() == before


def test_a_roll_stops_at_the_first_worker_that_fails_and_restores_it():
    before = pids()
    broken = {"headrace_connect_java_options": "-XX:+NoSuchOption"}
    result = deploy(ansible_remote_tmp=NOEXEC, **broken).must_fail()
    assert "Unrecognized VM option" in result.one_line
    assert "runs with its previous configuration again" in result.one_line
    assert pids()[1] == before[1]
    run(BROKER, "headrace connect workers")


def test_passwords_and_keys_are_rotated():
    before = pids()
    sql("shop", "ALTER USER loader PASSWORD 'l0ader-new'")
    for name in ("connect", "connect-rest"):
        (INVENTORY / f"private/{name}.password").write_text(f'r0tated "{name}" \\ $é:\n')
    (INVENTORY / "db.p12").write_text("second")
    (INVENTORY / "group_vars/headrace_connect/z.yml").write_text("loader_password: l0ader-new")
    deploy(headrace_connect_renew_key=True).must_pass()
    assert not set(pids()) & set(before)
    sql("shop", "UPDATE orders SET item = 'rotated'")
    wait_until_copied()
    for host in WORKERS:
        assert run(host, "cat /etc/headrace-connect/secrets/warehouse/*") == "l0ader-new"
        assert run(host, f"cat {ACTIVE}/files/db.p12") == "second"


def test_workers_are_monitored_and_in_the_support_bundle(tmp_path):
    assert "alerts have no receiver" in deploy("monitoring.yml").must_pass().one_line

    def query(expression: str) -> str:
        return run(DATABASE, f"promtool query instant http://127.0.0.1:9090 '{expression}'")

    assert all(host in query('up{job="node"} == 1') for host in WORKERS)
    expiry = "headrace_connect_certificate_expiry_timestamp_seconds > time()"
    eventually(lambda: address("w2") in query(expiry), "the expiry is exported", WAIT_SECONDS)
    deploy("support-bundle.yml", headrace_bundle_folder=str(tmp_path)).must_pass()
    with tarfile.open(tmp_path / f"connect/{WORKERS[0]}.tar.gz") as archive:
        parts = {m.name.split("/")[1]: archive.extractfile(m).read().decode() for m in archive}
    assert json.loads(parts["missing.json"]).keys().isdisjoint({"worker.json", "log.txt"})
    assert "PostgresConnector" in parts["connectors.json"]
    assert_no_secret(str(parts))


def test_workers_are_patched_and_get_new_certificates():
    def identities() -> set[str]:
        files = (f"{ACTIVE}/worker.key", f"{ACTIVE}/worker.crt")
        return {*pids(), *(run(host, f"sha256sum {file}") for host in WORKERS for file in files)}

    limit, before = f"--limit={','.join(WORKERS)}", pids()
    deploy("roll-patch.yml", limit, headrace_roll_reboot="always").must_pass()
    assert not set(pids()) & set(before)
    before = identities()
    deploy("rotate-certificates.yml", limit).must_pass()
    assert not identities() & before
    run(BROKER, "headrace connect workers")


def test_every_client_trusts_the_companys_ca_before_the_brokers_use_it():
    directory = INVENTORY / "private/company"
    directory.mkdir()

    def shell(script: str, *arguments: object) -> None:
        subprocess.run(["bash", "-ec", script, *map(str, arguments)], cwd=directory, check=True)

    shell(COMPANY_CA, INVENTORY / "private/ca.crt")
    setting = f"headrace_open_ports: false\nheadrace_certificate_directory: {directory}"
    (INVENTORY / "group_vars/headrace.yml").write_text(setting)
    deploy("request-certificates.yml").must_pass()
    shell(SIGN, 365, *directory.glob("*.csr"))
    # The run stops at the workers, whose requests have no answer, after it has changed the brokers.
    assert f"{WORKERS[0]}.csr signed" in deploy("site.yml").must_fail().one_line
    assert "Company" in run(BROKER, "openssl x509 -noout -issuer -in /etc/headrace/tls/node.crt")
    root = (directory / "root.crt").read_text().strip()
    assert root in run(DATABASE, "cat /etc/prometheus/headrace-ca.crt")
    run(BROKER, "systemctl restart headrace")
    sql("shop", "UPDATE orders SET item = 'company'")
    wait_until_copied()

    keys = [run(host, "cat /etc/headrace-connect/next.key") for host in WORKERS]
    shell(SIGN, 5, *directory.glob("connect/*.csr"))
    assert "the new certificate expires" in deploy().must_pass().one_line
    assert [run(host, f"cat {ACTIVE}/worker.key") for host in WORKERS] == keys
    for host in WORKERS:
        assert "Company" in run(host, f"openssl x509 -noout -issuer -in {ACTIVE}/worker.crt")
    result = deploy("connect.yml", "--tags=preflight").must_pass()
    assert "the installed certificate expires" in result.one_line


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
    # Only the other worker knows of the connector. tests/connect covers the remaining refusals.
    run(WORKERS[0], "systemctl stop headrace-connect; ls -d /opt/headrace-connect/debezium-jdbc*")
    result = deploy("connect.yml", f"--limit={WORKERS[0]}", **plugins, headrace_connectors={})
    assert cause in result.must_fail().one_line
    # The next run must also start workers that are all down.
    run(WORKERS[1], "systemctl stop headrace-connect")
    deploy(**absent).must_pass()
    deploy(**plugins, **absent).must_pass()
    assert not [host for host in WORKERS if "jdbc" in run(host, "ls /opt/headrace-connect")]
