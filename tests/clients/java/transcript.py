"""Record and compare the output of the Java Admin client and Kafka's tools.

Run this file to regenerate `admin.txt` and `tools.txt` from Apache Kafka 4.4.0. To add a command,
add its line to `tools.txt`. An argument that starts with `{` is passed as a file, `< TEXT` supplies
stdin, and `^C TEXT` interrupts the tool once it prints TEXT.
"""

from __future__ import annotations

import contextlib
import fnmatch
import json
import re
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
sys.path[:0] = [str(ROOT / directory) for directory in ("tests", "tests/clients/compat")]

from clusters import ClusterSpec, running  # noqa: E402

from support.clients.javatools import JavaTools  # noqa: E402

if TYPE_CHECKING:
    from collections.abc import Iterable

    from support.clients.javatools import Toolbox

VERSION = "4.4.0"
ADMIN, TOOLS = HERE / "admin.txt", HERE / "tools.txt"
DIFFERENCES_PAGE = ROOT / "docs/protocol/differences.md"
HEADER = "# Apache Kafka's answers, written by: python tests/clients/java/transcript.py\n"
# Headrace always stores ACLs; Apache Kafka needs an authorizer for that.
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
# Time for metadata to propagate between Apache Kafka brokers.
SETTLING_SECONDS = 0.5
RETRY_SECONDS = 60
REASSIGNMENT_PENDING = re.compile("is still in progress|but replica set is")
READ_ONLY = re.compile(r" (--list|--describe|--verify|list|describe)\b")

CLASSES = {
    "acls": "AclCommand",
    "broker-api-versions": "BrokerApiVersionsCommand",
    "client-metrics": "ClientMetricsCommand",
    "cluster": "ClusterTool",
    "configs": "ConfigCommand",
    "console-consumer": "consumer.ConsoleConsumer",
    "console-producer": "ConsoleProducer",
    "console-share-consumer": "consumer.ConsoleShareConsumer",
    "consumer-groups": "consumer.group.ConsumerGroupCommand",
    "consumer-perf-test": "ConsumerPerformance",
    "delegation-tokens": "DelegationTokenCommand",
    "delete-records": "DeleteRecordsCommand",
    "e2e-latency": "EndToEndLatency",
    "features": "FeatureCommand",
    "get-offsets": "GetOffsetShell",
    "groups": "GroupsCommand",
    "leader-election": "LeaderElectionCommand",
    "log-dirs": "LogDirsCommand",
    "metadata-quorum": "MetadataQuorumCommand",
    "producer-perf-test": "ProducerPerformance",
    "reassign-partitions": "reassign.ReassignPartitionsCommand",
    "replica-verification": "ReplicaVerificationTool",
    "share-consumer-perf-test": "ShareConsumerPerformance",
    "share-groups": "consumer.group.ShareGroupCommand",
    "streams-application-reset": "StreamsResetter",
    "streams-groups": "streams.StreamsGroupCommand",
    "topics": "TopicCommand",
    "transactions": "TransactionsCommand",
    "verifiable-consumer": "VerifiableConsumer",
    "verifiable-producer": "VerifiableProducer",
    "verifiable-share-consumer": "VerifiableShareConsumer",
}

