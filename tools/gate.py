"""Run the steps of the release gate. `make gate` calls it, and CONTRIBUTING.md describes it."""

import argparse
import contextlib
import json
import os
import secrets
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
LOGS = Path("build/gate")
# The steps leave 16 of these for compiling.
GATE_MINUTES = 160
# A step hangs if it exceeds its budget by this much. A failure needs time to shrink.
GRACE_SECONDS = 600
COMPILE_SECONDS_MAX = 3600
STOP_SECONDS = 5
POLL_SECONDS = 0.2
TAIL_LINES = 40
# With fewer seeds, a test of the shard simulation may not reach the state that it asserts.
BATCH_SEEDS_MIN, BATCH_SEEDS_MAX = 30, 500
# For each proptest suite and each loop over seeds, in one round of the step `properties`.
ROUND_CASES, ROUND_SEEDS = 256, 200
PYTHON_SEARCH = "-n auto --dist loadfile -m 'random and not (long or integration or hosts)' tests"
PERIODS_PER_YEAR, WEEKS_PER_YEAR = 13, 52
# These variables would narrow a step, or refer to a jobserver that it cannot reach.
NOT_INHERITED = ("FUZZ", "FUZZ_INPUT", "HEADRACE_SIM_FAULTS", "PYTEST_ADDOPTS", "MAKEFLAGS")


class StepError(Exception):
    """A command of a step failed or hung."""


def say(text: str, end: str = "\n") -> None:
    print(text, end=end, flush=True)  # noqa: T201


def stop(process: subprocess.Popen[bytes]) -> None:
    """End a process and the rest of its process group."""
    try:
        with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(process.pid, signal.SIGTERM)
            process.wait(STOP_SECONDS)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@dataclass
class Step:
    """One run of a step. If it fails, `seed` is the one with which to rerun it."""

    name: str
    seconds: int
    seed: int

    @property
    def log(self) -> Path:
        return LOGS / f"{self.name}.log"

    def run(self, *command: object, limit_seconds: float, echo: bool, **variables: object) -> str:
        """Run a command in a process group of its own, and log and return its output.

        Without `echo`, only the end of a failed command's output is printed.
        """
        inherited = {name: text for name, text in os.environ.items() if name not in NOT_INHERITED}
        added = {name: str(value) for name, value in variables.items()}
        deadline, output, status = time.monotonic() + limit_seconds, "", None
        # Unlike a pipe, a file cannot be held open by a process that has left the group.
        with self.log.open("ab") as writer, self.log.open(errors="replace") as reader:
            reader.seek(0, os.SEEK_END)
            process = subprocess.Popen(
                [str(word) for word in command],
                stdin=subprocess.DEVNULL,
                stdout=writer,
                stderr=writer,
                env=inherited | {"PROPTEST_RNG_SEED": str(self.seed)} | added,
                start_new_session=True,
            )
            try:
                while status is None and time.monotonic() < deadline:
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        status = process.wait(POLL_SECONDS)
                    text = reader.read()
                    output += text
                    if echo:
                        say(text, end="")
            finally:
                stop(process)
        if status == 0:
            return output
        if not echo:
            say("\n".join(output.splitlines()[-TAIL_LINES:]))
        hung = f"killed after {limit_seconds:.0f} s"
        raise StepError(hung if status is None else f"exit status {status}")

    def check(self, *command: object, echo: bool = True, **variables: object) -> None:
        self.run(*command, limit_seconds=self.seconds + GRACE_SECONDS, echo=echo, **variables)

    def compile(self, *command: str) -> str:
        try:
            return self.run(*command, limit_seconds=COMPILE_SECONDS_MAX, echo=False)
        except StepError as error:
            raise StepError(f"compiling: {error}") from None

    def program(self, cargo: str, package: str, kind: str, name: str) -> str:
        """Compile a program with the shell command `cargo`, and return its path."""
        # pybridge selects the features with which the engine is already compiled.
        output = self.compile(
            "bash",
            "-c",
            f"cd broker/engine && {cargo} -p {package} -p headrace-pybridge --{kind} {name} "
            "--message-format json-render-diagnostics",
        )
        for line in output.splitlines():
            message = json.loads(line) if line.startswith('{"reason":') else {}
            if message.get("executable") and message["target"]["name"] == name:
                return str(message["executable"])
        raise StepError(f"compiling: Cargo reported no program named {name}")


