"""The scripts of the headrace_connect role that run on the control node."""

from __future__ import annotations

import hashlib
import json
import runpy
import subprocess
import sys
import tarfile
import zipfile

import pytest
import yaml
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from headrace._engine import request_certificate

from support.hosts.playbooks import ROOT, play
from support.services.connectworker import artifacts

TLS = ROOT / "roles/headrace_tls/files"
SCRIPT = runpy.run_path(str(ROOT / "roles/headrace_connect/files/artifacts.py"))
LIFECYCLE = [
    "site",
    "request-certificates",
    "rotate-certificates",
    "roll-patch",
    "monitoring",
    "support-bundle",
]


def write_zip(file, member):
    file.parent.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr(member, "content")
    return hashlib.sha256(file.read_bytes()).hexdigest()


@pytest.mark.parametrize(
    ("member", "stored"), [("lib/a.jar", "lib/a.jar"), ("A.class", "plugin.jar")]
)
def test_a_plugin_comes_from_a_mirror_and_then_from_the_cache(tmp_path, member, stored):
    source = tmp_path / "com/acme/p/1/p-1-all.zip"
    entry = {"name": "p", "maven": "com.acme:p:1:zip:all", "sha256": write_zip(source, member)}
    locations = (tmp_path.as_uri(), tmp_path / "cache", tmp_path)
    for _ in range(2):
        with tarfile.open(SCRIPT["plugin"](entry, *locations)) as archive:
            assert archive.getnames() == [f"p/{stored}"]
        source.unlink(missing_ok=True)
    write_zip(tmp_path / "com/acme/p/2/p-2-all.zip", "b.jar")
    with pytest.raises(SCRIPT["ArtifactError"], match="checksum mismatch"):
        SCRIPT["plugin"](entry | {"maven": "com.acme:p:2:zip:all"}, *locations)


def test_the_cache_hides_neither_damage_nor_a_new_version(tmp_path):
    old, new = tmp_path / "1/p.zip", tmp_path / "2/p.zip"
    entry = {"name": "p", "url": old.as_uri(), "sha256": write_zip(old, "a.jar")}
    locations = ("", tmp_path / "cache", tmp_path)
    file = SCRIPT["plugin"](entry, *locations)
    content = file.read_bytes()
    file.write_bytes(content[:512])
    assert SCRIPT["plugin"](entry, *locations).read_bytes() == content
    write_zip(new, "b.jar")
    with pytest.raises(SCRIPT["ArtifactError"], match="checksum mismatch"):
        SCRIPT["plugin"](entry | {"url": new.as_uri()}, *locations)


@pytest.mark.parametrize(
    ("member", "changes", "cause"),
    [
        ("a.jar", {"sha256": "0" * 64}, "checksum mismatch: p.zip has SHA-256"),
        ("a.jar", {"sha256": None}, "needs sha256"),
        ("a.jar", {"file": None}, "unknown name; use debezium-postgres"),
        ("a.jar", {"file": "other.zip"}, "cannot read other.zip"),
        ("a.jar", {"file": "http://127.0.0.1/a b?token=x"}, "http://127.0.0.1/a b is not a valid"),
        ("../a.jar", {}, "the archive has a path outside"),
        ("README", {}, "the archive contains no JAR"),
    ],
)
def test_an_unusable_plugin_is_named(tmp_path, member, changes, cause):
    entry = {"name": "p", "file": "p.zip", "sha256": write_zip(tmp_path / "p.zip", member)}
    result = artifacts([entry | changes], base=tmp_path, cache=tmp_path, repository=tmp_path)
    assert f"headrace_connect_plugins: p: {cause}" in result.stderr
    assert not list(tmp_path.glob("*.tar"))


def run(script, *arguments, **params):
    command = [sys.executable, "-B", TLS / script, *arguments]
    return subprocess.run(
        command, input=json.dumps(params), capture_output=True, text=True, check=False
    )


@pytest.fixture
def params(tmp_path):
    run("authority.py", "make", tmp_path, "test")
    return {
        "ca": (tmp_path / "ca.crt").read_text(),
        "ca_key": (tmp_path / "ca.key").read_text(),
        "request": request_certificate("w1", ["w1"], None, None)[0],
        "names": ["w1"],
        "present": "",
        "file": "",
        "days": 30,
    }


