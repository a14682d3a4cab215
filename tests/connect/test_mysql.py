"""The guide's MySQL connector on a real worker, with only the ACLs that the role would grant."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
import yaml
from confluent_kafka.admin import AdminClient

from support.clients.readback import read_back, values
from support.clients.records import eventually
from support.inputs.manual import example
from support.nodes.forkedcli import run_cli
from support.nodes.securedcluster import PASSWORD, java_client_config, secured_cluster, settings
from support.services.connectworker import REST_PASSWORD, worker
from support.services.mysqlserver import mysql

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]
WAIT_SECONDS = 180
TOPIC = "store.shop.orders"
ORDERS = """
CREATE DATABASE shop;
CREATE TABLE shop.orders (id int PRIMARY KEY);
INSERT INTO shop.orders VALUES (1);
"""
WORKER_RULES = [
    *(f"{operation} topic:workers-*" for operation in ("create", "read", "write")),
    "describe_configs topic:workers-*",
    "read group:workers",
    "write transactional_id:connect-cluster-workers",
]


def run(*arguments, stdin=None, status=0) -> str:
    result = run_cli(*arguments, stdin=json.dumps(stdin), env=dict(os.environ), timeout=400)
    assert result.returncode == status, result.stdout + result.stderr
    return result.stdout + result.stderr


def rows(cluster) -> list[dict]:
    conf = settings(cluster)
    if TOPIC not in AdminClient(conf).list_topics(timeout=20).topics:
        return []
    events = values(read_back(cluster.bootstrap, TOPIC, "read_committed", **conf)).values()
    return sorted((json.loads(e)["payload"]["after"] for e in events), key=lambda row: row["id"])


def test_changes_arrive_across_schema_changes_and_a_killed_worker(tmp_path, monkeypatch):
    with secured_cluster(tmp_path / "cluster") as cluster, mysql() as database:
        database.sql(ORDERS + example("connect.md", "CREATE USER capture"))
        login = f'username="ann" password="{PASSWORD}"'
        file = java_client_config(cluster, tmp_path / "ann.properties", "SCRAM-SHA-512", login)
        client = Path(file).read_text()
        guide = yaml.safe_load(example("connect.md", "headrace_connect_plugins: [debezium-mysql"))
        plugins, connectors = guide["headrace_connect_plugins"], guide["headrace_connectors"]
        request = {"group": "workers", "salt": "s", "user": "ann", "connectors": connectors}
        request["client"] = dict(line.split("=", 1) for line in client.splitlines())

        def prepare(password: str) -> dict:
            address = {"database.hostname": "127.0.0.1", "database.port": database.port}
            connectors["store"] |= address | {"database.password": password}
            return json.loads(run("connect", "prepare", tmp_path, stdin=request))

        wrong, plan = prepare("wrong"), prepare("STORE_PASSWORD")
        access = {"users": {"ann": {"rules": WORKER_RULES}}, "roles": plan["roles"]}
        run("security", "apply", "-", "--admin", cluster.node(0)["admin"], stdin=access)
        with worker(tmp_path, client, plugins, exactly_once=True) as url:
            endpoint = {"urls": [url], "username": "admin", "password": REST_PASSWORD}
            (tmp_path / "connect.yaml").write_text(json.dumps(endpoint))
            monkeypatch.setenv("HEADRACE_CONNECT_CONFIG", str(tmp_path / "connect.yaml"))

            def apply(prepared: dict, status: int = 0) -> str:
                connector = {"name": "store", "config": prepared["connectors"][0]["config"]}
                return run("connect", "apply", "-", stdin=connector, status=status)

            assert "Access denied for user 'capture'" in apply(wrong, status=3)
            apply(plan)
            eventually(lambda: rows(cluster), "the snapshot arrives", WAIT_SECONDS)
            database.sql(
                "USE shop; ALTER TABLE orders ADD item text; INSERT orders VALUES (2, 'a')"
            )
            eventually(lambda: len(rows(cluster)) >= 2, "the second row arrives", WAIT_SECONDS)
        logs = [(tmp_path / "log").read_text()]

        # The next worker can name this row's columns only from the schema history.
        database.sql("INSERT shop.orders VALUES (3, 'b'); ALTER TABLE shop.orders DROP item")
        with worker(tmp_path, client, plugins, exactly_once=True):
            eventually(lambda: len(rows(cluster)) >= 3, "the third row arrives", WAIT_SECONDS)
        assert rows(cluster) == [{"id": 1}, {"id": 2, "item": "a"}, {"id": 3, "item": "b"}]

        stored = read_back(cluster.bootstrap, "workers-config", **settings(cluster))
        logs.append((tmp_path / "log").read_text())
        assert all("database.user = capture" in log for log in logs), "the configuration is logged"
        text = "".join([str(values(stored)), *logs])
        assert "${secrets:" in text
        assert not [secret for secret in (PASSWORD, "STORE_PASSWORD") if secret in text]
