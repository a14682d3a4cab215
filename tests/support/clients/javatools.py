"""Download Apache Kafka's command-line tools with Maven and run them."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import subprocess
import threading
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).parents[3]
POM = ROOT / "tests/clients/java/pom.xml"
TOOLBOX = POM.with_name("Toolbox.java")
ASSEMBLE_SECONDS = 900
# On busy, slow cores, compiling a program and archiving its classes takes over a minute.
RUN_SECONDS = 400
# A small heap and the C1 compiler minimize startup time.
JVM = ("-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
# The JVMs of `JavaTools.output`, which stop at the end of the session.
SHARED_JVMS = contextlib.ExitStack()
TOOLBOXES: dict[JavaTools, Toolbox] = {}


def cache_dir() -> Path:
    """Return the cache directory, which is outside the checkout."""
    override = os.environ.get("HEADRACE_CACHE")
    base = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(override) if override else Path(base) / "headrace"


@contextlib.contextmanager
def locked_cache_entry(directory: Path) -> Iterator[Path]:
    """Lock a cache directory and yield the path of its completion marker."""
    directory.parent.mkdir(parents=True, exist_ok=True)
    with directory.with_name(f"{directory.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield directory / ".complete"


@dataclass(frozen=True)
class JavaTools:
    """The tools of one Kafka release."""

    version: str
    libs: Path

    @classmethod
    def assemble(cls, version: str, pom: Path = POM, name: str = "kafka-tools") -> JavaTools:
        """Download the JARs listed in `pom` unless they are cached."""
        libs = cache_dir() / f"{name}-{version}"
        with locked_cache_entry(libs) as marker:
            if not marker.exists():
                goal = ("dependency:copy-dependencies", "-DincludeScope=runtime")
                options = (f"-Dkafka.version={version}", f"-DoutputDirectory={libs}")
                subprocess.run(
                    ["mvn", "-q", "-B", "-f", str(pom), *goal, *options],
                    check=True,
                    timeout=ASSEMBLE_SECONDS,
                )
                marker.touch()
        return cls(version, libs)

    def run(
        self, tool: str, *args: str, stdin: str = "", status: int | None = 0
    ) -> subprocess.CompletedProcess[str]:
        """Run a tool's main class and assert its exit status, unless `status` is None."""
        with self.java_command(tool) as java:
            completed = subprocess.run(
                [*java, *args],
                input=stdin,
                check=False,
                capture_output=True,
                text=True,
                timeout=RUN_SECONDS,
            )
        output = f"{tool} {' '.join(args)}\n{completed.stdout[-4000:]}\n{completed.stderr[-4000:]}"
        assert status is None or completed.returncode == status, output
        return completed

    def output(
        self, tool: str, *args: str, stdin: str = "", until: str = "", status: int | None = 0
    ) -> str:
        """Like `run`, but reuse this process's JVM and return both streams as one text."""
        if "--max-messages" in args:
            # The console consumers count their records in a static field.
            completed = self.run(tool, *args, stdin=stdin, status=status)
            return completed.stdout + completed.stderr
        if self not in TOOLBOXES or TOOLBOXES[self].process.poll() is not None:
            TOOLBOXES[self] = SHARED_JVMS.enter_context(self.toolbox())
        actual, text = TOOLBOXES[self].run(tool, *args, stdin=stdin, until=until)
        assert status in (None, actual), f"{tool} {' '.join(args)}\n{text[-8000:]}"
        return text

    @contextlib.contextmanager
    def java_command(self, tool: str) -> Iterator[list[str]]:
        """Yield the command that runs a class. The process must exit within the context.

        The first run dumps a class data sharing archive, which halves later startup times. The
        archive is renamed into place once it is complete.
        """
        classes = self.libs / f"{Path(tool).name}.jsa"
        dumped = classes.with_suffix(f".{threading.get_native_id()}")
        share = (
            f"-XX:SharedArchiveFile={classes}"
            if classes.exists()
            else f"-XX:ArchiveClassesAtExit={dumped}"
        )
        yield ["java", *JVM, share, "-Xlog:disable", "-cp", f"{self.libs}/*", tool]
        if dumped.exists():
            dumped.rename(classes)

    @contextlib.contextmanager
    def toolbox(self) -> Iterator[Toolbox]:
        """Start one JVM that can run many tools."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        with self.java_command(str(TOOLBOX)) as java, subprocess.Popen(java, **pipes) as process:
            yield Toolbox(process)


@dataclass(frozen=True)
class Toolbox:
    """A JVM that runs tools sequentially."""

    process: subprocess.Popen[str]

    def run(self, tool: str, *args: str, stdin: str = "", until: str = "") -> tuple[int, str]:
        """Return a tool's exit status and output; stop early once it prints `until`."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        request = {"tool": tool, "args": args, "stdin": stdin, "until": until}
        watchdog = threading.Timer(RUN_SECONDS, self.process.kill)
        watchdog.start()
        try:
            self.process.stdin.write(json.dumps(request) + "\n")
            self.process.stdin.flush()
            line = self.process.stdout.readline()
        finally:
            watchdog.cancel()
        assert line, f"{tool} {' '.join(args)} timed out or terminated the JVM"
        response = json.loads(line)
        return response["status"], response["text"]
