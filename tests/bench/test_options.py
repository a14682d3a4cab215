"""The benchmark's command line and client properties."""

import pytest

import encryption
import run

STICKY = {"sticky.partitioning.linger.ms": "2"}


@pytest.fixture
def sticky_partitioner(monkeypatch):
    monkeypatch.setenv(encryption.CLIENT_CONFIG_VARIABLE, "sticky.partitioning.linger.ms=2\r\n\n")


def parse(monkeypatch, *arguments):
    monkeypatch.setattr("sys.argv", ["run.py", *arguments])
    return run.parse_args()


@pytest.mark.parametrize("sides", ["headrace", "kafka,kafka_fsync"])
def test_a_ladder_without_a_pair_of_sides_is_refused(monkeypatch, capsys, sides):
    with pytest.raises(SystemExit, match="2"):
        parse(monkeypatch, "--only", "ladder", "--sides", sides)
    assert "the ladder needs two sides" in capsys.readouterr().err


def test_other_workloads_run_on_one_side(monkeypatch):
    assert parse(monkeypatch, "--sides", "headrace").sides == ["headrace"]


def test_a_malformed_client_property_is_refused(monkeypatch, capsys):
    monkeypatch.setenv(encryption.CLIENT_CONFIG_VARIABLE, "linger.ms 2")
    with pytest.raises(SystemExit, match="2"):
        parse(monkeypatch)
    assert "expected name=value, got 'linger.ms 2'" in capsys.readouterr().err


@pytest.mark.usefixtures("sticky_partitioner")
def test_client_properties_are_reported_and_do_not_enable_tls(monkeypatch):
    assert run.report_metadata(run.Bench(parse(monkeypatch)))["load_properties"] == STICKY
    assert encryption.headrace_settings() == {}
    assert encryption.kafka_properties() == []
    assert encryption.java_client() == {}


@pytest.mark.usefixtures("sticky_partitioner")
def test_tls_keeps_the_client_properties(tmp_path):
    encryption.enable(tmp_path / "tls")
    tls = {"security.protocol": "ssl", "ssl.ca.location": str(tmp_path / "tls/ca.crt")}
    assert encryption.client() == tls
    assert encryption.load_properties() == STICKY | tls


@pytest.mark.parametrize(
    ("argument", "message"),
    [
        ("--tls", "--raw cannot be combined with --tls"),
        ("--only=ladder", "choose from one_node, three_nodes"),
        ("--link-mb-s=0", "--link-mb-s must be at least 1"),
    ],
)
def test_invalid_raw_options_are_refused(monkeypatch, capsys, argument, message):
    with pytest.raises(SystemExit, match="2"):
        parse(monkeypatch, "--raw", argument)
    assert message in capsys.readouterr().err
