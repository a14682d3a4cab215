"""One connection to a broker: TLS, login, framing, and the likely cause of each failure."""

import asyncio
import os
import socket
import ssl
from typing import Any

from headrace.source import messages, sasl
from headrace.source.client_config import Address, ClientConfig, Login
from headrace.source.codec import Decoder, Schema, encode
from headrace.source.errors import (
    AuthenticationError,
    DisconnectedError,
    MalformedError,
    SourceError,
)
from headrace.source.messages import Api

CLIENT_ID = "headrace-migrate"
RESPONSE_MAX_BYTES = 256 * 1024 * 1024
TLS_ALERT = b"\x15\x03"
ILLEGAL_SASL_STATE = 34
MECHANISMS_SHOWN_CHARS = 100
HEADER: Schema = {"key": "int16", "version": "int16", "id": "int32", "client_id": "string"}


class Connection:
    """Sends one request at a time. Methods raise SourceError, after which it must be closed."""

    def __init__(self, address: Address, config: ClientConfig, timeout_s: float) -> None:
        self._address = address
        self._config = config
        self._timeout_s = timeout_s
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._correlation_id = 0
        # The versions that the broker accepts, by API key.
        self.versions: dict[int, range] = {}

    async def open(self, connect_timeout_s: float) -> None:
        try:
            async with asyncio.timeout(connect_timeout_s):
                self._streams = await asyncio.open_connection(*self._address, ssl=self._config.tls)
                apis = (await self.send(messages.API_VERSIONS, {}))["apis"]
        except TimeoutError:
            reason = f"no response within {connect_timeout_s:.3g} s"
            raise SourceError(f"{reason}; check the address and the firewall") from None
        except (OSError, UnicodeError, OverflowError) as error:
            raise SourceError(self._explain(error)) from None
        except DisconnectedError as error:
            missing = "a client certificate" if self._config.tls else "TLS (security.protocol)"
            raise SourceError(
                f"{error}; check the port, and whether it requires {missing}"
            ) from None
        self.versions = {api["key"]: range(api["min"], api["max"] + 1) for api in apis}
        if self._config.login is not None:
            await self._log_in(self._config.login)

    def close(self) -> None:
        if self._streams is not None:
            self._streams[1].transport.abort()

    def supports(self, api: Api) -> bool:
        return api.version in self.versions.get(api.key, ())

    async def send(self, api: Api, request: dict[str, Any]) -> dict[str, Any]:
        self._correlation_id += 1
        header = {"key": api.key, "version": api.version, "id": self._correlation_id}
        frame = encode(HEADER, header | {"client_id": CLIENT_ID}) + (b"\0" if api.flexible else b"")
        frame += encode(api.request, request, flexible=api.flexible)
        try:
            async with asyncio.timeout(self._timeout_s):
                decoder = Decoder(await self._round_trip(frame), flexible=api.flexible)
        except TimeoutError:
            raise SourceError(f"no response to {api.name} within {self._timeout_s:g} s") from None
        except ssl.SSLError as error:
            raise SourceError(self._explain(error)) from None
        except (OSError, EOFError):
            raise DisconnectedError("the broker closed the connection") from None
        if decoder.read({"id": "int32"})["id"] != self._correlation_id:
            raise MalformedError("the response is not from a Kafka listener; check the port")
        response: dict[str, Any] = decoder.read(api.response)
        return response

    async def _round_trip(self, frame: bytes) -> bytes:
        if self._streams is None:
            raise EOFError
        reader, writer = self._streams
        writer.write(encode("bytes", frame))
        await writer.drain()
        prefix = await reader.readexactly(4)
        if prefix.startswith(TLS_ALERT):
            raise SourceError("the listener requires TLS; set security.protocol to SSL or SASL_SSL")
        if (size := int.from_bytes(prefix)) > RESPONSE_MAX_BYTES:
            raise MalformedError("the response is not from a Kafka listener; check the port")
        return await reader.readexactly(size)

    async def _log_in(self, login: Login) -> None:
        async def exchange(token: bytes) -> bytes:
            response = await self.send(messages.SASL_AUTHENTICATE, {"token": token})
            if response["error_code"]:
                # The broker's message is left out, because it can quote the credentials.
                raise AuthenticationError("the broker rejected the credentials")
            return bytes(response["token"] or b"")

        try:
            await self._handshake(login.mechanism)
            await sasl.authenticate(login, exchange, self._timeout_s)
        except (AuthenticationError, DisconnectedError) as error:
            raise AuthenticationError(
                f"{login.mechanism} authentication failed at {self._address}: {error}; check the "
                "client configuration"
            ) from None

    async def _handshake(self, mechanism: str) -> None:
        response = await self.send(messages.SASL_HANDSHAKE, {"mechanism": mechanism})
        if response["error_code"] == ILLEGAL_SASL_STATE:
            raise AuthenticationError("the listener does not use SASL")
        if response["error_code"]:
            offered = ", ".join(map(str, response["mechanisms"]))[:MECHANISMS_SHOWN_CHARS]
            raise AuthenticationError(f"the listener offers only {offered!r}")

    def _explain(self, error: Exception) -> str:
        if isinstance(error, ssl.SSLCertVerificationError):
            return (
                f"cannot verify the broker's certificate: {error.verify_message.rstrip('.')}; "
                "check the host name and ssl.truststore.location or ssl.ca.location"
            )
        if isinstance(error, ssl.SSLError | ConnectionResetError) and self._config.tls:
            reason = (getattr(error, "reason", None) or "connection closed").lower()
            hint = "check the client certificate" if "cert" in reason else "check security.protocol"
            return f"the TLS handshake failed ({reason.replace('_', ' ')}); {hint}"
        if isinstance(error, socket.gaierror) or not isinstance(error, OSError):
            return "the host name cannot be resolved"
        # asyncio drops the number if it tried several addresses.
        return os.strerror(error.errno).lower() if error.errno else "cannot connect"
