"""The development image's Kafka tools against a real node."""

import io
import shlex

import pytest

from headrace.cli.dev.child import temporary_cluster
from headrace.dropin.main import main

pytestmark = pytest.mark.node


@pytest.fixture(scope="module")
def address():
    with temporary_cluster([]) as cluster:
        yield cluster["bootstrap"]


@pytest.fixture
def tool(address, capfd, monkeypatch):
    """Return a function that runs a tool and returns its output, or its errors if it must fail."""

    def run(command, stdin=b"", status=0):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        actual = main([*shlex.split(f"kafka-{command}"), "--bootstrap-server", address])
        captured = capfd.readouterr()
        assert actual == status, captured.err
        return captured.err if status else captured.out

    return run


def test_topic_lifecycle(tool):
    create = "topics.sh --create --topic life --partitions 2 --config retention.ms=5000"
    assert tool(create) == "Created topic life.\n"
    assert "already exists" in tool(create, status=1)
    assert tool(f"{create} --if-not-exists") == ""
    tool("topics --alter --topic life --partitions 3 --replication-factor 3", status=2)
    tool("topics --alter --topic life --partitions 3")
    changes = "--add-config cleanup.policy=[compact,delete] --delete-config retention.ms"
    tool(f"configs --alter --entity-type topics --entity-name life {changes}")
    assert tool("configs --describe --topic life").endswith(":\n  cleanup.policy=compact,delete\n")
    assert "PartitionCount: 3\tReplicationFactor: 1" in tool("topics --describe --topic life")
    assert tool("topics --list --topic li.*") == "life\n"
    assert "--topic is required" in tool("topics --delete", status=2)
    assert "does not exist" in tool("topics --delete --topic ''", status=1)
    tool("topics --delete --topic life")
    assert "does not exist" in tool("topics --describe --topic life", status=1)


def test_records_and_groups(tool):
    produce = "console-producer --topic t --property parse.key=true --property key.separator=:"
    tool(f"{produce} --property null.marker=NULL", b"a:1:2\r\nb:NULL\nc:")
    assert "line 1" in tool(produce, b"no key\n", status=1)
    consume = "console-consumer --topic t --max-messages 2"
    keys = "--property print.key=true"
    assert tool(f"{consume} --from-beginning --group g {keys}") == "a\t1:2\nb\tnull\n"
    assert tool(f"{consume} --partition 0 --offset 1") == "null\n\n"
    assert tool(f"{consume} --partition 0 --timeout-ms 100") == ""
    auto_store = "--consumer-property enable.auto.offset.store=true"
    assert tool(f"{consume} --partition 0 --offset 1 {auto_store}") == "null\n\n"
    assert tool("get-offsets --topic t") == "t:0:3\n"
    assert tool("consumer-groups --describe --group g").split()[-3:] == ["2", "3", "1"]
    tool("consumer-groups --delete --group g")
    assert tool("consumer-groups --list") == ""


def test_health_check_commands(tool, address):
    assert tool("broker-api-versions") == f"{address} (id: 0)\n"
    assert tool("cluster cluster-id").startswith("Cluster ID: ")


def test_java_client_files_apply(tool, tmp_path):
    file = tmp_path / "client.properties"
    file.write_text("buffer.memory=1000000\nacks=all\n")
    tool(f"console-producer --topic java --producer.config {file}", b"one\n")
    file.write_text("max.poll.records=5\ngroup.id=java\nauto.offset.reset=earliest\n")
    consume = "console-consumer --topic java --max-messages 1 --timeout-ms 60000"
    assert tool(f"{consume} --consumer.config {file}") == "one\n"
    tool("consumer-groups --delete --group java")


def test_offsets_are_reset_only_with_execute(tool):
    tool("console-producer --topic reset", b"1\n2\n3\n")
    groups = "consumer-groups --group reset"
    tool(f"{groups} --reset-offsets --topic reset:0 --to-offset 9 --execute")
    assert tool(f"{groups} --reset-offsets --all-topics --to-earliest").split()[-1] == "0"
    tool(f"{groups} --reset-offsets --all-topics --shift-by -1 --execute")
    assert tool(f"{groups} --describe").split()[-3:] == ["2", "3", "1"]
    tool(f"{groups} --delete-offsets --topic reset")


def test_acls(tool):
    grant = "--allow-principal User:app --consumer --topic a --group g"
    assert tool(f"acls --add {grant}").count("principal=User:app") == 3
    assert tool("acls --list --group g").count("operation=READ") == 1
    tool(f"acls --remove --force {grant}")
    assert tool("acls --list") == ""
