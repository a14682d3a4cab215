"""Setting definitions, validation errors and file edits."""

from __future__ import annotations

import os
import stat
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from headrace import __version__
from headrace.settings import ConfigError, Settings, check, cores, find_config, load, parse
from headrace.settings.bootstrap import bootstrap, parse_endpoint
from headrace.settings.cluster_keys import CLUSTER_KEYS
from headrace.settings.describe import properties
from headrace.settings.edit import UNSET, ConfigFile, write_atomically
from headrace.settings.generate_reference import page
from headrace.settings.loader import split_key
from headrace.settings.modes import apply_mode, parse_mode
from headrace.settings.source import text_value
from headrace.settings.tuning import TunerSettings

ROOT = Path(__file__).parents[2]
TEMPLATE = ROOT / "broker" / "headrace" / "settings" / "default_config.yaml"
MULTI_NODE = """headrace:
  message_max_bytes: 150000000
  kafka_request_max_bytes: 150000000
  seed_servers: [{host: a}, {host: b}]
"""
SEEDS = [("10.0.0.1", 33145), ("10.0.0.2", 33145), ("10.0.0.3", 33145)]


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "headrace.yaml"
    path.write_text(TEMPLATE.read_text(encoding="utf-8"), encoding="utf-8")
    return path


def problems(text: str) -> list[str]:
    with pytest.raises(ConfigError) as caught:
        check(parse(text, Path("f.yaml")))
    return [str(problem) for problem in caught.value.problems]


def test_version_matches_the_engine() -> None:
    manifest = (ROOT / "broker" / "engine" / "Cargo.toml").read_text(encoding="utf-8")
    assert f'version = "{__version__}"' in manifest


def test_packaged_file_matches_the_defaults_except_for_mode_and_listeners(file: Path) -> None:
    shipped = load(file).model_dump()
    defaults = Settings().model_dump()
    assert shipped["headrace"].pop("developer_mode") is True
    assert defaults["headrace"].pop("developer_mode") is False
    # The file sets explicitly what the default derives from the listeners.
    advertised = shipped["headrace"].pop("advertised_kafka_api")
    for entry, listener in zip(advertised, shipped["headrace"]["kafka_api"], strict=True):
        assert entry.items() <= listener.items()
    assert defaults["headrace"].pop("advertised_kafka_api") == []
    # An upgrade that keeps its configuration file must not open new ports.
    assert shipped["headrace"].pop("schema_registry")["port"] == 8081
    assert defaults["headrace"].pop("schema_registry") is None
    assert shipped["headrace"].pop("http_proxy")["port"] == 8082
    assert defaults["headrace"].pop("http_proxy") is None
    assert shipped["headrace"].pop("console")["port"] == 8080
    assert defaults["headrace"].pop("console") is None
    assert shipped == defaults


def test_every_setting_is_documented() -> None:
    for key, entry in properties().items():
        assert len(entry.doc) > 8, key
        assert entry.accepts, key
    units = ("_ms", "_bytes", "_minutes")
    for key, entry in properties().items():
        if key.endswith(units):
            assert entry.unit is not None, f"{key} has no unit"


def test_reference_describes_nested_keys_and_marks_cluster_properties() -> None:
    text = page()
    assert all(entry.doc in text for entry in properties().values())
    assert text.count("**Initial value only.**") == len(CLUSTER_KEYS)


