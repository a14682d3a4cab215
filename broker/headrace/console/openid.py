"""OpenID Connect sign-in, using the authorization code flow with PKCE.

The engine validates the ID token in the same way as the OAUTHBEARER tokens of Kafka clients.
"""

from __future__ import annotations

import asyncio
import json
import secrets
from base64 import urlsafe_b64decode
from pathlib import Path
from typing import TYPE_CHECKING, Any

import httpx
from oauthlib.common import add_params_to_uri
from oauthlib.oauth2 import OAuth2Error, WebApplicationClient, is_secure_transport

from headrace.console.sessions import SignInError
from headrace.readers.textfile import read_secret
from headrace.settings.addresses import is_loopback
from headrace.web.origin import host_name
from headrace.web.trust import trust

if TYPE_CHECKING:
    from headrace.cluster.access import Access
    from headrace.settings.addresses import OpenId

TIMEOUT_S = 10


class Provider:
    def __init__(self, access: Access, issuer: str, settings: OpenId) -> None:
        self._access = access
        self._issuer = issuer
        self._settings = settings
        self._discovery: dict[str, Any] = {}

    async def _discover(self, client: httpx.AsyncClient) -> dict[str, Any]:
        """Return the cached discovery document. Raises SignInError."""
        if not self._discovery:
            url = f"{self._issuer.rstrip('/')}/.well-known/openid-configuration"
            self._discovery = _metadata(await client.get(url), self._issuer)
        return self._discovery

    async def start(self, redirect_uri: str) -> tuple[str, dict[str, str]]:
        """Return the authorization URL and the flow state that `finish` needs.

        Raises SignInError.
        """
        client = WebApplicationClient(self._settings.client_id)
        flow = {"state": secrets.token_urlsafe(24), "nonce": secrets.token_urlsafe(24)}
        flow["verifier"] = client.create_code_verifier(64)
        challenge = client.create_code_challenge(flow["verifier"], "S256")
        async with _client() as http:
            try:
                discovery = await self._discover(http)
            except httpx.HTTPError as error:
                raise SignInError(f"the identity provider is unreachable: {error}") from error
        parameters = {
            "response_type": "code",
            "client_id": self._settings.client_id,
            "redirect_uri": redirect_uri,
            "scope": " ".join(["openid", *self._settings.scopes]),
            "state": flow["state"],
            "nonce": flow["nonce"],
            "code_challenge": challenge,
            "code_challenge_method": "S256",
        }
        return add_params_to_uri(discovery["authorization_endpoint"], parameters), flow

    async def finish(
        self, query: str, redirect_uri: str, flow: dict[str, str], host: str
    ) -> tuple[tuple[str, ...], int]:
        """Redeem the callback's code. Return the user with its groups, and the token's expiry.

        Raises SignInError.
        """
        # oauthlib reads only the query but insists on https; TLS may end at a reverse proxy.
        callback = f"https://localhost/?{query}"
        client = WebApplicationClient(self._settings.client_id)
        secret = None
        if self._settings.client_secret_file:
            file = Path(self._settings.client_secret_file)
            secret = (await asyncio.to_thread(read_secret, file)).strip()
        try:
            code = client.parse_request_uri_response(callback, state=flow["state"])["code"]
            body = client.prepare_request_body(
                code=code,
                redirect_uri=redirect_uri,
                code_verifier=flow["verifier"],
                include_client_id=secret is None,
            )
            headers = {"content-type": "application/x-www-form-urlencoded"}
            name = self._settings.client_id
            auth = httpx.Auth() if secret is None else httpx.BasicAuth(name, secret)
            async with _client() as http:
                url = (await self._discover(http))["token_endpoint"]
                response = await http.post(url, content=body, headers=headers, auth=auth)
            token = client.parse_request_body_response(response.text, scope=None).get("id_token")
        except (OAuth2Error, httpx.HTTPError) as error:
            raise SignInError(f"the identity provider rejected the sign-in: {error}") from error
        except (httpx.InvalidURL, ValueError, TypeError) as error:
            raise SignInError("the identity provider sent an invalid response") from error
        if not isinstance(token, str) or _claims(token).get("nonce") != flow["nonce"]:
            raise SignInError("the identity provider sent no token for this sign-in")
        names = await self._access.verify_token(token, host)
        if names is None:
            raise SignInError("the identity provider's token was rejected; see the node's log")
        return names, int(_claims(token)["exp"])


def _client() -> httpx.AsyncClient:
    return httpx.AsyncClient(timeout=TIMEOUT_S, verify=trust())


def _metadata(response: httpx.Response, issuer: str) -> dict[str, Any]:
    """Validate a discovery document (OpenID Connect Discovery 4.3). Raises SignInError."""
    response.raise_for_status()
    source = "the identity provider's discovery document"
    try:
        metadata = response.json()
    except ValueError:
        metadata = None
    if not isinstance(metadata, dict):
        raise SignInError(f"{source} is not a JSON object")
    if metadata.get("issuer") != issuer:
        raise SignInError(f"{source} has issuer {metadata.get('issuer')!r}, not {issuer!r}")
    for key in ("authorization_endpoint", "token_endpoint"):
        url = str(metadata.get(key))
        is_local = url.startswith("http://") and is_loopback(host_name(url))
        if not host_name(url) or not (is_local or is_secure_transport(url)):
            raise SignInError(f"{source} has no https URL in {key}")
    return metadata


def _claims(token: str) -> dict[str, Any]:
    """Return a token's claims, unverified: the engine checks the signature."""
    try:
        body = token.split(".")[1]
        return dict(json.loads(urlsafe_b64decode(body + "=" * (-len(body) % 4))))
    except (IndexError, ValueError, TypeError):
        return {}
