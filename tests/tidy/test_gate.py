"""How the release gate runs and reports its steps.

The real steps take hours, so scripts replace Cargo, make and the programs. Each records its
call, and then fails or hangs if the test has created a file that says so.
"""

import importlib.util
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from support.clients.records import eventually
from support.nodes.devcluster import ROOT, has_exited

STEPS = ["model", "plans", "nodes", "links", "shards", "properties", "python"]
STEPS += ["fuzz", "aging", "drill"]
PROGRAM = """#!/bin/bash
name=${0##*/}
cd "$TREE"
echo "$name $* seed=$PROPTEST_RNG_SEED" $HEADRACE_SIM_SEEDS $FUZZ_TOTAL_SECONDS $FUZZ \\
  ${PROPTEST_CASES:+cases=$PROPTEST_CASES} ${HEADRACE_TEST_SEARCH:+search} >>calls
echo "output of $name"
if [ -e "$name.hangs" ]; then
  (trap '' TERM; echo $BASHPID >child.new; mv child.new child; exec sleep 600) &
  wait
fi
if [ "$name" = cargo ]; then
  for program in model sim-nodes seeds; do
    printf '{"reason":"","target":{"name":"%s"},"executable":"bin/%s"}\\n' $program $program
  done
fi
! grep -qsx -e always -e "$PROPTEST_RNG_SEED" "$name.fails"
"""