def check_model(step: Step) -> None:
    # CARGO_TEST compiles tests without optimization, and Cargo would reuse that program. A profile
    # setting of its own gives this one another name.
    setting = "profile.release.package.headrace-recovery.codegen-units=2"
    cargo = f"nice cargo test --release --locked --no-run --config {setting}"
    program = step.program(cargo, "headrace-recovery", "test", "model")
    # One search at a time bounds the memory.
    step.check(program, "--ignored", "--nocapture", "--test-threads=1")


def build_simulator(step: Step) -> str:
    cargo = "nice cargo build --release --locked"
    return step.program(cargo, "headrace-sim-nodes", "bin", "sim-nodes")


def simulate_nodes(arguments: str, step: Step) -> None:
    program = build_simulator(step)
    plans = LOGS / step.name
    plans.mkdir(exist_ok=True)
    options = ("--seconds", step.seconds, "--first-seed", step.seed, "--out", plans)
    step.check(program, *arguments.split(), *options)


def simulate_shards(step: Step) -> None:
    """Run batches of consecutive seeds, each sized to fit the remaining time."""
    program = step.program(f"{os.environ['CARGO_TEST']} --no-run", "headrace-sim", "test", "seeds")
    first, count, deadline = step.seed, BATCH_SEEDS_MIN, time.monotonic() + step.seconds
    while count >= BATCH_SEEDS_MIN:
        start = time.monotonic()
        limit_seconds = deadline - start + GRACE_SECONDS
        step.run(program, limit_seconds=limit_seconds, echo=False, HEADRACE_SIM_SEEDS=count)
        step.seed += count
        now = time.monotonic()
        count = min(BATCH_SEEDS_MAX, int(count * (deadline - now) / (now - start)))
    say(f"{step.seed - first} seeds in each randomized test")


def check_properties(step: Step) -> None:
    """Run the Rust tests outside the simulators in rounds, while another round fits."""
    cargo = (
        f"cd broker/engine && {os.environ['CARGO_TEST']} --workspace "
        "--exclude headrace-sim --exclude headrace-sim-nodes"
    )
    step.compile("bash", "-c", f"{cargo} --no-run")
    sizes = {"PROPTEST_CASES": ROUND_CASES, "HEADRACE_SIM_SEEDS": ROUND_SEEDS}
    rounds, deadline, has_time = 0, time.monotonic() + step.seconds, True
    while has_time:
        start = time.monotonic()
        step.check("bash", "-c", cargo, echo=False, **sizes)
        rounds, step.seed = rounds + 1, step.seed + ROUND_SEEDS
        now = time.monotonic()
        has_time = now - start < deadline - now
    say(f"{rounds * ROUND_CASES} cases or {rounds * ROUND_SEEDS} seeds in each randomized test")


def fuzz(step: Step) -> None:
    step.compile("tools/fuzz", "--build")
    step.check("tools/fuzz", FUZZ_TOTAL_SECONDS=step.seconds)


def run_real_nodes(selection: str, step: Step) -> None:
    step.compile("make", "build")
    # Nodes leave the process group. When pytest ends, tests/support/plugins/reaper.py kills them.
    options = ("-rfEP", "--show-capture=stdout", f"--basetemp={LOGS / step.name}")
    arguments = (*options, *shlex.split(selection))
    step.check(sys.executable, "-m", "pytest", *arguments, HEADRACE_TEST_SEARCH=1)


def age(step: Step) -> None:
    program = build_simulator(step)
    step.check(program, "age", step.seed, PERIODS_PER_YEAR)
    step.check(program, "age-bucket", step.seed, WEEKS_PER_YEAR)
    run_real_nodes("tests/faults/test_aging.py", step)


