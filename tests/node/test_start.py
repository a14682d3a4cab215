"""A node process: systemd notifications, signals and restarts."""

from __future__ import annotations

import os
import queue
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING

import httpx
import pytest
import yaml

from support.nodes.freeport import free_port

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).parents[2]
START_SECONDS = 120
STOP_SECONDS = 60


class Node:
    """A node process with its configuration file and a fake systemd notification socket."""

    def __init__(self, directory: Path) -> None:
        self.admin = free_port()
        self.config = directory / "headrace.yaml"
        settings = {
            "data_directory": str(directory / "data"),
            "rpc_server": {"address": "127.0.0.1", "port": free_port()},
            "kafka_api": [{"name": "a", "address": "127.0.0.1", "port": free_port()}],
            "admin": {"address": "127.0.0.1", "port": self.admin},
            "developer_mode": True,
            "journal_bytes": 1 << 20,
        }
        self.config.write_text(yaml.safe_dump({"headrace": settings}))
        self.log = directory / "log"
        self.systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.systemd.bind(str(directory / "notify"))
        self.process: subprocess.Popen[bytes] | None = None
        # A node blocks once the socket's queue is full, so read continuously, as systemd does.
        self.notifications: queue.Queue[bytes] = queue.Queue()
        self.receiver = threading.Thread(target=self._receive, daemon=True)
        self.receiver.start()

    def _receive(self) -> None:
        while message := self.systemd.recv(4096):
            self.notifications.put(message)

    def close(self) -> None:
        self.systemd.shutdown(socket.SHUT_RDWR)
        self.receiver.join()
        self.systemd.close()

    def start(self, *, journal: bool = False) -> None:
        """Start the process. `journal` makes its log file appear to be journald."""
        env = {
            **os.environ,
            "PYTHONPATH": str(ROOT / "broker"),
            "NOTIFY_SOCKET": str(self.systemd.getsockname()),
            "WATCHDOG_USEC": "1000000",
        }
        with self.log.open("ab") as log:
            if journal:
                stat = os.fstat(log.fileno())
                env["JOURNAL_STREAM"] = f"{stat.st_dev}:{stat.st_ino}"
            self.process = subprocess.Popen(
                [sys.executable, "-m", "headrace", "start", "--config", str(self.config)],
                env=env,
                stdout=log,
                stderr=log,
            )

    def wait_for_notification(self, marker: str, seconds: float) -> list[str]:
        """Return the notifications up to the first that contains `marker`."""
        messages = []
        deadline = time.monotonic() + seconds
        while True:
            remaining = max(0.1, deadline - time.monotonic())
            try:
                messages.append(self.notifications.get(timeout=remaining).decode())
            except queue.Empty:
                pytest.fail(f"no {marker} in {messages}; log:\n{self.log.read_text()}")
            if marker in messages[-1]:
                return messages

    def get(self, path: str) -> httpx.Response:
        return httpx.get(f"http://127.0.0.1:{self.admin}{path}", timeout=60)

    def wait(self) -> int:
        assert self.process is not None
        return self.process.wait(STOP_SECONDS)


@pytest.fixture
def node(tmp_path) -> Iterator[Node]:
    node = Node(tmp_path)
    yield node
    node.close()
    if node.process is not None and node.process.poll() is None:
        node.process.kill()
        node.process.wait(STOP_SECONDS)
    text = node.log.read_text()
    assert "Traceback" not in text, text
    assert " ERROR " not in text, text


@pytest.mark.node
def test_systemd_is_notified_of_start_and_stop(node):
    node.start()
    messages = node.wait_for_notification("READY=1", START_SECONDS)
    assert messages[0].startswith("STATUS=opening the data directory")
    assert "STATUS=node 0 is ready" in messages[-1]
    assert node.get("/v1/status/ready").status_code == 200
    assert "\nheadrace_ready 1\n" in node.get("/metrics").text
    node.wait_for_notification("WATCHDOG=1", START_SECONDS)
    uuid = node.get("/v1/cluster/uuid").json()
    node.process.send_signal(signal.SIGTERM)
    node.wait_for_notification("STOPPING=1", STOP_SECONDS)
    # Shutdown may take longer than the unit's timeout.
    node.wait_for_notification("EXTEND_TIMEOUT_USEC=", STOP_SECONDS)
    assert node.wait() == 0
    # The node keeps its identity across a restart, and SIGINT stops it too.
    node.start()
    node.wait_for_notification("READY=1", START_SECONDS)
    assert node.get("/v1/cluster/uuid").json() == uuid
    node.process.send_signal(signal.SIGINT)
    assert node.wait() == 0
    assert node.log.read_text().rstrip().endswith("headrace.node: stopped")


@pytest.mark.node
def test_lines_in_the_journal_have_priorities(node):
    """Both the engine and Python add the prefix."""
    node.start(journal=True)
    node.wait_for_notification("READY=1", START_SECONDS)
    node.process.send_signal(signal.SIGTERM)
    assert node.wait() == 0
    lines = node.log.read_text().splitlines()
    priorities = {line[:3] for line in lines}
    assert priorities <= {"<4>", "<6>"}, lines
    for source in ("headrace.node:", "headrace_cluster"):
        assert any(line.startswith("<6>") and source in line for line in lines), source


@pytest.mark.node
def test_repeated_sigterm_exits_cleanly(node):
    node.start()
    node.wait_for_notification("READY=1", START_SECONDS)
    for _ in range(3):
        node.process.send_signal(signal.SIGTERM)
        time.sleep(0.01)
    assert node.wait() == 0


@pytest.mark.node
def test_node_stops_while_waiting_for_its_cluster(node):
    """An unreachable seed prevents readiness, but not shutdown."""
    config = yaml.safe_load(node.config.read_text())
    rpc = config["headrace"]["rpc_server"]
    config["headrace"]["seed_servers"] = [
        {"host": "127.0.0.1", "port": rpc["port"]},
        {"host": "127.0.0.1", "port": free_port()},
    ]
    config["headrace"]["empty_seed_starts_cluster"] = False
    node.config.write_text(yaml.safe_dump(config))
    node.start()
    messages = node.wait_for_notification("no cluster found yet", START_SECONDS)
    assert messages[-1].startswith("STATUS="), "systemctl status tells the operator why"
    response = node.get("/v1/status/ready")
    assert (response.status_code, response.json()) == (503, {"status": "starting"})
    assert node.get("/v1/cluster/uuid").status_code == 503
    health = node.get("/v1/cluster/health_overview").json()
    assert "no_elected_controller" in health["unhealthy_reasons"]
    node.process.send_signal(signal.SIGTERM)
    assert node.wait() == 0
