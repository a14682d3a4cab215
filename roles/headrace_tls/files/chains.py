"""Read certificates, and check them as brokers and clients will.

As a script, verifies the output of `authority.py sign` on stdin.
"""

import codecs
import datetime as dt
import ipaddress
import json
import re
import sys
from contextlib import suppress
from typing import TypeVar

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, pkcs7
from cryptography.x509 import Certificate, verification
from cryptography.x509.oid import ExtendedKeyUsageOID

# Before version 45, the library enforces the rules of public CAs, which private ones rarely meet.
CAN_VERIFY = hasattr(verification, "ExtensionPolicy")
PURPOSES = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH}
RSA_BITS, CURVES = range(2048, 8193), ("secp256r1", "secp384r1")
UNREADABLE = "is not an unencrypted certificate in PEM, DER or PKCS #7 format; save PEM as UTF-8"
Extension = TypeVar("Extension", bound=x509.ExtensionType)


class CertificateError(Exception):
    """The message continues a sentence that starts with the name of the file."""


def to_ascii(raw: bytes) -> bytes:
    """Remove byte order marks, indentation and other characters that PEM does not have."""
    is_utf16 = raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = raw.decode("utf-16" if is_utf16 else "utf-8", "replace").encode("ascii", "ignore")
    return b"".join(line.strip() + b"\n" for line in text.splitlines() if line.strip())


def is_strict_pem(text: str) -> bool:
    """Return whether OpenSSL can read every block. `parse` repairs or skips the others."""
    block = r"^\ufeff?-----BEGIN ([A-Z0-9 ]+)-----\s*\n[\s\w+/=]+\n-----END \1-----\s*$"
    return (
        0 < 2 * len(re.findall(block, text, re.MULTILINE)) == len(re.findall("--(BEGIN|END)", text))
    )


def parse(raw: bytes) -> list[Certificate]:
    """Return the certificates of a PEM, DER or PKCS #7 file, or none."""
    with suppress(ValueError):
        return x509.load_pem_x509_certificates(to_ascii(raw))
    with suppress(ValueError):
        return [x509.load_der_x509_certificate(raw)]
    with suppress(ValueError):
        # Microsoft's CA labels PKCS #7 as a certificate.
        return pkcs7.load_pem_pkcs7_certificates(to_ascii(raw).replace(b" CERTIFICATE", b" PKCS7"))
    with suppress(ValueError):
        return pkcs7.load_der_pkcs7_certificates(raw)
    return []


def to_pem(certificates: list[Certificate]) -> str:
    return "".join(certificate.public_bytes(Encoding.PEM).decode() for certificate in certificates)


def extension(certificate: Certificate, kind: type[Extension]) -> Extension | None:
    return next((e.value for e in certificate.extensions if isinstance(e.value, kind)), None)


def is_ca(certificate: Certificate) -> bool:
    constraints = extension(certificate, x509.BasicConstraints)
    return constraints is not None and constraints.ca


def is_issuer(issuer: Certificate, certificate: Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (InvalidSignature, TypeError, ValueError):
        return False
    return True


def verify(certificates: list[Certificate], anchors: list[Certificate]) -> list[Certificate]:
    """Return the chain from the node's certificate to an anchor. Raises CertificateError."""
    if not CAN_VERIFY:
        raise CertificateError("cannot be checked; install cryptography 45 or newer for Ansible")
    leaves = {certificate for certificate in certificates if not is_ca(certificate)}
    if len(leaves) != 1:
        raise CertificateError(f"must have one certificate that is not a CA, but has {len(leaves)}")
    leaf, anything = leaves.pop(), verification.ExtensionPolicy.permit_all()
    _check_key(leaf)
    # The verifier rejects critical extensions that no policy names. They are checked here instead.
    for kind in (x509.KeyUsage, x509.ExtendedKeyUsage):
        anything = anything.may_be_present(kind, verification.Criticality.AGNOSTIC, None)
    ca = anything.require_present(x509.BasicConstraints, verification.Criticality.AGNOSTIC, None)
    policy = verification.PolicyBuilder().store(verification.Store(anchors))
    verifier = policy.extension_policies(ca_policy=ca, ee_policy=anything).build_client_verifier()
    try:
        chain = verifier.verify(leaf, certificates).chain
    except (verification.VerificationError, x509.UnsupportedGeneralNameType) as error:
        _explain(leaf, certificates + anchors)
        raise CertificateError(f"does not verify against ca.crt: {error}") from None
    for certificate in chain:
        _check_use(certificate)
    return chain


def _explain(certificate: Certificate, others: list[Certificate]) -> None:
    """Raise a clearer error than the verifier's for the common mistakes."""
    _check_use(certificate)
    others = [other for other in others if other != certificate]
    if issuer := next((other for other in others if other.subject == certificate.issuer), None):
        _explain(issuer, others)
    elif certificate.issuer != certificate.subject:
        advice = "append the intermediate CAs to it, and put the root CA into ca.crt"
        raise CertificateError(f"lacks its issuer {certificate.issuer.rfc4514_string()}; {advice}")


def _check_key(certificate: Certificate) -> None:
    key = certificate.public_key()
    if not (
        (isinstance(key, rsa.RSAPublicKey) and key.key_size in RSA_BITS)
        or (isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name in CURVES)
        or isinstance(key, ed25519.Ed25519PublicKey)
    ):
        raise CertificateError("needs an RSA key of at least 2048 bits, P-256, P-384 or Ed25519")


def _check_use(certificate: Certificate) -> None:
    subject = f"depends on {certificate.subject.rfc4514_string()}, which " * is_ca(certificate)
    begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if not begin <= dt.datetime.now(dt.UTC) < end:
        raise CertificateError(f"{subject}is valid only from {begin} to {end}")
    purposes = extension(certificate, x509.ExtendedKeyUsage)
    if purposes is not None and not PURPOSES.issubset(purposes):
        raise CertificateError(f"{subject}needs the extended key usages serverAuth and clientAuth")
    if limits := extension(certificate, x509.NameConstraints):
        subtrees = [*(limits.permitted_subtrees or ()), *(limits.excluded_subtrees or ())]
        if any(isinstance(subtree, x509.DirectoryName) for subtree in subtrees):
            raise CertificateError(f"{subject}has a directoryName constraint; brokers reject those")
    usage = extension(certificate, x509.KeyUsage)
    if usage and not (usage.key_cert_sign if subject else usage.digital_signature):
        required = "keyCertSign" if subject else "digitalSignature"
        raise CertificateError(f"{subject}needs the key usage {required}")


def missing_names(certificate: Certificate, names: list[str]) -> list[str]:
    """Return the names that no subject alternative name covers."""
    own = extension(certificate, x509.SubjectAlternativeName) or x509.SubjectAlternativeName([])
    domains = {domain.lower() for domain in own.get_values_for_type(x509.DNSName)}

    def is_covered(name: str) -> bool:
        with suppress(ValueError):
            return ipaddress.ip_address(name) in own.get_values_for_type(x509.IPAddress)
        return name in domains or f"*.{name.partition('.')[2]}" in domains

    return [name for name in names if not is_covered(name.lower().rstrip("."))]


if __name__ == "__main__" and CAN_VERIFY:
    signed = {name: parse(text.encode()) for name, text in json.load(sys.stdin).items()}
    try:
        verify(signed["certificate"], signed["ca"])
    except CertificateError as problem:
        sys.exit(f"the new certificate {problem}")
