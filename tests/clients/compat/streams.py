"""Run the Kafka Streams integration tests against an external cluster."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from outcomes import FAIL, Outcome, from_junit

if TYPE_CHECKING:
    from collections.abc import Iterator

HERE = Path(__file__).parent
PACKAGE = "org.apache.kafka.streams.integration"
FETCH_SECONDS = 900
# EosIntegrationTest has about 50 tests that wait for timeouts.
CLASS_SECONDS = 900
# These cover exactly-once, repartition topics, changelogs and both group protocols.
CLASSES = (
    "EosIntegrationTest",
    "EOSUncleanShutdownIntegrationTest",
    "GlobalKTableEOSIntegrationTest",
    "StandbyTaskEOSIntegrationTest",
    "StandbyTaskEOSMultiRebalanceIntegrationTest",
    "KStreamRepartitionIntegrationTest",
    "PurgeRepartitionTopicIntegrationTest",
    "InternalTopicIntegrationTest",
    "OptimizedKTableIntegrationTest",
    "RestoreIntegrationTest",
    "KTableSourceTopicRestartIntegrationTest",
    "StandbyTaskCreationIntegrationTest",
    "ResetPartitionTimeIntegrationTest",
    "FineGrainedAutoResetIntegrationTest",
    "RegexSourceIntegrationTest",
    "HandlingSourceTopicDeletionIntegrationTest",
    "RebalanceProtocolMigrationIntegrationTest",
    "KafkaStreamsCloseOptionsIntegrationTest",
    "PauseResumeIntegrationTest",
    "TaskMetadataIntegrationTest",
    "SmokeTestDriverIntegrationTest",
)


def run(target: str, cache: Path, directory: Path, only: str | None) -> list[Outcome]:
    """Run each test class in its own JVM, so that a hang affects only that class."""
    libs = fetch(cache)
    classes = compile_replacement(libs, directory)
    selected = [name for name in CLASSES if only is None or only in name]
    return [
        outcome
        for name in selected
        for outcome in run_class(name, target, f"{classes}:{libs}/*", directory / name)
    ]


def fetch(cache: Path) -> Path:
    """Download the JARs unless cached, and return their directory."""
    libs = cache / "streams-libs"
    marker = libs / ".complete"
    if not marker.exists() or marker.read_text() != (HERE / "streams/pom.xml").read_text():
        shutil.rmtree(libs, ignore_errors=True)
        goal = ("dependency:copy-dependencies", f"-DoutputDirectory={libs}")
        pom = str(HERE / "streams/pom.xml")
        subprocess.run(["mvn", "-q", "-B", "-f", pom, *goal], check=True, timeout=FETCH_SECONDS)
        marker.write_text((HERE / "streams/pom.xml").read_text())
    return libs


def compile_replacement(libs: Path, directory: Path) -> Path:
    """Compile our EmbeddedKafkaCluster; the result must precede the JARs on the classpath."""
    classes = directory / "classes"
    source = HERE / "streams/EmbeddedKafkaCluster.java"
    command = ["javac", "-nowarn", "-cp", f"{libs}/*", "-d", str(classes), str(source)]
    subprocess.run(command, check=True, timeout=FETCH_SECONDS)
    return classes


def run_class(name: str, target: str, classpath: str, directory: Path) -> Iterator[Outcome]:
    """Run one test class and yield the outcome of each test."""
    directory.mkdir(parents=True)
    start = "\n".join([sys.executable, str(HERE / "embedded.py"), target])
    command = [
        *("java", "-Xmx1g", f"-Dcompat.start={start}", f"-Dcompat.folder={directory}"),
        *(f"-Djava.io.tmpdir={directory}", "-Dlog4j2.level=WARN", "-cp", classpath),
        *("org.junit.platform.console.ConsoleLauncher", "execute", "--disable-banner"),
        *("--details=none", f"--reports-dir={directory}"),
        f"--select-class={PACKAGE}.{name}",
    ]
    with (directory / "output").open("wb") as output:
        try:
            subprocess.run(
                command,
                check=False,
                env={**os.environ, "PYTHONPATH": str(HERE)},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                timeout=CLASS_SECONDS,
            )
        except subprocess.TimeoutExpired:
            yield Outcome(f"{name}::(time limit of {CLASS_SECONDS} s)", FAIL)
            return
    outcomes = [
        outcome for report in directory.glob("TEST-*.xml") for outcome in from_junit(report)
    ]
    if not outcomes:
        text = (directory / "output").read_text(errors="replace")
        outcomes = [Outcome(f"{name}::(start of the class)", FAIL, output=text[-6000:])]
    yield from outcomes
