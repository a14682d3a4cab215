"""The development image under Compose and Testcontainers, through podman's Docker API."""

import contextlib
import json
import os
import secrets
import subprocess
import sys
from pathlib import Path

import httpx
import pytest
from confluent_kafka import Consumer, Producer

from headrace_infra.local import podman

from support.clients.javatools import JVM, JavaTools
from support.clients.records import eventually
from support.nodes.devcluster import ROOT
from support.nodes.freeport import free_port

pytestmark = pytest.mark.hosts

FILES = Path(__file__).with_name("dropin")
# Testcontainers for Python reads the tag as a Confluent Platform version in KRaft mode.
IMAGE = "docker.io/library/headrace-dev:7.0.0"


def run(*command, **options):
    return subprocess.check_output(command, text=True, **options).strip()


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    archive = os.environ.get("HEADRACE_DEV_IMAGE_FILE")
    if archive is None:
        archive = str(tmp_path_factory.mktemp("image") / "image.tar")
        run(ROOT / "packaging/image/build", "--dev", archive)
    podman.run("load", "-i", archive)
    podman.run("tag", "docker.io/library/headrace-dev:latest", IMAGE)
    yield IMAGE
    podman.run("rmi", IMAGE)


@pytest.fixture(scope="module")
def docker(image, tmp_path_factory):
    """Run a private API service and yield the environment for its clients."""
    directory = tmp_path_factory.mktemp("api")
    socket, config = directory / "sock", directory / "containers.conf"
    limits = [option.removeprefix("--ulimit=") for option in podman.limit_options()]
    config.write_text(f"[containers]\ndefault_ulimits = {json.dumps(limits)}\n")
    command = ["podman", *podman.runtime_options(), "system", "service", "-t0", f"unix://{socket}"]
    with subprocess.Popen(command, env={**os.environ, "CONTAINERS_CONF": str(config)}) as service:
        try:
            eventually(socket.exists, "the API socket exists")
            yield {
                **os.environ,
                "IMAGE": image,
                "DOCKER_HOST": f"unix://{socket}",
                "DOCKER_CONFIG": str(directory),
                "TESTCONTAINERS_DOCKER_SOCKET_OVERRIDE": str(socket),
                "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1",
                "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
                # These two features pull images.
                "TESTCONTAINERS_RYUK_DISABLED": "true",
                "TESTCONTAINERS_CHECKS_DISABLE": "true",
            }
        finally:
            service.terminate()


def assert_round_trip(address, login=None):
    config = {"bootstrap.servers": address, "broker.address.family": "v4", **(login or {})}
    topic = secrets.token_hex(4)
    producer = Producer(config)
    producer.produce(topic, b"EWR to IAH")
    assert producer.flush(60) == 0
    group = {"group.id": topic, "auto.offset.reset": "earliest"}
    with contextlib.closing(Consumer(config | group)) as consumer:
        consumer.subscribe([topic])
        assert consumer.poll(60).value() == b"EWR to IAH"


class Compose:
    def __init__(self, file, docker):
        self.port, self.http_port = free_port(), free_port()
        self.environment = {**docker, "PORT": str(self.port), "HTTP_PORT": str(self.http_port)}
        program = f"{run(ROOT / 'tools/conda', 'docker-compose')}/bin/docker-compose"
        self.command = (program, "-f", FILES / file, "-p", f"headrace-{secrets.token_hex(4)}")

    def __call__(self, *arguments):
        return run(*self.command, *arguments, env=self.environment, stdin=subprocess.DEVNULL)

    def up(self, service, *options):
        self("up", "-d", "--pull", "never", *options)
        # Without systemd, podman does not schedule health checks.
        check = ["podman", "healthcheck", "run", self("ps", "-q", service)]
        eventually(lambda: subprocess.call(check) == 0, f"{service} is healthy", 120, 1)

    def shell(self, service, script):
        return podman.run("exec", self("ps", "-q", service), "sh", "-ec", script)

    def close(self):
        sys.stdout.write(self("logs"))
        self("down", "--volumes")


