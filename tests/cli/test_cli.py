"""CLI tests that need no cluster. Most run the command in a subprocess."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from headrace import __version__
from headrace.cli import app
from headrace.cli.dev.cluster import DevCluster
from headrace.cli.errors import CliError
from headrace.cli.generate_reference import commands
from headrace.cli.topic.consume import _resolve_offset
from headrace.cli.topic.lines import LineSplitter
from headrace.words import NOTHING_TO_RECOVER

from support.doubles.cannedapi import admin_api
from support.nodes.forkedcli import run_cli

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).parents[2]


def run(
    *arguments: str, text: str = "", wrapper: tuple[str, ...] = (), **environment: str
) -> subprocess.CompletedProcess[str]:
    """Run `headrace` in a clean environment, optionally through a `wrapper` command."""
    env = {"PATH": os.environ["PATH"], "HOME": "/nonexistent", "COLUMNS": "100", **environment}
    if not wrapper and all(name.startswith("HEADRACE_") for name in environment):
        return run_cli(*arguments, stdin=text, env=env, cwd=Path.cwd())
    return subprocess.run(
        [*wrapper, sys.executable, "-m", "headrace", *arguments],
        input=text,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        env={"PYTHONPATH": str(ROOT / "broker"), **env},
    )


def assert_error(process: subprocess.CompletedProcess[str], status: int, *fragments: str) -> str:
    """Assert a clean failure whose message contains all `fragments`, and return the message."""
    assert process.returncode == status, (process.stdout, process.stderr)
    assert "Traceback" not in process.stderr
    assert process.stdout == ""
    # A destructive command names its cluster first.
    assert re.match(r"(\w+ing .* in cluster \S+\n)?error: ", process.stderr), process.stderr
    for fragment in fragments:
        assert fragment in process.stderr
    return process.stderr


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "headrace.yaml"
    assert run("config", "init", "--config", str(path)).returncode == 0
    return path


@pytest.fixture
def closed_port() -> Iterator[str]:
    """Yield an address that is reserved for this test but has no listener."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{unused.getsockname()[1]}"


# -- start-up, help, usage ----------------------------------------------------------------------


def test_version_is_the_same_in_every_form() -> None:
    assert run("version").stdout == f"headrace {__version__}\n"
    assert run("--version").stdout == f"headrace {__version__}\n"
    assert json.loads(run("version", "--format", "json").stdout) == {"version": __version__}


def imported_packages(*arguments: str) -> set[str]:
    process = run(*arguments, PYTHONPROFILEIMPORTTIME="1")
    assert process.returncode == 0
    return {line.rpartition("|")[2].strip().split(".")[0] for line in process.stderr.splitlines()}


def test_version_and_help_import_no_heavy_libraries() -> None:
    heavy = {"confluent_kafka", "fastapi", "httpx", "pydantic", "rich", "ruamel", "typer"}
    assert imported_packages("version") & heavy == set()
    assert imported_packages("--help") & heavy == {"typer"}


@pytest.mark.parametrize("command", ["start", "dev"])
def test_a_node_does_not_load_the_other_commands(command: str) -> None:
    process = run(command, "--help", PYTHONPROFILEIMPORTTIME="1")
    assert process.stdout.startswith(f"Usage: headrace {command} ")
    assert "headrace.cli.runner" in process.stderr
    assert "headrace.cli.topic" not in process.stderr


def test_cli_works_without_rich(tmp_path: Path, closed_port: str) -> None:
    missing = dict.fromkeys(("rich", "pygments", "markdown_it", "mdurl"))
    (tmp_path / "sitecustomize.py").write_text(f"import sys; sys.modules.update({missing})")
    env = {"PYTHONPATH": f"{tmp_path}:{ROOT / 'broker'}", "TYPER_USE_RICH": "1"}
    assert "--partitions" in run("topic", "create", "--help", **env).stdout
    assert_error(run("topic", "craete", **env), 2, "craete")
    assert_error(run("cluster", "info", "-a", closed_port, **env), 1, "unreachable")
    completion = {"_HEADRACE_COMPLETE": "complete_zsh", "_TYPER_COMPLETE_ARGS": "headrace top"}
    assert "topic" in run(**env, **completion).stdout


