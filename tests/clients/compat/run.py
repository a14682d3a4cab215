"""Run third-party test suites against Headrace or Apache Kafka.

make compat                                every suite, against Headrace
run.py franz-go --only '^TestTxnEtl$'      selected tests of one suite
run.py franz-go --target kafka             one suite, against Apache Kafka
run.py --oracle                            rerun unexpected results against Apache Kafka
"""

from __future__ import annotations

import argparse
import shutil
import sys
import time
from pathlib import Path

from clusters import ROOT, TARGETS, RunningCluster, running
from outcomes import FAIL, Verdict, evaluate, read_expected, table
from suites import SUITES, Run, Suite

from peer import cache_dir

EXPECTED = Path(__file__).with_name("expected.toml")


def parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    names = [suite.name for suite in SUITES]
    parser.add_argument("suites", nargs="*", choices=[*names, []], help=f"of {', '.join(names)}")
    parser.add_argument("--target", choices=TARGETS, default="headrace")
    parser.add_argument("--only", help="test filter, in the syntax of the suite's runner")
    parser.add_argument("--repeat", type=int, default=1, help="number of runs per suite")
    parser.add_argument(
        "--oracle",
        action="store_true",
        help="ignore failures that also occur on Apache Kafka",
    )
    parser.add_argument("--out", type=Path, default=ROOT / "build/compat")
    return parser.parse_args()


def run_suite(suite: Suite, target: str, only: str | None, out: Path) -> Verdict:
    """Run a suite on a fresh cluster and keep its output in `out`."""
    cache = cache_dir() / "compat"
    cache.mkdir(parents=True, exist_ok=True)
    shutil.rmtree(out, ignore_errors=True)
    out.mkdir(parents=True)
    if suite.spec is None:
        outcomes = suite.run(Run(RunningCluster(target, []), out, cache, only))
    else:
        with running(target, suite.spec, out / "cluster") as cluster:
            outcomes = suite.run(Run(cluster, out, cache, only))
    verdict = evaluate(suite.name, target, outcomes, read_expected(EXPECTED), full_run=only is None)
    (out / "result.json").write_text(verdict.as_json(), encoding="utf-8")
    for outcome in outcomes:
        if outcome.result == FAIL:
            print(f"--- {suite.name}: {outcome.test} fails on {target}\n{outcome.output}\n")
    return verdict


def ignore_shared_failures(verdict: Verdict, oracle: Verdict) -> None:
    """Stop treating failures as unexpected if they also occur on Apache Kafka."""
    results = {outcome.test: outcome.result for outcome in oracle.outcomes}
    shared = {o.test for o in verdict.outcomes if results.get(o.test) == o.result == FAIL}
    print("".join(f"{verdict.suite}: {test} fails on both\n" for test in sorted(shared)), end="")
    verdict.surprises = [line for line in verdict.surprises if line.split(": ")[0] not in shared]


def main() -> int:
    """Return 0 if every test had its expected result."""
    options = parse_args()
    suites = [s for s in SUITES if not options.suites or s.name in options.suites]
    verdicts = []
    for suite in suites:
        for iteration in range(options.repeat):
            started = time.monotonic()
            print(f"== {suite.name} on {options.target}, run {iteration + 1}", flush=True)
            out = options.out.resolve() / options.target / f"{suite.name}-{iteration + 1}"
            verdict = run_suite(suite, options.target, options.only, out)
            verdicts.append(verdict)
            if verdict.surprises and options.oracle and options.target != "kafka":
                kafka_out = options.out.resolve() / "kafka" / f"{suite.name}-{iteration + 1}"
                oracle = run_suite(suite, "kafka", options.only, kafka_out)
                ignore_shared_failures(verdict, oracle)
                verdicts.append(oracle)
            print(f"   {time.monotonic() - started:.0f} s", flush=True)
    print(table(verdicts))
    return 1 if any(v.surprises for v in verdicts if v.target == options.target) else 0


if __name__ == "__main__":
    sys.exit(main())
