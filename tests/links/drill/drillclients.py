"""The drill's 30 clients, the processes that host them, and what they report."""

from __future__ import annotations

import contextlib
import itertools
import subprocess
import sys
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from support.clients.javatools import JVM
from support.clients.records import eventually

if TYPE_CHECKING:
    from collections.abc import Iterator

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
LIBRARIES = ("rdkafka", "java", "go")
TOPICS = ("orders", "payments", "clicks")
PROTOCOLS = ("classic", "consumer")
WAIT_SECONDS = 120
# Compiling against all of the broker's JARs is slow.
JAVA_LIBRARIES = ("kafka-clients", "slf4j", "log4j", "lz4", "snappy")
JAVA_LOGGING = """rootLogger.level=INFO
rootLogger.appenderRef.e.ref=E
appender.e.type=Console
appender.e.name=E
appender.e.target=SYSTEM_ERR
appender.e.layout.type=PatternLayout
appender.e.layout.pattern=%d %p %m%n
"""


@dataclass(frozen=True)
class Client:
    name: str
    library: str
    kind: str
    topic: str
    group: str | None = None


class Ack(NamedTuple):
    time: float
    sequence: int
    partition: int
    offset: int
    latency_ms: int


class Read(NamedTuple):
    partition: int
    offset: int
    value: str
    is_committed: bool


@dataclass
class Session:
    """One instance of a client, connected to one cluster."""

    id: str
    client: Client
    cluster: str
    acks: list[Ack] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)
    sent: int = 0
    is_closed: bool = False
    # The number of acknowledged or committed records.
    progress: int = 0


def plan_clients() -> list[Client]:
    """Return, per library, six producers, a group of two and a single consumer per protocol."""
    clients = []
    for shift, library in enumerate(LIBRARIES):
        for kind, topic in itertools.product(("plain", "idempotent"), TOPICS):
            clients.append(Client(f"{library}-{kind}-{topic}", library, kind, topic))
        for number, kind in enumerate(PROTOCOLS):
            name, topic = f"{library}-{kind}", TOPICS[(shift + number) % 3]
            clients.append(Client(name, library, kind, topic, name))
        pair, kind, topic = f"{library}-pair", PROTOCOLS[shift % 2], TOPICS[(shift + 2) % 3]
        clients += [Client(f"{pair}-{member}", library, kind, topic, pair) for member in "ab"]
    return clients


CLIENTS = plan_clients()


def host_commands(directory: Path, libs: Path) -> dict[str, list]:
    """Compile the hosts and return the command of each."""
    find_go = [ROOT / "tools/find-go", HERE / "go/go.mod"]
    go = subprocess.check_output(find_go, text=True).strip()
    build = [go, "build", "-C", HERE / "go", "-buildvcs=false", "-o", directory / "go-host"]
    subprocess.run(build, check=True)
    (directory / "log4j2.properties").write_text(JAVA_LOGGING)
    logging = f"-Dlog4j2.configurationFile={directory}/log4j2.properties"
    jars = [jar for name in JAVA_LIBRARIES for jar in libs.glob(f"{name}-*")]
    classpath = ["-cp", ":".join(map(str, [directory, *jars]))]
    javac = ["javac", *(f"-J{flag}" for flag in JVM), "-proc:none", "-d", directory, *classpath]
    subprocess.run([*javac, HERE / "JavaHost.java"], check=True)
    return {
        "rdkafka": [sys.executable, HERE / "rdkafka_host.py"],
        "java": ["java", *JVM, logging, *classpath, "JavaHost"],
        "go": [directory / "go-host"],
    }


class Fleet:
    """Opens, moves and closes clients. `addresses` maps cluster names to bootstrap servers."""

    def __init__(self, addresses: dict[str, str]) -> None:
        self.addresses = addresses
        self.sessions: dict[str, Session] = {}
        self.current: dict[Client, Session] = {}
        self.errors: list[str] = []
        self.retries: list[str] = []
        self._hosts: dict[str, subprocess.Popen[str]] = {}

    @contextlib.contextmanager
    def hosted(self, directory: Path, libs: Path) -> Iterator[None]:
        """Run the hosts, with their logs in `directory`."""
        directory.mkdir()
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        with contextlib.ExitStack() as stack:
            for library, command in host_commands(directory, libs).items():
                log = stack.enter_context((directory / f"{library}.log").open("w"))
                host = stack.enter_context(subprocess.Popen(command, stderr=log, **pipes))
                reader = threading.Thread(target=self._read_events, args=(library, host))
                reader.start()
                stack.callback(reader.join)
                stack.callback(host.kill)
                self._hosts[library] = host
            yield

    def _read_events(self, library: str, host: subprocess.Popen[str]) -> None:
        for line in host.stdout:
            if not line.endswith("\n"):
                break
            event, name, *fields = line.split()
            session = self.sessions[name]
            if event == "acked":
                session.acks.append(Ack(time.monotonic(), *map(int, fields)))
                session.progress += 1
            elif event == "read":
                read = Read(int(fields[0]), int(fields[1]), fields[2], fields[3].lower() == "true")
                session.reads.append(read)
                session.progress += read.is_committed
            elif event == "closed":
                session.sent, session.is_closed = int(fields[0]), True
            else:
                messages = self.retries if event == "retry" else self.errors
                messages.append(f"{name} on {session.cluster}: {' '.join(fields)}")
        self.errors.append(f"the {library} host exited")

    def wait_until(self, condition, description: str) -> None:
        """Wait for a condition, and fail as soon as a client reports an error."""
        eventually(lambda: self.errors or condition(), description, WAIT_SECONDS, 0.05)
        assert not self.errors, "\n".join(self.errors[:10])

    def open(self, clients: list[Client], cluster: str) -> None:
        for client in clients:
            session = Session(f"{client.name}#{len(self.sessions)}", client, cluster)
            self.sessions[session.id] = self.current[client] = session
            self._hosts[client.library].stdin.write(
                f"open {session.id} {client.kind} {client.topic} {client.group or '-'} "
                f"{self.addresses[cluster]}\n"
            )

    def close(self, clients: list[Client]) -> None:
        sessions = [self.current.pop(client) for client in clients]
        for session in sessions:
            self._hosts[session.client.library].stdin.write(f"close {session.id}\n")
        for session in sessions:
            self.wait_until(lambda s=session: s.is_closed, f"{session.id} closes")

    def move(self, clients: list[Client], cluster: str) -> None:
        """Close the clients, then reopen them with the address of `cluster`."""
        self.close(clients)
        self.open(clients, cluster)

    def wait_for_progress(self) -> None:
        """Wait until every open client has produced or committed another record."""
        for session, before in [(s, s.progress) for s in self.current.values()]:
            description = f"{session.id} makes progress on {session.cluster}"
            self.wait_until(lambda s=session, before=before: s.progress > before, description)

    def latencies_ms(self, start: float, end: float) -> list[int]:
        """Return the sorted latencies of the records that were sent in a period."""
        acks = (ack for session in self.sessions.values() for ack in session.acks)
        return sorted(a.latency_ms for a in acks if start <= a.time - a.latency_ms / 1000 <= end)
