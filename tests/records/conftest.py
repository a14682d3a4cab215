"""A CLI for one cluster, which is Headrace or Apache Kafka, and schemas in Headrace's registry."""

import json
import os
import sys
from pathlib import Path

import httpx
import pytest
from confluent_kafka import Producer

from support.clients.readback import read_back
from support.nodes.forkedcli import run_cli


@pytest.fixture(
    scope="module", params=["headrace", pytest.param("kafka", marks=pytest.mark.integration)]
)
def brokers(request, bootstrap, tmp_path_factory):
    if request.param == "headrace":
        yield bootstrap
        return
    sys.path.insert(0, str(Path(__file__).parents[1] / "clients/compat"))
    from clusters import ClusterSpec, running  # noqa: PLC0415 - needs that path

    logs = ("offsets.topic", "transaction.state.log")
    keys = [f"{log}.{key}" for log in logs for key in ("num.partitions", "replication.factor")]
    spec = ClusterSpec(1, properties=dict.fromkeys([*keys, f"{logs[1]}.min.isr"], "1"))
    with running("kafka", spec, tmp_path_factory.mktemp("kafka")) as cluster:
        yield cluster.bootstrap


class Cli:
    def __init__(self, brokers, registry, directory, unique):
        self.brokers, self.registry, self._unique = brokers, registry, unique
        addresses = {"HEADRACE_BROKERS": brokers, "HEADRACE_REGISTRY": registry}
        self.env = os.environ | addresses | {"XDG_STATE_HOME": str(directory / "state")}

    def __call__(self, *arguments, stdin=b"", status=0, prelude=""):
        """Run `headrace topic`. Its standard output stays bytes, and its errors become text."""
        data = stdin.encode() if isinstance(stdin, str) else stdin
        timeout = () if "--timeout" in arguments else ("--timeout", 60)
        result = run_cli("topic", *arguments, *timeout, stdin=data, env=self.env, prelude=prelude)
        result.stderr = result.stderr.decode()
        assert result.returncode == status, result.stderr
        assert "internal error" not in result.stderr
        return result

    def json(self, *arguments, status=0):
        output = self(*arguments, "--format", "json", status=status).stdout
        return [json.loads(line) for line in output.split(b"\n") if line]

    def topic(self, partitions=1, *configs):
        name = self._unique("topic")
        options = [word for config in ("retention.ms=-1", *configs) for word in ("-c", config)]
        self("create", name, "-p", partitions, *options)
        return name

    def write(self, topic, messages, **config):
        """Produce with librdkafka. A message has the arguments of its `produce`."""
        producer, errors = Producer({"bootstrap.servers": self.brokers, **config}), []
        for message in messages:
            producer.produce(topic, **message, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(120) == 0
        assert not any(errors), errors

    def read(self, topic):
        """Return what librdkafka reads: (partition, timestamp, key, value, headers), in order."""
        return [
            (partition, message.timestamp()[1], message.key(), message.value(), message.headers())
            for partition, records in sorted(read_back(self.brokers, topic).items())
            for message in records.values()
        ]

    def values(self, topic):
        return [value for _, _, _, value, _ in self.read(topic)]

    def register(self, subject, schema, kind="AVRO"):
        """Return the prefix of data with this schema."""
        body = {"schema": schema if isinstance(schema, str) else json.dumps(schema)}
        url = f"{self.registry}/subjects/{subject}/versions"
        response = httpx.post(url, json=body | {"schemaType": kind}, timeout=60)
        return b"\0" + response.raise_for_status().json()["id"].to_bytes(4)


@pytest.fixture
def connect(tmp_path, unique):
    """Return a function that gives the CLI for a dev cluster, or for others with its registry."""

    def cli_of(cluster, brokers=None):
        registry = cluster.info["nodes"][0]["registry"]
        return Cli(brokers or cluster.bootstrap, registry, tmp_path, unique)

    return cli_of


@pytest.fixture
def cli(connect, dev_cluster, brokers):
    return connect(dev_cluster, brokers)