@pytest.fixture
def tree(tmp_path, monkeypatch) -> Path:
    for name in ("bin", "tools", "broker/engine"):
        (tmp_path / name).mkdir(parents=True)
    shutil.copy(ROOT / "tools/gate.py", tmp_path / "tools")
    programs = ("cargo", "make", "model", "sim-nodes", "seeds", "python")
    for name in (*(f"bin/{program}" for program in programs), "tools/fuzz"):
        (tmp_path / name).write_text(PROGRAM)
        (tmp_path / name).chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    monkeypatch.setenv("TREE", str(tmp_path))
    monkeypatch.setenv("CARGO_TEST", "cargo test")
    monkeypatch.setenv("PROPTEST_RNG_SEED", "1000")
    for name in ("HEADRACE_SIM_SEEDS", "PROPTEST_CASES", "HEADRACE_TEST_SEARCH"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


@pytest.fixture
def gate(tree, monkeypatch, capsys):
    """Return a function that runs the gate and returns its exit status and output.

    On the gate's clock, a batch of shard seeds takes 2 s per seed, a round of Rust tests takes
    280 s, and a hang takes a day.
    """
    spec = importlib.util.spec_from_file_location("gate", tree / "tools/gate.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)

    def monotonic() -> int:
        seeds = sum(int(call.split()[-1]) for call in calls("seeds"))
        return 2 * seeds + 280 * len(rounds()) + 86_400 * (tree / "child").exists()

    def run(*arguments: str) -> tuple[int, str]:
        module.sys = SimpleNamespace(executable="python")
        with monkeypatch.context() as patch:
            patch.setattr(sys, "argv", ["gate", *arguments])
            patch.setattr(signal, "signal", lambda *_: None)
            try:
                status = module.main()
            except SystemExit as error:
                status = error.code
        return status, "".join(capsys.readouterr())

    module.time = SimpleNamespace(monotonic=monotonic)
    return run


def calls(program: str = "") -> list[str]:
    lines = Path("calls").read_text().splitlines() if Path("calls").exists() else []
    return [line for line in lines if line.startswith(program)]


def rounds() -> list[str]:
    return [call.partition(" seed=")[2] for call in calls("cargo") if " cases=" in call]


def summary(output: str) -> dict[str, str]:
    return dict(re.findall(r"^(\w+): (\w+)", output.partition("== summary")[2], re.MULTILINE))


def wait_until_the_child_exits() -> None:
    eventually(lambda: has_exited(int(Path("child").read_text())), "the step's child exits")


def test_all_steps_share_one_fresh_seed_and_144_minutes(gate, monkeypatch):
    monkeypatch.delenv("PROPTEST_RNG_SEED")
    monkeypatch.setenv("FUZZ", "raft")
    status, output = gate()
    assert (status, summary(output)) == (0, dict.fromkeys(STEPS, "passed"))
    assert sum(map(float, re.findall(r"\(([\d.]+) min after", output))) == 144
    seed = re.search(r"PROPTEST_RNG_SEED=(\d+)", output)[1]
    options = f"--first-seed {seed} --out build/gate/{{}} seed={seed}".format
    assert calls("sim-nodes") == [
        f"sim-nodes replay broker/engine/crates/sim-nodes/plans --seconds 600 {options('plans')}",
        f"sim-nodes search --seconds 2100 {options('nodes')}",
        f"sim-nodes search link --seconds 480 {options('links')}",
        f"sim-nodes age {seed} 13 seed={seed}",
        f"sim-nodes age-bucket {seed} 52 seed={seed}",
    ]
    assert calls("fuzz")[-1] == f"fuzz  seed={seed} 840"
    assert calls()[-2] == f"make build seed={seed}"
    assert calls()[-1].endswith(f" tests/faults/test_drill.py seed={seed} search")
    assert calls("python")[0].endswith(f"or hosts) tests seed={seed} search")
    assert "output of sim-nodes" in output
    assert "output of sim-nodes" in Path("build/gate/nodes.log").read_text()
    assert f"PROPTEST_RNG_SEED={seed} " not in gate("links")[1]


def test_a_failed_step_does_not_stop_later_ones(gate):
    Path("sim-nodes.fails").write_text("always")
    status, output = gate("--minutes=16", "nodes", "fuzz")
    assert (status, summary(output)) == (1, {"nodes": "FAILED", "fuzz": "passed"})
    assert " --seconds 210 " in calls("sim-nodes")[0]
    rerun = "PROPTEST_RNG_SEED=1000 make gate GATE=nodes GATE_MINUTES=16\n"
    assert rerun in output.partition("== summary")[2]


def test_the_model_is_optimized_and_never_shortened(gate, monkeypatch):
    monkeypatch.setenv("CARGO_TEST", "cargo unoptimized")
    status, output = gate("--minutes=16", "model")
    assert status == 0
    assert calls("model") == ["model --ignored --nocapture --test-threads=1 seed=1000"]
    assert calls("cargo")[0].startswith("cargo test --release --locked --no-run --config ")
    assert "== model (5.0 min" in output


def test_a_compile_error_fails_the_step_and_is_shown(gate):
    Path("cargo.fails").write_text("always")
    status, output = gate("nodes")
    assert (status, calls("sim-nodes")) == (1, [])
    assert "output of cargo" in output


def test_shard_batches_fill_the_budget_with_consecutive_seeds(gate):
    assert gate("--minutes=245", "shards")[0] == 0
    batches = [call.removeprefix("seeds  seed=").split() for call in calls("seeds")]
    assert batches == [["1000", "30"], ["1030", "500"], ["1530", "159"]]


def test_a_rerun_of_the_shards_starts_with_the_failed_batch(gate):
    Path("seeds.fails").write_text("1030")
    status, output = gate("shards")
    assert (status, len(calls("seeds"))) == (1, 2)
    assert "PROPTEST_RNG_SEED=1030 make gate GATE=shards\n" in output


def test_rounds_of_rust_tests_fill_the_budget_with_new_seeds(gate):
    assert gate("properties")[0] == 0
    assert rounds() == [f"{seed} 200 cases=256" for seed in (1000, 1200, 1400)]


def test_a_rerun_of_the_properties_starts_with_the_failed_round(gate):
    Path("cargo.fails").write_text("1200")
    status, output = gate("properties")
    assert (status, len(rounds())) == (1, 2)
    assert "PROPTEST_RNG_SEED=1200 make gate GATE=properties\n" in output


def test_a_step_that_hangs_is_killed_with_its_children(gate):
    Path("sim-nodes.hangs").touch()
    status, output = gate("nodes", "fuzz")
    assert (status, summary(output)) == (1, {"nodes": "FAILED", "fuzz": "passed"})
    assert "killed after 2700 s" in output
    wait_until_the_child_exits()


def test_a_rerun_keeps_the_previous_log(gate):
    gate("fuzz")
    Path("build/gate/fuzz.log").write_text("the failure")
    gate("fuzz")
    assert Path("build/gate/fuzz.previous.log").read_text() == "the failure"


@pytest.mark.parametrize(
    "signum", [signal.SIGINT, signal.SIGTERM, signal.SIGQUIT], ids=lambda s: s.name
)
def test_an_interrupted_gate_fails_and_leaves_nothing_running(tree, signum):
    Path("sim-nodes.hangs").touch()
    command = [sys.executable, tree / "tools/gate.py", "nodes", "fuzz"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            eventually(Path("child").exists, "the step starts")
        finally:
            process.send_signal(signum)
        output = process.communicate()[0]
    assert summary(output) == {"nodes": "interrupted", "fuzz": "interrupted"}
    assert (process.returncode, calls("fuzz")) == (1, [])
    wait_until_the_child_exits()


@pytest.mark.parametrize(
    ("argument", "seed", "message"),
    [
        ("node", "1", f"step 'node' not found; the steps are: {' '.join(STEPS)}"),
        ("--minutes=0", "1", "GATE_MINUTES must be a positive integer, not '0'"),
        ("--minutes=2h", "1", "GATE_MINUTES must be a positive integer, not '2h'"),
        ("nodes", "-1", "PROPTEST_RNG_SEED must be an integer"),
        ("nodes", str(2**64), "PROPTEST_RNG_SEED must be an integer"),
    ],
)
def test_invalid_input_is_refused_before_anything_runs(gate, monkeypatch, argument, seed, message):
    monkeypatch.setenv("PROPTEST_RNG_SEED", seed)
    status, output = gate(argument)
    assert (status, calls()) == (2, [])
    assert message in output


@pytest.mark.parametrize(("total", "each"), [("100", "33"), ("2", "1")])
def test_fuzz_targets_share_a_total_time(tree, monkeypatch, total, each):
    fuzzer = tree / "fuzz/headrace-fuzz"
    fuzzer.parent.mkdir()
    fuzzer.write_text('#!/bin/bash\necho "fuzzer $*" >>calls\necho rpc raft filters\n')
    fuzzer.chmod(0o755)
    for name in ("FUZZ", "FUZZ_INPUT"):
        monkeypatch.delenv(name, raising=False)
    for name in ("HEADRACE_CACHE", "CARGO_TARGET_DIR"):
        monkeypatch.setenv(name, str(tree))
    monkeypatch.setenv("FUZZ_TOTAL_SECONDS", total)
    subprocess.run([ROOT / "tools/fuzz", "--build"], check=True)
    assert (len(calls("cargo")), calls("fuzzer")) == (1, [])
    subprocess.run([ROOT / "tools/fuzz"], check=True)
    options = re.findall(r"-max_total_time=(\d+) .* -seed=(\d+)", "\n".join(calls("fuzzer")))
    assert options == [(each, "1000")] * 3
