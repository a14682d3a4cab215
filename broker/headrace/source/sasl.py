"""The client side of SASL: PLAIN (RFC 4616), SCRAM (RFC 5802) and OAUTHBEARER (RFC 7628)."""

import hashlib
import hmac
import secrets
from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable
from urllib.parse import quote_plus

import httpx

from headrace.source.client_config import Login
from headrace.source.errors import AuthenticationError
from headrace.web.trust import trust

# Sends a SASL message and returns the broker's.
Exchange = Callable[[bytes], Awaitable[bytes]]

# Kafka accepts 4,096 to 16,384. Fewer would make the password cheap to guess from the proof.
SCRAM_ITERATIONS = range(4096, 1_000_001)


async def authenticate(login: Login, exchange: Exchange, timeout_s: float) -> None:
    """Raise AuthenticationError."""
    if login.mechanism == "PLAIN":
        await exchange(f"\0{login.username}\0{login.password}".encode())
    elif login.mechanism == "OAUTHBEARER":
        fields = {"auth": f"Bearer {await fetch_token(login, timeout_s)}", **login.extensions}
        pairs = "".join(f"{name}={value}\x01" for name, value in fields.items())
        if await exchange(f"n,,\x01{pairs}\x01".encode()):
            raise AuthenticationError("the broker rejected the OAuth token")
    else:
        await _scram(login, exchange)


async def _scram(login: Login, exchange: Exchange) -> None:
    digest = "sha" + login.mechanism.rpartition("-")[2]
    nonce = secrets.token_hex(16)
    name = login.username.replace("=", "=3D").replace(",", "=2C")
    attributes = {"n": name, "r": nonce, **login.extensions}
    first = ",".join(f"{key}={value}" for key, value in attributes.items()).encode()
    challenge = await exchange(b"n,," + first)
    try:
        fields = dict(field.split("=", 1) for field in challenge.decode().split(","))
        salt, iterations, full_nonce = b64decode(fields["s"]), int(fields["i"]), fields["r"]
    except (KeyError, ValueError):
        raise AuthenticationError("the broker's SCRAM challenge is malformed") from None
    if not full_nonce.startswith(nonce) or iterations not in SCRAM_ITERATIONS:
        raise AuthenticationError("the broker's SCRAM challenge is not secure")
    salted = hashlib.pbkdf2_hmac(digest, login.password.encode(), salt, iterations)
    client_key = hmac.digest(salted, b"Client Key", digest)
    final = f"c=biws,r={full_nonce}".encode()
    transcript = b",".join((first, challenge, final))
    signature = hmac.digest(hashlib.new(digest, client_key).digest(), transcript, digest)
    proof = bytes(a ^ b for a, b in zip(client_key, signature, strict=True))
    verifier = await exchange(final + b",p=" + b64encode(proof))
    expected = hmac.digest(hmac.digest(salted, b"Server Key", digest), transcript, digest)
    if not hmac.compare_digest(verifier.partition(b",")[0], b"v=" + b64encode(expected)):
        raise AuthenticationError("the broker did not prove that it knows the password")


async def fetch_token(login: Login, timeout_s: float) -> str:
    """Use the client credentials grant (RFC 6749). Errors omit the URL and the response body."""
    form = {"grant_type": "client_credentials", **({"scope": login.scope} if login.scope else {})}
    auth = (quote_plus(login.username), quote_plus(login.password))
    try:
        async with httpx.AsyncClient(verify=trust(), timeout=timeout_s) as client:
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
