"""OAUTHBEARER tokens from each source that a librdkafka client file can name."""

import base64
import json
import os
import re
import subprocess
import time
import uuid
from pathlib import Path
from typing import Any

from headrace.cli.errors import USAGE, CliError
from headrace.readers.client_properties import restore_line_breaks
from headrace.readers.textfile import memory_file, read_pem, read_text
from headrace.source.client_config import OAUTH, Login
from headrace.source.keystores import PASSWORD_VARIABLE
from headrace.source.oauth import request_token

JWT_BEARER = "urn:ietf:params:oauth:grant-type:jwt-bearer"
AZURE_ENDPOINT = "http://169.254.169.254/metadata/identity/oauth2/token"
TRUE = frozenset({"true", "t", "1"})


async def token(settings: dict[str, str], login: Login, timeout_s: float) -> str:
    oauth = _section(settings, OAUTH)
    config = dict(re.findall(r"(\w+)=([^ ,]*)", oauth.get("config", "")))
    if settings.get("enable.sasl.oauthbearer.unsecure.jwt", "").lower() in TRUE:
        subject = {config.get("principalClaimName", "sub"): config.get("principal", "")}
        return _unsigned({"alg": "none"}, subject, int(config.get("lifeSeconds", 3600))) + "."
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
    message = _unsigned(header, claims, int(given.get("exp.seconds", 300)))
    signature = _sign(message, _section(settings, "private.key"))
    if header["alg"] == "ES256":
        # OpenSSL returns two DER integers, and a JWT has them at a fixed width.
        r, s = signature[4 : 4 + signature[3]], signature[6 + signature[3] :]
        signature = b"".join(number[-32:].rjust(32, b"\0") for number in (r, s))
    return f"{message}.{_encode(signature)}"


def _sign(message: str, key: dict[str, str]) -> bytes:
    pem = read_pem(Path(key["file"])) if "file" in key else restore_line_breaks(key.get("pem", ""))
    with memory_file(pem.encode()) as descriptor:
        options = ["-sign", f"/dev/fd/{descriptor}", "-passin", f"env:{PASSWORD_VARIABLE}"]
        process = subprocess.run(
            ["openssl", "dgst", "-sha256", *options],
            input=message.encode(),
            env=os.environ | {PASSWORD_VARIABLE: key.get("passphrase", "")},
            pass_fds=[descriptor],
            capture_output=True,
            check=False,
        )
    if process.returncode:
        raise CliError(
            f"cannot sign with {OAUTH}.assertion.private.key; check its passphrase", USAGE
        )
    return process.stdout


def _unsigned(header: dict[str, Any], claims: dict[str, Any], lifetime_s: int) -> str:
    now = int(time.time())
    parts = (header, claims | {"iat": now, "exp": now + lifetime_s})
    return ".".join(_encode(json.dumps(part).encode()) for part in parts)


def _encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")
