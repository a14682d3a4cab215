"""The translation of `KAFKA_*` variables. tests/package runs the image itself."""

import socket

import pytest

from headrace.cli.errors import CliError
from headrace.cluster.topic_spec import TopicSpec
from headrace.dropin.properties import Properties
from headrace.dropin.translate import translate
from headrace.settings import NodeSettings

SASL = "SASL_PLAINTEXT://:9092"
UNLIMITED = "2147483647"
VOTERS = "2@b:9094,1@a:9093,3@c:9093"


def properties(**variables):
    return Properties({f"KAFKA_{name}": value for name, value in variables.items()})


def node(**variables):
    return NodeSettings.model_validate(translate(properties(**variables)).settings)


@pytest.mark.parametrize(
    ("variables", "advertised"),
    [
        ({}, ("localhost", 9092)),
        ({"CFG_NODE_ID": "0"}, (socket.gethostname(), 9092)),
        ({"LISTENERS": "plaintext://0.0.0.0:8081, CONTROLLER://:2,"}, (socket.gethostname(), 8081)),
        ({"ADVERTISED_LISTENERS": "PLAINTEXT://[::1]:29092"}, ("::1", 29092)),
        ({"CFG_LISTENERS": "PLAINTEXT://a:1", "LISTENERS": "PLAINTEXT://b:2"}, ("a", 1)),
        ({"ENABLE_KRAFT": "yes"}, (socket.gethostname(), 9092)),
        ({"ADVERTISED_HOST_NAME": "a", "PORT": "tcp://b:1"}, ("a", 9092)),
        ({"ADVERTISED_HOST_NAME": "a", "PORT": "1"}, ("a", 1)),
        ({"ADVERTISED_HOST_NAME": "a", "ADVERTISED_PORT": "2"}, ("a", 2)),
        ({"ADVERTISED_HOST_NAME": "a", "LISTENERS": "PLAINTEXT://:3"}, ("a", 3)),
        ({"ADVERTISED_HOST_NAME": "a", "ADVERTISED_LISTENERS": "PLAINTEXT://b:4"}, ("b", 4)),
    ],
)
def test_advertised_address(variables, advertised):
    assert [(each.address, each.port) for each in node(**variables).kafka_advertised()] == [
        advertised
    ]


def test_voters_become_seeds():
    settings = node(NODE_ID="2", CONTROLLER_QUORUM_VOTERS=VOTERS)
    assert [str(seed) for seed in settings.seed_servers] == ["a:9093", "b:9094", "c:9093"]
    assert str(settings.rpc_advertised()) == "b:9094"


@pytest.mark.parametrize(
    ("variables", "retention_ms"),
    [
        ({"LOG_RETENTION_HOURS": "-1"}, "-1"),
        ({"LOG_RETENTION_HOURS": "1", "LOG_RETENTION_MINUTES": "2"}, "120000"),
        ({"LOG_RETENTION_HOURS": "1", "LOG_RETENTION_MS": "5"}, "5"),
    ],
)
def test_the_smallest_unit_takes_precedence(variables, retention_ms):
    remaining = properties(**variables)
    translate(remaining)
    assert remaining.values["log.retention.ms"] == retention_ms


def test_variables_override_a_mounted_file(tmp_path, monkeypatch):
    file = tmp_path / "server.properties"
    file.write_text("\ufeffnode.id = \\\r\n 4\r\n# node.id=9\r\nnum.partitions=2\r\n")
    monkeypatch.setattr("headrace.dropin.properties.MOUNTED_FILES", [file])
    settings = node(NUM_PARTITIONS="6")
    assert (settings.node_id, settings.num_partitions) == (4, 6)


def test_mounted_file_can_be_written_by_java(tmp_path, monkeypatch):
    file = tmp_path / "server.properties"
    file.write_text("listeners=PLAINTEXT\\://\\:9094\nnode.id 4\n", encoding="utf-16")
    monkeypatch.setattr("headrace.dropin.properties.MOUNTED_FILES", [file])
    settings = node()
    assert (settings.node_id, settings.kafka_api[0].port) == (4, 9094)


def test_users_come_from_every_source(tmp_path):
    file = tmp_path / "jaas.conf"
    file.write_text(
        'KafkaServer {\n M required\n // user_old="x"\n user_ann="a//}";\n};\n'
        'Server { M required user_zookeeper="x"; };'
    )
    sources = properties(
        LISTENERS=SASL,
        OPTS=f"-Djava.security.auth.login.config={file}",
        LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG=r'M required user_bob="b\"; c";',
        CLIENT_USERS="cy,di",
        CLIENT_PASSWORDS="c,d",
    )
    assert translate(sources).passwords == {"ann": "a//}", "bob": 'b"; c', "cy": "c", "di": "d"}
    assert translate(properties(CFG_LISTENERS=SASL)).passwords == {"user": "bitnami"}
    assert translate(properties(LISTENERS=SASL)).passwords == {}


