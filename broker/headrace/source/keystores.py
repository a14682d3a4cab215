"""Read trust stores and key stores as PEM. The content decides the format, not the file name.

cryptography is imported on first use, because nodes and most commands never need it.
"""
# ruff: noqa: PLC0415

import hashlib
import io
import re
import ssl
import struct
import warnings
from pathlib import Path
from typing import Any

from headrace.readers.textfile import PEM_MAX_BYTES, InputError, read_bytes, read_pem

JKS_MAGIC = b"\xfe\xed\xfe\xed"
JKS_TRUSTED_CERTIFICATE = 2
DER_SEQUENCE = b"\x30"
KEY = re.compile(r"-----BEGIN ([A-Z ]*KEY)-----.+?-----END \1-----", re.DOTALL)


def read_trust_store(file: Path, password: str) -> str:
    """Return the certificates of a PEM, PKCS #12 or JKS file. Raise InputError or OSError."""
    content = read_bytes(file, PEM_MAX_BYTES)
    if content.startswith(JKS_MAGIC):
        return _jks_certificates(file, content)
    if _is_der(content):
        return _pkcs12(file, content, password)[0]
    return read_pem(file)


def read_key_store(file: Path, password: str) -> str:
    """Return the key and certificates of a PEM or PKCS #12 file. Raise InputError or OSError."""
    content = read_bytes(file, PEM_MAX_BYTES)
    if content.startswith(JKS_MAGIC):
        convert = "keytool -importkeystore -srckeystore FILE -destkeystore client.p12"
        raise InputError(file, f"JKS key stores are not supported; convert it with `{convert}`")
    return "".join(_pkcs12(file, content, password)) if _is_der(content) else read_pem(file)


def decrypt_key(file: Path, pem: str, password: str) -> str:
    """Return the private key in `pem`, unencrypted. Raise InputError, which names `file`."""
    if (key := KEY.search(pem)) is None:
        raise InputError(file, "the client certificate has no private key")
    if "ENCRYPTED" not in key[0]:
        return f"{key[0]}\n"
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    try:
        return _key_pem(load_pem_private_key(key[0].encode(), password.encode()))
    except (ValueError, TypeError):
        reason = "check ssl.key.password, or change a rare cipher with `openssl pkcs8 -topk8`"
        raise InputError(file, f"cannot decrypt the client key; {reason}") from None


def _key_pem(key: Any) -> str:
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    return str(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), "ascii")


def _is_der(content: bytes) -> bool:
    return content.startswith(DER_SEQUENCE) and b"-----BEGIN " not in content


def _jks_certificates(file: Path, content: bytes) -> str:
    """Return the certificates of all entries. They are not encrypted, so no password is needed."""
    stream = io.BytesIO(content[: -hashlib.sha1(usedforsecurity=False).digest_size])

    def number(layout: str) -> int:
        return int(struct.unpack(layout, stream.read(struct.calcsize(layout)))[0])

    def sized(layout: str) -> bytes:
        return stream.read(number(layout))

    certificates = []
    try:
        _magic, _version, entries = number(">I"), number(">I"), number(">I")
        for _ in range(entries):
            tag, _alias, _created = number(">I"), sized(">H"), number(">Q")
            chain_length = 1
            if tag != JKS_TRUSTED_CERTIFICATE:
                _key, chain_length = sized(">I"), number(">I")
            for _ in range(chain_length):
                _type, certificate = sized(">H"), sized(">I")
                certificates.append(ssl.DER_cert_to_PEM_cert(certificate))
    except struct.error:
        raise InputError(file, "is a truncated or corrupt JKS file") from None
    return "".join(certificates)


def _pkcs12(file: Path, content: bytes, password: str) -> tuple[str, str]:
    """Return the certificates, starting with that of the key, and the key if there is one."""
    from cryptography.hazmat.primitives.serialization import Encoding, pkcs12

    try:
        # The library warns about the BER encoding that some exporters use.
        with warnings.catch_warnings(action="ignore"):
            key, own, others = pkcs12.load_key_and_certificates(content, password.encode())
    except ValueError as error:
        if "password" in str(error):
            reason = "the password of this PKCS #12 store is wrong or missing"
            raise InputError(file, reason) from None
        raise InputError(file, "is not a PEM, PKCS #12 or JKS file that can be read") from None
    chain = b"".join(each.public_bytes(Encoding.PEM) for each in (own, *others) if each)
    return chain.decode(), _key_pem(key) if key else ""