# Each step's budget in minutes, and its function.
STEPS: dict[str, tuple[int, Callable[[Step], None]]] = {
    "model": (5, check_model),
    "plans": (10, partial(simulate_nodes, "replay broker/engine/crates/sim-nodes/plans")),
    "nodes": (35, partial(simulate_nodes, "search")),
    "links": (8, partial(simulate_nodes, "search link")),
    "shards": (15, simulate_shards),
    "properties": (15, check_properties),
    "python": (20, partial(run_real_nodes, PYTHON_SEARCH)),
    "fuzz": (14, fuzz),
    "aging": (16, age),
    "drill": (6, partial(run_real_nodes, "tests/faults/test_drill.py")),
}


def run_step(name: str, minutes: int, seed: int) -> tuple[bool, str]:
    """Run a step of a gate of `minutes`. Return whether it passed, and its result as text."""
    budget_minutes, function = STEPS[name]
    # An exhaustive search and fixed workloads cannot be shortened.
    scale = 1 if name in ("model", "python", "aging", "drill") else minutes / GATE_MINUTES
    step = Step(name, round(60 * budget_minutes * scale), seed)
    say(f"\n== {name} ({step.seconds / 60:.1f} min after compiling; log: {step.log})")
    # A rerun must not erase the failure that it investigates.
    with contextlib.suppress(FileNotFoundError):
        step.log.replace(step.log.with_suffix(".previous.log"))
    step.log.write_text("")
    start, failure = time.monotonic(), ""
    try:
        function(step)
    except (StepError, OSError) as error:
        scaled = "" if minutes == GATE_MINUTES else f" GATE_MINUTES={minutes}"
        rerun = f"PROPTEST_RNG_SEED={step.seed} make gate GATE={name}{scaled}"
        failure = f" ({error}); see {step.log}\n  To rerun: {rerun}"
    elapsed_minutes = (time.monotonic() - start) / 60
    result = f"{name}: {'FAILED' if failure else 'passed'} in {elapsed_minutes:.1f} min{failure}"
    say(result)
    return not failure, result


def parse_arguments() -> tuple[list[str], int, int]:
    """Return the steps, the minutes and the seed, or exit with a usage error."""
    parser = argparse.ArgumentParser(
        prog="gate", usage='make gate [GATE="STEP ..."] [GATE_MINUTES=N]'
    )
    parser.add_argument("steps", nargs="*")
    parser.add_argument("--minutes", default="")
    arguments = parser.parse_args()
    for name in arguments.steps:
        if name not in STEPS:
            parser.error(f"step '{name}' not found; the steps are: {' '.join(STEPS)}")
    minutes = arguments.minutes or str(GATE_MINUTES)
    if not minutes.isdecimal() or int(minutes) == 0:
        parser.error(f"GATE_MINUTES must be a positive integer, not '{minutes}'")
    seed = os.environ.get("PROPTEST_RNG_SEED") or str(secrets.randbits(32))
    # The shard simulation would silently replace a seed that it cannot parse with 0.
    if not seed.isdecimal() or int(seed) >= 2**63:
        parser.error(f"PROPTEST_RNG_SEED must be an integer from 0 to 2^63 - 1, not '{seed}'")
    if "CARGO_TEST" not in os.environ:
        parser.error("CARGO_TEST is not set; run the gate through make")
    return list(dict.fromkeys(arguments.steps or STEPS)), int(minutes), int(seed)


def main() -> int:
    names, minutes, seed = parse_arguments()
    # The steps are not in this process group, so they get none of these signals.
    for signum in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
        if signal.getsignal(signum) != signal.SIG_IGN:
            signal.signal(signum, signal.default_int_handler)
    os.chdir(ROOT)
    LOGS.mkdir(parents=True, exist_ok=True)
    say(f"Release gate: PROPTEST_RNG_SEED={seed} GATE_MINUTES={minutes}")
    results = {}
    with contextlib.suppress(KeyboardInterrupt):
        for name in names:
            results[name] = run_step(name, minutes, seed)
    summary = [results.get(name, (False, f"{name}: interrupted")) for name in names]
    say(f"\n== summary (PROPTEST_RNG_SEED={seed})")
    say("\n".join(text for _, text in summary))
    return 0 if all(passed for passed, _ in summary) else 1


if __name__ == "__main__":
    sys.exit(main())
