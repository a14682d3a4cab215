"""Run Apache Kafka from Maven Central as combined-mode KRaft nodes on loopback."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path

VERSION = "4.4.0"
LOG4J_VERSION = "2.25.4"
CLUSTER_ID = "AAAAAAAAQACAAAAAAAAAAQ"
START_TIMEOUT_SECONDS = 90
STOP_TIMEOUT_SECONDS = 30
# The JVM flags from Kafka's start script.
JVM_FLAGS = [
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
]
# The CPU time of a compiler thread that has exited could not be identified.
FIXED_COMPILER_THREADS = "-XX:-UseDynamicNumberOfCompilerThreads"
POM = """<project><modelVersion>4.0.0</modelVersion>
<groupId>peer</groupId><artifactId>peer</artifactId><version>1</version><packaging>pom</packaging>
<dependencies>{}</dependencies></project>"""
DEPENDENCY = (
    "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></dependency>"
)
LOG_CONFIG = """status=error
appender.f.type=File
appender.f.name=F
appender.f.fileName=${sys:peer.log}
appender.f.layout.type=PatternLayout
appender.f.layout.pattern=[%d] %p %m (%c)%n
rootLogger.level=INFO
rootLogger.appenderRef.f.ref=F
"""


def assemble(cache: Path) -> Path:
    """Download Kafka's JARs unless cached, and return their directory."""
    artifacts = [
        ("org.apache.kafka", "kafka_2.13", VERSION),
        ("org.apache.kafka", "kafka-tools", VERSION),
        ("org.apache.logging.log4j", "log4j-slf4j-impl", LOG4J_VERSION),
        ("org.apache.logging.log4j", "log4j-core", LOG4J_VERSION),
    ]
    return download(cache / f"kafka-{VERSION}", artifacts)


def download(libs: Path, artifacts: list[tuple[str, str, str]]) -> Path:
    """Download Maven artifacts and their dependencies into `libs` unless cached, and return it."""
    if (libs / ".done").exists():
        return libs
    shutil.rmtree(libs, ignore_errors=True)
    libs.mkdir(parents=True)
    pom = libs / "pom.xml"
    pom.write_text(POM.format("".join(DEPENDENCY.format(*item) for item in artifacts)))
    subprocess.run(
        [
            "mvn",
            "-q",
            "-B",
            "-f",
            str(pom),
            "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies",
            f"-DoutputDirectory={libs}",
            "-DincludeScope=runtime",
        ],
        check=True,
    )
    (libs / ".done").touch()
    return libs


@dataclass
class KafkaPeer:
    """A cluster of `nodes` brokers; each node's client port is base_port + 10 * its position."""

    directory: Path
    libs: Path
    nodes: int = 3
    base_port: int = 29092
    heap: str = "1g"
    processes: list[subprocess.Popen[bytes]] = field(default_factory=list)
    start_timeout_seconds: int = START_TIMEOUT_SECONDS
    # With scheduler autogrouping, a node in its own session is not starved by the others.
    own_sessions: bool = False
    extra_properties: tuple[str, ...] = ()

    @property
    def bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.ports)

    @property
    def ports(self) -> list[int]:
        """The client ports."""
        return [self._port(i) for i in range(self.nodes)]

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self.processes]

    def _port(self, position: int) -> int:
        return self.base_port + 10 * position

    def properties(self, position: int) -> str:
        """Return a node's server.properties; anything not listed keeps Kafka's default."""
        voters = ",".join(f"{i + 1}@127.0.0.1:{self._port(i) + 1}" for i in range(self.nodes))
        port, replicas = self._port(position), min(3, self.nodes)
        lines = [
            "process.roles=broker,controller",
            f"node.id={position + 1}",
            f"controller.quorum.voters={voters}",
            f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}",
            f"advertised.listeners=PLAINTEXT://127.0.0.1:{port}",
            "inter.broker.listener.name=PLAINTEXT",
            "controller.listener.names=CONTROLLER",
            f"log.dirs={self.directory}/node{position}/data",
            f"default.replication.factor={replicas}",
            f"min.insync.replicas={max(1, replicas - 1)}",
            f"offsets.topic.replication.factor={replicas}",
            f"transaction.state.log.replication.factor={replicas}",
            f"transaction.state.log.min.isr={max(1, replicas - 1)}",
            "group.initial.rebalance.delay.ms=0",
            *self.extra_properties,
        ]
        return "\n".join(lines) + "\n"

    def _java(self, *args: str) -> list[str]:
        return ["java", *JVM_FLAGS, "-cp", f"{self.libs}/*", *args]

    def start(self) -> None:
        """Format the storage and launch the nodes."""
        self.format()
        self.launch()

    def format(self) -> None:
        """Write each node's configuration and format its storage."""
        shutil.rmtree(self.directory, ignore_errors=True)
        self.directory.mkdir(parents=True)
        (self.directory / "log4j2.properties").write_text(LOG_CONFIG)
        for i in range(self.nodes):
            node_dir = self.directory / f"node{i}"
            node_dir.mkdir()
            (node_dir / "server.properties").write_text(self.properties(i))
            subprocess.run(
                self._java(
                    "kafka.tools.StorageTool",
                    "format",
                    "-t",
                    CLUSTER_ID,
                    "-c",
                    str(node_dir / "server.properties"),
                ),
                check=True,
                capture_output=True,
            )

    def launch(self) -> None:
        """Start the nodes on their existing data and wait until they accept connections."""
        for i in range(self.nodes):
            self.processes.append(self._spawn(i))
        self._wait()

    def _spawn(self, position: int) -> subprocess.Popen[bytes]:
        node_dir = self.directory / f"node{position}"
        (node_dir / "server.log").unlink(missing_ok=True)
        options = [
            f"-Xms{self.heap}",
            f"-Xmx{self.heap}",
            FIXED_COMPILER_THREADS,
            f"-Dpeer.log={node_dir}/server.log",
            f"-Dlog4j2.configurationFile={self.directory}/log4j2.properties",
        ]
        command = self._java("kafka.Kafka", str(node_dir / "server.properties"))
        with (node_dir / "stdout").open("wb") as output:
            return subprocess.Popen(
                [command[0], *options, *command[1:]],
                stdout=output,
                stderr=subprocess.STDOUT,
                cwd=node_dir,
                start_new_session=self.own_sessions,
            )

    def _wait(self) -> None:
        deadline = time.monotonic() + self.start_timeout_seconds
        for i, process in enumerate(self.processes):
            log = self.directory / f"node{i}" / "server.log"
            while True:
                if process.poll() is not None or time.monotonic() > deadline:
                    self.stop()
                    raise RuntimeError(f"Apache Kafka node {i} did not start: see {log}")
                if log.exists() and "Kafka Server started" in log.read_text():
                    with socket.create_connection(("127.0.0.1", self._port(i)), timeout=5):
                        break
                time.sleep(0.2)

    def stop(self) -> None:
        """Stop the nodes, killing any that do not exit in time."""
        for process in self.processes:
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)
        for process in self.processes:
            try:
                process.wait(timeout=STOP_TIMEOUT_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        self.processes.clear()

    def wipe(self) -> None:
        """Delete the data of the stopped nodes."""
        shutil.rmtree(self.directory, ignore_errors=True)


def cache_dir() -> Path:
    """Return the download cache directory, which is outside the checkout."""
    base = os.environ.get("HEADRACE_CACHE")
    if base:
        return Path(base)
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "headrace"
