"""Routes on a fake engine: response bodies, statuses and the resulting engine calls."""

from __future__ import annotations

import pytest

from headrace.errors import TABLE, Failure, UnavailableError, engine_error

from support.doubles.fakeengine import HEALTH, INFO, PARTITION, REPLICA, TOPIC


@pytest.mark.parametrize(
    ("phase", "status"), [("starting", 503), ("ready", 200), ("stopping", 503)]
)
def test_ready_only_while_the_node_serves(state, send, phase, status):
    state.phase = phase
    response = send("GET", "/v1/status/ready")
    assert (response.status_code, response.json()) == (status, {"status": phase})


def test_out_of_service_node_reports_the_reason(state, send):
    state.engine.trouble = "the disk is nearly full"
    response = send("GET", "/v1/status/ready")
    expected = {"status": "out_of_service", "reason": "the disk is nearly full"}
    assert (response.status_code, response.json()) == (503, expected)
    assert "\nheadrace_ready 0\n" in send("GET", "/metrics").text


def test_liveness_fails_only_if_a_restart_helps(state, send):
    def live():
        response = send("GET", "/v1/status/live")
        return response.status_code, response.json()

    state.phase = "starting"
    assert live() == (200, {"status": "live"})
    state.phase, state.engine.trouble = "ready", "the disk is nearly full"
    assert live() == (200, {"status": "live"})
    state.engine.broken = "a journal failed"
    assert live() == (503, {"status": "lost", "reason": "a journal failed"})
    state.engine.broken, state.engine.stalled_ms = None, 31_000
    assert live() == (503, {"status": "lost", "reason": "a shard has been stalled for 31 s"})


def test_caught_up_when_all_replicas_are_in_sync(state, send):
    state.phase = "starting"
    behind = {"status": "behind", "reason": "this node is not serving clients"}
    assert send("GET", "/v1/status/caught_up").json() == behind
    state.phase = "ready"
    response = send("GET", "/v1/status/caught_up")
    behind["reason"] = "3 of 4 replicas are in sync"
    assert (response.status_code, response.json()) == (503, behind)


def test_brokers_report_addresses_version_and_config_hash(send):
    (node,) = send("GET", "/v1/brokers").json()
    assert node["node_id"] == 0
    assert node["is_alive"] is True
    assert (node["internal_rpc_address"], node["internal_rpc_port"]) == ("10.0.0.1", 33145)
    assert node["kafka"] == [{"name": "internal", "address": "10.0.0.1", "port": 9092}]
    assert (node["version"], node["config_hash"]) == ("0.1.0", "c0ffee")
    assert node["started_at"] == "2026-01-01T00:00:00Z"
    assert send("GET", "/v1/brokers/0").json() == node


@pytest.mark.parametrize(
    ("path", "engine_result"),
    [
        ("/v1/cluster/health_overview", HEALTH),
        ("/v1/cluster/info", INFO),
        ("/v1/cluster/uuid", {"cluster_uuid": INFO["cluster_uuid"]}),
        ("/v1/partitions", [PARTITION]),
        ("/v1/partitions/kafka/flights", [PARTITION]),
        ("/v1/partitions/kafka/flights/0", PARTITION),
        ("/v1/replicas", [REPLICA]),
        ("/v1/topics", [TOPIC]),
    ],
)
def test_responses_contain_the_engine_result(send, path, engine_result):
    response = send("GET", path)
    assert response.status_code == 200
    actual, expected = response.json(), engine_result
    if isinstance(expected, list):
        (actual,), (expected,) = actual, expected
    assert actual == actual | expected


def test_a_restart_probe_adds_the_percentage(send):
    probe = send("GET", "/v1/brokers/0/restart_probe").json()
    assert probe["safe"] is False
    assert probe["in_sync_percent"] == 75
    assert probe["risks"]["unavailable"] == ["kafka/flights/0"]


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/v1/restart_permit", {"holder": "ann", "seconds": True}),
        ("/v1/restart_permit", {"holder": "ann", "node_id": False}),
        ("/v1/security/quotas", {"user": "ann", "limits": {"request_percentage": True}}),
    ],
)
def test_boolean_is_rejected_as_a_number(state, send, path, body):
    response = send("PUT", path, json=body)
    assert response.status_code in {400, 422}
    assert "should be a number, not true or false" in response.text
    assert not state.engine.calls


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/v1/brokers/1"),
        ("GET", "/v1/brokers/1/restart_probe"),
        ("PUT", "/v1/brokers/1/maintenance"),
        ("GET", "/v1/partitions/kafka/no"),
        ("GET", "/v1/partitions/other/flights"),
        ("GET", "/v1/partitions/kafka/flights/1"),
        ("GET", "/v1/topics/no"),
        ("POST", "/v1/partitions/headrace/controller/1/transfer_leadership"),
        ("POST", "/v1/partitions/kafka/no/0/transfer_leadership"),
        ("GET", "/v1/nowhere"),
        ("GET", "/"),
    ],
)
def test_missing_resource_is_404(send, method, path):
    response = send(method, path)
    assert response.status_code == 404
    body = response.json()
    assert body["code"] == "not_found"
    assert set(body) == {"code", "message"}