@pytest.mark.parametrize("name", [name for name, _ in commands()])
def test_every_command_has_help_and_both_formats(name: str, capsys) -> None:
    assert app.run([*name.split()[1:], "--help"]) == 0
    assert "--format" in capsys.readouterr().out
    command = dict(commands())[name]
    assert command.help
    for parameter in command.params:
        assert parameter.help, f"{name}: {parameter.name} has no help"


@pytest.mark.parametrize(
    ("arguments", "fragments"),
    [
        (["conf"], ["'conf'", "config"]),
        (["mode"], ["MODE", "headrace mode --help"]),
        (["mode", "fast"], ["'fast'", "development or production"]),
        (["topic", "create"], ["TOPIC", "headrace topic create --help"]),
        (["topic", "list", "--format", "xml"], ["xml", "text"]),
        (["topic", "list", "--brokrs", "x"], ["--brokrs"]),
        (["dev", "up", "--nodes", "99"], ["--nodes", "15"]),
        (["tune"], ["headrace tune list"]),
        (["tune", "swapiness"], ["did you mean swappiness?"]),
        (["tune", "all", "--check", "--dry-run"], ["mutually exclusive"]),
        (["config", "bootstrap", "--self", "node 1"], ["'node 1'", "not an IP address"]),
        (["config", "bootstrap", "--self", "0.0.0.0"], ["wildcard address"]),
        (["config", "bootstrap", "--self", "10.0.0.1", "--ips", "a:b"], ["'a:b'"]),
        (["config", "set", "a"], ["KEY VALUE"]),
        (["topic", "list"], ["--brokers", "HEADRACE_BROKERS"]),
        (["cluster", "health"], ["--admin", "HEADRACE_ADMIN"]),
        (["topic", "consume", "t", "-g", "g", "-o", "5", "-b", "x"], ["--group"]),
        (["topic", "produce", "t", "--acks", "2", "-b", "x"], ["--acks 2"]),
        (["topic", "create", "t", "-c", "retention.ms=1GB", "-b", "x:1"], ["7d"]),
        (["quota", "delete", "ann"], ["user:NAME"]),
        (["topic", "create", "t", "-c", "x", "-b", "x:1"], ["KEY=VALUE"]),
    ],
)
def test_usage_error_exits_2_with_a_hint(
    arguments: list[str], fragments: list[str], tmp_path: Path
) -> None:
    assert_error(run(*arguments, HEADRACE_CONFIG=str(tmp_path / "none.yaml")), 2, *fragments)


@pytest.mark.parametrize(
    ("command", "option"), [(("topic", "list"), "--brokers"), (("cluster", "health"), "--admin")]
)
def test_unreadable_node_config_suggests_a_fix(
    command: tuple[str, ...], option: str, tmp_path: Path
) -> None:
    """The package makes the file and its directory accessible only to root and the service."""
    directory = tmp_path / "etc"
    directory.mkdir()
    (directory / "headrace.yaml").touch()
    directory.chmod(0)
    no_override = ("setpriv", "--bounding-set", "-dac_override,-dac_read_search")
    wrapper = no_override if os.geteuid() == 0 else ()
    try:
        process = run(*command, wrapper=wrapper, HEADRACE_CONFIG=str(directory / "headrace.yaml"))
    finally:
        directory.chmod(0o700)
    assert_error(process, 2, option, "permission denied", "sudo")


def test_group_without_subcommand_prints_help() -> None:
    for name in ("config", "topic", "group", "cluster"):
        process = run(name)
        assert process.returncode == 2
        assert f"Usage: headrace {name}" in process.stderr


def test_shell_completion() -> None:
    """Typer detects the shell from the parent process, so run the command under bash."""
    output = run("--show-completion", wrapper=("bash", "-c", '"$@"; exit', "bash"))
    assert "complete -o default -F _headrace_completion headrace" in output.stdout, output.stderr
    env = {"_HEADRACE_COMPLETE": "complete_bash", "COMP_WORDS": "headrace top", "COMP_CWORD": "1"}
    assert run(**env).stdout.split() == ["topic"]


# -- configuration ------------------------------------------------------------------------------


def test_init_does_not_overwrite(file: Path) -> None:
    file.write_text("mine", encoding="utf-8")
    assert_error(run("config", "init", "--config", str(file)), 1, "--force")
    assert file.read_text(encoding="utf-8") == "mine"
    assert run("config", "init", "--config", str(file), "--force").returncode == 0
    assert run("config", "lint", HEADRACE_CONFIG=str(file)).returncode == 0


