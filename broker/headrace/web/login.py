"""Who calls: users of the cluster, at every port by the same passwords and tokens."""

from __future__ import annotations

import binascii
from base64 import b64decode
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

if TYPE_CHECKING:
    from starlette.requests import Request

    from headrace.bridge.client import EngineApi

CHALLENGE = {"www-authenticate": 'Basic realm="headrace", charset="UTF-8"'}
# Changing these requires ALTER on the cluster in addition to ALTER_CONFIGS. The engine applies the
# same rule to Kafka requests (`properties::PROTECTED`).
SECURITY_PROPERTIES = frozenset(
    {"allow.everyone.if.no.acl.found", "audit.log.enable", "authorization", "super.users"}
)


async def names_of(login: str, host: str, engine: EngineApi) -> list[str]:
    """Who sends this `Authorization`: `User:ann`, and the groups that a token names.

    Raises HTTPException.
    """
    scheme, _, value = login.partition(" ")
    value = value.strip()
    if scheme.lower() == "bearer":
        found = await engine.call("log_in_by_token", {"token": value, "host": host})
        if found["user"]:
            return [f"User:{found['user']}", *found["groups"]]
        raise HTTPException(401, "this token does not count here", CHALLENGE)
    if scheme.lower() == "basic":
        try:
            user, colon, password = b64decode(value, validate=True).decode().partition(":")
        except (binascii.Error, UnicodeDecodeError) as error:
            why = "the login is not in base64 and UTF-8"
            raise HTTPException(401, why, CHALLENGE) from error
        known = {"user": user, "password": password, "host": host}
        if colon and (await engine.call("log_in", known))["right"]:
            return [f"User:{user}"]
        raise HTTPException(401, "unknown user or wrong password", CHALLENGE)
    raise HTTPException(401, "this node asks for a user and a password", CHALLENGE)


def host_of(request: Request) -> str:
    """From where somebody asks, as access rules want it."""
    return request.client.host.partition("%")[0] if request.client else "127.0.0.1"
