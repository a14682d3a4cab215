"""`--check` for the playbooks that stop brokers.

The admin API and systemctl are stand-ins that record their calls, so that no host is needed.
"""

from __future__ import annotations

import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import TYPE_CHECKING

import pytest
import yaml

from support.hosts.playbooks import play

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

ADDRESSES = {"a": "192.0.2.1", "b": "192.0.2.2"}
RESPONSES = {
    "/v1/brokers": [
        {"node_id": node_id, "internal_rpc_address": address}
        for node_id, address in enumerate(ADDRESSES.values())
    ],
    "/v1/cluster/uuid": {"cluster_uuid": "1"},
    "/v1/cluster/health_overview": {"is_healthy": True, "controller_id": 0},
}
SYSTEMCTL = """#!/bin/sh
echo "$1" >>"$0.calls"
case $* in
  *=ActiveState*) echo active ;;
  *=ActiveEnterTimestamp*) date ;;
  show*) printf 'LoadState=loaded\\nActiveState=active\\n' ;;
  is-enabled*) echo enabled ;;
esac
"""


class ReadOnlyApi(BaseHTTPRequestHandler):
    """Answers every method but GET with status 501, which fails the play."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(RESPONSES[self.path]).encode())


@pytest.fixture
def inventory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    for name, script in {"systemctl": SYSTEMCTL, "headrace": "#!/bin/sh\nexit 1\n"}.items():
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with HTTPServer(("127.0.0.1", 0), ReadOnlyApi) as server:
        variables = {
            "ansible_connection": "local",
            "ansible_become": False,
            "ansible_python_interpreter": sys.executable,
            "headrace_roll_admin_url": f"http://127.0.0.1:{server.server_port}",
        }
        hosts = {name: {"headrace_advertised_address": ip} for name, ip in ADDRESSES.items()}
        file = tmp_path / "hosts.yml"
        file.write_text(yaml.safe_dump({"headrace": {"hosts": hosts, "vars": variables}}))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield file
        server.shutdown()
    assert set((tmp_path / "systemctl.calls").read_text().split()) <= {"show", "is-enabled"}


def test_a_rolling_restart_is_previewed_in_order(inventory: Path) -> None:
    output = play("roll-restart.yml", inventory, "--check").must_pass().one_line
    assert output.index("restart of b") < output.index("restart of a"), "a is the controller"


def test_a_decommission_is_previewed(inventory: Path) -> None:
    run = play("decommission.yml", inventory, "--check", "--limit=b").must_pass()
    assert run.changed == {"b": 1}
