"""Securing a running cluster under load. The tests run in file order."""

from __future__ import annotations

import json
import socket
import ssl
import struct
import subprocess
import time

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient

from support.clients import steadyload
from support.clients.records import eventually
from support.services.kdc import make_keytab

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(4800)]
TOPIC = "secured"
# Low enough that the bounded load outlasts the playbook timeout.
RATE = 100
OPEN = "--extra-vars=headrace_security=false"


def setting(hosts, key: str) -> set[str]:
    return {hosts.run(name, f"headrace config get headrace.{key}").strip() for name in hosts.names}


def public_keys(hosts) -> list[str]:
    """Return the public keys of the certificates that the brokers present."""
    keys = []
    for node in hosts.cluster["nodes"]:
        address = node["kafka"].rpartition(":")[0]
        command = f"openssl s_client -connect {address}:9093 </dev/null 2>/dev/null"
        command += " | openssl x509 -noout -pubkey"
        keys.append(subprocess.check_output(["bash", "-c", command], text=True, timeout=30))
    return keys


def offers_gssapi(hosts, address: str) -> bool:
    trust = ssl.create_default_context(cafile=hosts.private / "ca.crt")
    # SaslHandshake v1, without a client ID. The response's error code follows its size and ID.
    request = struct.pack(">hhihh6s", 17, 1, 0, 0, 6, b"GSSAPI")
    with (
        socket.create_connection((address, 9093), 30) as connection,
        trust.wrap_socket(connection, server_hostname=address) as broker,
    ):
        broker.sendall(struct.pack(">i", len(request)) + request)
        with broker.makefile("rb") as response:
            return struct.unpack(">8xh", response.read(10)) == (0,)


def test_a_clone_without_the_secrets_is_refused_before_any_change(hosts, second_clone, tmp_path):
    for arguments, missing in (
        (("site.yml", f"--limit={hosts.names[2]}"), ("ca.crt", "admin.password")),
        (("site.yml", "--check", "--tags=access"), ("admin.password",)),
        (("rotate-certificates.yml",), ("ca.crt",)),
    ):
        run = second_clone(*arguments, vault=False).must_fail()
        for name in missing:
            assert f"{tmp_path}/private/{name} does not exist" in run.one_line
        assert set(run.changed.values()) == {0}
        assert not (tmp_path / "private").exists()


def test_a_clone_with_the_vault_rotates_certificates_without_a_restart(hosts, second_clone):
    """test_scaling.py adds nodes from such a clone."""
    started, before, errors = hosts.started(), public_keys(hosts), []
    producer = Producer({**hosts.client(), "error_cb": errors.append})
    producer.produce("headrace-verify", b"before")
    assert producer.flush(60) == 0
    names = '--extra-vars={"headrace_dns_names": ["bootstrap.example.com"]}'
    run = second_clone("site.yml", names, "--diff", "-v", vault=True).must_pass()
    assert hosts.client()["sasl.password"] not in run.text
    assert "PRIVATE KEY" not in run.text
    eventually(lambda: not set(public_keys(hosts)) & set(before), "certificates with the new name")
    before = public_keys(hosts)
    second_clone("rotate-certificates.yml", names, vault=True).must_pass()
    eventually(lambda: not set(public_keys(hosts)) & set(before), "rotated certificates")
    producer.produce("headrace-verify", b"after")
    assert producer.flush(60) == 0
    assert errors == []
    assert hosts.started() == started
    # The CA and password of the first clone still work for new connections.
    assert AdminClient(hosts.client()).list_topics(timeout=30).topics
    trust = ssl.create_default_context(cafile=hosts.private / "ca.crt")
    with socket.create_connection((hosts.bootstrap.partition(":")[0], 9093), 30) as connection:
        trust.wrap_socket(connection, server_hostname="bootstrap.example.com").close()


