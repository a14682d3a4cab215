"""Signing in with an identity provider: OpenID Connect, by the authorization code and PKCE.

The provider sends people back with a code, for which it gives us a token. The engine checks that as
it checks the tokens of Kafka's clients.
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

from headrace.console.sessions import NotSignedInError
from headrace.settings.addresses import is_loopback
from headrace.web.origin import host_name
from headrace.web.trust import trust

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.settings.addresses import OpenId

TIMEOUT_S = 10


class Provider:
    """The identity provider."""

    def __init__(self, engine: EngineApi, issuer: str, settings: OpenId) -> None:
        """Asks nothing yet."""
        self._engine = engine
        self._issuer = issuer
        self._settings = settings
        self._about: dict[str, Any] = {}

    async def _discover(self, client: httpx.AsyncClient) -> dict[str, Any]:
        """Where it lets people in, as it says itself. Raises NotSignedInError."""
        if not self._about:
            where = f"{self._issuer.rstrip('/')}/.well-known/openid-configuration"
            self._about = _metadata(await client.get(where), self._issuer)
        return self._about

    async def begin(self, back: str) -> tuple[str, dict[str, str]]:
        """Where to send somebody, and what must be known when they come `back`.

        Raises NotSignedInError.
        """
        client = WebApplicationClient(self._settings.client_id)
        known = {"state": secrets.token_urlsafe(24), "nonce": secrets.token_urlsafe(24)}
        known["verifier"] = client.create_code_verifier(64)
        challenge = client.create_code_challenge(known["verifier"], "S256")
        async with _client() as web:
            try:
                about = await self._discover(web)
            except httpx.HTTPError as error:
                raise NotSignedInError(f"the identity provider does not answer: {error}") from error
        parameters = {
            "response_type": "code",
            "client_id": self._settings.client_id,
            "redirect_uri": back,
            "scope": " ".join(["openid", *self._settings.scopes]),
            "state": known["state"],
            "nonce": known["nonce"],
            "code_challenge": challenge,
            "code_challenge_method": "S256",
        }
        return add_params_to_uri(about["authorization_endpoint"], parameters), known

    async def finish(
        self, query: str, back: str, known: dict[str, str], host: str
    ) -> tuple[list[str], int]:
        """Redeem the callback's code. Return the user with its groups, and the token's expiry.

        Raises NotSignedInError.
        """
        # oauthlib reads only the query but insists on https; TLS may end at a reverse proxy.
        callback = f"https://localhost/?{query}"
        client = WebApplicationClient(self._settings.client_id)
        secret = None
        if self._settings.client_secret_file:
            file = Path(self._settings.client_secret_file)
            secret = (await asyncio.to_thread(file.read_text, "utf-8")).strip()
        try:
            code = client.parse_request_uri_response(callback, state=known["state"])["code"]
            body = client.prepare_request_body(
                code=code,
                redirect_uri=back,
                code_verifier=known["verifier"],
                include_client_id=secret is None,
            )
            how = {"content-type": "application/x-www-form-urlencoded"}
            name = self._settings.client_id
            proof = httpx.Auth() if secret is None else httpx.BasicAuth(name, secret)
            async with _client() as web:
                where = (await self._discover(web))["token_endpoint"]
                answer = await web.post(where, content=body, headers=how, auth=proof)
            token = client.parse_request_body_response(answer.text, scope=None).get("id_token")
        except (OAuth2Error, httpx.HTTPError) as error:
            raise NotSignedInError(f"the identity provider refused: {error}") from error
        except (httpx.InvalidURL, ValueError, TypeError) as error:
            raise NotSignedInError("the identity provider sent an invalid response") from error
        if not isinstance(token, str) or _claims(token).get("nonce") != known["nonce"]:
            raise NotSignedInError("the identity provider sent no token for this sign-in")
        found = await self._engine.call("log_in_by_token", {"token": token, "host": host})
        if found["user"] is None:
            raise NotSignedInError(
                "the identity provider's token does not count; the node's log says why"
            )
        return [f"User:{found['user']}", *found["groups"]], int(_claims(token)["exp"])


def _client() -> httpx.AsyncClient:
    return httpx.AsyncClient(timeout=TIMEOUT_S, verify=trust())


def _metadata(response: httpx.Response, issuer: str) -> dict[str, Any]:
    """Validate a discovery document (OpenID Connect Discovery 4.3). Raises NotSignedInError."""
    response.raise_for_status()
    source = "the identity provider's discovery document"
    try:
        metadata = response.json()
    except ValueError:
        metadata = None
    if not isinstance(metadata, dict):
        raise NotSignedInError(f"{source} is not a JSON object")
    if metadata.get("issuer") != issuer:
        raise NotSignedInError(f"{source} has issuer {metadata.get('issuer')!r}, not {issuer!r}")
    for key in ("authorization_endpoint", "token_endpoint"):
        url = str(metadata.get(key))
        is_local = url.startswith("http://") and is_loopback(host_name(url))
        if not host_name(url) or not (is_local or is_secure_transport(url)):
            raise NotSignedInError(f"{source} has no https URL in {key}")
    return metadata


def _claims(token: str) -> dict[str, Any]:
    """Return a token's claims, unverified: the engine checks the signature."""
    try:
        body = token.split(".")[1]
        return dict(json.loads(urlsafe_b64decode(body + "=" * (-len(body) % 4))))
    except (IndexError, ValueError, TypeError):
        return {}
