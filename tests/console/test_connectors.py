"""The CLI, the module and the console against a real worker and PostgreSQL, in file order."""

from __future__ import annotations

import json
import os
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from playwright.sync_api import expect

from support.clients.readback import read_back, values
from support.clients.records import eventually
from support.hosts.playbooks import play
from support.inputs import connectguide
from support.inputs.manual import example
from support.nodes.devcluster import ROOT, DevCluster
from support.nodes.forkedcli import run_cli
from support.nodes.freeport import free_port
from support.nodes.logins import http
from support.nodes.securedcluster import PASSWORD, secured_cluster, settings
from support.services.connectworker import REST_PASSWORD, Postgres, postgres, worker

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]
WAIT_SECONDS = 180


@dataclass
class Pipeline:
    cluster: DevCluster
    database: Postgres
    directory: Path
    url: str

    @property
    def file(self) -> Path:
        return Path(self.cluster.node(0)["dir"], "connect.yaml")

    def run(self, *arguments, stdin=None, status=0) -> str:
        environment = {**os.environ, "HEADRACE_CONNECT_CONFIG": str(self.file)}
        result = run_cli("connect", *arguments, stdin=json.dumps(stdin), env=environment)
        output = result.stdout + result.stderr
        assert status in {None, result.returncode}, output
        assert not [marker for marker in connectguide.MARKERS if marker in output]
        return output

    def configs(self, **changes) -> dict:
        """Return the guide's connectors, with their secrets stored as the role does it."""
        guide = connectguide.inventory(f"127.0.0.1:{self.database.port}")
        connectors = yaml.safe_load(guide)["headrace_connectors"]
        connectors["shop"] |= {
            "database.hostname": "127.0.0.1",
            "database.port": self.database.port,
            "database.password": connectguide.PASSWORDS["capture_password"],
        }
        connectors["warehouse"]["connection.password"] = connectguide.PASSWORDS["loader_password"]
        for entry in connectors.values():
            # These tests restart failed tasks themselves.
            del entry["headrace.auto.restart"]
        connectors = {name: entry | changes.get(name, {}) for name, entry in connectors.items()}
        request = {"group": "workers", "salt": "s", "client": {}, "connectors": connectors}
        prepared = json.loads(self.run("prepare", self.directory, stdin=request))
        return {entry["name"]: entry["config"] for entry in prepared["connectors"]}

    def apply(self, status=0, **changes) -> str:
        return self.run("apply", "-", stdin={"connectors": self.configs(**changes)}, status=status)

    def states(self) -> dict[str, str]:
        return {c["name"]: c["state"] for c in json.loads(self.run("list", "--format=json"))}

    def wait_for(self, state: str) -> None:
        eventually(lambda: self.states()["warehouse"] == state, f"it is {state}", WAIT_SECONDS)

    def wait_until_copied(self) -> None:
        eventually(lambda: connectguide.is_copied(self.database.sql), "equal tables", WAIT_SECONDS)

    def grant(self, *rules: str) -> None:
        manifest = json.dumps({"users": {"ann": {"rules": rules}}})
        admin = self.cluster.node(0)["admin"]
        assert run_cli("security", "apply", "-", "-a", admin, stdin=manifest).returncode == 0


@pytest.fixture(scope="module")
def pipeline(tmp_path_factory):
    directory = tmp_path_factory.mktemp("connect")
    with (
        secured_cluster(directory / "cluster") as cluster,
        postgres() as database,
        worker(directory, Path(cluster.info["client_java"]).read_text()) as url,
    ):
        database.sql("postgres", connectguide.setup_script())
        pipeline = Pipeline(cluster, database, directory, url)
        # Every request has to pass over a worker that is down.
        urls = [f"http://127.0.0.1:{free_port()}", url]
        login = {"username": "admin", "password": REST_PASSWORD}
        pipeline.file.write_text(json.dumps({"urls": urls, **login}))
        yield pipeline


@pytest.fixture
def page(browser, pipeline):
    console = pipeline.cluster.node(0)["console"]
    with browser.new_context(base_url=console, ignore_https_errors=True) as context:
        page = context.new_page()
        page.goto("/connectors")
        page.get_by_label("User").fill("ann")
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Sign in").click()
        page.get_by_role("button", name="Sign out").wait_for()
        yield page


def test_invalid_connectors_are_refused_before_any_change(pipeline):
    message = pipeline.apply(3, shop={"database.password": "c4pture-wrong"})
    assert 'password authentication failed for user "capture"' in message
    message = pipeline.apply(3, warehouse={"connector.class": "S3SinkConnector"})
    assert "no plugin provides S3SinkConnector" in message
    assert "io.debezium.connector.jdbc.JdbcSinkConnector" in message
    literal = pipeline.configs()["shop"] | {"database.password": "c4pture"}
    message = pipeline.run("apply", "-", stdin={"name": "shop", "config": literal}, status=3)
    assert "database.password: Connect would store this secret" in message
    assert pipeline.states() == {}


def test_a_task_that_fails_to_start_is_reported_and_then_repaired(pipeline):
    assert "wal_level" in pipeline.apply(3)
    pipeline.database.restart()
    message = pipeline.apply(3, warehouse={"connection.password": "l0ader-wrong"})
    assert "done: restart connector shop" in message
    assert "connector warehouse: task 0 failed" in message
    assert 'password authentication failed for user "loader"' in message
    assert pipeline.apply() == "update connector warehouse\n"
    assert pipeline.apply() == "nothing to change\n"
    assert pipeline.run("list") == example("connect.md", "$ headrace").partition("\n")[2]
    pipeline.wait_until_copied()


