"""Failures of background tasks, injected into a real node."""

import subprocess
import sys

import pytest
import yaml

from support.nodes.freeport import free_port

pytestmark = pytest.mark.node

NODE = """
import os, signal, sys
from headrace.cli.app import run
from headrace.cluster.lag_monitor import GroupLags
from headrace.proxy.server import ProxyServer
from headrace.supervisor import FAILURES

async def fail_once(_self):
    if not FAILURES["consumer_lag"]:
        raise KeyError("injected")
    os.kill(os.getpid(), signal.SIGTERM)

{} = fail_once
sys.exit(run(["start", "--config", sys.argv[1]]))
"""


def run_node(directory, task):
    ports = ("rpc_server", "admin", "http_proxy", "kafka_api")
    node = {name: {"address": "127.0.0.1", "port": free_port()} for name in ports}
    node |= {"kafka_api": [node["kafka_api"]], "data_directory": str(directory / "data")}
    config = directory / "headrace.yaml"
    config.write_text(yaml.safe_dump({"headrace": node | {"journal_bytes": 1 << 20, "shards": 1}}))
    command = [sys.executable, "-c", NODE.format(task), config]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def test_failed_task_is_logged_and_restarted(tmp_path):
    node = run_node(tmp_path, "GroupLags.run")
    assert node.returncode == 0, node.stderr
    assert "background task failed: task=consumer_lag" in node.stderr


def test_failed_server_stops_the_node(tmp_path):
    node = run_node(tmp_path, "ProxyServer.serve")
    assert node.returncode == 1
    assert "error: ProxyServer failed: 'injected'" in node.stderr
