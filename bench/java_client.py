"""Run Apache Kafka's Java clients in one JVM, which stays warm between loads."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

import peer
from loads import RUN_SECONDS

if TYPE_CHECKING:
    from loads import LoadStats

RECORD_BYTES = 1024


class JavaClient:
    """The process of Client.java. The first load starts it."""

    def __init__(self) -> None:
        self.process: subprocess.Popen[str] | None = None

    @property
    def pids(self) -> list[int]:
        return [self.process.pid] if self.process else []

    def produce(
        self,
        bootstrap: str,
        topic: str,
        records: int,
        properties: dict[str, str],
        *,
        chunk: int | None = None,
        seconds: float = RUN_SECONDS,
    ) -> LoadStats:
        """Produce records, and commit or flush after every `chunk` of them.

        No chunk starts after `seconds`.
        """
        return self._run(
            bootstrap, mode="produce", topic=topic, records=records, bytes=RECORD_BYTES,
            chunk=chunk or records, milliseconds=int(seconds * 1000), **properties,
        )  # fmt: skip

    def consume(self, bootstrap: str, topic: str, records: int) -> LoadStats:
        """Consume at least `records` from the start of the topic."""
        return self._run(bootstrap, mode="consume", topic=topic, records=records)

    def close(self) -> None:
        if self.process:
            self.process.kill()
            self.process.communicate()
            self.process = None

    def _run(self, bootstrap: str, **options: object) -> LoadStats:
        process = self.process = self.process or _start()
        options["bootstrap.servers"] = bootstrap
        line = "\t".join(f"{name}={value}" for name, value in options.items())
        print(line, file=process.stdin, flush=True)
        reply = process.stdout.readline().strip() if process.stdout else ""
        if not reply or reply.startswith("error"):
            raise RuntimeError(f"Java client: {reply or 'the process has exited'}")
        size, nanoseconds = map(int, reply.split())
        return {"bytes": size, "seconds": nanoseconds / 1e9}


def _start() -> subprocess.Popen[str]:
    command = [
        "java", *peer.JVM_FLAGS, peer.FIXED_COMPILER_THREADS,
        "-Xms512m", "-Xmx512m", "-XX:+AlwaysPreTouch", "-Dlog4j2.level=ERROR",
        "-cp", f"{peer.assemble(peer.cache_dir())}/*", str(Path(__file__).with_name("Client.java")),
    ]  # fmt: skip
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