def test_an_update_that_fails_is_undone(pipeline):
    message = pipeline.apply(3, warehouse={"connection.password": "l0ader-wrong"})
    assert "runs with its previous configuration again" in message
    assert pipeline.apply() == "nothing to change\n"
    message = pipeline.apply(3, warehouse={"secrets": {"batch.size": "l0ader"}})
    assert "batch.size: Invalid value ****" in message


def test_secrets_stay_out_of_topics_and_the_log(pipeline):
    stored = (pipeline.directory / "log").read_text()
    assert "database.user = capture" in stored, "the configuration is logged"
    for topic in ("workers-config", "workers-status"):
        records = read_back(pipeline.cluster.bootstrap, topic, **settings(pipeline.cluster))
        stored += str(values(records))
    assert "${secrets:" in stored
    assert not [marker for marker in connectguide.MARKERS if marker in stored]


def test_the_login_is_required_and_goes_only_to_its_workers(pipeline):
    assert f"{pipeline.url}  healthy" in pipeline.run("workers", status=3)
    environment = {**os.environ, "HEADRACE_CONFIG": str(pipeline.file.with_name("headrace.yaml"))}
    assert "shop" in run_cli("connect", "list", "-u", pipeline.url, env=environment).stdout
    other = pipeline.url.replace("127.0.0.1", "localhost")
    assert (
        "authentication failed" in run_cli("connect", "list", "-u", other, env=environment).stderr
    )


def test_the_module_shows_a_diff_and_keeps_a_pause(pipeline, tmp_path, monkeypatch):
    monkeypatch.setenv("ANSIBLE_LIBRARY", str(ROOT / "roles/headrace_connect/library"))
    pipeline.run("pause", "warehouse")
    task = {
        "name": "warehouse",
        "config": pipeline.configs()["warehouse"] | {"batch.size": 77},
        "connect_config": str(pipeline.file),
        "executable": str(ROOT / "tools/headrace"),
    }
    playbook = tmp_path / "playbook.yml"
    tasks = [{"headrace_connector": task}]
    playbook.write_text(json.dumps([{"hosts": "all", "gather_facts": False, "tasks": tasks}]))
    for options, is_applied in ((["--check"], False), ([], True)):
        result = play(playbook, "localhost,", "-c", "local", "--diff", *options).must_pass()
        assert "+ batch.size: '77'" in result.one_line
        assert ("batch.size" in pipeline.run("status", "warehouse", "--format=json")) == is_applied
    assert pipeline.states()["warehouse"] == "paused"
    pipeline.run("resume", "warehouse")
    assert pipeline.states()["warehouse"] == "running"


def test_the_console_explains_a_failure_to_those_who_may_see_it(pipeline, page, violations):
    constraint = 'ALTER TABLE shop_public_orders {} CONSTRAINT "<b>small</b>"'
    pipeline.database.sql("warehouse", constraint.format("ADD") + " CHECK (revision < 5)")
    pipeline.database.sql("shop", "UPDATE orders SET revision = 9 WHERE id <= 3")
    pipeline.wait_for("failed")
    cause = 'violates check constraint "<b>small</b>"'
    assert cause in pipeline.run("status", "warehouse", status=3)

    assert page.goto("/connectors").status == 403
    pipeline.grant("describe cluster")
    for path in ("/connectors", "/connectors/warehouse"):
        assert page.goto(path).status == 200
        assert not [text for text in ("violates", "jdbc:", "shop.public") if text in page.content()]
    for action in ("pause", "resume", "restart", "retry", "delete"):
        post = "path => fetch(path, {method: 'POST', body: 'name=warehouse'}).then(r => r.text())"
        assert "needs ALTER" in page.evaluate(post, f"/connectors/warehouse/{action}")

    pipeline.grant(
        "alter cluster", "describe_configs cluster", "describe topic:*", "describe group:*"
    )
    page.goto("/connectors")
    assert violations() == {}
    page.get_by_role("link", name="warehouse").click()
    expect(page.locator(".notice bdi")).to_contain_text(cause)
    expect(page.locator(".facts")).to_contain_text("connect-warehouse")
    assert violations() == {}
    with http(pipeline.cluster) as admin:
        sample = 'headrace_connect_failed_tasks{connector="warehouse"} 1'
        eventually(lambda: sample in admin.get("/metrics").text, "a failed task", WAIT_SECONDS)
    pipeline.database.sql("warehouse", constraint.format("DROP"))
    page.get_by_role("button", name="Restart failed tasks").click()
    pipeline.wait_until_copied()


def test_connectors_are_paused_and_deleted(pipeline, page):
    pipeline.grant("alter cluster")
    assert pipeline.run("restart", "shop", "--failed") == "restarting shop\n"
    for button, state in (("Pause", "paused"), ("Resume", "running")):
        page.goto("/connectors/warehouse")
        page.get_by_role("button", name=button).click()
        pipeline.wait_for(state)
    page.locator("summary", has_text="Delete connector").click()
    page.get_by_label("Type the connector name").fill("warehouse")
    page.get_by_role("button", name="Delete connector").click()
    eventually(lambda: list(pipeline.states()) == ["shop"], "the sink is deleted")
    assert pipeline.run("delete", "shop", "--dry-run") == "would delete shop\n"
    assert pipeline.run("delete", "shop") == "deleted shop\n"
    assert "not found" in pipeline.run("pause", "shop", status=3)
