"""TLS trust for outgoing connections."""

from __future__ import annotations

import os
import ssl
from pathlib import Path

# The Debian path, then the Red Hat paths. The bundled Python only knows the first.
BUNDLES = (
    Path("/etc/ssl/certs/ca-certificates.crt"),
    Path("/etc/pki/tls/certs/ca-bundle.crt"),
    Path("/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"),
)


def trust(ca_file: str | Path | None = None) -> ssl.SSLContext:
    """Return a client context that trusts `ca_file`, or the system trust store if it is None."""
    context = ssl.create_default_context(cafile=ca_file)
    # Python 3.13 and later reject some CA certificates that nodes and Kafka clients accept, such as
    # those from `openssl req -x509`.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    # OpenSSL's environment variables take precedence.
    if ca_file is None and not {"SSL_CERT_FILE", "SSL_CERT_DIR"} & os.environ.keys():
        system_bundle = next((bundle for bundle in BUNDLES if bundle.is_file()), None)
        if system_bundle is not None:
            context.load_verify_locations(cafile=system_bundle)
    return context
