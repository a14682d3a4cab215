"""Obtain the token for an OAUTHBEARER login."""

from typing import Any
from urllib.parse import quote_plus

import httpx

from headrace.source.client_config import Login
from headrace.source.errors import AuthenticationError
from headrace.web.trust import trust


async def fetch_token(login: Login, timeout_s: float) -> str:
    """Use the client credentials grant (RFC 6749)."""
    form = {"grant_type": "client_credentials", **({"scope": login.scope} if login.scope else {})}
    auth = (quote_plus(login.username), quote_plus(login.password))
    return await request_token("POST", login.token_url, timeout_s, None, data=form, auth=auth)


async def request_token(
    method: str, url: str, timeout_s: float, ca_pem: str | None, **options: Any
) -> str:
    """Send a request with httpx's `options`. Errors omit the URL and the response body."""
    try:
        async with httpx.AsyncClient(verify=trust(ca_pem=ca_pem), timeout=timeout_s) as client:
            response = await client.request(method, url, **options)
    except (httpx.HTTPError, httpx.InvalidURL) as error:
        reason = type(error).__name__
        if "CERTIFICATE_VERIFY_FAILED" in str(error):
            reason = "its certificate is not trusted; set SSL_CERT_FILE to its CA certificate"
        raise AuthenticationError(f"cannot reach the OAuth token endpoint: {reason}") from None
    try:
        body = response.raise_for_status().json()
        return str(body["access_token" if "access_token" in body else "id_token"])
    except (httpx.HTTPError, ValueError, KeyError, TypeError):
        reason = f"the OAuth token endpoint returned no token (HTTP {response.status_code})"
        raise AuthenticationError(reason) from None