# Mask cluster-specific values, timestamps and error wording.
MASKS = [
    (r"^(SLF4J|at \S+\(|\.\.\. \d+ more).*", ""),
    (r"127\.0\.0\.1[: ]\d+( \(\d\))?", "HOST"),
    (r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", "UUID"),
    (r"((?:Topic|Cluster) ?I[dD]: )[\w-]{22}", r"\1ID"),
    (r"\d{4}-\d\d-\d\d.\d\d:\d\d:\d\d[:.,]\d+|\b1[789]\d{11}\b", "TIME"),
    (r"((?:Exception|Error)(?: while executing [\w ]+)? ?): .*", r"\1: TEXT"),
    (r"^(Could not \w+ [\w.]+( to \d+)?\.) .*", r"\1 TEXT"),
    (r'"/[^"]+"', '"FOLDER"'),
    (r'("directoryId": )"[\w-]{22}"', r'\1"ID"'),
    (r'("size"|Epoch): ?\d+', r"\1:N"),
    (r'"offsets": \[[\d, ]+\]', '"offsets": […]'),
    # Config sources are compared by tests/clients/test_oracle.py.
    (r" synonyms=\{.*", ""),
    # Kafka sets this as a cluster-wide default.
    (r"(Configs: ?)?min\.insync\.replicas=1(,|$)", r"\1"),
    # Throughput and latency figures.
    (r"\d+\.\d+ (records|MB|ms)|(?<=th = )\d+|\b\d+ ms\b", "N"),
    (r"^(TIME, TIME),.*? (\d{3}),.*", r"\1, …, \2, …"),
    (r"^0 \d+\.\d+$", "0 N"),
    # Table columns with coordinator IDs, producer IDs and quorum state.
    (r"^(tools-\S+) \d+ \d+ ([A-Z]\w+)$", r"\1 N N \2"),
    (r"^\d+ (tools-\S+) \d+ \d+ (.*TIME) \d+", r"N \1 N N \2 N"),
    (r"^\d+( \d+ -?\d+ \d+ TIME)", r"N\1"),
    (r"^(Leader\w+|High\w+|Max\w+): .*", r"\1: N"),
    (r"^(\d+) [\w-]{22} \d+ \d+ (.*(?:TIME|ago)) \w+$", r"\1 ID N N \2 ROLE"),
]

# Each command with its output lines.
Transcript = list[tuple[str, list[str]]]


@dataclass(frozen=True)
class Difference:
    """A row of differences.md: glob patterns for a command and both systems' output."""

    command: str
    headrace: str
    kafka: str

    def covers(self, command: str, line: str, *, ours: bool) -> bool:
        pattern = self.headrace if ours else self.kafka
        return fnmatch.fnmatchcase(command, self.command) and fnmatch.fnmatchcase(line, pattern)


def documented_differences(section: str) -> list[Difference]:
    """Parse a section's table, which has four columns, the first three in backticks."""
    _, _, text = DIFFERENCES_PAGE.read_text(encoding="utf-8").partition(f"\n## {section}\n")
    row = r"(?m)^\| `([^|]+)` \| `([^|]+)` \| `([^|]+)` \| [^|]+ \|$"
    return [Difference(*cells) for cells in re.findall(row, text.partition("\n## ")[0])]


def compare(ours: Transcript, theirs: Transcript, rows: Iterable[Difference]) -> tuple[str, str]:
    """Return the undocumented differences and the rows that match nothing."""
    matched, unexplained = set(), []
    for (command, output), (_, expected) in zip(ours, theirs, strict=True):
        for line, is_ours in [
            *((line, True) for line in output if line not in expected),
            *((line, False) for line in expected if line not in output),
        ]:
            covering = [row for row in rows if row.covers(command, line, ours=is_ours)]
            matched.update(covering)
            if not covering:
                unexplained.append(f"{command}\n  {'Headrace' if is_ours else 'Kafka'}: {line}")
    return "\n".join(unexplained), "\n".join(str(row) for row in rows if row not in matched)


def check(ours: Transcript, theirs: Transcript, rows: Iterable[Difference]) -> None:
    """Assert that the differences are exactly the documented ones."""
    unexplained, stale = compare(ours, theirs, rows)
    assert not unexplained, f"undocumented differences:\n{unexplained}"
    assert not stale, f"listed in differences.md, but there is no such difference:\n{stale}"


def normalize(text: str) -> list[str]:
    """Return a tool's distinct output lines with variable parts masked."""
    masked = []
    for line in text.splitlines():
        normalized = " ".join(line.split())
        with contextlib.suppress(ValueError):
            # The field order varies between JVM runs.
            normalized = json.dumps(json.loads(normalized), sort_keys=True)
        for pattern, replacement in MASKS:
            normalized = re.sub(pattern, replacement, normalized)
        masked.append(normalized.strip())
    return [line for line in dict.fromkeys(masked) if line]


def read_admin(text: str) -> Transcript:
    """Parse the output of AdminCheck.java."""
    rows = [line.split("\t") for line in text.removeprefix(HEADER).splitlines()]
    return [(name, [outcome]) for name, outcome in rows]


def run_admin_check(tools: JavaTools, bootstrap: str, prefix: str) -> str:
    """Run AdminCheck.java and return its output."""
    return tools.run(str(HERE / "AdminCheck.java"), bootstrap, prefix).stdout


def read_tools() -> Transcript:
    """Parse `tools.txt`."""
    parts = TOOLS.read_text(encoding="utf-8").split("\n$ ")[1:]
    return [(command, output) for command, *output in map(str.splitlines, parts)]


def run_command(toolbox: Toolbox, bootstrap: str, command: str, directory: Path) -> list[str]:
    """Run a command from `tools.txt` and return its output and exit status."""
    rest, _, until = command.partition(" ^C ")
    rest, _, stdin = rest.partition(" < ")
    tool, *args = rest.split(" ")
    if "BOOTSTRAP" not in args:
        args = ["--bootstrap-server", "BOOTSTRAP", *args]
    for index, arg in enumerate(args):
        if arg == "BOOTSTRAP":
            args[index] = bootstrap
        elif arg.startswith("{"):
            file = directory / "argument.json"
            file.write_text(arg, encoding="utf-8")
            args[index] = str(file)
    name = "org.apache.kafka.tools." + CLASSES[tool.removeprefix("kafka-")]
    status, text = toolbox.run(name, *args, stdin=stdin.replace("\\n", "\n"), until=until)
    return [*normalize(text), f"exit {status}"]


def replay(tools: JavaTools, bootstrap: str, rows: list[Difference], directory: Path) -> Transcript:
    """Run all commands of `tools.txt` against a fresh cluster.

    Read-only commands are retried until their output matches, because changes such as reassignments
    are asynchronous.
    """
    transcript = []
    with tools.toolbox() as toolbox:
        for command, expected in read_tools():
            deadline = time.monotonic() + RETRY_SECONDS * bool(READ_ONLY.search(command))
            while True:
                output = run_command(toolbox, bootstrap, command, directory)
                unexplained, _ = compare([(command, output)], [(command, expected)], rows)
                if not unexplained or time.monotonic() > deadline:
                    break
                time.sleep(0.2)
            transcript.append((command, output))
    return transcript


def record() -> None:
    """Regenerate both transcripts from Apache Kafka."""
    tools = JavaTools.assemble(VERSION)
    with (
        tempfile.TemporaryDirectory() as name,
        running("kafka", ClusterSpec(3, properties=AUTHORIZER), Path(name) / "kafka") as kafka,
        tools.toolbox() as toolbox,
    ):
        sections = [HEADER]
        for command, _ in read_tools():
            output = run_command(toolbox, kafka.bootstrap, command, Path(name))
            while any(map(REASSIGNMENT_PENDING.search, output)):
                output = run_command(toolbox, kafka.bootstrap, command, Path(name))
            sections.append("\n".join(["", f"$ {command}", *output]))
            time.sleep(SETTLING_SECONDS)
        TOOLS.write_text("".join(sections) + "\n", encoding="utf-8")
        ADMIN.write_text(
            HEADER + run_admin_check(tools, kafka.bootstrap, "admin"), encoding="utf-8"
        )


if __name__ == "__main__":
    record()
