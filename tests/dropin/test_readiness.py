"""The commands of health checks and init containers."""

import pytest

from headrace.cli.dev.child import temporary_cluster
from headrace.dropin.main import main

from support.nodes.devcluster import ROOT
from support.nodes.freeport import free_port


@pytest.fixture(scope="module")
def address():
    with temporary_cluster([]) as cluster:
        yield cluster["bootstrap"]


@pytest.mark.node
def test_cub_waits_for_enough_brokers(address, capfd):
    assert main(["cub", "kafka-ready", "-b", address, "1", "60"]) == 0
    assert main(["cub", "kafka-ready", "2", "1", "-b", address]) == 1
    assert "of 2 brokers after 1 s" in capfd.readouterr().err
    assert main(["cub", "kafka-ready", "-b", f"127.0.0.1:{free_port()}", "1", "1"]) == 1
    assert "Connection refused" in capfd.readouterr().err
    assert main(["cub", "zk-ready", "zookeeper:2181", "1"]) == 0


@pytest.mark.node
def test_quorum_status(address, capfd):
    assert (
        main(["kafka-metadata-quorum", "--bootstrap-server", address, "describe", "--status"]) == 0
    )
    assert capfd.readouterr().out.split()[2:] == ["LeaderId:", "0"]


@pytest.mark.node
@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("cub kafka-ready -z {} 1 1", "-b HOST:PORT is required"),
        ("kafka-topics --list --zookeeper={}", "use --bootstrap-server"),
        ("kafka-metadata-quorum --bootstrap-controller {} describe", "use --bootstrap-server"),
        ("kafka-metadata-quorum --bootstrap-server {} describe --replication", "only describe"),
    ],
)
def test_unsupported_options_name_the_alternative(command, message, address, capfd):
    assert main(command.format(address).split()) == 2
    assert message in capfd.readouterr().err


def test_version_is_that_of_the_protocol(capfd):
    assert main(["kafka-topics.sh", "--version"]) == 0
    version = capfd.readouterr().out.split()[0]
    assert f"| Kafka {version} |" in (ROOT / "docs/protocol/api-versions.md").read_text()
