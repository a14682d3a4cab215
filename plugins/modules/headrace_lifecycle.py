"""Drains a node, holds the restart permit, waits for the node or its cluster, and tests them."""

from __future__ import annotations

import json
import re
import select
import subprocess
import sys
import time
from http import HTTPStatus
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.headrace_admin import API_OPTION, Admin, Response

if TYPE_CHECKING:
    from collections.abc import Callable

DOCUMENTATION = """
module: headrace_lifecycle
short_description: Perform one step of a rolling restart, or the smoke test, for the roles
description: [Internal to the roles. Its options and results can change in any release.]
author: Headrace maintainers
options:
  step: {description: The step to perform., type: str, required: true}
  api: {description: The admin API., type: dict, required: true}
  timeout: {description: Seconds to wait., type: int, default: 0}
  timeout_variable: {description: The variable that sets the timeout., type: str}
  node_id: {description: The node to drain., type: int}
  accepted_topics: {description: Topics that may go offline., type: list, elements: str}
  accepted_partitions: {description: The count of their partitions., type: int, default: 0}
  holder: {description: The holder of the restart permit., type: str, default: ""}
  permit_seconds: {description: The lifetime of the permit., type: int}
  samples: {description: Further health checks that must pass., type: int, default: 0}
  sample_seconds: {description: The interval between them., type: int, default: 0}
  record: {description: The record of the smoke test and its topic., type: dict}
"""

POLL_SECONDS = 0.5
PROBE_SECONDS = 30
# While leadership moves back, a new leader needs a moment to hear from its followers.
SAMPLE_TIMEOUT_SECONDS = 10
CONTROLLER = "headrace/controller/0"
QUORUM_NODES_MIN = 3
PARTITIONS_SHOWN = 20
PERMIT = "/v1/restart_permit"


class StepError(Exception):
    """A step failed. The argument is the message."""


def sleep(seconds: float) -> None:
    """Stop if the playbook has ended, because an abandoned step must not drain a node later."""
    poller = select.poll()
    poller.register(sys.__stdout__ or 1, 0)
    if poller.poll(seconds * 1000):
        raise StepError("the playbook has ended")


def poll(
    request: Callable[[], Response], is_done: Callable[[Any], bool], seconds: float
) -> tuple[bool, Response]:
    """Repeat a request until its body is as wanted or the time is over."""
    deadline = time.monotonic() + seconds
    while True:
        response = request()
        if (done := response.ok and is_done(response.body)) or time.monotonic() >= deadline:
            return done, response
        sleep(POLL_SECONDS)


def is_healthy(health: dict[str, Any]) -> bool:
    faults = ("nodes_down", "leaderless_count", "under_replicated_count")
    return bool(health.get("is_healthy")) and not any(map(health.get, faults))


def at_risk(probe: dict[str, Any], accepted_topics: list[str]) -> tuple[list[str], int]:
    """Return the partitions that a stop takes offline, and the count of the accepted ones."""
    partitions = dict.fromkeys(name for names in probe["risks"].values() for name in names)
    accepted = re.compile(f"kafka/({'|'.join(map(re.escape, accepted_topics))})/[0-9]+")
    refused = [name for name in partitions if not accepted.fullmatch(name)]
    return refused, len(partitions) - len(refused)


def cli(*arguments: str, seconds: int, stdin: str = "") -> Any:
    """Return the JSON output of a `headrace` command. Raises StepError."""
    command = ["headrace", *arguments, "--format=json"]
    try:
        process = subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=seconds, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise StepError(str(error)) from None
    if process.returncode != 0:
        raise StepError(f"{' '.join(command)}: {process.stderr.strip()}")
    return json.loads(process.stdout)