def test_empty_sections_and_an_empty_file_mean_the_defaults() -> None:
    for text in ("", "# nothing\n", "headrace:\ntuner:\n", "headrace: {}\n"):
        assert check(parse(text, Path("f"))) == Settings()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("headrace:\n  rakc: a\n", ["f.yaml:2: headrace.rakc", "did you mean headrace.rack?"]),
        ("headrce:\n  rack: a\n", ["f.yaml:1: headrce", "did you mean headrace?"]),
        ("rack: a\n", ["f.yaml:1: rack", "did you mean headrace.rack?"]),
        ("headrace:\n  tune_network: true\n", [":2:", "did you mean tuner.tune_network?"]),
        ("headrace:\n  zzzzzz: 1\n", [":2:", "unknown key", "config print --defaults"]),
        ("headrace:\n  rpc_server: {adres: 1.2.3.4, port: 1}\n", ["rpc_server.address?"]),
        ("headrace:\n  rpc_server: {address: 1.2.3.4}\n", [":2:", "rpc_server.port", "is missing"]),
        ("headrace:\n  node_id: -1\n", [":2:", "-1", "from 0 to 2147483646"]),
        ("headrace:\n  node_id: '1'\n", [":2:", "'1'", "an integer"]),
        ("headrace:\n  node_id: 1.0\n", [":2:", "an integer"]),
        ("headrace:\n\n  developer_mode: yes\n", [":3:", "'yes'", "true or false"]),
        ("headrace:\n  log_level: loud\n", ["one of error, warn, info, debug, trace"]),
        ("headrace:\n  data_directory: data\n", ["an absolute path"]),
        ("headrace:\n  journal_bytes: 12\n", ["bytes from 1048576 to"]),
        ("headrace:\n  seed_servers: [10.0.0.1]\n", ["seed_servers[0]", "{host, port}"]),
        ("headrace:\n  seed_servers:\n    - {host: a:1}\n", [":3:", "with `port`"]),
        (
            "headrace:\n  seed_servers:\n    - {host: a}\n    - {host: a}\n",
            [":4:", "duplicate seed a"],
        ),
        ("headrace:\n  seed_servers: [{host: 0.0.0.0}]\n", ["0.0.0.0", "no other node"]),
        ("headrace:\n  empty_seed_starts_cluster: false\n", [":2:", "config bootstrap"]),
        ("headrace:\n  kafka_api: [{address: 0.0.0.0}]\n", ["advertised_kafka_api", "internal"]),
        ("headrace:\n  kafka_api: []\n", ["kafka_api", "a list of"]),
        (
            "headrace:\n  advertised_kafka_api: [{name: x, address: a}]\n",
            ["advertised_kafka_api[0]", "'x'", "kafka_api defines internal"],
        ),
        ("headrace:\n  rpc_server: {address: 0.0.0.0, port: 1}\n", ["advertised_rpc_api"]),
        (
            "headrace:\n  admin: {address: 127.0.0.1, port: 9092}\n",
            [":2:", "headrace.admin", "already used by kafka_api[0]"],
        ),
        (
            "headrace:\n  raft_heartbeat_interval_ms: 1000\n",
            ["raft_election_timeout_ms", "at least 3 times", "(1000)"],
        ),
        ("headrace:\n  message_max_bytes: 209715200\n", ["kafka_request_max_bytes (104857600)"]),
        (MULTI_NODE, [":2:", "message_max_bytes", "multi-node", "125829120"]),
        ("headrace:\n  rack: a\n  rack: b\n", [":3:", "duplicate key"]),
        ("headrace:\n  rack: [\n", ["not valid YAML"]),
        ("headrace:\n\track: a\n", [":2:", "not valid YAML"]),
        ("- a\n", [":1:", "must be a mapping"]),
        ("headrace: 5\n", [":1:", "expected a mapping"]),
        ("a: 1\n---\nb: 2\n", ["not valid YAML"]),
        ("headrace: {token_login: {keys: x}}", ["expected an HTTP", "(a non-empty string)"]),
        ("headrace: {console: {public_url: x}}", ["URL without a path"]),
        ("headrace: {console: {openid: {client_secret_file: x}}}", ["expected an absolute path"]),
        ("headrace: {tls: {principal_mapping_rules: [x]}}", ["expected `DEFAULT` or `RULE:"]),
        ("headrace: {admin: {allowed_hosts: [1 2]}}", ["expected an IP address or a host name"]),
        ("headrace: {http_proxy: {allow_origins: x}}", ["a list, each element a string"]),
    ],
)
def test_error_names_line_key_and_expected_value(text: str, expected: list[str]) -> None:
    output = "\n".join(problems(text))
    for part in expected:
        assert part in output
    assert output.startswith("f.yaml")


