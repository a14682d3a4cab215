"""Read trust stores and key stores as PEM. The content decides the format, not the file name."""

import hashlib
import io
import os
import re
import shutil
import ssl
import struct
import subprocess
from pathlib import Path

from headrace.readers.textfile import PEM_MAX_BYTES, InputError, read_bytes, read_pem

JKS_MAGIC = b"\xfe\xed\xfe\xed"
JKS_TRUSTED_CERTIFICATE = 2
DER_SEQUENCE = b"\x30"
OPENSSL_TIMEOUT_S = 30
PASSWORD_VARIABLE = "PKCS12_PASSWORD"  # noqa: S105 - set only for openssl
KEY = re.compile(r"-----BEGIN ([A-Z ]*KEY)-----.+?-----END \1-----", re.DOTALL)


def read_trust_store(file: Path, password: str) -> str:
    """Return the certificates of a PEM, PKCS #12 or JKS file. Raise InputError or OSError."""
    content = read_bytes(file, PEM_MAX_BYTES)
    if content.startswith(JKS_MAGIC):
        return _jks_certificates(file, content)
    if _is_der(content):
        return _pkcs12(file, content, password, "-nokeys")
    return read_pem(file)


def read_key_store(file: Path, password: str) -> str:
    """Return the key and certificates of a PEM or PKCS #12 file. Raise InputError or OSError."""
    content = read_bytes(file, PEM_MAX_BYTES)
    if content.startswith(JKS_MAGIC):
        convert = "keytool -importkeystore -srckeystore FILE -destkeystore client.p12"
        raise InputError(file, f"JKS key stores are not supported; convert it with `{convert}`")
    return _pkcs12(file, content, password, "-nodes") if _is_der(content) else read_pem(file)


def decrypt_key(file: Path, pem: str, password: str) -> str:
    """Return the private key in `pem`, unencrypted. Raise InputError, which names `file`."""
    if (key := KEY.search(pem)) is None:
        raise InputError(file, "the client certificate has no private key")
    if "ENCRYPTED" not in key[0]:
        return f"{key[0]}\n"
    if shutil.which("openssl") is None:
        raise InputError(file, "decrypting the client key needs the openssl command; install it")
    process = _openssl(["pkey"], key[0].encode(), password)
    if process is None or process.returncode:
        raise InputError(file, "cannot decrypt the client key; check ssl.key.password")
    return process.stdout.decode("ascii", "ignore")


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


def _pkcs12(file: Path, content: bytes, password: str, selection: str) -> str:
    """Convert with the openssl command, because Python's ssl module cannot read PKCS #12."""
    if shutil.which("openssl") is None:
        raise InputError(file, "reading PKCS #12 needs the openssl command; install it, or use PEM")
    # Older versions of Java encrypt with RC2, which OpenSSL 3 reads only with -legacy.
    for options in ([], ["-legacy"]):
        if (process := _openssl(["pkcs12", selection, *options], content, password)) is None:
            break
        if process.returncode == 0:
            return process.stdout.decode("ascii", "ignore")
        if b"invalid password" in process.stderr:
            raise InputError(file, "the password of this PKCS #12 store is wrong or missing")
    raise InputError(file, "is not a PEM, PKCS #12 or JKS file that can be read")


def _openssl(
    arguments: list[str], content: bytes, password: str
) -> subprocess.CompletedProcess[bytes] | None:
    """Run openssl on `content`. Return None if it times out."""
    try:
        return subprocess.run(
            ["openssl", *arguments, "-passin", f"env:{PASSWORD_VARIABLE}"],
            input=content,
            # Unlike arguments, the environment is not visible to other users.
            env=os.environ | {PASSWORD_VARIABLE: password},
            capture_output=True,
            check=False,
            timeout=OPENSSL_TIMEOUT_S,
        )
    except subprocess.TimeoutExpired:
        return None
