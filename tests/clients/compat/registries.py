"""Test suites of Confluent Schema Registry clients."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from typing import TYPE_CHECKING

from outcomes import FAIL, PASS, Outcome, from_go
from suiterun import BUILD_SECONDS, Run, go_module, go_test, run_go

if TYPE_CHECKING:
    from pathlib import Path

CONFLUENT_GO = ("github.com/confluentinc/confluent-kafka-go/v2", "v2.14.1")
SRCLIENT = ("github.com/riferrei/srclient", "v0.7.4")
CONFLUENT_JS = "@confluentinc/schemaregistry"
CONFLUENT_JS_VERSION = "1.10.1"
JEST = "jest@29"


def confluent_go(run: Run) -> list[Outcome]:
    """Run the Go client's test, which reads the registry URL from `testconf.json`."""
    if run.cluster.registry is None:
        return []
    package = go_module(CONFLUENT_GO) / "schemaregistry"
    binary = go_test(run, package)
    work_dir = run.directory / "schemaregistry"
    shutil.copytree(package / "test", work_dir / "test")
    config = run.directory / "kafka/testconf.json"
    config.parent.mkdir()
    config.write_text(json.dumps({"SchemaRegistryURL": run.cluster.registry}))
    return from_go(_lines(run_go(run, binary, work_dir, "^TestClient$", 300)))


def srclient(run: Run) -> list[Outcome]:
    """Run srclient's integration tests."""
    if run.cluster.registry is None:
        return []
    package = go_module(SRCLIENT)
    binary = go_test(run, package, "-tags", "integration")
    tests = "^(TestGetSubjects|TestCreateSchema)$"
    return from_go(
        _lines(run_go(run, binary, package, tests, 300, SRCLIENT_URL=run.cluster.registry))
    )


def _lines(events: Path) -> list[str]:
    return events.read_text(encoding="utf-8").splitlines()


def confluent_js(run: Run) -> list[Outcome]:
    """Run the end-to-end tests shipped in the npm package."""
    if run.cluster.registry is None:
        return []
    install_dir = run.cache / f"registry-js-{CONFLUENT_JS_VERSION}"
    package = install_dir / "node_modules" / CONFLUENT_JS
    if not package.exists():
        install_dir.mkdir(exist_ok=True)
        (install_dir / "package.json").write_text('{"private":true}')
        packages = [f"{CONFLUENT_JS}@{CONFLUENT_JS_VERSION}", JEST]
        fetch = ["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", *packages]
        subprocess.run(fetch, check=True, cwd=install_dir, timeout=BUILD_SECONDS)
    # The URL is hard-coded in this file.
    constants = package / "dist/test/test-constants.js"
    text = constants.read_text()
    url = f"const baseUrls = ['{run.cluster.registry}']"
    constants.write_text(re.sub(r"const baseUrls = \[.*?\]", url, text))
    report = run.directory / "report.json"
    command = ["npx", "jest", "--rootDir", str(package), "--json", f"--outputFile={report}"]
    command += ["--testPathIgnorePatterns", "^$", "--modulePathIgnorePatterns", "^$"]
    command += ["--haste", '{"retainAllFiles":true}']
    command += ["--testMatch", "**/e2e/schemaregistry-client.spec.js"]
    command += ["--testNamePattern", run.only] if run.only else []
    run.call(command, 300, install_dir, run.directory / "output")
    files = json.loads(report.read_text())["testResults"]
    return [
        Outcome(
            test["fullName"],
            PASS if test["status"] == "passed" else FAIL,
            output="\n".join(test["failureMessages"]),
        )
        for file in files
        for test in file["assertionResults"]
        if test["status"] in {"passed", "failed"}
    ]