def test_problems_are_sorted_by_line() -> None:
    messages = problems("headrace:\n  rakc: a\n  node_id: -1\ntuner:\n  tune_x: 1\n")
    assert [line.split(":")[1] for line in messages] == ["2", "3", "5"]


def test_environment_variables_are_substituted(monkeypatch) -> None:
    text = """headrace:
  rack: ${env:ZONE}
  shards: ${env:CORES}
  rpc_server: {address: 0.0.0.0, port: 33145}
  advertised_rpc_api: {address: "${env:POD}.nodes", port: "3${env:PORT}"}
"""
    assert problems(text) == [
        f"f.yaml:{line}: headrace.{key}: the environment variable {name} is not set"
        for line, key, name in (
            (2, "rack", "ZONE"),
            (3, "shards", "CORES"),
            (5, "advertised_rpc_api.address", "POD"),
            (5, "advertised_rpc_api.port", "PORT"),
        )
    ]
    for name, value in {"ZONE": "08", "CORES": "2", "POD": "a", "PORT": "3146"}.items():
        monkeypatch.setenv(name, value)
    node = check(parse(text, Path("f.yaml"))).headrace
    assert (node.rack, node.shards, str(node.rpc_advertised())) == ("08", 2, "a.nodes:33146")
    # Kubernetes sets an empty variable on a host without a zone.
    monkeypatch.setenv("ZONE", "")
    assert check(parse(text, Path("f.yaml"))).headrace.rack is None
    monkeypatch.setenv("CORES", "two")
    (problem,) = problems(text)
    assert problem.startswith("f.yaml:3: headrace.shards: invalid value 'two'; expected an integer")


def test_config_file_search_order() -> None:
    assert find_config(Path("/x"), {"HEADRACE_CONFIG": "/y"}) == Path("/x")
    assert find_config(None, {"HEADRACE_CONFIG": "/y"}) == Path("/y")
    assert find_config(None, {}) == Path("/etc/headrace/headrace.yaml")


def test_unreadable_files_are_rejected(tmp_path: Path) -> None:
    for name, content, message in (
        ("none", None, "no such file"),
        ("latin", b"headrace:\n  rack: \xe9\n", ":2: is not UTF-8"),
        ("big", b"# " + b"x" * (1024 * 1024), "larger than"),
    ):
        path = tmp_path / name
        if content is not None:
            path.write_bytes(content)
        with pytest.raises(ConfigError, match=message):
            load(path)
    with pytest.raises(ConfigError, match="cannot be read"):
        load(tmp_path)


def test_advertised_addresses_follow_the_listeners() -> None:
    node = check(
        parse(
            "headrace:\n  rpc_server: {address: 10.1.1.1, port: 5}\n"
            "  admin: {address: 0.0.0.0, port: 9}\n"
            "  kafka_api: [{name: a, address: 0.0.0.0, port: 1},"
            " {name: b, address: 10.1.1.1, port: 2}]\n"
            "  advertised_kafka_api: [{name: a, address: x.example, port: 7}]\n",
            Path("f"),
        )
    ).headrace
    assert str(node.rpc_advertised()) == "10.1.1.1:5"
    assert str(node.admin_advertised()) == "10.1.1.1:9"
    assert [(e.name, e.address, e.port) for e in node.kafka_advertised()] == [
        ("a", "x.example", 7),
        ("b", "10.1.1.1", 2),
    ]
    assert node.shard_count() >= 1


def test_a_saved_switch_of_the_removed_aio_tuner_is_ignored(file: Path) -> None:
    file.write_text("tuner:\n  tune_aio_events: true\n  tune_network: false\n")
    assert load(file).tuner == TunerSettings(tune_network=False)


