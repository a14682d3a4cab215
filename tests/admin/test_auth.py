"""Authentication and authorization on every admin route."""

from __future__ import annotations

import functools

import pytest

from headrace.admin import AdminState, create_app
from headrace.admin.auth import operation_of
from headrace.errors import NotFoundError
from headrace.settings import Settings

from support.doubles.fakeengine import ACL, FakeEngine

ANN = ("ann", "päss:word")
OPEN = {"/v1/status/ready", "/v1/status/live", "/v1/status/caught_up"}
SUPERUSER_ONLY = {
    # The fake engine's operation is a restore.
    ("GET", "/v1/operations/{operation_id}"),
    ("POST", "/v1/operations/{operation_id}/cancel"),
    ("PUT", "/v1/storage"),
    ("DELETE", "/v1/storage"),
    ("GET", "/v1/storage/history"),
    ("POST", "/v1/storage/verify"),
    ("POST", "/v1/storage/restore"),
}


@functools.cache
def routes() -> list[tuple[str, str]]:
    paths = create_app(AdminState(FakeEngine())).openapi()["paths"]
    operations = [(method.upper(), path) for path, methods in paths.items() for method in methods]
    return [route for route in operations if route[1] not in OPEN]


def path_of(template: str) -> str:
    """Fill a path template with the names of existing resources."""
    values = {"ns": "kafka", "topic": "flights", "partition": "0", "node_id": "0"}
    values |= {
        "name": "ann",
        "group_id": "7",
        "group": "billing",
        "role": "ops",
        "operation_id": "1",
    }
    return template.format(**values)


@pytest.fixture
def secured(state: AdminState) -> AdminState:
    admin = {"address": "127.0.0.1", "port": 9644, "login": True}
    state.settings = Settings.model_validate({"headrace": {"admin": admin}}).headrace
    return state


def test_routes_are_discovered():
    assert len(routes()) > 25


@pytest.mark.parametrize(("method", "path"), routes())
def test_route_requires_credentials_and_permission(method, path, secured, send):
    def status(**options) -> int:
        return send(method, path_of(path), **options).status_code

    response = send(method, path_of(path))
    assert response.status_code == 401
    assert response.headers["www-authenticate"].startswith("Basic ")
    secured.engine.results["verify_password"] = False
    assert status(auth=ANN) == 401
    secured.engine.results["verify_password"] = True
    denied = {"allowed": False, "authorization": "on", "because": "no_rule", "rule": None}
    secured.engine.results["authorize"] = denied
    response = send(method, path_of(path), auth=ANN)
    assert response.status_code == 403
    assert f"needs {operation_of(method, path).upper()} on" in response.json()["message"]
    assert ("verify_password", {"user": ANN[0], "password": ANN[1], "host": "127.0.0.1"}) in (
        secured.engine.calls
    )
    secured.engine.results["authorize"] = {**denied, "authorization": "report"}
    secured.engine.results["kafka_request"] = NotFoundError("not_found", "group not found")
    assert status(auth=ANN) not in {401, 403}, "report mode denies nothing"
    secured.engine.results["authorize"] = {
        **denied,
        "allowed": True,
        "because": "rule",
        "rule": ACL,
    }
    if (method, path) in SUPERUSER_ONLY:
        assert status(auth=ANN) == 403
        secured.engine.results["authorize"] |= {"because": "super_user", "rule": None}
    assert status(auth=ANN) not in {401, 403}


def test_storage_status_names_only_topics_that_the_caller_may_describe(secured, send):
    requests = (("GET", "/v1/storage"), ("POST", "/v1/storage/flush"))
    for is_allowed in (True, False):
        secured.engine.results["authorize_each"] = [is_allowed]
        for request in requests:
            response = send(*request, auth=ANN)
            assert response.status_code == 200
            assert ("flights" in response.text) == is_allowed


def test_writes_require_alter_and_reads_require_describe():
    for_writes = {operation_of(method, path) for method, path in routes() if method != "GET"}
    assert for_writes == {"alter", "alter_configs"}
    for_reads = {operation_of(method, path) for method, path in routes() if method == "GET"}
    assert for_reads == {"describe", "describe_configs"}


def test_probes_need_no_credentials(secured, send):
    for path in OPEN:
        assert send("GET", path).status_code in {200, 503}
    assert send("GET", "/metrics").status_code == 200
    for wrong in ("Bearer", "Bearer x", "Bearer é", "Basic x", "Basic é", "Basic YW5u"):
        headers = {"authorization": wrong.encode()}
        assert send("GET", "/v1/brokers", headers=headers).status_code == 401, wrong
    admin = secured.settings.admin.model_copy(update={"metrics_login": True})
    secured.settings = secured.settings.model_copy(update={"admin": admin})
    assert send("GET", "/metrics").status_code == 401


def test_security_report_lists_issues_with_remedies(state, send):
    assert send("GET", "/v1/security/report").json() == {"alerts": []}, "loopback is not exposed"
    exposed = {
        "rpc_server": {"address": "10.0.0.1", "port": 33145},
        "kafka_api": [{"name": "internal", "address": "10.0.0.1", "port": 9092}],
        "admin": {"address": "10.0.0.1", "port": 9644},
    }
    state.settings = Settings.model_validate({"headrace": exposed}).headrace
    state.engine.results["access_status"] = {
        "authorization": "off",
        "rules": 3,
        "certificate_expires": 1_000,
    }
    alerts = send("GET", "/v1/security/report").json()["alerts"]
    issues = {(alert["affected_interface"], alert["issue"]) for alert in alerts}
    ports = {
        (port, issue) for port in ("kafka", "rpc", "admin") for issue in ("NO_TLS", "NO_AUTHN")
    }
    assert issues == {*ports, ("kafka", "NO_AUTHZ"), ("kafka", "CERTIFICATE_ENDS")}
    messages = send("GET", "/v1/cluster/health_overview").json()["security_alerts"]
    assert len(messages) == 5
    for message, setting in zip(
        messages, ("kafka_api", "rpc_tls", "admin", "authorization", "1970"), strict=True
    ):
        assert setting in message