class Node:
    """Each public method is a step. It returns the task's result, or raises StepError."""

    def __init__(self, admin: Admin, params: dict[str, Any]) -> None:
        self._admin, self._params = admin, params
        self._timeout, self._variable = params["timeout"], params["timeout_variable"]
        self._path = f"/v1/brokers/{params['node_id']}"

    def _wait(self, failure: str, path: str, is_done: Callable[[Any], bool]) -> Any:
        done, response = poll(lambda: self._admin.get(path, PROBE_SECONDS), is_done, self._timeout)
        if not done:
            detail = response.error or json.dumps(response.body)
            variable = f" ({self._variable})" if self._variable else ""
            raise StepError(f"{failure} after {self._timeout} s{variable}: {detail}")
        return response.body

    def _change(self, method: str, path: str, body: Any = None) -> dict[str, Any]:
        done, response = poll(
            lambda: self._admin.request(method, path, body), lambda _: True, self._timeout
        )
        if not done:
            raise StepError(response.error)
        return {"changed": True}

    def wait_joined(self) -> dict[str, Any]:
        self._wait("the broker is not ready", "/v1/cluster/uuid", lambda _: True)
        return {"is_ready": True}

    def wait_ready(self) -> dict[str, Any]:
        self._wait("the broker is not ready", "/v1/status/ready", lambda _: True)
        return {"is_ready": True}

    def wait_healthy(self) -> dict[str, Any]:
        path = "/v1/cluster/health_overview"
        health = self._wait("the cluster is not healthy", path, is_healthy)
        self._timeout, self._variable = SAMPLE_TIMEOUT_SECONDS, ""
        for sample in range(self._params["samples"]):
            sleep(self._params["sample_seconds"] if sample else 0)
            health = self._wait("the cluster became unhealthy, and still is", path, is_healthy)
        return {"is_healthy": True, "controller_id": health.get("controller_id")}

    def wait_safe(self) -> dict[str, Any]:
        brokers = self._admin.get("/v1/brokers")
        is_small = brokers.ok and len(brokers.body) < QUORUM_NODES_MIN

        def is_decided(probe: dict[str, Any]) -> bool:
            refused, _ = at_risk(probe, self._params["accepted_topics"])
            return not refused or (is_small and CONTROLLER in refused)

        path = f"{self._path}/restart_probe?limit=100000"
        _, response = poll(lambda: self._admin.get(path, PROBE_SECONDS), is_decided, self._timeout)
        if not response.ok:
            raise StepError(f"cannot tell whether this node is safe to stop: {response.error}")
        refused, accepted = at_risk(response.body, self._params["accepted_topics"])
        if is_small and CONTROLLER in refused:
            return {"is_indispensable": True}
        if refused:
            raise StepError(
                f"stopping this node would make {len(refused)} partitions unavailable: "
                f"{', '.join(refused[:PARTITIONS_SHOWN])}. Increase their replication factor, or "
                "list the topics in headrace_roll_accept_unavailable_topics"
            )
        return {"is_indispensable": False, "accepted_partitions": accepted}

    def enter_maintenance(self) -> dict[str, Any]:
        if not self._params["holder"]:
            return self._change("PUT", f"{self._path}/maintenance")
        body = {key: self._params[key] for key in ("holder", "node_id", "accepted_topics")}
        return self._change("PUT", PERMIT, {**body, "seconds": self._params["permit_seconds"]})

    def wait_drained(self) -> dict[str, Any]:
        # An accepted partition may have no other replica to take over its leadership.
        remaining = self._params["accepted_partitions"]
        path = f"{self._path}/restart_probe"
        self._wait("the node still leads partitions", path, lambda b: b["leaders"] <= remaining)
        return {}

    def wait_in_sync(self) -> dict[str, Any]:
        failure, path = "the node's replicas are not in sync", f"{self._path}/restart_probe"
        self._wait(failure, path, lambda probe: probe["in_sync_percent"] >= 100)  # noqa: PLR2004
        return {}

    def exit_maintenance(self) -> dict[str, Any]:
        return self._change("DELETE", f"{self._path}/maintenance")

    def smoke_test(self) -> dict[str, Any]:
        """Wait for a healthy cluster, then produce a record through this node and consume it."""
        try:
            self.wait_healthy()
        except StepError as error:
            raise StepError(f"The inventory was applied, but {error}") from None
        record = self._params["record"]
        seconds, value = int(record["timeout"]), record["value"]

        def topic(action: str, *options: str, stdin: str = "") -> Any:
            arguments = ("topic", action, record["topic"], f"--brokers={record['brokers']}")
            return cli(*arguments, *options, seconds=seconds + PROBE_SECONDS, stdin=stdin)

        path, created = f"/v1/topics/{quote(record['topic'])}", []
        if not self._admin.get(path).ok:
            retention = f"--topic-config=retention.ms={record['retention_ms']}"
            options = ("--partitions=3", f"--replicas={record['replicas']}", retention)
            created = topic("create", "--if-not-exists", *options)["created"]
            # Another node may have created it a moment ago.
            poll(lambda: self._admin.get(path), lambda _: True, SAMPLE_TIMEOUT_SECONDS)
        options = ("--acks=all", f"--key={record['key']}", f"--timeout={seconds}")
        position = topic("produce", *options, stdin=f"{value}\n")
        start = (f"--{name}={position[name]}" for name in ("partition", "offset"))
        if (consumed := topic("consume", *start, "--num=1"))["value"] != value:
            raise StepError(f"produced {value}, read {json.dumps(consumed)}")
        return {"changed": bool(created)}

    def acquire_permit(self) -> dict[str, Any]:
        """Return the permit's holder, and the refusal if that is another run."""
        holder = self._params["holder"]
        body = {"holder": holder, "seconds": self._params["permit_seconds"]}
        response = self._admin.request("PUT", PERMIT, body)
        if response.ok:
            return {"holder": holder}
        if response.status != HTTPStatus.CONFLICT:
            raise StepError(response.error)
        return {"holder": self._admin.get(PERMIT).body.get("holder"), "refusal": response.error}

    def release_permit(self) -> dict[str, Any]:
        path = f"{PERMIT}?holder={quote(self._params['holder'])}"
        response = self._admin.request("DELETE", path)
        # After a conflict, the permit has expired and another operator holds it.
        if not response.ok and response.status != HTTPStatus.CONFLICT:
            raise StepError(response.error)
        return {"is_released": True}


def main() -> None:
    steps = [name for name in vars(Node) if not name.startswith("_")]
    module = AnsibleModule(
        {
            "step": {"type": "str", "required": True, "choices": steps},
            "api": API_OPTION,
            "timeout": {"type": "int", "default": 0},
            "timeout_variable": {"type": "str"},
            "node_id": {"type": "int"},
            "accepted_topics": {"type": "list", "elements": "str", "default": []},
            "accepted_partitions": {"type": "int", "default": 0},
            "holder": {"type": "str", "default": ""},
            "permit_seconds": {"type": "int"},
            "samples": {"type": "int", "default": 0},
            "sample_seconds": {"type": "int", "default": 0},
            "record": {"type": "dict"},
        },
        supports_check_mode=True,
    )
    step = module.params["step"]
    if module.check_mode and not step.startswith("wait_"):
        module.exit_json(skipped=True)
    try:
        module.exit_json(**getattr(Node(Admin(**module.params["api"]), module.params), step)())
    except StepError as error:
        module.fail_json(str(error))


if __name__ == "__main__":
    main()