@pytest.mark.parametrize(
    ("membership", "files", "expected"),
    [
        ("0::/pod/box", {"pod/cpu.max": "150000 100000", "pod/box/cpu.max": "max 100000"}, 2),
        ("0::/", {"cpu.max": "50000 100000"}, 1),
        ("0::/", {}, 8),
        ("0::/", {"cpu.max": "1600000 100000"}, 8),
        (
            "4:memory:/a\n1:cpu,cpuacct:/b\n0::/",
            {"cpu/b/cpu.cfs_quota_us": "300000", "cpu/b/cpu.cfs_period_us": "100000"},
            3,
        ),
        ("1:cpu:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 8),
    ],
)
def test_cgroup_quota_limits_usable_cores(
    tmp_path, monkeypatch, membership, files, expected
) -> None:
    for name, text in files.items():
        file = tmp_path / "groups" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{text}\n")
    (tmp_path / "membership").write_text(f"{membership}\n")
    monkeypatch.setattr(cores, "CGROUPS", tmp_path / "groups")
    monkeypatch.setattr(cores, "MEMBERSHIP", tmp_path / "membership")
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(8)))
    assert cores.usable_cores() == expected


# -- editing ------------------------------------------------------------------------------------


def test_edit_preserves_other_lines(file: Path) -> None:
    before = file.read_text(encoding="utf-8").splitlines()
    edited = ConfigFile(file)
    edited.set(("headrace", "rack"), "zone-a")
    assert edited.save()
    after = file.read_text(encoding="utf-8").splitlines()
    changed = [(a, b) for a, b in zip(before, after, strict=True) if a != b]
    assert changed == [("  rack: null", "  rack: zone-a")]
    assert load(file).headrace.rack == "zone-a"


def test_invalid_result_is_not_written(file: Path) -> None:
    before = file.read_bytes()
    for path, value in (
        (("headrace", "node_id"), "x"),
        (("headrace", "kafka_api"), []),
        (("headrace", "raft_heartbeat_interval_ms"), 1400),
    ):
        edited = ConfigFile(file)
        edited.set(path, value)
        with pytest.raises(ConfigError):
            edited.save()
        assert file.read_bytes() == before
    with pytest.raises(ConfigError, match=r"did you mean headrace\.rack"):
        ConfigFile(file).set(("headrace", "rakc"), "a")


def test_a_broken_file_is_not_touched(file: Path) -> None:
    file.write_text("headrace: [\n", encoding="utf-8")
    with pytest.raises(ConfigError, match="not valid YAML"):
        ConfigFile(file)
    assert file.read_text(encoding="utf-8") == "headrace: [\n"


def test_an_invalid_file_can_be_repaired_by_an_edit(file: Path) -> None:
    text = file.read_text(encoding="utf-8").replace("rack: null", "rack: 5\n  rakc: 1")
    file.write_text(text, encoding="utf-8")
    edited = ConfigFile(file)
    edited.unset(("headrace", "rakc"))
    edited.set(("headrace", "rack"), "a")
    assert edited.save()
    assert load(file).headrace.rack == "a"


def test_concurrent_edit_is_not_overwritten(file: Path) -> None:
    edited = ConfigFile(file)
    edited.set(("headrace", "rack"), "a")
    other = file.read_text(encoding="utf-8") + "# by hand\n"
    file.write_text(other, encoding="utf-8")
    with pytest.raises(ConfigError, match="by another process"):
        edited.save()
    assert file.read_text(encoding="utf-8") == other


def test_mode_owner_and_symlink_are_preserved(file: Path, tmp_path: Path) -> None:
    file.chmod(0o604)
    if os.geteuid() == 0:
        os.chown(file, 12345, 54321)
    link = tmp_path / "link.yaml"
    link.symlink_to(file)
    edited = ConfigFile(link)
    edited.set(("headrace", "rack"), "a")
    edited.save()
    status = file.stat()
    assert stat.S_IMODE(status.st_mode) == 0o604
    if os.geteuid() == 0:
        assert (status.st_uid, status.st_gid) == (12345, 54321)
    assert link.is_symlink()
    assert sorted(entry.name for entry in tmp_path.iterdir()) == ["headrace.yaml", "link.yaml"]


