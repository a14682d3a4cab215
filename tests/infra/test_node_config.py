"""How inventory variables become a node's configuration."""

import pytest
import yaml

from headrace.cli.app import run

from support.hosts.nodeconfig import render


def rendered(tmp_path, **inventory):
    """Return the configuration, which `headrace config lint` must accept."""
    file = tmp_path / "headrace.yaml"
    file.write_text(render(**inventory))
    assert run(["config", "lint", "--config", str(file)]) == 0
    return yaml.safe_load(file.read_text())


def test_inventory_properties_override_the_template(tmp_path):
    document = rendered(
        tmp_path,
        headrace_kafka_port=19092,
        headrace_rpc_port=13145,
        headrace_admin_port=19644,
        headrace_registry_port=0,
        headrace_proxy_port=0,
        headrace_console_port=0,
        headrace_data_directory="/srv/headrace",
        headrace_node_properties={"min_insync_replicas": 2, "admin": {"address": "127.0.0.1"}},
        headrace_tuners={"tune_network": False},
    )
    node = document["headrace"]
    assert node["data_directory"] == "/srv/headrace"
    assert node["kafka_api"][0]["port"] == 19092
    assert node["seed_servers"][0]["port"] == 13145
    assert node["admin"] == {"address": "127.0.0.1", "port": 19644}
    assert node["min_insync_replicas"] == 2
    assert node["schema_registry"] is None
    assert node["http_proxy"] is None
    assert node["console"] is None
    assert document["tuner"] == {"tune_network": False}


@pytest.mark.parametrize(
    ("port", "service"), [(8081, "schema_registry"), (8082, "http_proxy"), (8080, "console")]
)
def test_kafka_port_takes_precedence_over_http_services(tmp_path, port, service):
    assert rendered(tmp_path, headrace_kafka_port=port)["headrace"][service] is None


def test_registry_port_takes_precedence_over_the_proxy(tmp_path):
    node = rendered(tmp_path, headrace_registry_port=8082)["headrace"]
    assert (node["schema_registry"]["port"], node["http_proxy"]) == (8082, None)


def test_secured_node_has_no_plaintext_port(tmp_path):
    node = rendered(tmp_path, headrace_security=True)["headrace"]
    assert [listener["port"] for listener in node["kafka_api"]] == [9093]
    assert [listener["port"] for listener in node["advertised_kafka_api"]] == [9093]
    assert node["admin"] == {"address": "10.9.0.2", "port": 9644, "tls": True, "login": True}
    assert node["schema_registry"] == {**node["admin"], "port": 8081}
    assert node["http_proxy"] == {**node["admin"], "port": 8082}


def test_listeners_follow_the_built_in_one_and_replication_has_its_own_address(tmp_path):
    public = {"address": "10.8.0.2", "port": 9094, "name": "public"}
    advertised = {"advertised_address": "b.example.com", "advertised_port": 443}
    node = rendered(
        tmp_path,
        headrace_security=True,
        headrace_listeners=[public | advertised | {"client_certificates": "required"}],
        headrace_replication_address="10.7.0.2",
    )["headrace"]
    security = {"security_protocol": "SASL_SSL", "client_certificates": "required"}
    assert node["kafka_api"][1] == public | security
    assert node["advertised_kafka_api"][1] == public | {"address": "b.example.com", "port": 443}
    assert node["rpc_server"]["address"] == node["advertised_rpc_api"]["address"] == "10.7.0.2"
