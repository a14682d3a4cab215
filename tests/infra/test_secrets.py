"""Secrets on a second control node, and their way into client files."""

from __future__ import annotations

import runpy
import subprocess
import sys
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest
import yaml

from headrace.cli.clients.config import ClientFile

from support.hosts.playbooks import ROOT, encrypt, play

if TYPE_CHECKING:
    from pathlib import Path

ROLES = ROOT / "roles"
COMPARE = runpy.run_path(str(ROLES / "headrace_secrets/files/compare.py"))
AUTHORITY = runpy.run_path(str(ROLES / "headrace_tls/files/authority.py"))
CREDENTIALS = "sasl.username=admin\nsasl.password=s3cret\n"
PASSWORD = 'a\\n "b"; c\'\t#=: {{ x }} \\u0041 ü€😀\\'
# Reads the password with the two JDK parsers that Kafka's client uses.
JAVA = """
import java.io.*;
class Read {
  public static void main(String[] args) throws IOException {
    var file = new java.util.Properties();
    file.load(System.in);
    var tokens = new StreamTokenizer(new StringReader(file.getProperty("sasl.jaas.config")));
    String last = "";
    while (tokens.nextToken() != StreamTokenizer.TT_EOF)
      if (tokens.ttype == '"') last = tokens.sval;
    System.out.write(last.getBytes("UTF-8"));
  }
}
"""


def create_ca(directory: Path) -> tuple[str, str]:
    AUTHORITY["create_ca"](directory, "stream")
    return (directory / "ca.crt").read_text(), (directory / "ca.key").read_text()


@pytest.fixture
def secrets(tmp_path):
    """Return matching secrets for a cluster with node a and the empty host b."""
    ca, key = create_ca(tmp_path / "old")
    return COMPARE["Secrets"](
        required=["ca", "password"],
        replace=[],
        hosts=["a", "b"],
        nodes={"a": ca + CREDENTIALS, "b": ""},
        ca_directory="/p",
        ca=ca,
        ca_key=key,
        user="admin",
        password="s3cret",
        password_file="/p/admin.password",
    )


def problems(secrets, **changes) -> str:
    return " ".join(COMPARE["problems"](replace(secrets, **changes)))


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"nodes": {}},
        {"ca": None, "password": "", "nodes": {"a": "", "b": ""}},
        {"ca": None, "password": "", "replace": ["ca", "password"]},
        {"password": "", "required": ["ca"]},
        {"password": "", "user": "chief"},
        {"password": PASSWORD, "password_file": None},
    ],
)
def test_new_clusters_and_intended_changes_are_accepted(secrets, changes):
    assert problems(secrets, **changes) == ""


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"ca": None}, "/p/ca.crt does not exist"),
        ({"ca": None, "replace": ["password"]}, "/p/ca.crt does not exist"),
        ({"ca": None, "nodes": {"b": ""}}, "unreachable hosts may already use it: a."),
        ({"ca": ""}, "must be a PEM certificate"),
        ({"ca_key": None}, "/p/ca.key does not exist"),
        ({"password": ""}, "/p/admin.password does not exist"),
        ({"password": "", "nodes": {"a": "user=admin", "b": ""}}, "already has a password"),
        ({"password": "s3cret2"}, "is not the current password"),
        *(
            ({"password": text, "password_file": None}, "cannot represent")
            for text in ("s3cret ", " s3cret", "s3cret\nx", "s3cret\rx", "s3cret\0")
        ),
    ],
)
def test_secrets_that_would_lock_clients_out_are_rejected(secrets, changes, message):
    text = problems(secrets, **changes)
    assert message in text
    assert "s3cret" not in text


def test_a_ca_can_be_rotated_but_no_step_can_be_skipped(secrets, tmp_path):
    old, old_key = secrets.ca, secrets.ca_key
    new, new_key = create_ca(tmp_path / "new")
    steps = [(old, old_key), (old + new, old_key), (new + old, new_key), (new, new_key)]
    for current, (installed, _) in enumerate(steps):
        for target, (ca, key) in enumerate(steps):
            text = problems(secrets, ca=ca, ca_key=key, nodes={"a": installed})
            assert ("is not the CA of a" in text) == (abs(current - target) > 1)
            assert ("unreachable: b" in text) == (abs(current - target) == 1)
    assert "is not the key of" in problems(secrets, ca_key=new_key)


@pytest.mark.integration
def test_an_encrypted_password_and_ipv6_addresses_reach_every_client_file(tmp_path):
    private = tmp_path / "private"
    create_ca(private)
    files = [private / "admin.password", private / "prometheus.password"]
    for file in files:
        file.write_text(PASSWORD + "\r\n")
    vault = encrypt(tmp_path, private / "ca.key", *files)
    host = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "headrace_advertised_address": "fd00::1",
        "headrace_rack": "a",
        "headrace_security": True,
        "headrace_tls_directory": str(private),
        "headrace_secrets_client_file": "/dev/null",
        "__headrace_access_ca_file": str(private / "ca.crt"),
    }
    (tmp_path / "hosts.yml").write_text(yaml.safe_dump({"headrace": {"hosts": {"a": host}}}))
    roles = [ROLES / f"headrace_{name}" for name in ("access", "monitoring", "verify")]
    templates = [*roles[0].glob("templates/*"), roles[1] / "templates/prometheus.yml.j2"]
    document = {
        "hosts": "a",
        "gather_facts": False,
        "vars_files": [str(file) for role in roles for file in role.glob("[dv]*/main.yml")],
        "roles": ["headrace_node", "headrace_secrets"],
        "tasks": [
            *({"template": {"src": str(t), "dest": str(tmp_path / t.stem)}} for t in templates),
            {"assert": {"that": "headrace_verify_brokers == '[fd00::1]:9093'"}},
        ],
    }
    (tmp_path / "play.yml").write_text(yaml.safe_dump([document]))
    run = play(tmp_path / "play.yml", tmp_path / "hosts.yml", vault, "-vvv").must_pass()
    assert "PRIVATE KEY" not in run.text
    assert "u0041" not in run.text

    client_file = ClientFile.read(tmp_path / "client.properties")
    assert client_file.credentials.settings["sasl.password"] == PASSWORD
    java = (tmp_path / "client-java.properties").read_bytes()
    assert b"bootstrap.servers=[fd00::1]:9093\n" in java
    (tmp_path / "Read.java").write_text(JAVA)
    parsed = subprocess.check_output(["java", tmp_path / "Read.java"], input=java)
    assert parsed.decode() == PASSWORD
    jobs = yaml.safe_load((tmp_path / "prometheus.yml").read_text())["scrape_configs"]
    assert jobs[0]["basic_auth"]["password"] == PASSWORD
    targets = [job["static_configs"][0]["targets"] for job in jobs]
    assert targets == [["[fd00::1]:9644"], ["[fd00::1]:9100"]]
