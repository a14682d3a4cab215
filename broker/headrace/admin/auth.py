"""The permissions that the admin API's routes require."""

from __future__ import annotations

from fastapi import HTTPException, Request

from headrace.admin.dependencies import State  # noqa: TC001 - FastAPI reads it at run time
from headrace.admin.state import LOCAL
from headrace.bridge import audit
from headrace.cluster.kafka import ANONYMOUS, User
from headrace.web.auth import authenticate, authorize, client_host

SCHEMES = {
    "user": {
        "type": "http",
        "scheme": "basic",
        "description": "A cluster user. Required if `headrace.admin.login` is true.",
    }
}
# Scope key: the authenticated User.
CALLER = "headrace.caller"
# Load balancers and probes have no credentials.
PUBLIC_PATHS = {"/v1/status/ready", "/v1/status/live", "/v1/status/caught_up", "/docs"}
READS = {"GET", "HEAD"}
# POST routes that change nothing.
QUERIES = {"/v1/security/acls/test"}
METRICS = {"/metrics", "/public_metrics"}
# Exceptions to the default: DESCRIBE on the cluster for GET, otherwise ALTER.
OPERATIONS = {
    ("GET", "/v1/cluster_config"): "describe_configs",
    ("GET", "/v1/cluster_config/schema"): "describe_configs",
    ("PUT", "/v1/cluster_config"): "alter_configs",
}


def operation_of(method: str, path: str) -> str:
    """Return the cluster permission that a route requires."""
    return OPERATIONS.get((method, path), "describe" if method == "GET" else "alter")


def authenticated_user(request: Request) -> User | None:
    """Return the caller, or None if the request did not require authentication."""
    return request.scope.get(CALLER)


def audited_user(request: Request) -> User:
    """Return the user to whom the audit log attributes the request."""
    names = ("User:local",) if LOCAL in request.scope else ANONYMOUS
    return authenticated_user(request) or User(names, client_host(request.scope))


async def check_access(request: Request, state: State) -> None:
    """Authenticate and authorize a request, and begin its audit event. Raises HTTPException."""
    listener = state.settings.admin
    path = request.scope["route"].path
    is_public = path in PUBLIC_PATHS or (path in METRICS and not listener.metrics_login)
    if listener.login and not is_public and LOCAL not in request.scope:
        header = request.headers.get("authorization", "")
        request.scope[CALLER] = await authenticate(state.engine, header, client_host(request.scope))
        await require(request, state, operation_of(request.method, path))
    if request.method not in READS and path not in QUERIES:
        user = audited_user(request)
        audit.begin(user.principal, user.host, _request_line(request))


async def require(request: Request, state: State, operation: str) -> None:
    """Raise HTTPException if an authenticated caller lacks a permission on the cluster."""
    if user := authenticated_user(request):
        await authorize(state.engine, user, operation, request=_request_line(request))


async def is_superuser(request: Request, state: State) -> bool:
    """Return False only if ACLs are enforced and an authenticated caller is not a superuser."""
    if not (user := authenticated_user(request)):
        return True
    decision = await state.cluster.access.explain(user, "alter", "cluster")
    return decision["authorization"] != "on" or decision["because"] == "super_user"


async def require_superuser(request: Request, state: State) -> None:
    if (user := authenticated_user(request)) and not await is_superuser(request, state):
        raise HTTPException(403, f"access denied: {user.principal} is not in super.users")


def _request_line(request: Request) -> str:
    return f"{request.method} {request.url.path}"