def test_production_setup_sequence_is_idempotent(file: Path) -> None:
    env = {"HEADRACE_CONFIG": str(file)}
    first = run("mode", "prod", "--format", "json", **env)
    assert first.returncode == 0, first.stderr
    assert json.loads(first.stdout)["changes"] == [
        {"key": "headrace.developer_mode", "before": True, "after": False}
    ]
    bootstrap = ("config", "bootstrap", "--self", "10.0.0.2", "--ips", "10.0.0.1,10.0.0.2,10.0.0.3")
    keys = [
        c["key"] for c in json.loads(run(*bootstrap, "--format", "json", **env).stdout)["changes"]
    ]
    assert "headrace.seed_servers" in keys
    assert "headrace.empty_seed_starts_cluster" in keys
    assert (
        run("config", "set", "headrace.empty_seed_starts_cluster", "false", **env).returncode == 0
    )
    assert run("config", "get", "headrace.rpc_server.address", **env).stdout == "10.0.0.2\n"
    after = file.read_bytes()
    for command in (("mode", "production"), bootstrap):
        assert json.loads(run(*command, "--format", "json", **env).stdout)["changes"] == []
    assert file.read_bytes() == after


def test_mode_reports_changes_and_disabled_tuners(file: Path) -> None:
    env = {"HEADRACE_CONFIG": str(file)}
    assert run("config", "set", "tuner.tune_network", "false", **env).returncode == 0
    process = run("mode", "production", **env)
    assert "headrace.developer_mode: true -> false" in process.stdout
    assert "disabled tuners: network" in process.stdout
    reverted = run("mode", "d", **env)
    assert "headrace.developer_mode: false -> true" in reverted.stdout
    assert run("config", "get", "tuner.tune_network", **env).stdout == "false\n"


def test_set_accepts_yaml_list_indexes_and_multiple_keys(file: Path) -> None:
    env = {"HEADRACE_CONFIG": str(file)}
    for arguments in (
        ("headrace.kafka_api[1]", "{name: out, address: 10.0.0.1, port: 19092}"),
        ("headrace.kafka_api[1].port=19093", "headrace.rack=a"),
        ("headrace.log_retention_ms", "-1"),
        ("headrace.raft_election_timeout_ms=300", "headrace.raft_heartbeat_interval_ms=50"),
    ):
        process = run("config", "set", *arguments, **env)
        assert process.returncode == 0, process.stderr
    out = run("config", "get", "headrace.kafka_api[1]", "--format", "json", **env).stdout
    assert {"name": "out", "address": "10.0.0.1", "port": 19093}.items() <= json.loads(out).items()
    assert run("config", "get", "headrace.log_retention_ms", **env).stdout == "-1\n"
    assert run("config", "unset", "headrace.log_retention_ms", **env).returncode == 0
    assert run("config", "get", "headrace.log_retention_ms", **env).stdout == "604800000\n"


def test_invalid_set_is_explained_and_leaves_the_file_unchanged(file: Path) -> None:
    before = file.read_bytes()
    env = {"HEADRACE_CONFIG": str(file)}
    for arguments, fragments in (
        (("headrace.node_id", "x"), ["headrace.node_id", "an integer"]),
        (("headrace.rakc", "x"), ["did you mean headrace.rack?"]),
        (("rack", "x"), ["did you mean headrace.rack?"]),
        (("headrace.kafka_api[7].port", "1"), ["the next index is 1"]),
        (("headrace.kafka_api[0].port", "70000"), ["from 1 to 65535"]),
    ):
        assert_error(run("config", "set", *arguments, **env), 1, str(file), *fragments)
        assert file.read_bytes() == before


def test_lint_lists_every_problem(file: Path) -> None:
    file.write_text("headrace:\n  rakc: a\n  node_id: x\n", encoding="utf-8")
    process = run("config", "lint", "--config", str(file))
    assert assert_error(process, 1, f"{file}:2:", f"{file}:3:").count("error: ") == 2
    as_json = run("config", "lint", "--config", str(file), "--format", "json")
    assert as_json.returncode == 1
    data = json.loads(as_json.stdout)
    assert [problem["line"] for problem in data["problems"]] == [2, 3]
    assert data["valid"] is False


