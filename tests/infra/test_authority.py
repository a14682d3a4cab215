"""The certificate authority script of the headrace_tls role."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from support.hosts.playbooks import encrypt
from support.inputs.companypki import Pki

SCRIPT = Path(__file__).parents[2] / "roles/headrace_tls/files/authority.py"
NAMES = ["10.0.0.1", "fd00::1", "hr-a1"]


def run(*arguments: str, text: str = "") -> str:
    command = [sys.executable, str(SCRIPT), *arguments]
    process = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    return process.stdout


def request() -> str:
    """Return a signing request with an empty subject, which the CA ignores."""
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    csr = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    return csr.public_bytes(serialization.Encoding.PEM).decode()


@pytest.fixture
def params(tmp_path) -> dict:
    run("make", str(tmp_path / "authority"), "stream")
    files = {name: (tmp_path / "authority" / name) for name in ("ca.crt", "ca.key")}
    assert {path.stat().st_mode & 0o777 for path in files.values()} == {0o600}
    return {
        "ca": files["ca.crt"].read_text(),
        "ca_key": files["ca.key"].read_text(),
        "request": request(),
        "present": "",
        "names": NAMES,
        "cluster": "stream",
        "days": 30,
    }


def signed(params: dict, **changes: object) -> str:
    return json.loads(run("sign", text=json.dumps({**params, **changes})))["certificate"]


def test_openssl_verifies_the_certificate(params, tmp_path):
    (tmp_path / "node.crt").write_text(signed(params))
    (tmp_path / "ca.crt").write_text(params["ca"])
    for purpose in ("sslserver", "sslclient"):
        options = f"-x509_strict -verify_ip 10.0.0.1 -purpose {purpose} -CAfile ca.crt node.crt"
        subprocess.run(
            ["openssl", "verify", *options.split()],
            cwd=tmp_path,
            check=True,
            capture_output=True,
        )
    text = subprocess.run(
        ["openssl", "x509", "-in", "node.crt", "-noout", "-ext", "subjectAltName"],
        cwd=tmp_path,
        check=True,
        capture_output=True,
        text=True,
    ).stdout
    assert "DNS:hr-a1" in text
    assert "IP Address:FD00:0:0:0:0:0:0:1" in text
    assert "URI:urn:headrace:cluster:stream" in text


def test_certificate_is_reissued_only_when_needed(params, tmp_path):
    present = signed(params)
    assert signed(params, present=present) == present
    assert signed(params, present=present.replace("\n", "\r\n")).split() == present.split()
    run("make", str(tmp_path / "other"), "stream")
    other = {
        "ca": (tmp_path / "other/ca.crt").read_text(),
        "ca_key": (tmp_path / "other/ca.key").read_text(),
    }
    for changed in (
        {"names": ["10.0.0.2"]},
        {"cluster": "other"},
        {"request": request()},
        {"present": "no certificate"},
        other,
    ):
        assert signed(params, **{"present": present, **changed}) != present, changed
    # A zero-day certificate is immediately due for renewal.
    old = signed(params, days=0)
    assert signed(params, present=old) != old


def test_existing_ca_is_not_overwritten(params, tmp_path):
    run("make", str(tmp_path / "authority"), "stream")
    assert (tmp_path / "authority/ca.crt").read_text() == params["ca"]


def test_git_ignores_a_new_ca_in_any_repository(tmp_path: Path) -> None:
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    run("make", str(tmp_path / "inventory/private"), "stream")
    assert subprocess.check_output(["git", "status", "--short"], cwd=tmp_path) == b""
    # A directory that already exists may hold the user's own files.
    run("make", str(tmp_path / "inventory"), "stream")
    assert not (tmp_path / "inventory/.gitignore").exists()


def test_a_client_certificate_is_signed_with_an_encrypted_key(tmp_path: Path) -> None:
    run("make", str(tmp_path), "stream")
    vault = encrypt(tmp_path, tmp_path / "ca.key")
    command = f"{sys.executable} {SCRIPT} client . ann"
    view = f"{Path(sys.executable).with_name('ansible-vault')} view {vault} ca.key"

    def sign(script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["bash", "-c", script],
            cwd=tmp_path, input=request(), capture_output=True, text=True, check=False,
        )  # fmt: skip

    assert "add --key <(ansible-vault view ca.key)" in sign(command).stderr
    certificate = x509.load_pem_x509_certificate(sign(f"{command} --key <({view})").stdout.encode())
    assert certificate.subject.rfc4514_string() == "CN=ann"


def test_a_ca_with_its_own_kind_of_key_identifier_signs_until_it_expires(params, tmp_path):
    pki = Pki(tmp_path / "pki", subjectKeyIdentifier="01:02:03:04")
    issuing = pki.directory / "issuing.crt"
    params |= {"ca": issuing.read_text(), "ca_key": issuing.with_suffix(".key").read_text()}
    pki.openssl("verify -CAfile root.crt -untrusted issuing.crt", signed(params))
    expired = pki.openssl("x509 -req -in issuing.csr -key issuing.key -days 0")
    with pytest.raises(AssertionError, match="the CA expired"):
        signed(params, ca=expired)