def test_a_mistake_in_a_first_install_is_corrected_by_the_next_run(hosts):
    """Install the open cluster of the next test, at first with an unreachable seed."""
    removal = f"--extra-vars=headrace_remove_confirm={hosts.stack} headrace_remove_data=true"
    hosts.play("remove.yml", removal).must_pass()
    seeds = {"seed_servers": [{"host": "127.0.0.1", "port": 1}], "empty_seed_starts_cluster": False}
    variables = {"headrace_node_properties": seeds, "headrace_bootstrap_timeout_seconds": 10}
    run = hosts.play("site.yml", OPEN, "-e", json.dumps(variables)).must_fail()
    assert "the broker is not ready after 10 s" in run.one_line
    hosts.play("site.yml", OPEN).must_pass()
    hosts.wait_healthy()


def test_securing_a_cluster_causes_no_produce_errors(hosts):
    assert setting(hosts, "rpc_tls") == {"off"}
    steadyload.make_topic(hosts.bootstrap, TOPIC, 6)
    hosts.wait_healthy()
    with steadyload.SteadyLoad(hosts.bootstrap, TOPIC, RATE) as load:
        load.wait_for(RATE)
        hosts.play("secure.yml").must_pass()
        load.wait_for(RATE)
    assert setting(hosts, "rpc_tls") == {"required"}
    load.check()
    assert hosts.play("site.yml").must_pass().changed == dict.fromkeys(hosts.names, 0)


def test_superuser_credentials_work_locally_and_on_the_nodes(hosts):
    topics = AdminClient(hosts.client()).list_topics(timeout=30).topics
    assert TOPIC in topics
    with pytest.raises(KafkaException):
        AdminClient(hosts.client(sasl_password="wrong")).list_topics(timeout=5)
    listing = json.loads(hosts.run(hosts.names[0], "headrace topic list --format json"))
    assert TOPIC in json.dumps(listing)
    assert oct((hosts.private / "client.properties").stat().st_mode & 0o777) == "0o600"


def test_users_are_created_and_deleted_from_the_inventory(hosts):
    ann = {"ann": {"password": "ann's: word", "rules": [f"write topic:{TOPIC}"]}}
    creation = f"--extra-vars={json.dumps({'headrace_users': ann})}"
    run = hosts.play("site.yml", "--tags=access", creation, "-vvv", "--diff").must_pass()
    assert "ann's: word" not in run.text
    errors: list[str] = []
    conf = hosts.client(sasl_username="ann", sasl_password="ann's: word")
    producer = Producer({**conf, "error_cb": lambda error: errors.append(str(error))})
    producer.produce(TOPIC, b"hers")
    assert producer.flush(60) == 0
    removal = f"--extra-vars={json.dumps({'headrace_absent_users': ['ann']})}"
    hosts.play("site.yml", "--tags=access", removal).must_pass()
    producer.produce(TOPIC, b"too late")
    deadline = time.monotonic() + 60
    while not any("Authentication failed" in message for message in errors):
        assert time.monotonic() < deadline, errors
        producer.poll(0.2)
    producer.purge()


def test_a_keytab_enables_kerberos_and_is_replaced_without_a_restart(hosts, tmp_path):
    """The keys are made up. Other tests log in through a KDC."""
    host, address = hosts.names[0], hosts.cluster["nodes"][0]["kafka"].rpartition(":")[0]
    keytab, installed = tmp_path / "keytab", "/etc/headrace/headrace.keytab"
    variables = {"headrace_kerberos_keytab": str(keytab), "headrace_kerberos_realm": "EXAMPLE.COM"}
    options = (f"--limit={host}", "--diff", "-v", f"--extra-vars={json.dumps(variables)}")
    keytab.write_bytes(make_keytab(f"kafka/{host}@EXAMPLE.COM"))
    assert not offers_gssapi(hosts, address)
    hosts.play("site.yml", "--check", "--tags=configure", *options).must_pass()
    assert not hosts.exists(host, installed)
    assert "key of kafka" not in hosts.play("site.yml", *options).must_pass().text
    assert hosts.run(host, f"stat -c '%U:%G %a' {installed}").strip() == "root:headrace 640"
    assert offers_gssapi(hosts, address)

    started = hosts.started()
    keytab.write_bytes(make_keytab(f"kafka/{host}@EXAMPLE.COM", "kafka/alias@EXAMPLE.COM"))
    assert hosts.play("site.yml", *options).must_pass().changed == {host: 1}
    hosts.run(host, f"grep -q kafka/alias {installed}")
    assert hosts.started() == started
