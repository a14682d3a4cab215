"""TLS trust for outgoing connections."""

from __future__ import annotations

import os
import ssl
from contextlib import nullcontext
from pathlib import Path

from headrace.readers.textfile import InputError, pem_path

# The Debian path, then the Red Hat paths. The bundled Python only knows the first.
BUNDLES = (
    Path("/etc/ssl/certs/ca-certificates.crt"),
    Path("/etc/pki/tls/certs/ca-bundle.crt"),
    Path("/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"),
)


def trust(ca_file: str | Path | None = None, ca_pem: str | None = None) -> ssl.SSLContext:
    """Return a client context that trusts the given CAs, or else the system trust store."""
    with pem_path(Path(ca_file)) if ca_file else nullcontext() as path:
        try:
            context = ssl.create_default_context(cafile=path, cadata=ca_pem)
        except ssl.SSLError as error:
            raise InputError(ca_file or "ssl.ca.pem", "contains no valid certificate") from error
    # Python 3.13 and later reject some CA certificates that nodes and Kafka clients accept, such as
    # those from `openssl req -x509`.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    # OpenSSL's environment variables take precedence.
    if not (ca_file or ca_pem) and not {"SSL_CERT_FILE", "SSL_CERT_DIR"} & os.environ.keys():
        system_bundle = next((bundle for bundle in BUNDLES if bundle.is_file()), None)
        if system_bundle is not None:
            context.load_verify_locations(cafile=system_bundle)
    return context