def test_printed_config_round_trips(file: Path, tmp_path: Path) -> None:
    copy = tmp_path / "copy.yaml"
    copy.write_text(run("config", "print", "--config", str(file)).stdout, encoding="utf-8")
    assert run("config", "lint", "--config", str(copy)).returncode == 0
    output = run("config", "print", "--config", str(copy), "--format", "json").stdout
    assert json.loads(output) == json.loads(
        run("config", "print", "--config", str(file), "--format", "json").stdout
    )


def test_start_exits_2_on_invalid_config(file: Path) -> None:
    file.write_text("headrace:\n  rakc: a\n", encoding="utf-8")
    assert_error(
        run("start", "--config", str(file)), 2, f"{file}:2:", "did you mean headrace.rack?"
    )
    assert_error(run("start", "--config", str(file.parent / "no.yaml")), 2, "no such file")


# -- tune ---------------------------------------------------------------------------------------


def test_tune_from_config_does_nothing_in_development_mode(file: Path, tmp_path: Path) -> None:
    report = tmp_path / "run" / "report.json"
    process = run("tune", "--from-config", "--config", str(file), "--report", str(report))
    assert process.returncode == 0
    assert "development mode" in process.stderr
    assert json.loads(report.read_text())["tuners"] == []


def test_tune_list_help_and_dry_run() -> None:
    names = [
        t["name"] for t in json.loads(run("tune", "list", "--format", "json").stdout)["tuners"]
    ]
    assert "swappiness" in names
    for name in names:
        assert f"tuner.tune_{name}" in run("tune", "help", name).stdout
    process = run("tune", "all", "--dry-run", "--format", "json")
    assert process.returncode == 0
    assert [t["name"] for t in json.loads(process.stdout)["tuners"]] == names


# -- the admin API ------------------------------------------------------------------------------


HEALTHY = {
    "is_healthy": True,
    "unhealthy_reasons": [],
    "controller_id": 0,
    "all_nodes": [0, 1, 2],
    "nodes_down": [],
    "leaderless_count": 0,
    "leaderless_partitions": [],
    "under_replicated_count": 0,
    "under_replicated_partitions": [],
    "nodes_out_of_service": [],
    "nodes_with_wrong_clock": [],
    "healing": [],
    "offline_partitions": [],
    "internal_topics_below_target": [],
    "quorum_risks": [],
    "lost_offsets": [],
    "backup_problems": [],
    "missing_topics": [],
    "security_alerts": [],
}
UNHEALTHY = {
    **HEALTHY,
    "is_healthy": False,
    "unhealthy_reasons": ["nodes_down"],
    "nodes_down": [2],
    "nodes_out_of_service": [{"node_id": 1, "why": "its disk is nearly full"}],
    "under_replicated_count": 5,
    "under_replicated_partitions": ["kafka/t/0"],
}
OVERVIEW = "/v1/cluster/health_overview"


def test_health_exits_3_when_unhealthy() -> None:
    with admin_api({OVERVIEW: (200, HEALTHY)}) as address:
        process = run("cluster", "health", "-a", address)
        assert process.returncode == 0
        assert "healthy:" in process.stdout
        assert (
            json.loads(run("cluster", "health", "-a", address, "--format", "json").stdout)
            == HEALTHY
        )
    with admin_api({OVERVIEW: (200, UNHEALTHY)}) as address:
        process = run("cluster", "health", HEADRACE_ADMIN=address)
        assert process.returncode == 3
        assert "5 (kafka/t/0, ...)" in process.stdout
        assert run("cluster", "health", "--no-exit-code", "-a", address).returncode == 0


def test_health_watches_until_healthy() -> None:
    responses = iter([UNHEALTHY, UNHEALTHY, HEALTHY])
    with admin_api({OVERVIEW: lambda: (200, next(responses))}) as address:
        process = run("cluster", "health", "--watch", "--format", "json", "-a", address)
    assert process.returncode == 0
    assert [json.loads(line)["is_healthy"] for line in process.stdout.splitlines()] == [False, True]


