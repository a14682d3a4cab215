"""The admin API as commands use it."""

import os
import re
import weakref
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from headrace.cli.clients.config import client_settings, requires_tls
from headrace.cli.errors import FAILED, REFUSED, CliError
from headrace.cli.options import dev_cluster, this_node

if TYPE_CHECKING:
    from headrace.settings.table import NodeSettings

UNAUTHORIZED = 401
# What OpenSSL reports when the server answers a handshake in plain text.
NOT_TLS = re.compile("wrong version number|record layer failure|packet length too long")
# "." and ".." are valid names of users, roles and subjects, which URL normalization would drop.
DOT_SEGMENT = re.compile(r"(?<=/)\.\.?(?=[/?]|$)")
USERINFO = re.compile(r"^(\w+://)?.*@")


@dataclass(frozen=True)
class Target:
    """Where to ask, and how to log in there."""

    addresses: list[str]
    # The data directory of this machine's node: its own door is there, which needs no login.
    local: Path | None = None
    # Not part of this cluster: it never receives the cluster's credentials.
    is_foreign: bool = False


def admin_addresses(given: str | None) -> Target:
    """The addresses that were given, a dev cluster's, or this node's. Raises CliError."""
    if given:
        return Target([part.strip() for part in given.split(",") if part.strip()])
    if (dev := dev_cluster()) is not None:
        return Target([str(node["admin"]) for node in dev.public()["nodes"]])
    return target_of(this_node("--admin", "HEADRACE_ADMIN").headrace)


def target_of(node: "NodeSettings") -> Target:
    """The admin API of a node with these settings, on this machine."""
    from headrace.settings import local_socket

    scheme = "https://" if node.admin.tls else ""
    door = node.data_directory / local_socket.NAME
    is_mine = (node.admin.login or node.admin.tls) and os.access(door, os.W_OK)
    return Target([f"{scheme}{node.admin_advertised()}"], node.data_directory if is_mine else None)


def own_node(given: str | None) -> Target:
    """This machine's node and no other, by its own door where there is one. Raises CliError."""
    if given:
        return admin_addresses(given)
    from headrace.settings import local_socket

    node = this_node("--admin", "HEADRACE_ADMIN").headrace
    door = node.data_directory / local_socket.NAME
    return Target([], node.data_directory) if os.access(door, os.W_OK) else target_of(node)


class AdminApi:
    """The admin API of the first node that answers, or another HTTP port of its."""

    def __init__(self, target: Target, timeout_s: float, name: str = "the admin API") -> None:
        import httpx

        from headrace.web.trust import trust

        self._httpx = httpx
        self._name = name
        self._login: tuple[str, str] | None = None
        self._login_needs_tls = False
        self._plaintext: set[str] = set()
        if target.local is not None:
            from headrace.settings import local_socket

            self._door = ExitStack()
            path = self._door.enter_context(local_socket.short_path(target.local))
            self._addresses = ["localhost"]
            self._plaintext.add("localhost")
            transport = httpx.HTTPTransport(uds=path)
            self._client = httpx.Client(timeout=timeout_s, trust_env=False, transport=transport)
            return
        self._addresses = target.addresses
        login = client_settings(target.addresses)
        trusted = login.get("ssl.ca.location")
        context = trust(trusted or None)
        if (user := login.get("sasl.username")) and not target.is_foreign:
            self._login = (user, login.get("sasl.password", ""))
            self._login_needs_tls = requires_tls(login)
        self._client = httpx.Client(timeout=timeout_s, trust_env=False, verify=context)
        weakref.finalize(self, self._client.close)

    def get(self, path: str, **query: Any) -> Any:
        """The JSON body of a GET. Raises CliError: 1 where nobody answers, 3 for a refusal."""
        return self._request("GET", path, params=query or None)

    def text(self, path: str) -> str:
        """As `get`, of what is no JSON."""
        return str(self._ask("GET", path).text)

    def post(self, path: str, body: Any = None) -> Any:
        """As `get`, of a POST. No other node is asked once one may have begun."""
        return self._request("POST", path, json=body)

    def upload(self, path: str, content: bytes) -> Any:
        """As `post`, of bytes."""
        return self._request("POST", path, content=content)

    def put(self, path: str, body: Any) -> Any:
        """As `post`, of a PUT."""
        return self._request("PUT", path, json=body)

    def delete(self, path: str, **query: Any) -> Any:
        """As `post`, of a DELETE."""
        return self._request("DELETE", path, params=query or None)

    def _request(self, method: str, path: str, **options: Any) -> Any:
        response = self._ask(method, path, **options)
        return response.json() if response.content else None

    def _send(self, address: str, method: str, path: str, **options: Any) -> Any:
        """Send one request. To HOST:PORT, passwords go over TLS unless the port has none."""
        body = options.get("json")
        has_password = (
            self._login or "@" in address or (isinstance(body, dict) and "password" in body)
        )
        if "://" not in address and has_password and address not in self._plaintext:
            try:
                return self._send(f"https://{address}", method, path, **options)
            except self._httpx.ConnectError as error:
                if not NOT_TLS.search(str(error)):
                    raise
                self._plaintext.add(address)
        url = self._httpx.URL((address if "://" in address else f"http://{address}") + path)
        may_log_in = not url.userinfo and (url.scheme == "https" or not self._login_needs_tls)
        return self._client.request(
            method, url, auth=self._login if may_log_in else None, **options
        )

    def _ask(self, method: str, path: str, **options: Any) -> Any:
        failures: list[str] = []
        path = DOT_SEGMENT.sub(lambda dots: "%2E" * len(dots[0]), path)
        for given in self._addresses:
            address = USERINFO.sub(r"\1", given)
            try:
                response = self._send(given, method, path, **options)
            except (self._httpx.HTTPError, self._httpx.InvalidURL) as error:
                if method != "GET" and isinstance(error, self._httpx.ReadTimeout):
                    raise CliError(
                        f"{address}{path}: no answer in time; it may yet happen"
                    ) from error
                is_cut = isinstance(error, self._httpx.RemoteProtocolError | self._httpx.ReadError)
                may_need_tls = is_cut and not address.startswith("https://")
                hint = " (if the port uses TLS, write https://HOST:PORT)" if may_need_tls else ""
                failures.append(f"{address}: {error}{hint}")
                continue
            if response.is_success:
                return response
            detail = _detail(response)
            if response.status_code == UNAUTHORIZED:
                if self._login_needs_tls and response.url.scheme == "http":
                    raise CliError(
                        f"{address} requires a login but has no TLS, so the password was not sent; "
                        "enable tls there, or use a client file with "
                        "security.protocol=SASL_PLAINTEXT",
                        REFUSED,
                    )
                raise CliError(
                    f"{address}: {detail}; run this as root on a node, or name a file with "
                    "sasl.username=… and sasl.password=… in HEADRACE_CLIENT_CONFIG",
                    REFUSED,
                )
            if response.is_client_error and detail != response.reason_phrase:
                # The cluster has said what is wrong with the request: that is all a reader needs.
                raise CliError(detail, REFUSED)
            raise CliError(f"{address}{path}: {response.status_code} {detail}", REFUSED)
        raise CliError(f"{self._name} does not answer: {'; '.join(failures)}", FAILED)


def _detail(response: Any) -> str:
    """What an error response says."""
    try:
        body = response.json()
    except ValueError:
        return str(response.reason_phrase)
    if isinstance(body, dict):
        return str(body.get("message") or body.get("detail") or response.reason_phrase)
    return str(response.reason_phrase)