def test_a_worker_certificate_identifies_neither_a_node_nor_a_client(params):
    pem = run("server.py", **params).stdout
    find = x509.load_pem_x509_certificate(pem.encode()).extensions.get_extension_for_class
    assert list(find(x509.SubjectAlternativeName).value) == [x509.DNSName("w1")]
    assert list(find(x509.ExtendedKeyUsage).value) == [ExtendedKeyUsageOID.SERVER_AUTH]
    assert run("server.py", **params | {"present": pem}).stdout == pem


def test_another_ca_answers_a_request(params, tmp_path):
    answer = tmp_path / "connect/w1.crt"
    external = params | {"file": str(answer), "ca_key": ""}
    assert "w1.csr signed" in run("server.py", **external).stderr
    request = answer.with_suffix(".csr").read_text()
    signed = run("authority.py", "sign", **params | {"request": request, "cluster": "other"})
    answer.write_text(json.loads(signed.stdout)["certificate"])
    assert run("server.py", **external).stdout.startswith(answer.read_text())
    assert "for w2" in run("server.py", **external | {"names": ["w2"]}).stderr


def test_other_tags_and_inventories_without_workers_are_unaffected(tmp_path):
    (tmp_path / "hosts").write_text("[headrace_connect]\nlocalhost ansible_connection=local\n")
    play("connect.yml", tmp_path / "hosts", "--check", "--tags=cluster").must_pass()
    assert "WARNING" not in play("connect.yml", "localhost,").must_pass().text


def test_a_driver_joins_its_plugin_and_changes_its_identity(tmp_path):
    entry = {"name": "p", "file": "p.zip", "sha256": write_zip(tmp_path / "p.zip", "a.jar")}
    locations = ("", tmp_path / "cache", tmp_path)
    plain = SCRIPT["plugin"](entry, *locations)
    files = {plain}
    for member in ("Old.class", "New.class"):
        jar = {"file": "driver.jar", "sha256": write_zip(tmp_path / "driver.jar", member)}
        files.add(file := SCRIPT["with_jars"](plain, [jar], *locations))
        with tarfile.open(file) as archive:
            plugin, driver = archive.getmembers()
            assert (plugin.name[:2], driver.name[:2]) == ("p/", "p/")
            assert archive.extractfile(driver).read() == (tmp_path / "driver.jar").read_bytes()
    assert len(files) == 3
    assert {file.name.rpartition("-")[0] for file in files} == {"p"}


@pytest.mark.parametrize(
    ("jars", "cause"),
    [
        ("driver.jar", "jars must be a list"),
        ([{"sha256": "0" * 64}], "each of the jars needs one of"),
        ([{"file": "p.zip"}], "needs sha256"),
        ([{"file": "p.zip", "sha256": "0" * 64}], "checksum mismatch"),
    ],
)
def test_an_unusable_driver_is_named(tmp_path, jars, cause):
    entry = {"name": "p", "file": "p.zip", "sha256": write_zip(tmp_path / "p.zip", "a.jar")}
    result = artifacts([entry | {"jars": jars}], base=tmp_path, cache=tmp_path, repository=tmp_path)
    assert f"headrace_connect_plugins: p: {cause}" in result.stderr


@pytest.mark.parametrize("playbook", LIFECYCLE)
def test_the_lifecycle_includes_the_workers(tmp_path, playbook):
    (tmp_path / "hosts").write_text("[headrace]\nbroker\n[headrace_connect]\nworker\n")
    output = play(f"{playbook}.yml", tmp_path / "hosts", "--list-hosts").must_pass().text
    assert "worker" in map(str.strip, output.splitlines())


@pytest.mark.parametrize("file", sorted(ROOT.glob("ansible/*.yml")), ids=lambda file: file.name)
def test_clients_get_a_ca_before_any_broker_does(file):
    plays = yaml.safe_load(file.read_text())
    entries = [entry for document in plays for entry in document.get("roles", [])]
    roles = [entry["role"] if isinstance(entry, dict) else entry for entry in entries]
    if "headrace_tls" in roles:
        assert "headrace_trust" in roles[: roles.index("headrace_tls")]
