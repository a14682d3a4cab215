"""Follow docs/tutorial.md on a three-node cluster, with the commands and output on the page."""

from __future__ import annotations

import contextlib
import json
import os
import re
import runpy
import shutil
import signal
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import httpx
import pytest

from headrace.cli.dev.ports import DEFAULT_BASE_PORT, port_plan

from support.clients.records import eventually
from support.nodes.devcluster import DevCluster, has_exited
from support.nodes.forkedcli import install, run_cli

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples/reactions"
PAGE = (ROOT / "docs/tutorial.md").read_text(encoding="utf-8")
# Each command block, and its output if the page shows it.
STEPS = re.findall(r"```sh\n([^`]*)```(?:\n\n```text\n([^`]*)```)?", PAGE)
# The port and path of each console link, and a text that the page must contain.
CONSOLE_LINKS = re.findall(r"\(http://127\.0\.0\.1:(\d+)(\S*)\) \|.*?`(.*?)`", PAGE)
WAIT_SECONDS = 300


@dataclass
class Terminal:
    directory: Path
    env: dict[str, str]

    @contextlib.contextmanager
    def start(self, commands: str) -> Iterator[subprocess.Popen[str]]:
        """Run a block in the background, and kill its remaining processes on exit."""
        with subprocess.Popen(
            ["bash", "-ec", commands],
            cwd=self.directory,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            process_group=0,
        ) as process:
            try:
                yield process
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

    def run(self, commands: str, expected: str) -> None:
        """Run a block. One with documented output only reads, so it repeats until that appears."""
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            with self.start(commands) as process:
                output, _ = process.communicate(timeout=WAIT_SECONDS)
            if not expected or output == expected or time.monotonic() > deadline:
                break
            time.sleep(1)
        assert process.returncode == 0, f"{commands}{output}"
        if expected:
            assert output == expected, commands


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[DevCluster]:
    """Start the nodes on free ports. The page's `headrace dev up` then finds them running."""
    cluster = DevCluster.up(tmp_path / "headrace-dev", 3)
    yield cluster
    if cluster.folder.exists():
        cluster.down()


@pytest.fixture
def terminal(tmp_path: Path, cluster: DevCluster) -> Terminal:
    """Stand in for the page's installation step, which downloads and compiles."""
    for file in EXAMPLE.glob("*.*"):
        shutil.copy(file, tmp_path)
    (tmp_path / "bin").mkdir()
    python = install(tmp_path / "bin").with_name("python")
    python.write_text(f'#!/bin/sh\nexec "{sys.executable}" "$@"\n')
    python.chmod(0o755)
    env = os.environ | {
        "PATH": f"{tmp_path}/bin:{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT / "broker"),
        "KAFKA_BOOTSTRAP_SERVERS": cluster.bootstrap,
        "SCHEMA_REGISTRY_URL": ",".join(node["registry"] for node in cluster.info["nodes"]),
    }
    # The CLI must discover the test's cluster, whichever one the developer's shell selects.
    for name in ("BROKERS", "ADMIN", "REGISTRY", "CONFIG", "CLIENT_CONFIG"):
        env.pop(f"HEADRACE_{name}", None)
    return Terminal(tmp_path, env)


def wait_for_page(url: str, text: str) -> None:
    eventually(lambda: text in httpx.get(url, timeout=WAIT_SECONDS).text, url, WAIT_SECONDS)


def wait_until_read(cluster: DevCluster, group: str) -> None:
    def has_no_lag() -> bool:
        process = run_cli("group", "describe", group, "-b", cluster.bootstrap, "--format", "json")
        partitions = json.loads(process.stdout)["partitions"] if process.returncode == 0 else []
        return [partition["lag"] for partition in partitions] == [0, 0, 0]

    eventually(has_no_lag, f"no lag in {group}", WAIT_SECONDS)


@pytest.mark.node
def test_totals_are_exact_after_a_node_is_killed(cluster: DevCluster, terminal: Terminal) -> None:
    install, *steps, clean_up = STEPS
    assert install[0].endswith(f"cd {EXAMPLE.relative_to(ROOT)}\n")
    with contextlib.ExitStack() as second_terminal:
        for commands, output in steps:
            if commands == "python count.py\n":
                second_terminal.enter_context(terminal.start(commands))
                continue
            if commands == "python totals.py\n":
                # Totals that end up too high could pass through the right values.
                wait_until_read(cluster, "headrace.transform.scrub")
                wait_until_read(cluster, "counter")
            terminal.run(commands, output)
    assert has_exited(cluster.node(0)["pid"])
    for _, path, text in CONSOLE_LINKS:
        wait_for_page(cluster.node(1)["console"] + path, text)
    terminal.run(*clean_up)
    assert not cluster.folder.exists()


def test_listings_match_the_example() -> None:
    source = "".join(file.read_text(encoding="utf-8") for file in EXAMPLE.glob("*.*"))
    listings = re.findall(r"```(?:python|json)\n(.*?)```", PAGE, re.DOTALL)
    assert listings
    assert not [listing for listing in listings if listing not in source]
    assert len(STEPS) == PAGE.count("```sh")


def test_addresses_are_those_of_a_default_dev_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KAFKA_BOOTSTRAP_SERVERS", raising=False)
    monkeypatch.delenv("SCHEMA_REGISTRY_URL", raising=False)
    addresses = runpy.run_path(str(EXAMPLE / "addresses.py"))
    nodes = port_plan(DEFAULT_BASE_PORT, 3)
    assert addresses["BROKERS"] == ",".join(f"127.0.0.1:{node.kafka}" for node in nodes)
    assert addresses["REGISTRY"] == ",".join(f"http://127.0.0.1:{node.registry}" for node in nodes)
    assert {int(port) for port, _, _ in CONSOLE_LINKS} == {nodes[1].console}
