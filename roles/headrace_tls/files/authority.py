"""The authority that signs a cluster's certificates, on the machine that runs Ansible.

authority.py make DIRECTORY CLUSTER    ca.crt and ca.key, if there are none
authority.py sign                      reads and answers JSON: see `sign`
authority.py client DIRECTORY NAME     reads a request (PKCS #10), prints a client certificate
"""

import argparse
import datetime as dt
import ipaddress
import json
import os
import sys
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

AUTHORITY_DAYS = 3650
CLIENT_DAYS = 365
# `sign` puts the cluster's URI into every certificate, including those that were issued to clients.
# A node whose certificate has this URI requires it of its peers.
NODE_URI = "urn:headrace:node"
# A common name has room for no more.
NAME_CHARS = 64
# Clocks of other machines may be behind.
SKEW = dt.timedelta(hours=1)


def make(folder: Path, cluster: str) -> None:
    """Writes an authority's certificate and key, unless there is one."""
    if (folder / "ca.crt").exists():
        return
    key = ec.generate_private_key(ec.SECP256R1())
    name = _name(f"{cluster} authority")
    usage = dict.fromkeys(
        ("digital_signature", "content_commitment", "key_encipherment", "data_encipherment",
         "key_agreement", "encipher_only", "decipher_only"),
        False,
    )  # fmt: skip
    certificate = (
        _draft(name, name, key.public_key(), AUTHORITY_DAYS)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(x509.KeyUsage(**usage, key_cert_sign=True, crl_sign=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    text = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    _write(folder / "ca.key", text)
    # last: a folder with a certificate is finished
    _write(folder / "ca.crt", certificate.public_bytes(serialization.Encoding.PEM))


def sign(asked: dict[str, Any]) -> dict[str, Any]:
    """A node's certificate: the present one, or another where that is due.

    Of the node's request only the key counts; who it is, the inventory says.
    """
    authorities = x509.load_pem_x509_certificates(asked["ca"].encode())
    key: Any = serialization.load_pem_private_key(asked["ca_key"].encode(), password=None)
    public = x509.load_pem_x509_csr(asked["request"].encode()).public_key()
    names = x509.SubjectAlternativeName(
        [
            *(_alternative(name) for name in dict.fromkeys(asked["names"])),
            x509.UniformResourceIdentifier(f"urn:headrace:cluster:{asked['cluster']}"),
            *([x509.UniformResourceIdentifier(NODE_URI)] if asked.get("node") else []),
        ]
    )
    signer = authorities[0]
    if not asked.get("renew") and _is_good(asked["present"], signer, public, names):
        return {"certificate": asked["present"].rstrip() + "\n", "ca": asked["ca"].rstrip() + "\n"}
    purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    draft = _draft(_name(asked["names"][0]), signer.subject, public, asked["days"])
    chain = _issue(draft.add_extension(names, critical=False), purposes, authorities, key)
    return {"certificate": chain, "ca": asked["ca"].rstrip() + "\n"}


def sign_client(folder: Path, name: str, request: bytes, days: int) -> str:
    """Return a certificate for `CN=name` that is valid for neither a server nor a node."""
    authorities = x509.load_pem_x509_certificates((folder / "ca.crt").read_bytes())
    key = serialization.load_pem_private_key((folder / "ca.key").read_bytes(), password=None)
    public = x509.load_pem_x509_csr(request).public_key()
    draft = _draft(_name(name), authorities[0].subject, public, days)
    return _issue(draft, [ExtendedKeyUsageOID.CLIENT_AUTH], authorities, key)


def _issue(
    draft: x509.CertificateBuilder,
    purposes: list[x509.ObjectIdentifier],
    authorities: list[x509.Certificate],
    key: Any,
) -> str:
    """Sign a leaf certificate and return it with its intermediates, in PEM."""
    issuing: Any = authorities[0].public_key()
    identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(issuing)
    certificate = (
        draft.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        .add_extension(identifier, critical=False)
        .sign(key, hashes.SHA256())
    )
    between = [each for each in authorities if each.subject != each.issuer]
    chain = [each.public_bytes(serialization.Encoding.PEM) for each in (certificate, *between)]
    return b"".join(chain).decode()


def _is_good(
    present: str, signer: x509.Certificate, public: Any, names: x509.SubjectAlternativeName
) -> bool:
    """Whether a certificate says what it should, with a third of its time left."""
    try:
        found = x509.load_pem_x509_certificates(present.encode())[0]
        found.verify_directly_issued_by(signer)
        told = found.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except Exception:  # noqa: BLE001 - whatever is wrong with it, another one helps
        return False
    begin, end = found.not_valid_before_utc, found.not_valid_after_utc
    is_fresh = end - _now() > (end - begin) / 3
    return is_fresh and found.public_key() == public and told == names


def _draft(
    subject: x509.Name, issuer: x509.Name, public: Any, days: int
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public)
        .serial_number(x509.random_serial_number())
        .not_valid_before(_now() - SKEW)
        .not_valid_after(_now() + dt.timedelta(days=days))
    )


def _now() -> dt.datetime:
    return dt.datetime.now(dt.UTC).replace(microsecond=0)


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text[:NAME_CHARS])])


def _alternative(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _write(path: Path, content: bytes) -> None:
    """Writes a whole file that only its owner reads, or nothing."""
    unfinished = path.with_name(f".{path.name}.{os.getpid()}")
    with os.fdopen(os.open(unfinished, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as stream:
        stream.write(content)
    unfinished.replace(path)


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    making = commands.add_parser("make")
    making.add_argument("folder", type=Path)
    making.add_argument("cluster")
    commands.add_parser("sign")
    client = commands.add_parser("client")
    client.add_argument("folder", type=Path)
    client.add_argument("name")
    client.add_argument("--days", type=int, default=CLIENT_DAYS)
    chosen = parser.parse_args()
    if chosen.command == "make":
        make(chosen.folder, chosen.cluster)
    elif chosen.command == "client":
        if len(chosen.name) > NAME_CHARS:
            parser.error(f"a name has at most {NAME_CHARS} characters")
        request = sys.stdin.buffer.read()
        sys.stdout.write(sign_client(chosen.folder, chosen.name, request, chosen.days))
    else:
        json.dump(sign(json.load(sys.stdin)), sys.stdout)


if __name__ == "__main__":
    main()