@pytest.mark.parametrize(
    ("method", "path", "body", "named"),
    [
        ("GET", "/v1/brokers/x", None, "node_id"),
        ("GET", "/v1/brokers/-1", None, "node_id"),
        ("GET", "/v1/cluster/health_overview?limit=-1", None, "limit"),
        ("POST", "/v1/partitions/kafka/flights/0/transfer_leadership?target=a", None, "target"),
        ("PUT", "/v1/cluster_config", {"upserts": {}}, "upserts"),
        ("PUT", "/v1/cluster_config", [], "body"),
        ("PUT", "/v1/cluster_config", {"upsert": {"num.partitons": 3}}, "num.partitons"),
        ("PUT", "/v1/cluster_config", {"remove": ["x"]}, "x"),
    ],
)
def test_invalid_request_is_400_and_names_the_field(send, method, path, body, named):
    response = send(method, path, **({} if body is None else {"json": body}))
    assert response.status_code == 400, response.text
    assert response.json()["code"] == "invalid_argument"
    assert named in response.json()["message"]


def test_other_methods_are_405(send):
    response = send("DELETE", "/v1/brokers")
    assert (response.status_code, response.json()["code"]) == (405, "method_not_allowed")
    assert "GET" in response.headers["allow"]


def test_maintenance_routes_call_the_engine(state, send):
    assert send("PUT", "/v1/brokers/0/maintenance").status_code == 204
    assert send("DELETE", "/v1/brokers/0/maintenance").status_code == 204
    assert state.engine.calls == [
        ("set_maintenance", {"node_id": 0, "enabled": True}),
        ("set_maintenance", {"node_id": 0, "enabled": False}),
    ]


def test_leadership_transfer_calls_the_engine(state, send):
    path = "/v1/partitions/kafka/flights/0/transfer_leadership?target=1"
    assert send("POST", path).json() == {"leader_id": 1}
    send("POST", "/v1/partitions/headrace/controller/0/transfer_leadership")
    assert state.engine.calls == [
        ("transfer_leadership", {"target": 1, "topic": "flights", "partition": 0}),
        ("transfer_leadership", {"partition": 0}),
    ]


def test_cluster_properties_are_read_and_changed(state, send):
    assert send("GET", "/v1/cluster_config").json() == {
        "auto.create.topics.enable": "true",
        "num.partitions": "12",
    }
    only_set = send("GET", "/v1/cluster_config?include_defaults=false").json()
    assert only_set == {"num.partitions": "12"}
    change = {"upsert": {"auto.create.topics.enable": False}, "remove": ["num.partitions"]}
    response = send("PUT", "/v1/cluster_config", json=change)
    assert response.json() == {"config_version": 42}
    arguments = dict(state.engine.calls)["set_cluster_config"]
    assert arguments == {
        "set": {"auto.create.topics.enable": "false"},
        "remove": ["num.partitions"],
        "validate_only": False,
        "actor": {"principal": "User:ANONYMOUS", "host": "127.0.0.1"},
    }


@pytest.mark.parametrize("code", sorted(TABLE))
def test_engine_errors_map_to_statuses(state, send, code):
    error = engine_error(Failure(code, "because"))
    state.engine.results["brokers"] = error
    response = send("GET", "/v1/brokers")
    assert response.status_code == error.http_status
    assert response.json() == {"code": code, "message": "because"}


def test_an_unknown_uuid_is_503(state, send):
    state.engine.results["cluster_info"] = {**INFO, "cluster_uuid": None}
    assert send("GET", "/v1/cluster/uuid").status_code == UnavailableError.http_status


def test_unregistered_node_is_503(state, send):
    state.engine.results["brokers"] = []
    response = send("GET", "/v1/node_config")
    assert (response.status_code, response.json()["code"]) == (503, 503)


def test_sole_in_sync_replica_risks_acks1_data_loss(state, send):
    risks = "/v1/broker/pre_restart_probe"
    assert send("GET", risks).json()["risks"]["acks1_data_loss"] == []
    state.engine.results["partitions"] = [{**PARTITION, "in_sync": [0]}]
    assert send("GET", risks).json()["risks"]["acks1_data_loss"] == ["kafka/flights/0"]


@pytest.mark.parametrize(("dead", "lost"), [("1", []), ("1,2", [1, 2]), ("2,0,9", [0, 2])])
def test_partitions_that_lose_their_majority_are_named(send, dead, lost):
    actual = send("GET", f"/v1/partitions/majority_lost?dead_nodes={dead}").json()
    assert [partition["dead_nodes"] for partition in actual] == ([lost] if lost else [])


def test_unexpected_error_is_logged_but_not_disclosed(state, send, caplog):
    state.engine.results["brokers"] = [{"secret": "shape"}]
    response = send("GET", "/v1/brokers")
    assert response.status_code == 500
    assert "secret" not in response.text
    assert "GET /v1/brokers failed" in caplog.text


def test_oversized_body_is_rejected(send):
    async def endless():
        for _ in range(64):
            yield b" " * 65536

    declared = send("PUT", "/v1/cluster_config", content=b" " * (2 << 20))
    streamed = send("PUT", "/v1/cluster_config", content=endless())
    for response in (declared, streamed):
        assert (response.status_code, response.json()["code"]) == (413, "too_large")


def test_metrics_support_both_text_formats(send):
    plain = send("GET", "/metrics")
    assert plain.headers["content-type"].startswith("text/plain; version=0.0.4")
    assert "# TYPE headrace_bytes_total counter\nheadrace_bytes_total 5\n" in plain.text
    assert "# UNIT" not in plain.text
    assert "# EOF" not in plain.text
    assert "\nheadrace_ready 1\n" in plain.text
    assert plain.text.split("\nprocess_resident_memory_bytes ")[1].split()[0].isdigit()
    openmetrics = send("GET", "/metrics", headers={"accept": "application/openmetrics-text"})
    assert openmetrics.headers["content-type"].startswith("application/openmetrics-text")
    assert "# TYPE headrace_bytes counter\n" in openmetrics.text
    assert openmetrics.text.endswith("# EOF\n")