def test_sasl_also_protects_the_http_ports():
    settings = node(LISTENERS=SASL)
    ports = (settings.admin, settings.console, settings.http_proxy, settings.schema_registry)
    assert all(port.login for port in ports)


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"LISTENERS": "localhost:9092"}, "KAFKA_LISTENERS: expected NAME://HOST:PORT"),
        ({"LISTENERS": "A://:1,a://:2"}, "listed twice"),
        ({"CFG_LISTENERS": "SSL://:1"}, "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: .*TLS"),
        ({"LISTENERS": SASL, "ADVERTISED_LISTENERS": "B://b:1"}, "B is not in KAFKA_LISTENERS"),
        ({"LISTENERS": SASL, "SASL_ENABLED_MECHANISMS": "GSSAPI"}, "GSSAPI is not supported"),
        ({"LISTENERS": SASL, "CLIENT_USERS": "a"}, "KAFKA_CLIENT_PASSWORDS"),
        ({"NODE_ID": "one"}, "KAFKA_NODE_ID: expected an integer"),
        ({"NODE_ID": "4", "CONTROLLER_QUORUM_VOTERS": VOTERS}, "does not list"),
        ({"PROCESS_ROLES": "controller"}, "separate controllers"),
        ({"AUTO_CREATE_TOPICS_ENABLE": "maybe"}, "expected true or false"),
    ],
)
def test_errors_name_the_variable(variables, message):
    with pytest.raises(CliError, match=message):
        node(**variables)


@pytest.mark.parametrize(
    "variables", [{}, {"SOCKET_REQUEST_MAX_BYTES": UNLIMITED}, {"CONTROLLER_QUORUM_VOTERS": VOTERS}]
)
def test_limits_above_the_maximum_are_lowered(variables):
    remaining = properties(MAX_CONNECTIONS=UNLIMITED, MESSAGE_MAX_BYTES=UNLIMITED, **variables)
    translation = translate(remaining)
    batch_max = int(remaining.values["message.max.bytes"])
    NodeSettings.model_validate(translation.settings | {"message_max_bytes": batch_max})
    with pytest.raises(ValueError, match=str(batch_max)):
        NodeSettings.model_validate(translation.settings | {"message_max_bytes": batch_max + 1})
    assert f"lowering KAFKA_MESSAGE_MAX_BYTES to its maximum, {batch_max}" in translation.warnings


def test_absent_jaas_file_needs_other_users(tmp_path):
    variables = {"LISTENERS": SASL, "OPTS": f"-Djava.security.auth.login.config={tmp_path}/absent"}
    translation = translate(properties(CLIENT_USERS="ann", CLIENT_PASSWORDS="a", **variables))
    assert translation.passwords == {"ann": "a"}
    assert translation.warnings == [f"ignoring KAFKA_OPTS: JAAS file {tmp_path}/absent not found"]
    with pytest.raises(CliError, match=r"KAFKA_OPTS: JAAS file .* not found; mount it"):
        node(**variables)


@pytest.mark.parametrize("volume", ["/bitnami", "/bitnami/kafka", "/bitnami/kafka/data"])
def test_bitnami_volume_is_used_unless_data_exists_elsewhere(volume, tmp_path, monkeypatch):
    mounts, default = tmp_path / "mounts", tmp_path / "headrace"
    monkeypatch.setattr("headrace.dropin.properties.MOUNT_TABLE", mounts)
    monkeypatch.setattr("headrace.dropin.storage.DEFAULT_DIRECTORY", default)
    mounts.write_text("/dev/vda /bitnami/kafka/config ext4 rw 0 0\n")
    assert node(ENABLE_KRAFT="yes").data_directory == default
    mounts.write_text(f"overlay / overlay rw 0 0\n/dev/vda {volume} ext4 rw 0 0\n")
    assert str(node().data_directory) == "/bitnami/kafka/data/headrace"
    assert translate(properties(LISTENERS=SASL)).passwords == {}
    default.mkdir()
    assert node().data_directory == default


def test_initial_topics():
    translation = translate(properties(CREATE_TOPICS="a:3:2, b\nc:1:1"))
    assert translation.topics == [TopicSpec("a", 3, 1, []), TopicSpec("c", 1, 1, [])]
    assert "'b' in KAFKA_CREATE_TOPICS: expected NAME:" in translation.warnings[0]
    custom = properties(CREATE_TOPICS="a:1:1;b:1:1:compact,delete", CREATE_TOPICS_SEPARATOR=";")
    assert translate(custom).topics[1].configs == [("cleanup.policy", "compact,delete")]
    for other_image in ({"CFG_NODE_ID": "1"}, {"CONTROLLER_QUORUM_VOTERS": VOTERS}):
        assert translate(properties(CREATE_TOPICS="a:1:1", **other_image)).topics == []
