"""Certificate authority for a cluster. Runs on the Ansible control node.

authority.py make DIRECTORY CLUSTER    create ca.crt and ca.key if they do not exist
authority.py sign                      issue a node certificate (JSON on stdin and stdout)
authority.py client DIRECTORY NAME     read a PKCS #10 request and print a client certificate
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

CA_DAYS = 3650
CLIENT_DAYS = 365
# `sign` puts the cluster's URI into every certificate, including those that were issued to clients.
# A node whose certificate has this URI requires it of its peers.
NODE_URI = "urn:headrace:node"
# X.509 limit on the length of a common name.
MAX_NAME_LENGTH = 64
# Backdate certificates to tolerate clock skew.
SKEW = dt.timedelta(hours=1)


def create_ca(directory: Path, cluster: str) -> None:
    """Create the CA certificate and key unless the certificate exists."""
    if (directory / "ca.crt").exists():
        return
    key = ec.generate_private_key(ec.SECP256R1())
    name = _name(f"{cluster} authority")
    usage = dict.fromkeys(
        ("digital_signature", "content_commitment", "key_encipherment", "data_encipherment",
         "key_agreement", "encipher_only", "decipher_only"),
        False,
    )  # fmt: skip
    certificate = (
        _builder(name, name, key.public_key(), CA_DAYS)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(x509.KeyUsage(**usage, key_cert_sign=True, crl_sign=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    if not directory.exists():
        directory.mkdir(mode=0o700, parents=True)
        # The inventory may be in a repository that has no ignore rule for this directory.
        (directory / ".gitignore").write_text("*\n")
    text = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    _write(directory / "ca.key", text)
    # Written last, because its presence marks the CA as complete.
    _write(directory / "ca.crt", certificate.public_bytes(serialization.Encoding.PEM))


def sign(params: dict[str, Any]) -> dict[str, Any]:
    """Return the node's current certificate, or a new one if it needs renewal.

    Only the public key is taken from the signing request. The names come from the inventory. With
    "server", the certificate identifies neither a node nor a client.
    """
    ca_chain = x509.load_pem_x509_certificates(params["ca"].encode())
    key: Any = serialization.load_pem_private_key(params["ca_key"].encode(), password=None)
    public_key = x509.load_pem_x509_csr(params["request"].encode()).public_key()
    names, signer = _alt_names(params), ca_chain[0]
    if not renewal_reason(params):
        return {
            "certificate": params["present"].rstrip() + "\n",
            "ca": params["ca"].rstrip() + "\n",
        }
    purposes = [ExtendedKeyUsageOID.SERVER_AUTH]
    if not params.get("server"):
        purposes.append(ExtendedKeyUsageOID.CLIENT_AUTH)
    builder = _builder(_name(params["names"][0]), signer.subject, public_key, params["days"])
    chain = _issue(builder.add_extension(names, critical=False), purposes, ca_chain, key)
    return {"certificate": chain, "ca": params["ca"].rstrip() + "\n"}


def sign_client(directory: Path, ca_key: bytes, name: str, request: bytes, days: int) -> str:
    """Return a certificate for `CN=name` that is valid for neither a server nor a node."""
    ca_chain = x509.load_pem_x509_certificates((directory / "ca.crt").read_bytes())
    key = serialization.load_pem_private_key(ca_key, password=None)
    public_key = x509.load_pem_x509_csr(request).public_key()
    builder = _builder(_name(name), ca_chain[0].subject, public_key, days)
    return _issue(builder, [ExtendedKeyUsageOID.CLIENT_AUTH], ca_chain, key)


def _issue(
    builder: x509.CertificateBuilder,
    purposes: list[x509.ObjectIdentifier],
    ca_chain: list[x509.Certificate],
    key: Any,
) -> str:
    """Sign a leaf certificate and return it with its intermediates, in PEM."""
    if (end := ca_chain[0].not_valid_after_utc) <= _now():
        sys.exit(f"the CA expired on {end}")
    certificate = (
        builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        .add_extension(_identifier(ca_chain[0]), critical=False)
        .sign(key, hashes.SHA256())
    )
    intermediates = [cert for cert in ca_chain if cert.subject != cert.issuer]
    chain = [
        cert.public_bytes(serialization.Encoding.PEM) for cert in (certificate, *intermediates)
    ]
    return b"".join(chain).decode()


def renewal_reason(params: dict[str, Any]) -> str:
    """Return why the node needs a new certificate, or an empty string. Needs no CA key."""
    try:
        certificate = x509.load_pem_x509_certificates(params["present"].encode())[0]
        signer = x509.load_pem_x509_certificates(params["ca"].encode())[0]
        certificate.verify_directly_issued_by(signer)
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        issuer = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value
        public_key = x509.load_pem_x509_csr(params["request"].encode()).public_key()
    except Exception:  # noqa: BLE001 - reissue on any parsing or verification error
        return "it has none from this CA"
    begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    reasons = {
        "renewal requested": params.get("renew"),
        "it expires soon": end - _now() <= (end - begin) / 3,
        "the key differs": certificate.public_key() != public_key,
        "the names differ": names != _alt_names(params),
        "the CA's key identifier differs": issuer != _identifier(signer),
    }
    return ", ".join(reason for reason, applies in reasons.items() if applies)


def _alt_names(params: dict[str, Any]) -> x509.SubjectAlternativeName:
    names = map(_alt_name, dict.fromkeys(params["names"]))
    if params.get("server"):
        return x509.SubjectAlternativeName(list(names))
    uris = [
        f"urn:headrace:cluster:{params['cluster']}",
        *([NODE_URI] if params.get("node") else []),
    ]
    return x509.SubjectAlternativeName([*names, *map(x509.UniformResourceIdentifier, uris)])


def _identifier(signer: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    """Copy the CA's own identifier, because CAs derive it in different ways (RFC 5280, 4.2.1.2)."""
    try:
        own = signer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    except x509.ExtensionNotFound:
        own = x509.SubjectKeyIdentifier.from_public_key(signer.public_key())
    return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(own)


