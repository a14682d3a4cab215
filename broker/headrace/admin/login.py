"""Who calls, and whether they may: the cluster's own users and access rules decide."""

from __future__ import annotations

from fastapi import Request  # noqa: TC002 - FastAPI reads it at run time
from starlette.exceptions import HTTPException

from headrace.admin.state import State  # noqa: TC001 - as above
from headrace.bridge import audit
from headrace.web.login import host_of, names_of

SCHEMES = {
    "user": {
        "type": "http",
        "scheme": "basic",
        "description": "A user of the cluster. Asked for where `headrace.admin.login` is true.",
    }
}
# In the scope of a request that came through the node's own door: root or the node's user sent it.
LOCAL = "headrace.local"
# In the scope, too: all that the caller is to access rules, `User:ann` first.
CALLER = "headrace.caller"
# Load balancers ask without a login.
OPEN = {"/v1/status/ready", "/v1/status/live", "/v1/status/caught_up", "/docs"}
READS = {"GET", "HEAD"}
# POST routes that change nothing.
QUERIES = {"/v1/security/acls/test"}
METRICS = {"/metrics", "/public_metrics"}
# What callers must be allowed to do with the cluster; elsewhere, to see it or to alter it.
OPERATIONS = {
    ("GET", "/v1/cluster_config"): "describe_configs",
    ("GET", "/v1/cluster_config/schema"): "describe_configs",
    ("PUT", "/v1/cluster_config"): "alter_configs",
}


def operation_of(method: str, path: str) -> str:
    """What a caller of this route must be allowed to do with the cluster."""
    return OPERATIONS.get((method, path), "describe" if method == "GET" else "alter")


def caller(request: Request) -> dict[str, str]:
    """Who asks, for records of what was changed."""
    known = "local" if LOCAL in request.scope else "ANONYMOUS"
    names = request.scope.get(CALLER, (f"User:{known}",))
    return {"principal": names[0], "host": host_of(request)}


async def admit(request: Request, state: State) -> None:
    """Refuses a request whose caller is unknown, or may not do this. Raises HTTPException."""
    asks = state.settings.admin
    path = request.scope["route"].path
    is_open = path in OPEN or (path in METRICS and not asks.metrics_login)
    if asks.login and not is_open and LOCAL not in request.scope:
        header = request.headers.get("authorization", "")
        request.scope[CALLER] = await names_of(header, host_of(request), state.engine)
        await require(request, state, operation_of(request.method, path))
    if request.method not in READS and path not in QUERIES:
        audit.begin(**caller(request), request=_request_line(request))


async def require(request: Request, state: State, operation: str) -> None:
    """Require a permission on the cluster of a caller who had to log in. Raises HTTPException."""
    if CALLER not in request.scope:
        return
    principal, *groups = request.scope[CALLER]
    question = {
        "principal": principal,
        "groups": groups,
        "host": host_of(request),
        "operation": operation,
        "resource_type": "cluster",
        "request": _request_line(request),
    }
    verdict = await state.engine.call("may", question)
    if not verdict["allowed"] and verdict["authorization"] == "on":
        audit.discard()
        raise HTTPException(403, f"{principal} may not {operation} the cluster")


def _request_line(request: Request) -> str:
    return f"{request.method} {request.url.path}"
