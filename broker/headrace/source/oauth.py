"""Obtain the token for an OAUTHBEARER login."""

from urllib.parse import quote_plus

import httpx

from headrace.source.client_config import Login
from headrace.source.errors import AuthenticationError
from headrace.web.trust import trust


async def fetch_token(login: Login, timeout_s: float, ca_pem: str | None = None) -> str:
    """Use the client credentials grant (RFC 6749). Errors omit the URL and the response body."""
    form = {"grant_type": "client_credentials", **({"scope": login.scope} if login.scope else {})}
    auth = (quote_plus(login.username), quote_plus(login.password))
    try:
        async with httpx.AsyncClient(verify=trust(ca_pem=ca_pem), timeout=timeout_s) as client:
            response = await client.post(login.token_url, data=form, auth=auth)
    except (httpx.HTTPError, httpx.InvalidURL) as error:
        reason = type(error).__name__
        if "CERTIFICATE_VERIFY_FAILED" in str(error):
            reason = "its certificate is not trusted; set SSL_CERT_FILE to its CA certificate"
        raise AuthenticationError(f"cannot reach the OAuth token endpoint: {reason}") from None
    try:
        return str(response.raise_for_status().json()["access_token"])
    except (httpx.HTTPError, ValueError, KeyError, TypeError):
        reason = f"the OAuth token endpoint returned no token (HTTP {response.status_code})"
        raise AuthenticationError(reason) from None
