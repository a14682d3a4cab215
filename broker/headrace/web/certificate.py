"""The certificate of the HTTPS listeners, reloaded when its files change."""

from __future__ import annotations

import asyncio
import logging
import ssl
from typing import TYPE_CHECKING

from headrace.bridge.client import load_engine
from headrace.errors import ConfigurationError
from headrace.readers.textfile import InputError, pem_path, read_pem
from headrace.retry import LogOnce

if TYPE_CHECKING:
    from headrace.settings.addresses import TlsFiles

log = logging.getLogger(__name__)

# Poll, as the engine does: file notifications miss some ways of replacing a file.
POLL_INTERVAL_S = 10
TLS_VERSIONS = {"1.2": ssl.TLSVersion.TLSv1_2, "1.3": ssl.TLSVersion.TLSv1_3}


def lacks_node_mark(files: TlsFiles) -> bool:
    """Return whether the certificate needs the URI `urn:headrace:cluster:NAME` and lacks it."""
    if files.node_certificates:
        return False
    try:
        return load_engine().certificate_cluster(read_pem(files.certificate).encode()) is None
    except (OSError, InputError):
        # The engine logs this and keeps the certificate that it has loaded.
        return False


class Certificate:
    def __init__(self, files: TlsFiles) -> None:
        """Load the certificate. Raises ConfigurationError."""
        self._files = files
        try:
            self._loaded = self._content()
            self.context = self._current = self._load()
        except (OSError, InputError) as error:
            message = f"cannot load the HTTPS certificate: {error}"
            raise ConfigurationError("config_invalid", message, "tls") from error
        self.context.sni_callback = self._select

    def _select(self, connection: ssl.SSLSocket | ssl.SSLObject, *_: object) -> None:
        """Switch a handshake to the current context. OpenSSL also calls this without SNI."""
        connection.context = self._current

    def _content(self) -> tuple[str, str]:
        return read_pem(self._files.certificate), read_pem(self._files.key)

    def _load(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = TLS_VERSIONS[self._files.min_version]
        context.set_alpn_protocols(["http/1.1"])
        with pem_path(self._files.certificate) as certificate, pem_path(self._files.key) as key:
            context.load_cert_chain(certificate, key)
        return context

    def reload(self) -> bool:
        """Reload the certificate if its files have changed, and return whether they had.

        Raises OSError or InputError, and keeps the old certificate, if the files are invalid.
        """
        content = self._content()
        if content == self._loaded:
            return False
        # A context keeps one certificate per key type, so reloading it could retain the old one.
        self._current = self._load()
        self._loaded = content
        return True

    async def watch_files(self) -> None:
        attempt = LogOnce(
            log.warning,
            "cannot reload the HTTPS certificate, keeping the old one",
            OSError,
            InputError,
        )
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            with attempt:
                if self.reload():
                    log.info("reloaded the HTTPS certificate")
