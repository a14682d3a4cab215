"""Download, build and run pinned versions of third-party test suites."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import compose
import registries
import streams
import toxics
from clusters import ClusterSpec, sasl_node
from outcomes import Outcome, from_go, from_junit
from suiterun import BUILD_SECONDS, Run, go_module, go_test, run_go

if TYPE_CHECKING:
    from collections.abc import Callable

FRANZ_GO = ("github.com/twmb/franz-go", "v1.22.2")
SARAMA = ("github.com/IBM/sarama", "v1.61.1")
KAFKA_PYTHON = "3.0.12"
KAFKA = "4.3.1"
SCRAM_USER = ("ann", "s3cret")


@dataclass(frozen=True)
class Suite:
    """A third-party suite. One without a cluster spec starts its own clusters."""

    name: str
    spec: ClusterSpec | None
    run: Callable[[Run], list[Outcome]]


def franz_go(run: Run) -> list[Outcome]:
    """Run all tests of the kgo package, including its unit and kfake tests."""
    package = go_module(FRANZ_GO) / "pkg/kgo"
    binary = go_test(run, package)
    environment = {
        "KGO_SEEDS": run.cluster.bootstrap,
        "KGO_TEST_RF": "3",
        "KGO_TEST_RECORDS": os.environ.get("KGO_TEST_RECORDS", "50000"),
    }
    with contextlib.ExitStack() as stack:
        if run.cluster.target == "headrace":
            sasl = sasl_node(run.directory / "guarded", *SCRAM_USER)
            environment["KGO_TEST_SCRAM_SEEDS"] = stack.enter_context(sasl)
            environment["KGO_TEST_SCRAM"] = ":".join(SCRAM_USER)
        events = run_go(run, binary, package, "^Test", 900, **environment)
    return from_go(events.read_text(encoding="utf-8").splitlines())


def sarama(run: Run) -> list[Outcome]:
    """Run the functional tests, with toxiproxy in front of the brokers."""
    package = go_module(SARAMA)
    binary = go_test(run, package, "-tags", "functional")
    sources = [path.read_text(encoding="utf-8") for path in package.glob("functional*_test.go")]
    names = [name for text in sources for name in re.findall(r"(?m)^func (Test\w+)\(", text)]
    names.remove("TestMain")
    with toxics.proxies(run.cache, run.directory, run.cluster.addresses) as address:
        events = run_go(
            *(run, binary, package, f"^({'|'.join(sorted(names))})$", 900),
            TOXIPROXY_ADDR=address,
            KAFKA_VERSION=KAFKA,
            PATH=compose.install_shim(run.directory / "bin", run.directory / "cluster"),
        )
    return from_go(events.read_text(encoding="utf-8").splitlines())


def kafka_python_interpreter(cache: Path) -> Path:
    """Return an interpreter with kafka-python's test dependencies, including all codecs."""
    requirements = Path(__file__).parent / "kafka_python_parts/requirements.txt"
    venv = cache / "kafka-python-venv"
    python, installed = venv / "bin/python", venv / "requirements.txt"
    if not installed.exists() or installed.read_text() != requirements.read_text():
        subprocess.run([sys.executable, "-m", "venv", "--clear", str(venv)], check=True)
        fetch = [str(python), "-m", "pip", "install", "-q", "-r", str(requirements)]
        subprocess.run(fetch, check=True, timeout=BUILD_SECONDS)
        shutil.copy(requirements, installed)
    return python


def kafka_python(run: Run) -> list[Outcome]:
    """Run the integration tests from the source distribution."""
    name = f"kafka_python-{KAFKA_PYTHON}"
    source = run.cache / name
    if not source.exists():
        fetch = ["pip", "download", "-q", "--no-deps", "--no-binary", ":all:", "-d"]
        arguments = [str(run.cache), f"kafka-python=={KAFKA_PYTHON}"]
        subprocess.run(
            [sys.executable, "-m", *fetch, *arguments], check=True, timeout=BUILD_SECONDS
        )
        shutil.unpack_archive(run.cache / f"{name}.tar.gz", run.cache)
        # Otherwise the standard library's `test` package takes precedence.
        (source / "test/__init__.py").touch()
        shutil.copy(Path(__file__).parent / "kafka_python_parts/service.py", source / "test")
    report = run.directory / "junit.xml"
    command = [
        str(kafka_python_interpreter(run.cache)),
        "-m",
        "pytest",
        "-q",
        "test/integration",
        f"--junitxml={report}",
    ]
    command += ["-p", "no:cacheprovider", "-o", "log_level=WARNING"]
    command += ["-k", run.only] if run.only else []
    run.call(
        *(command, 900, source, run.directory / "output"),
        KAFKA_URI=f"kafka://{run.cluster.addresses[0]}",
        KAFKA_VERSION=KAFKA,
        KAFKA_ROOT=str(run.directory),
        PYTHONPATH=str(source),
        PYTHONDONTWRITEBYTECODE="1",
    )
    if not report.exists():
        text = (run.directory / "output").read_text(errors="replace")
        return [Outcome("(start of the suite)", "fail", output=text[-6000:])]
    return from_junit(report)


def kafka_streams(run: Run) -> list[Outcome]:
    """Run the Kafka Streams integration tests; each class starts its own cluster."""
    return streams.run(run.cluster.target, run.cache, run.directory, run.only)


AUTO_CREATED = {"auto.create.topics.enable": "true"}
SUITES = [
    Suite("franz-go", ClusterSpec(3, properties=AUTO_CREATED), franz_go),
    Suite(
        "sarama",
        ClusterSpec(
            5,
            first_id=1,
            racks=True,
            advertised_base_port=29090,
            properties={"default.replication.factor": "2", "offsets.topic.replication.factor": "2"},
        ),
        sarama,
    ),
    Suite(
        "kafka-python",
        ClusterSpec(
            1,
            properties={
                **AUTO_CREATED,
                "num.partitions": "4",
                "group.min.session.timeout.ms": "1000",
            },
        ),
        kafka_python,
    ),
    Suite("streams", None, kafka_streams),
    Suite("registry-go", ClusterSpec(3, crash_nodes=True), registries.confluent_go),
    Suite("registry-srclient", ClusterSpec(3, crash_nodes=True), registries.srclient),
    Suite("registry-js", ClusterSpec(3, crash_nodes=True), registries.confluent_js),
]