def test_info_uses_the_first_reachable_address(closed_port: str) -> None:
    brokers = [
        {
            "node_id": 0,
            "is_alive": True,
            "internal_rpc_address": "127.0.0.1",
            "internal_rpc_port": 5,
            "rack": None,
            "version": "1",
        }
    ]
    responses = {
        "/v1/cluster/uuid": (200, {"cluster_uuid": "u-1"}),
        "/v1/brokers": (200, brokers),
        OVERVIEW: (200, HEALTHY),
    }
    with admin_api(responses) as address:
        process = run("cluster", "info", "-a", f"{closed_port},{address}")
        assert process.returncode == 0, process.stderr
        assert "u-1" in process.stdout


def test_unreachable_admin_api_exits_1_and_error_response_exits_3(closed_port: str) -> None:
    assert_error(run("cluster", "health", "-a", closed_port), 1, "is unreachable", closed_port)
    with admin_api({OVERVIEW: (503, {"message": "not ready"})}) as address:
        assert_error(run("cluster", "health", "-a", address), 3, "503", "not ready")


REPLICAS = {
    "leader_id": None,
    "copies": [
        {
            "node_id": 1,
            "log_start": 0,
            "log_end": 300,
            "missing": [[7, 9], [20, 30]],
            "newest_ms": 0,
            "is_damaged": False,
            "is_recommended": False,
            "error": None,
        },
        {
            "node_id": 2,
            "log_start": None,
            "log_end": None,
            "missing": [],
            "newest_ms": None,
            "is_damaged": False,
            "is_recommended": False,
            "error": "node is unreachable",
        },
    ],
}
FLIGHTS = "/v1/partitions/kafka/flights/3/copies"


@pytest.mark.parametrize("arguments", [("flights", "3"), ("flights/3",), ("kafka/flights/3",)])
def test_recover_accepts_every_partition_notation(arguments: tuple[str, ...]) -> None:
    responses = {FLIGHTS: (200, REPLICAS), OVERVIEW: (200, HEALTHY)}
    with admin_api(responses) as address:
        process = run("partition", "recover", *arguments, "-a", address)
    assert process.stdout.splitlines() == [
        "NODE  START  END  LOST  NEWEST RECORD",
        "   1      0  300    12  1970-01-01 00:00:00+00:00",
        "   2      -    -     -  -                          node is unreachable",
        "",
        (
            "The partition has no leader. If the missing replicas are permanently lost, "
            "recover from a remaining one:"
        ),
        "  headrace partition recover flights 3 --from NODE",
    ]


def test_recover_warns_if_the_recommended_replica_has_lost_records() -> None:
    replica = {**REPLICAS["copies"][0], "is_damaged": True, "is_recommended": True}
    responses = {FLIGHTS: (200, {**REPLICAS, "copies": [replica]}), OVERVIEW: (200, HEALTHY)}
    with admin_api(responses) as address:
        lines = run("partition", "recover", "flights", "3", "-a", address).stdout.splitlines()
    assert lines[1].endswith("  damaged, recommended")
    assert "LOST no longer falls" in lines[3]
    assert lines[-1].endswith("Copy the data directories first.")


def test_recover_suggests_recovering_the_controller_first() -> None:
    responses = {FLIGHTS: (200, REPLICAS), OVERVIEW: (200, {**HEALTHY, "controller_id": None})}
    with admin_api(responses) as address:
        process = run("partition", "recover", "flights", "3", "-a", address)
    assert process.stdout.endswith("\n  headrace partition recover headrace/controller\n")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["flights", "--from", "1"], "missing partition number"),
        (["headrace/contoller", "0"], "invalid topic 'headrace/contoller'"),
        (["kafka/flights/3", "4"], "invalid topic 'kafka/flights/3'"),
        (["", "0"], "invalid topic ''"),
        ([], "TOPIC PARTITION, or --all"),
        (["--all", "flights", "3"], "--all takes a topic name"),
        (["--all", ""], "--all takes a topic name"),
        (["--all", "--from", "1"], "cannot be used with --all"),
    ],
)
def test_recover_rejects_invalid_partitions(
    arguments: list[str], message: str, closed_port: str
) -> None:
    assert_error(run("partition", "recover", *arguments, "-a", closed_port), 2, message)