def test_a_failed_write_leaves_the_old_file(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    before = file.read_bytes()

    def fail(_: int) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(ConfigError, match="No space left"):
        write_atomically(file, "headrace: {}\n")
    assert file.read_bytes() == before
    assert len(list(file.parent.iterdir())) == 1


def test_get_and_unset(file: Path) -> None:
    edited = ConfigFile(file)
    assert edited.get(("headrace", "kafka_api", 0, "port")) == 9092
    assert edited.get(("headrace", "nothing")) is UNSET
    edited.unset(("headrace", "advertised_kafka_api"))
    edited.save()
    assert "advertised_kafka_api" not in file.read_text(encoding="utf-8")
    with pytest.raises(ConfigError, match="is not set"):
        ConfigFile(file).unset(("headrace", "node_id"))


@pytest.mark.parametrize(
    ("text", "path"),
    [
        ("headrace.rack", ("headrace", "rack")),
        ("headrace.kafka_api[0].port", ("headrace", "kafka_api", 0, "port")),
        ("headrace.kafka_api.0.port", ("headrace", "kafka_api", 0, "port")),
    ],
)
def test_key_is_split_into_a_path(text: str, path: tuple[object, ...]) -> None:
    assert split_key(text) == path


@pytest.mark.parametrize("text", ["", ".", "a.", "a[", "a[x]", "a[-1]", "a]b", "a b"])
def test_malformed_key_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="invalid key"):
        split_key(text)


# -- mode and bootstrap -------------------------------------------------------------------------

DURABILITY = ("min_insync", "journal", "fsync", "write", "retention", "segment", "replication")


def test_mode_changes_only_developer_mode(file: Path) -> None:
    original = file.read_text(encoding="utf-8")
    for mode in ("production", "development"):
        edited = ConfigFile(file)
        apply_mode(edited, mode)
        assert [change.key for change in edited.changes] == ["headrace.developer_mode"]
        assert not any(word in c.key for c in edited.changes for word in DURABILITY)
        edited.save()
        repeated = ConfigFile(file)
        apply_mode(repeated, mode)
        assert repeated.changes == []
    # Switching back restores the original text.
    assert file.read_text(encoding="utf-8") == original


@pytest.mark.parametrize(
    ("text", "mode"),
    [
        ("p", "production"),
        ("prod", "production"),
        ("DEV", "development"),
        ("development", "development"),
        ("", None),
        ("x", None),
        ("productions", None),
    ],
)
def test_mode_can_be_abbreviated(text: str, mode: str | None) -> None:
    assert parse_mode(text) == mode


def test_bootstrap_fills_in_seeds_and_placeholders_only(file: Path) -> None:
    edited = ConfigFile(file)
    bootstrap(edited, "10.0.0.1", SEEDS, None)
    edited.save()
    node = load(file).headrace
    assert [(seed.host, seed.port) for seed in node.seed_servers] == SEEDS
    assert node.empty_seed_starts_cluster is False
    assert node.rpc_server.address == node.admin.address == "10.0.0.1"
    assert node.kafka_api[0].address == node.kafka_advertised()[0].address == "10.0.0.1"
    original = TEMPLATE.read_text(encoding="utf-8")
    comments = [line for line in original.splitlines() if line.lstrip().startswith("#")]
    after = file.read_text(encoding="utf-8").splitlines()
    assert [line for line in after if line.lstrip().startswith("#")] == comments
    repeated = ConfigFile(file)
    bootstrap(repeated, "10.0.0.1", SEEDS, None)
    assert repeated.changes == []


