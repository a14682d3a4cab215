"""Authentication and authorization for all HTTP listeners, using the cluster's users and ACLs."""

from __future__ import annotations

from base64 import b64decode
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

from headrace.bridge import audit
from headrace.cluster.access import Access
from headrace.cluster.kafka import ANONYMOUS, User

if TYPE_CHECKING:
    from starlette.types import Scope

    from headrace.bridge.client import EngineApi

CHALLENGE = {"www-authenticate": 'Basic realm="headrace", charset="UTF-8"'}


def client_host(scope: Scope) -> str:
    """Return the client's IP address without an IPv6 zone; loopback for a Unix socket."""
    host: str = (scope.get("client") or ("",))[0]
    return host.partition("%")[0] or "127.0.0.1"


async def authenticate(
    engine: EngineApi, authorization: str, host: str, *, required: bool = True
) -> User:
    """Return the user for an Authorization header, or raise HTTPException (401).

    If authentication is not `required`, the header is ignored and the user is anonymous.
    """
    if not required:
        return User(ANONYMOUS, host)
    scheme, _, credentials = authorization.partition(" ")
    match scheme.lower():
        case "bearer":
            names = await Access(engine).verify_token(credentials.strip(), host)
            failure = "token not accepted"
        case "basic":
            try:
                decoded = b64decode(credentials.strip(), validate=True).decode()
            except ValueError as error:
                failure = "malformed credentials: expected base64-encoded UTF-8"
                raise HTTPException(401, failure, CHALLENGE) from error
            name, colon, password = decoded.partition(":")
            names = await Access(engine).verify_password(name, password, host) if colon else None
            failure = "unknown user or wrong password"
        case _:
            names, failure = None, "authentication required: provide a user name and password"
    if names is None:
        raise HTTPException(401, failure, CHALLENGE)
    return User(names, host)


async def authorize(engine: EngineApi, user: User, operation: str, *, request: str) -> None:
    """Raise HTTPException (403) unless the user has a permission on the cluster.

    `request` is the method and path under which a denial is logged and audited. Requires
    AuditMiddleware.
    """
    if not await Access(engine).is_allowed(user, operation, "cluster", request=request):
        audit.discard()
        permission = f"{operation.upper()} on the cluster"
        raise HTTPException(403, f"access denied: {user.principal} needs {permission}")