def test_compose_file_for_apache_kafka(docker):
    with contextlib.closing(Compose("apache.yaml", docker)) as compose:
        compose.up("broker")
        assert_round_trip(f"localhost:{compose.port}")
        assert podman.run("wait", compose("ps", "-aq", "init")).strip() == "0"
        assert "Topic: orders\tPartitionCount: 3" in compose("logs", "init")
        describe = "kafka-configs --bootstrap-server broker:19092 --describe --all --topic orders"
        assert " retention.ms=7200000" in compose.shell("broker", describe)
        log = compose("logs", "broker")
        warnings = [line.split("ignoring ")[-1] for line in log.splitlines() if " WARN " in line]
        assert [warning.partition(":")[0] for warning in warnings] == [
            "KAFKA_NO_SUCH_SETTING",
            "KAFKA_UNCLEAN_LEADER_ELECTION_ENABLE",
        ]
        assert httpx.get(f"http://127.0.0.1:{compose.http_port}/subjects", timeout=60).json() == []
        assert "orders" in compose.shell("broker", "nc -z localhost 9092; headrace topic list")


def test_compose_file_for_bitnami_with_sasl_and_a_volume(docker):
    local = "--bootstrap-server localhost:9092"
    with contextlib.closing(Compose("bitnami.yaml", docker)) as compose:
        compose.up("kafka")
        compose.shell(
            "kafka",
            f"echo kept | kafka-console-producer.sh {local} --topic t; kafka-configs.sh {local} "
            "--alter --entity-type users --entity-name cy --add-config SCRAM-SHA-256=[password=c]",
        )
        compose("down")
        compose.up("kafka")
        consume = f"/opt/bitnami/kafka/bin/kafka-console-consumer.sh {local} --topic t"
        assert compose.shell("kafka", f"{consume} --from-beginning --max-messages 1") == "kept\n"
        for mechanism, user, password in (
            ("PLAIN", "ann", "ann-secret"),
            ("SCRAM-SHA-512", "bob", "bob-secret"),
            ("SCRAM-SHA-256", "cy", "c"),
        ):
            login = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}
            login["security.protocol"] = "SASL_PLAINTEXT"
            assert_round_trip(f"localhost:{compose.port}", login)
        with pytest.raises(podman.PodmanError, match="the broker rejected the credentials"):
            compose.shell(
                "kafka",
                "printf '%s\\n' security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN "
                """'sasl.jaas.config=PlainLoginModule required username="ann" password="no";' """
                ">/tmp/c; kafka-topics.sh --list --bootstrap-server :9094 --command-config /tmp/c",
            )
        assert "ann-secret" not in compose("logs")


@pytest.mark.parametrize(("service", "home"), [("bitnami", "/bitnami"), ("confluent", "/var/lib")])
def test_compose_file_with_a_start_script(docker, service, home):
    login = {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "ann", "sasl.password": "a"}
    login["security.protocol"] = "SASL_PLAINTEXT"
    with contextlib.closing(Compose("scripted.yaml", docker)) as compose:
        compose.up(service, service)
        assert_round_trip(f"localhost:{compose.port}", login)
        compose.shell(service, f"test -d {home}/kafka/data/headrace")


def test_compose_file_with_three_brokers(docker):
    with contextlib.closing(Compose("three.yaml", docker)) as compose:
        compose.up("kafka-1")
        topic = "--bootstrap-server kafka-1:9092 --topic t"
        compose.shell("kafka-1", f"kafka-topics {topic} --create --replication-factor 3")
        compose("stop", "kafka-2")
        compose.shell("kafka-1", f"echo replicated | kafka-console-producer {topic}")
        consume = f"kafka-console-consumer {topic} --partition 0 --offset 0 --max-messages 1"
        assert compose.shell("kafka-3", consume) == "replicated\n"


@pytest.mark.parametrize(
    "variant", ["python-zookeeper", "python-kraft", "java-apache", "java-confluent", "go"]
)
def test_testcontainers(docker, variant):
    """Each program starts a container, prints its address, and stops it when its input ends."""
    language, _, mode = variant.partition("-")
    if language == "java":
        libs = JavaTools.assemble("1.21.4", FILES / "java/pom.xml", "testcontainers").libs
        command = ["java", *JVM, "-cp", f"{libs}/*", FILES / "java/Start.java", mode]
    elif language == "go":
        go = run(ROOT / "tools/find-go", FILES / "go/go.mod")
        command = [go, "run", "-C", FILES / "go", "."]
    else:
        command = [sys.executable, FILES / "start.py", mode]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, env=docker, text=True, **pipes) as process:
        address = process.stdout.readline().strip()
        assert address.startswith("127.0.0.1:")
        assert_round_trip(address)
    assert process.returncode == 0