def test_bootstrap_keeps_custom_addresses(file: Path) -> None:
    file.write_text(
        "headrace:\n"
        "  rpc_server: {address: 192.168.7.7, port: 1234}\n"
        "  kafka_api:\n"
        "    - {name: in, address: 0.0.0.0, port: 1}\n"
        "    - {name: out, address: 192.168.7.7, port: 2}\n"
        "  advertised_kafka_api:\n"
        "    - {name: in, address: k.example, port: 9}\n",
        encoding="utf-8",
    )
    edited = ConfigFile(file)
    bootstrap(edited, "10.0.0.1", SEEDS[:1], None)
    edited.save()
    node = load(file).headrace
    assert node.rpc_server.address == "192.168.7.7"
    assert [entry.address for entry in node.kafka_api] == ["0.0.0.0", "192.168.7.7"]
    assert node.kafka_advertised()[0].address == "k.example"
    assert node.admin.address == "10.0.0.1"
    assert node.empty_seed_starts_cluster is True


def test_bootstrap_sets_the_advertised_kafka_address(file: Path) -> None:
    edited = ConfigFile(file)
    bootstrap(edited, "10.0.0.1", SEEDS, ("kafka.example", 19092))
    edited.save()
    node = load(file).headrace
    assert node.kafka_api[0].address == "10.0.0.1"
    assert (node.kafka_advertised()[0].address, node.kafka_advertised()[0].port) == (
        "kafka.example",
        19092,
    )


def test_bootstrap_works_on_an_empty_file(file: Path) -> None:
    file.write_text("# mine\n", encoding="utf-8")
    edited = ConfigFile(file)
    bootstrap(edited, "10.0.0.1", SEEDS, None)
    edited.save()
    assert load(file).headrace.rpc_server.address == "10.0.0.1"
    assert file.read_text(encoding="utf-8").startswith("# mine\n")


def test_endpoints() -> None:
    assert parse_endpoint("a", 1) == ("a", 1)
    assert parse_endpoint("a:2", 1) == ("a", 2)
    assert parse_endpoint("[::1]:2", 1) == ("::1", 2)
    assert parse_endpoint("::1", 1) == ("::1", 1)
    for bad in ("", ":1", "a:", "a:b", "a:99999", "a:0"):
        with pytest.raises(ValueError, match=r"HOST|port"):
            parse_endpoint(bad, 1)


def test_importing_the_package_is_cheap() -> None:
    heavy = ("pydantic", "typer", "confluent_kafka", "httpx", "ruamel")
    code = f"import sys, headrace, headrace.cli; print([m for m in {heavy} if m in sys.modules])"
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "broker")}
    process = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=True
    )
    assert process.stdout.strip() == "[]"


RACKS = ["08", "09", "1e3", "0o17", "1", "1.50", "true", "no", "2026-12-19", "#1", "a # b", "1:30"]


@pytest.mark.random
@given(
    st.sampled_from(RACKS)
    | st.text(st.characters(categories=["L", "N", "P", "S"]), min_size=1, max_size=20)
)
def test_strings_written_as_yaml_1_1_are_preserved(rack: str) -> None:
    """Ansible writes the file as YAML 1.1, and the node reads it as YAML 1.2."""
    written = yaml.safe_dump({"headrace": {"rack": rack}}, allow_unicode=True)
    assert check(parse(written, Path("headrace.yaml"))).headrace.rack == rack


@pytest.mark.parametrize("rack", RACKS)
def test_string_input_is_stored_verbatim(file: Path, rack: str) -> None:
    edited = ConfigFile(file)
    edited.set(("headrace", "rack"), text_value(rack))
    edited.save()
    assert load(file).headrace.rack == rack
    assert text_value(f"'{rack}'") == rack


def test_unquoted_numeric_rack_is_a_string() -> None:
    for text, rack in [("08", "08"), ("1", "1"), ("1e3", "1e3"), ("07 # east", "07")]:
        settings = check(parse(f"headrace:\n  rack: {text}\n", Path("headrace.yaml")))
        assert settings.headrace.rack == rack
