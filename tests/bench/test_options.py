"""The benchmark's command line and client properties."""

import pytest

import cloud_volume
import loads
import run

STICKY = {"sticky.partitioning.linger.ms": "2"}


@pytest.fixture
def sticky_partitioner(monkeypatch):
    monkeypatch.setenv(loads.CLIENT_CONFIG_VARIABLE, "sticky.partitioning.linger.ms=2\r\n\n")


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
    monkeypatch.setenv(loads.CLIENT_CONFIG_VARIABLE, "linger.ms 2")
    with pytest.raises(SystemExit, match="2"):
        parse(monkeypatch)
    assert "expected name=value, got 'linger.ms 2'" in capsys.readouterr().err


@pytest.mark.usefixtures("sticky_partitioner")
def test_client_properties_are_reported(monkeypatch):
    assert run.report_metadata(run.Bench(parse(monkeypatch)))["load_properties"] == STICKY


def test_the_default_run_has_the_library_and_raw_workloads(monkeypatch):
    monkeypatch.setattr(cloud_volume, "missing_requirement", lambda: None)
    names = set(run.Bench(parse(monkeypatch)).names)
    assert {"throughput", "one_node", "fetch", "tls", "cloud", "cloud_16_shards"} <= names
    assert "segments" not in names
    assert run.Bench(parse(monkeypatch, "--raw")).names == list(run.RAW)


def test_cloud_workloads_are_skipped_without_root_unless_selected(monkeypatch):
    monkeypatch.setattr(cloud_volume, "missing_requirement", lambda: "root")
    bench = run.Bench(parse(monkeypatch))
    assert not any(name.startswith("cloud") for name in bench.names)
    assert "cloud: the simulated cloud volume needs root" in bench.skipped
    assert run.Bench(parse(monkeypatch, "--only", "cloud")).names == ["cloud"]


@pytest.mark.parametrize(
    ("argument", "message"),
    [
        ("--long", "--raw cannot be combined with --long"),
        ("--only=ladder", "choose from one_node, three_nodes"),
        ("--link-mb-s=0", "--link-mb-s must be at least 1"),
    ],
)
def test_invalid_raw_options_are_refused(monkeypatch, capsys, argument, message):
    with pytest.raises(SystemExit, match="2"):
        parse(monkeypatch, "--raw", argument)
    assert message in capsys.readouterr().err
