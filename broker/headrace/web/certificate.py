"""The certificate that HTTP ports show, taken up anew when its files change."""

from __future__ import annotations

import asyncio
import logging
import ssl
from typing import TYPE_CHECKING

from headrace.errors import ConfigurationError

if TYPE_CHECKING:
    from headrace.settings.addresses import TlsFiles

log = logging.getLogger(__name__)

# As the engine does: nothing announces each way of replacing a file.
LOOKED_AT_EVERY_S = 10
MINIMUM = {"1.2": ssl.TLSVersion.TLSv1_2, "1.3": ssl.TLSVersion.TLSv1_3}


def lacks_node_mark(files: TlsFiles) -> bool:
    """Return whether the certificate has no URI `urn:headrace:cluster:NAME`."""
    from headrace._engine import certificate_cluster  # noqa: PLC0415 - `load_engine` comes first

    try:
        return certificate_cluster(files.certificate.read_bytes()) is None
    except OSError:
        # The engine logs this and keeps the certificate that it has loaded.
        return False


class Certificate:
    """A certificate in files, and the context that new connections are opened with."""

    def __init__(self, files: TlsFiles) -> None:
        """Reads the files. Raises ConfigurationError."""
        self._files = files
        try:
            self._read = self._content()
            self.context = self._current = self._load()
        except (OSError, ssl.SSLError) as error:
            why = f"the certificate for HTTPS cannot be used: {error}"
            raise ConfigurationError("config_invalid", why, "tls") from error
        self.context.sni_callback = self._select

    def _select(self, connection: ssl.SSLSocket | ssl.SSLObject, *_: object) -> None:
        """Switch a handshake to the current context. OpenSSL also calls this without SNI."""
        connection.context = self._current

    def _content(self) -> tuple[bytes, bytes]:
        return self._files.certificate.read_bytes(), self._files.key.read_bytes()

    def _load(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = MINIMUM[self._files.min_version]
        context.set_alpn_protocols(["http/1.1"])
        context.load_cert_chain(self._files.certificate, self._files.key)
        return context

    def renew(self) -> bool:
        """Takes up what the files say now, if it is something else; true if so.

        Raises OSError or SSLError while they do not fit together: the old certificate stays.
        """
        content = self._content()
        if content == self._read:
            return False
        # A context keeps one certificate per key type, so reloading it could retain the old one.
        self._current = self._load()
        self._read = content
        return True

    async def follow_files(self) -> None:
        """Looks at the files every few seconds."""
        said = ""
        while True:
            await asyncio.sleep(LOOKED_AT_EVERY_S)
            try:
                if self.renew():
                    log.info("HTTPS ports show a new certificate")
                said = ""
            except (OSError, ssl.SSLError) as error:
                if str(error) != said:
                    said = str(error)
                    log.warning("HTTPS ports keep their old certificate: %s", error)