def test_recover_all_continues_after_a_failure_and_skips_new_leaders() -> None:
    step = {"nodes_down": [2], "source": 1, "is_empty": False, "lost": [], "reason": None}
    plan = [{**step, "partition": f"kafka/t/{n}"} for n in range(3)]
    results = [
        (503, {"message": "the disk failed"}),
        (409, {"message": f"node 1 leads t/1: {NOTHING_TO_RECOVER}"}),
        (200, {"leader_id": 1, "replicas": [1], "lost": [[3, 5], [9, 9]]}),
    ]
    responses = {f"/v1/partitions/kafka/t/{n}/recover_recommended": results[n] for n in range(3)}
    with admin_api({**responses, "/v1/cluster/recovery_plan?empty=false": (200, plan)}) as address:
        process = run("partition", "recover", "--all", "--yes", "-a", address)
    rows = process.stdout.splitlines()[1:4]
    assert [row.split()[3] for row in rows] == ["offline", "skipped", "recovered"]
    assert rows[2].endswith("2 offsets (3 to 4) and any records from offset 9 onward")
    assert process.returncode == 3


def test_client_error_prints_only_the_server_message() -> None:
    not_found = (404, {"code": "not_found", "message": "there is no topic 'flights'"})
    with admin_api({FLIGHTS: not_found}) as address:
        process = run("partition", "recover", "flights", "3", "-a", address)
    assert assert_error(process, 3) == "error: there is no topic 'flights'\n"


def test_ctrl_c_exits_130_without_traceback() -> None:
    with admin_api({OVERVIEW: (200, UNHEALTHY)}) as address:
        process = subprocess.Popen(
            [sys.executable, "-m", "headrace", "cluster", "health", "--watch", "-a", address],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env={**os.environ, "PYTHONPATH": str(ROOT / "broker"), "PYTHONUNBUFFERED": "1"},
        )
        assert process.stdout is not None
        assert process.stdout.readline().startswith("healthy:")
        process.send_signal(signal.SIGINT)
        _, errors = process.communicate(timeout=60)
    assert process.returncode == 130
    assert errors == "interrupted\n"


def test_closed_pipe_prints_no_traceback() -> None:
    process = subprocess.Popen(
        [sys.executable, "-m", "headrace", "config", "print", "--defaults"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env={**os.environ, "PYTHONPATH": str(ROOT / "broker"), "PYTHONUNBUFFERED": "1"},
    )
    assert process.stdout is not None
    process.stdout.close()
    assert process.stderr is not None
    with process.stderr as errors:
        assert "Traceback" not in errors.read()
    assert process.wait(60) == 1


# -- Kafka clients without a cluster ------------------------------------------------------------


@pytest.mark.parametrize(
    "arguments",
    [
        ("topic", "list"),
        ("topic", "describe", "t"),
        ("topic", "create", "t"),
        ("topic", "delete", "t"),
        ("topic", "consume", "t"),
        ("group", "list"),
        ("group", "describe", "g"),
    ],
)
def test_unreachable_cluster_exits_1(arguments: tuple[str, ...], closed_port: str) -> None:
    assert_error(run(*arguments, "-b", closed_port, "--timeout", "1"), 1, closed_port)


def test_produce_to_unreachable_cluster_fails(closed_port: str) -> None:
    process = run("topic", "produce", "t", "-b", closed_port, "--timeout", "1", text="a\tb\n")
    assert_error(process, 1, f"no response from {closed_port}")


def test_lines_are_split_into_key_and_value() -> None:
    assert LineSplitter(b"\t", None).split(b"k\tv\tw") == (b"k", b"v\tw")
    assert LineSplitter(b"\t", None).split(b"v") == (None, b"v")
    assert LineSplitter(b"", None).split(b"k\tv") == (None, b"k\tv")
    assert LineSplitter(b"\t", "fixed").split(b"k\tv") == (b"fixed", b"k\tv")


def test_start_offset_is_resolved_against_watermarks() -> None:
    for offset, expected in {"start": 10, "end": 20, "15": 15, "3": 10, "99": 20}.items():
        assert _resolve_offset(None, {("t", 0): (10, 20)}, offset) == {("t", 0): expected}
    with pytest.raises(CliError, match="start, end, N or -N"):
        _resolve_offset(None, {}, "middle")


def test_make_dev_cluster_is_discovered(tmp_path: Path) -> None:
    directory = tmp_path / "build/dev"
    directory.mkdir(parents=True)
    DevCluster.plan(directory, 29000, 1, 0).save()
    process = run("dev", "status", wrapper=("env", "-C", str(tmp_path)))
    assert process.returncode == 3
    assert f"stopped  {directory}/node-0" in process.stdout
