"""Who gets past the admin API's door: every route, for nobody, strangers and users."""

from __future__ import annotations

import pytest
from fakeengine import RULE, FakeEngine

from headrace.admin import AdminState, create_app
from headrace.admin.login import operation_of
from headrace.settings import Settings

ANN = ("ann", "päss:word")
OPEN = {"/v1/status/ready", "/v1/status/live", "/v1/status/caught_up"}


def routes() -> list[tuple[str, str]]:
    paths = create_app(AdminState(FakeEngine())).openapi()["paths"]
    found = [(method.upper(), path) for path, methods in paths.items() for method in methods]
    return [route for route in found if route[1] not in OPEN]


def path_of(template: str) -> str:
    """A path that exists, as far as names go."""
    values = {"ns": "kafka", "topic": "flights", "partition": "0", "node_id": "0"}
    values |= {"name": "ann", "group_id": "7", "role": "ops"}
    return template.format(**values)


@pytest.fixture
def guarded(state: AdminState) -> AdminState:
    admin = {"address": "127.0.0.1", "port": 9644, "login": True}
    state.settings = Settings.model_validate({"headrace": {"admin": admin}}).headrace
    return state


def test_there_are_routes_to_guard():
    assert len(routes()) > 25


@pytest.mark.parametrize(("method", "path"), routes())
def test_a_route_asks_for_a_login_and_for_a_right(method, path, guarded, ask):
    def status(**options) -> int:
        return ask(method, path_of(path), **options).status_code

    answer = ask(method, path_of(path))
    assert answer.status_code == 401
    assert answer.headers["www-authenticate"].startswith("Basic ")
    guarded.engine.answers["log_in"] = {"right": False}
    assert status(auth=ANN) == 401
    guarded.engine.answers["log_in"] = {"right": True}
    refused = {"allowed": False, "authorization": "on", "because": "no_rule", "rule": None}
    guarded.engine.answers["may"] = refused
    answer = ask(method, path_of(path), auth=ANN)
    assert answer.status_code == 403
    assert operation_of(method, path) in answer.json()["message"]
    assert ("log_in", {"user": ANN[0], "password": ANN[1], "host": "127.0.0.1"}) in (
        guarded.engine.asked
    )
    guarded.engine.answers["may"] = {**refused, "authorization": "report"}
    assert status(auth=ANN) not in {401, 403}, "nothing is refused before rules are heeded"
    guarded.engine.answers["may"] = {**refused, "allowed": True, "because": "rule", "rule": RULE}
    assert status(auth=ANN) not in {401, 403}


def test_what_changes_needs_more_than_what_shows():
    wanted = {operation_of(method, path) for method, path in routes() if method != "GET"}
    assert wanted == {"alter", "alter_configs"}
    shown = {operation_of(method, path) for method, path in routes() if method == "GET"}
    assert shown == {"describe", "describe_configs"}


def test_probes_need_no_user(guarded, ask):
    for path in OPEN:
        assert ask("GET", path).status_code in {200, 503}
    assert ask("GET", "/metrics").status_code == 200
    for wrong in ("Bearer", "Bearer x", "Bearer é", "Basic x", "Basic YW5u"):
        headers = {"authorization": wrong.encode()}
        assert ask("GET", "/v1/brokers", headers=headers).status_code == 401, wrong
    admin = guarded.settings.admin.model_copy(update={"metrics_login": True})
    guarded.settings = guarded.settings.model_copy(update={"admin": admin})
    assert ask("GET", "/metrics").status_code == 401


def test_open_doors_are_named_with_what_closes_them(state, ask):
    assert ask("GET", "/v1/security/report").json() == {"alerts": []}, "loopback is no door"
    everywhere = {
        "rpc_server": {"address": "10.0.0.1", "port": 33145},
        "kafka_api": [{"name": "internal", "address": "10.0.0.1", "port": 9092}],
        "admin": {"address": "10.0.0.1", "port": 9644},
    }
    state.settings = Settings.model_validate({"headrace": everywhere}).headrace
    state.engine.answers["access"] = {
        "authorization": "off",
        "rules": 3,
        "certificate_expires": 1_000,
    }
    alerts = ask("GET", "/v1/security/report").json()["alerts"]
    found = {(alert["affected_interface"], alert["issue"]) for alert in alerts}
    ports = {
        (port, issue) for port in ("kafka", "rpc", "admin") for issue in ("NO_TLS", "NO_AUTHN")
    }
    assert found == {*ports, ("kafka", "NO_AUTHZ"), ("kafka", "CERTIFICATE_ENDS")}
    doors = ask("GET", "/v1/cluster/health_overview").json()["security_alerts"]
    assert len(doors) == 5
    for door, setting in zip(
        doors, ("kafka_api", "rpc_tls", "admin", "authorization", "1970"), strict=True
    ):
        assert setting in door
