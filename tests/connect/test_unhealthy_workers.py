"""`connect apply` against doubles, because a real worker cannot be held in these states."""

import json

import pytest

from support.doubles.fakeworker import worker
from support.nodes.forkedcli import run_cli

CONFIG = {"name": "x", "connector.class": "a.Sink"}


@pytest.mark.parametrize(
    ("state", "output"),
    [
        ("FAILED", "failed: Error: no converter"),
        ("PAUSED", "nothing to change"),
        ("RUNNING", "nothing to change"),
    ],
)
def test_an_unassigned_connector_is_awaited_on_a_worker_that_has_its_brokers(state, output):
    states = iter(["UNASSIGNED"] * 3)

    def respond(path):
        if path.endswith("/status"):
            return 200, {
                "connector": {"state": next(states, state), "trace": "Error: no converter"}
            }
        return 200, CONFIG if path.endswith("/config") else []

    with (
        worker(lambda _: (500, {"message": "Request timed out"})) as isolated,
        worker(respond) as healthy,
    ):
        urls = f"--url={isolated},{healthy}"
        result = run_cli("connect", "apply", "-", urls, stdin=json.dumps(CONFIG))
    assert output in result.stdout + result.stderr
    assert (result.returncode == 0) == (state != "FAILED")
