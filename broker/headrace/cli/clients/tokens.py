"""OAUTHBEARER tokens from each source that a librdkafka client file can name."""

import json
import re
import time
import uuid
from pathlib import Path
from typing import Any

from headrace.cli.errors import USAGE, CliError
from headrace.readers.client_properties import restore_line_breaks
from headrace.readers.textfile import InputError, read_pem, read_text
from headrace.source.client_config import OAUTH, Login
from headrace.source.keystores import decrypt_key
from headrace.source.oauth import request_token

JWT_BEARER = "urn:ietf:params:oauth:grant-type:jwt-bearer"
AZURE_ENDPOINT = "http://169.254.169.254/metadata/identity/oauth2/token"
TRUE = frozenset({"true", "t", "1"})


async def token(settings: dict[str, str], login: Login, timeout_s: float) -> str:
    oauth = _section(settings, OAUTH)
    config = dict(re.findall(r"(\w+)=([^ ,]*)", oauth.get("config", "")))
    if settings.get("enable.sasl.oauthbearer.unsecure.jwt", "").lower() in TRUE:
        import jwt

        subject = {config.get("principalClaimName", "sub"): config.get("principal", "")}
        claims = subject | _validity(config.get("lifeSeconds", "3600"))
        return jwt.encode(claims, "", "none", {"typ": None})
    form = {"scope": login.scope} if login.scope else {}
    method, url = "POST", login.token_url
    options: dict[str, Any]
    if oauth.get("metadata.authentication.type") == "azure_imds":
        method, options = "GET", {"headers": {"Metadata": "true"}}
        url = (
            f"{(url or AZURE_ENDPOINT).partition('?')[0]}?{config['query']}"
            if "query" in config
            else url
        )
    elif oauth.get("grant.type") == JWT_BEARER:
        assertion = _assertion(_section(oauth, "assertion"))
        options = {"data": form | {"grant_type": JWT_BEARER, "assertion": assertion}}
    else:
        form["grant_type"] = "client_credentials"
        options = {"data": form, "auth": (login.username, login.password)}
    if not url:
        raise CliError(f"OAUTHBEARER needs {OAUTH}.token.endpoint.url", USAGE)
    return await request_token(method, url, timeout_s, _trusted(settings), **options)


def _section(settings: dict[str, str], prefix: str) -> dict[str, str]:
    return {k.removeprefix(f"{prefix}."): v for k, v in settings.items() if k.startswith(prefix)}


def _trusted(settings: dict[str, str]) -> str | None:
    file = Path(settings.get("https.ca.location", ""))
    return read_pem(file) if file.is_file() else settings.get("https.ca.pem")


def _assertion(settings: dict[str, str]) -> str:
    """Read or sign an assertion for the JWT bearer grant (RFC 7523)."""
    import jwt

    if file := settings.get("file"):
        return read_text(Path(file)).strip()
    file = settings.get("jwt.template.file")
    template = json.loads(read_text(Path(file))) if file else {}
    header = template.get("header", {}) | {"alg": settings.get("algorithm", "RS256"), "typ": "JWT"}
    given = _section(settings, "claim")
    claims = template.get("payload", {}) | {
        k: given[k] for k in given.keys() & {"aud", "iss", "sub"}
    }
    claims["nbf"] = int(time.time()) - int(given.get("nbf.seconds", 60))
    if given.get("jti.include", "").lower() in TRUE:
        claims["jti"] = str(uuid.uuid4())
    key = _section(settings, "private.key")
    pem = read_pem(Path(key["file"])) if "file" in key else restore_line_breaks(key.get("pem", ""))
    try:
        signer = jwt.Key.load(decrypt_key(Path(), pem, key.get("passphrase", "")), header["alg"])
    except (InputError, jwt.InvalidKeyError):
        reason = "check its passphrase and the algorithm"
        raise CliError(f"cannot sign with {OAUTH}.assertion.private.key; {reason}", USAGE) from None
    return jwt.encode(claims | _validity(given.get("exp.seconds", "300")), signer, headers=header)


def _validity(lifetime_s: str) -> dict[str, int]:
    now = int(time.time())
    return {"iat": now, "exp": now + int(lifetime_s)}