def _builder(
    subject: x509.Name, issuer: x509.Name, public_key: Any, days: int
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(_now() - SKEW)
        .not_valid_after(_now() + dt.timedelta(days=days))
    )


def _now() -> dt.datetime:
    return dt.datetime.now(dt.UTC).replace(microsecond=0)


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text[:MAX_NAME_LENGTH])])


def _alt_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _write(path: Path, content: bytes) -> None:
    """Write a file atomically with mode 0600."""
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    with os.fdopen(os.open(temporary, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as stream:
        stream.write(content)
    temporary.replace(path)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    make_parser = commands.add_parser("make")
    make_parser.add_argument("directory", type=Path)
    make_parser.add_argument("cluster")
    commands.add_parser("sign")
    client = commands.add_parser("client")
    client.add_argument("directory", type=Path)
    client.add_argument("name")
    client.add_argument("--days", type=int, default=CLIENT_DAYS)
    client.add_argument("--key", type=Path, help="the CA key (default: DIRECTORY/ca.key)")
    args = parser.parse_args()
    if args.command == "make":
        create_ca(args.directory, args.cluster)
    elif args.command == "client":
        if len(args.name) > MAX_NAME_LENGTH:
            parser.error(f"the name must not exceed {MAX_NAME_LENGTH} characters")
        key_file = args.key or args.directory / "ca.key"
        if (key := key_file.read_bytes()).startswith(b"$ANSIBLE_VAULT"):
            parser.error(f"{key_file} is encrypted; add --key <(ansible-vault view {key_file})")
        request = sys.stdin.buffer.read()
        sys.stdout.write(sign_client(args.directory, key, args.name, request, args.days))
    else:
        json.dump(sign(json.load(sys.stdin)), sys.stdout)


if __name__ == "__main__":
    main()
