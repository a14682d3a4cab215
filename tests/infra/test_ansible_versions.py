"""The oldest and the newest supported ansible-core show names in errors, and hide secrets."""

from __future__ import annotations

import os
import re
import subprocess

import pytest
import yaml

from support.clients.javatools import cache_dir
from support.hosts.playbooks import ANSIBLE_VARIABLE, ROOT, PlaybookResult, ansible_playbook, play

pytestmark = pytest.mark.integration
SECRET = "hunter2"
HOOK = {"url": f"https://hooks.example.com/{SECRET}"}
ONCALL = {"name": "oncall", "webhook_configs": [HOOK]}


@pytest.fixture(params=["oldest", "newest"], autouse=True)
def release(request, monkeypatch):
    monkeypatch.setenv(ANSIBLE_VARIABLE, request.param)
    monkeypatch.setenv("PATH", f"{cache_dir()}/prometheus/usr/bin:{os.environ['PATH']}")
    return request.param


def options(role: str) -> dict:
    file = ROOT / "roles" / role / "meta/argument_specs.yml"
    return yaml.safe_load(file.read_text())["argument_specs"]["main"]["options"]


def run(directory, tasks: list[dict], hosts: dict[str, dict]) -> PlaybookResult:
    """Run tasks on the monitoring hosts, which are this machine. `hosts` includes the broker."""
    inventory = {
        "all": {"vars": {"ansible_connection": "local"}},
        "headrace": {"hosts": {"broker": hosts.get("broker")}},
        "headrace_monitoring": {"hosts": {k: v for k, v in hosts.items() if k != "broker"}},
    }
    (directory / "hosts.yml").write_text(yaml.safe_dump(inventory))
    document = {"hosts": "headrace_monitoring", "gather_facts": False, "tasks": tasks}
    (directory / "play.yml").write_text(yaml.safe_dump([document]))
    result = play(directory / "play.yml", directory / "hosts.yml", "--diff", "-v")
    assert SECRET not in result.text
    return result


def test_the_release_is_an_end_of_the_supported_range(release):
    output = subprocess.check_output([ansible_playbook(), "--version"], input="", text=True)
    version = re.search(r"core (\d+\.\d+)", output)[1]
    minimum = yaml.safe_load((ROOT / "meta/runtime.yml").read_text())["requires_ansible"]
    assert minimum.startswith(f">={version}") == (release == "oldest")
    assert version in (ROOT / "docs/deploy/install.md").read_text()


def test_every_playbook_parses_without_a_deprecation():
    first, *others = sorted(map(str, (ROOT / "ansible").glob("*.yml")))
    result = play(first, ROOT / "inventories/example", *others, "--syntax-check").must_pass()
    assert "DEPRECATION WARNING" not in result.text


def test_validating_a_role_does_not_mask_the_names_beside_its_secrets(tmp_path):
    """Covers connectors, users, links, receivers, and any later option of their kind."""
    spec = {
        name: {key: option[key] for key in ("type", "no_log")}
        for role in (ROOT / "roles").glob("headrace_*")
        for name, option in options(role.name).items()
        if "no_log" in option and option["type"] in {"dict", "list"}
    }
    assert len(spec) >= 4
    entries = {name: {"name": f"{name}-entry", "password": SECRET} for name in spec}
    variables = {k: [v] if spec[k]["type"] == "list" else {"a": v} for k, v in entries.items()}
    names = [entry["name"] for entry in entries.values()]
    tasks = [{"validate_argument_spec": {"argument_spec": spec}}, {"fail": {"msg": names}}]
    output = run(tmp_path, tasks, {"monitor": variables}).must_fail().text
    assert [name for name in names if f"- {name}" not in output] == []


def test_receivers_are_checked_without_showing_their_secrets(tmp_path):
    def receivers(*entries: dict) -> dict:
        return {"headrace_monitoring_receivers": list(entries)}

    cases = {
        "typo": (receivers({"name": "oncall", "webhook_config": [HOOK]}), "field webhook_config"),
        "url": (receivers(ONCALL | {"webhook_configs": [{"url": f"h ttp://{SECRET}"}]}), "***"),
        "text": (receivers(ONCALL | {"webhook_configs": [SECRET]}), "cannot unmarshal"),
        "twice": (receivers(ONCALL, ONCALL), '"oncall" is not unique'),
        "none": ({}, "alerts have no receiver"),
        "empty": (receivers({"name": "oncall"}), "alerts have no receiver"),
        "second": (receivers(ONCALL, ONCALL | {"name": "mail"}), "mail gets no alerts"),
    }
    tasks = [
        {"validate_argument_spec": {"argument_spec": options("headrace_monitoring")}},
        {"import_role": {"name": "headrace_monitoring", "tasks_from": "receivers"}},
    ]
    output = run(tmp_path, tasks, {host: case[0] for host, case in cases.items()}).one_line
    for host, (_, message) in cases.items():
        reports = re.findall(rf"\[{host}\](.*?)(?= (?:ok|fatal): \[| TASK | PLAY )", output)
        assert message in "".join(reports), output
    failed = re.findall(r"fatal: \[(\w+)\]", output)
    assert sorted(failed) == ["text", "twice", "typo", "url"]


def test_receivers_in_the_brokers_variables_are_used(tmp_path):
    file = tmp_path / "alertmanager.yml"
    template = ROOT / "roles/headrace_monitoring/templates/alertmanager.yml.j2"
    tasks = [
        {"import_role": {"name": "headrace_monitoring", "tasks_from": "receivers"}},
        {"template": {"src": str(template), "dest": str(file)}, "diff": False},
    ]
    hosts = {"broker": {"headrace_monitoring_receivers": [ONCALL]}, "monitor": {}}
    assert "WARNING: alerts" not in run(tmp_path, tasks, hosts).must_pass().text
    config = yaml.safe_load(file.read_text())
    assert (config["route"]["receiver"], config["receivers"]) == ("oncall", [ONCALL])


def test_the_error_of_a_connector_names_it(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", f"{ROOT / 'tools'}:{os.environ['PATH']}")
    config = {"connector.class": "PostgresConnector", "topic.prefix": "shop"}
    config["database.password"] = SECRET
    variables = {"headrace_connectors": dict.fromkeys(("shop-eu", "shop_eu"), config)}
    request = {"group": "g", "salt": "s", "client": {}, "connectors": "{{ headrace_connectors }}"}
    internal = {"__headrace_connect_request": request, "__headrace_connect_secrets": str(tmp_path)}
    tasks = [
        {"validate_argument_spec": {"argument_spec": options("headrace_connect")}},
        {"import_role": {"name": "headrace_connect", "tasks_from": "secrets"}, "vars": internal},
    ]
    result = run(tmp_path, tasks, {"monitor": variables}).must_fail()
    assert "shop-eu uses the slot debezium_shop_eu" in result.one_line
