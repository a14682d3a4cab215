"""The PostgreSQL guide on a real worker, with only the ACLs that the role would grant.

The tests run in file order.
"""

# ruff: noqa: S608 - the SQL is built from constants

from __future__ import annotations

import json
import os
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
import yaml
from confluent_kafka.admin import AdminClient

from support.clients.readback import read_back, values
from support.clients.records import eventually
from support.inputs import connectguide
from support.inputs.manual import example
from support.inputs.pgtypes import CHANGED, EXACT, PREAMBLE
from support.nodes.forkedcli import run_cli
from support.nodes.logins import http
from support.nodes.securedcluster import PASSWORD, java_client_config, secured_cluster, settings
from support.services.connectworker import REST_PASSWORD, Postgres, postgres, worker

if TYPE_CHECKING:
    from support.nodes.devcluster import DevCluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]
WAIT_SECONDS = 240
WORKER_RULES = [
    *(f"{verb} topic:workers-*" for verb in ("create", "read", "write", "describe_configs")),
    "read group:workers",
    "write transactional_id:connect-cluster-workers",
]
COLUMNS = {f"c{number}": column for number, column in enumerate([*EXACT, *CHANGED])}
# The last row is NULL in every column.
ROWS = 1 + max(len(texts) for _, *texts in COLUMNS.values())
COPY = "shop_public_orders"


def insert(first_id: int) -> str:
    def literal(texts: list[str], row: int) -> str:
        return f"$v${texts[row]}$v$" if row < len(texts) else "NULL"

    rows = [
        ", ".join([str(first_id + row), *(literal(texts, row) for _, *texts in COLUMNS.values())])
        for row in range(ROWS)
    ]
    return f"INSERT INTO orders (id, {', '.join(COLUMNS)}) VALUES ({'), ('.join(rows)});"


def table(name: str) -> str:
    columns = ", ".join(f"{column} {kind}" for column, (kind, *_) in COLUMNS.items())
    revision = "revision int NOT NULL DEFAULT 0"
    return f"CREATE TABLE {name} (id serial PRIMARY KEY, {revision}, {columns});"


def run(*arguments, stdin=None, status=0) -> str:
    result = run_cli(*arguments, stdin=json.dumps(stdin), env=dict(os.environ), timeout=400)
    assert result.returncode == status, result.stdout + result.stderr
    return result.stdout if status == 0 else result.stderr


def prepare(cluster: DevCluster, directory: Path, connectors: dict) -> dict[str, dict]:
    """Store the secrets and grant the ACLs as the role does, and return the configurations."""
    request = {"group": "workers", "salt": "s", "user": "ann", "client": {}}
    stdin = request | {"connectors": connectors}
    plan = json.loads(run("connect", "prepare", directory, stdin=stdin))
    access = {"users": {"ann": {"rules": WORKER_RULES}}, "roles": plan["roles"]}
    run("security", "apply", "-", "--admin", cluster.node(0)["admin"], stdin=access)
    return {entry["name"]: entry["config"] for entry in plan["connectors"]}


@dataclass
class Pipeline:
    cluster: DevCluster
    database: Postgres
    directory: Path
    connectors: dict[str, dict]

    def rows(self, expression: str, copy: str | None = None) -> list[str]:
        query = (
            f"SELECT id, quote_nullable(({expression})::text) FROM {copy or 'orders'} ORDER BY id"
        )
        return self.database.sql("warehouse" if copy else "shop", query).splitlines()

    def wait_until_copied(self, copy: str = COPY) -> None:
        def is_copied() -> bool:
            exists = self.database.sql("warehouse", f"SELECT to_regclass('{copy}')")
            return bool(exists) and self.rows("revision") == self.rows("revision", copy)

        try:
            eventually(is_copied, f"{copy} is current", WAIT_SECONDS, 1)
        except AssertionError as error:
            error.add_note(run("connect", "list", "--format=json"))
            raise

    def differing(self, copy: str) -> list[tuple]:
        """Return the columns that differ, even after a cast to their original type."""
        casts = {name: f"{name}::text::{c[0].split(' DEFAULT')[0]}" for name, c in COLUMNS.items()}
        return [
            COLUMNS[name] for name in COLUMNS if self.rows(name) != self.rows(casts[name], copy)
        ]

    def metric(self, series: str) -> float | None:
        with http(self.cluster) as admin:
            lines = admin.get("/metrics").text.splitlines()
        return next((float(line.split()[-1]) for line in lines if line.startswith(series)), None)


@pytest.fixture(scope="module")
def pipeline(tmp_path_factory):
    directory = tmp_path_factory.mktemp("postgres")
    with (
        secured_cluster(directory / "cluster") as cluster,
        postgres() as database,
        pytest.MonkeyPatch.context() as environment,
    ):
        tables = f"CREATE DATABASE shop;\n\\connect shop\n{PREAMBLE}{table('orders')}{insert(1)}"
        database.sql("postgres", connectguide.setup_script(tables))
        database.sql("warehouse", f"{PREAMBLE}{table('typed')}ALTER TABLE typed OWNER TO loader")
        database.restart()
        guide = connectguide.inventory(f"127.0.0.1:{database.port}")
        connectors = yaml.safe_load(guide)["headrace_connectors"]
        connectors["shop"] |= {
            "database.hostname": "127.0.0.1",
            "database.port": database.port,
            "database.password": connectguide.PASSWORDS["capture_password"],
        }
        connectors["warehouse"]["connection.password"] = connectguide.PASSWORDS["loader_password"]
        connectors["warehouse"]["flush.max.retries"] = 0
        connectors["typed"] = connectors["warehouse"] | {"collection.name.format": "typed"}
        configs = prepare(cluster, directory, connectors)
        login = f'username="ann" password="{PASSWORD}"'
        client = java_client_config(cluster, directory / "ann.properties", "SCRAM-SHA-512", login)
        with worker(directory, Path(client).read_text(), exactly_once=True) as url:
            file = Path(cluster.node(0)["dir"], "connect.yaml")
            endpoint = {"urls": [url], "username": "admin", "password": REST_PASSWORD}
            file.write_text(json.dumps(endpoint))
            environment.setenv("HEADRACE_CONNECT_CONFIG", str(file))
            run("connect", "apply", "-", "--timeout=300", stdin={"connectors": configs})
            yield Pipeline(cluster, database, directory, connectors)


@pytest.mark.parametrize("copy", [COPY, "typed"])
def test_the_snapshot_is_exact_except_as_documented(pipeline, copy):
    pipeline.wait_until_copied(copy)
    assert pipeline.differing(copy) == CHANGED


def test_inserts_updates_and_deletes_are_exact_except_as_documented(pipeline):
    changes = "UPDATE orders SET revision = 1 WHERE id < 200; DELETE FROM orders WHERE id > 200"
    pipeline.database.sql("shop", insert(101) + insert(201) + changes)
    for copy in (COPY, "typed"):
        pipeline.wait_until_copied(copy)
        assert pipeline.differing(copy) == CHANGED


def test_the_slot_advances_while_the_table_is_quiet(pipeline):
    for database in ("shop", "postgres"):
        noise = (
            "CREATE TABLE visits AS SELECT generate_series(1, 9999); SELECT pg_current_wal_lsn()"
        )
        position = pipeline.database.sql(database, noise)
        query = f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= '{position}'"
        eventually(lambda q=query: pipeline.database.sql("shop", q), "it advances", WAIT_SECONDS, 1)
    topics = AdminClient(settings(pipeline.cluster)).list_topics(timeout=20).topics
    assert [topic for topic in topics if topic.startswith("shop")] == ["shop.public.orders"]
    # HeadraceConsumersBehind must not mistake a transaction marker for a stalled sink.
    lag = 'headrace_consumer_group_lag_seconds{group="connect-warehouse"'
    eventually(lambda: pipeline.metric(lag) == 0, "the sink has no lag", WAIT_SECONDS, 1)


def test_a_failed_task_is_restarted_automatically_and_by_command(pipeline):
    def fail(revision: int) -> None:
        constraint = f"ADD CONSTRAINT small CHECK (revision < {revision})"
        pipeline.database.sql("warehouse", f"ALTER TABLE {COPY} {constraint}")
        pipeline.database.sql("shop", f"UPDATE orders SET revision = {revision} WHERE id = 1")
        eventually(lambda: "failed" in run("connect", "list"), "the sink fails", WAIT_SECONDS, 1)
        pipeline.database.sql("warehouse", f"ALTER TABLE {COPY} DROP CONSTRAINT small")

    fail(2)
    pipeline.wait_until_copied()
    assert pipeline.metric('headrace_connect_restarts_total{connector="warehouse"}') >= 1
    fail(3)
    assert run("connect", "restart", "--failed") == "restarting warehouse\n"
    pipeline.wait_until_copied()
    assert "specify a connector" in run("connect", "restart", status=2)


@pytest.mark.parametrize("name", ["warehouse", "shop"])
def test_offsets_are_changed_only_while_the_connector_is_stopped(pipeline, name):
    def show() -> dict:
        return json.loads(run("connect", "offsets", "show", name, "--format=json"))

    assert "stop it first" in run("connect", "offsets", "reset", name, "--yes", status=3)
    assert run("connect", "stop", name) == f"stopped {name}\n"
    saved = show()
    assert saved["offsets"]
    assert "pass --yes" in run("connect", "offsets", "reset", name, status=2)
    deletion = {"offsets": [entry | {"offset": None} for entry in saved["offsets"]]}
    run("connect", "offsets", "reset", name, "--dry-run")
    run("connect", "offsets", "alter", name, "-", "--dry-run", stdin=deletion)
    assert show() == saved
    run("connect", "offsets", "reset", name, "--yes")
    assert run("connect", "offsets", "show", name) == "no offsets\n"
    run("connect", "offsets", "alter", name, "-", stdin=saved)
    assert show() == saved
    run("connect", "resume", name)
    pipeline.database.sql("shop", "UPDATE orders SET revision = revision + 1")
    pipeline.wait_until_copied()


def test_a_lost_slot_is_replaced_as_documented(pipeline):
    sql = pipeline.database.sql
    run("connect", "stop", "shop")
    sql("shop", "DELETE FROM orders WHERE id > 100; ALTER SYSTEM SET max_slot_wal_keep_size = 1")
    overflow = "SELECT pg_reload_conf(), txid_current(), pg_switch_wal(); CHECKPOINT;"
    lost = overflow + "SELECT wal_status FROM pg_replication_slots"
    eventually(lambda: sql("shop", lost).endswith("lost"), "the slot is lost")
    sql("shop", "ALTER SYSTEM RESET max_slot_wal_keep_size; SELECT pg_reload_conf()")
    run_cli("connect", "resume", "shop", "--timeout=10", env=dict(os.environ))
    age = 'headrace_connect_offset_age_seconds{connector="shop"}'
    eventually(lambda: pipeline.metric(age), "the node sees no progress", WAIT_SECONDS, 1)

    for line in example("connect.md", "headrace connect stop").splitlines():
        program, *words = shlex.split(line)
        _ = run(*words) if program == "headrace" else sql(words[0], words[-1])
    pipeline.wait_until_copied()
    assert pipeline.differing(COPY) == CHANGED
    eventually(lambda: pipeline.metric(age) == 0, "the node sees progress", WAIT_SECONDS, 1)


def test_a_source_from_before_the_heartbeat_continues_with_the_same_records(pipeline):
    def events() -> list[dict]:
        conf, topic = settings(pipeline.cluster), "old.public.items"
        if topic not in AdminClient(conf).list_topics(timeout=20).topics:
            return []
        records = values(read_back(pipeline.cluster.bootstrap, topic, "read_committed", **conf))
        return [json.loads(record) for record in records.values() if record]

    # With the default replica identity, a deletion has no values for the required columns.
    columns = "n int NOT NULL DEFAULT 7, at timestamptz NOT NULL DEFAULT now(), price numeric(5,2)"
    script = f"""
        CREATE TABLE items (id serial PRIMARY KEY, {columns}, span interval NOT NULL DEFAULT '1 h');
        INSERT INTO items DEFAULT VALUES;
        GRANT SELECT ON items TO capture;
        CREATE PUBLICATION debezium_old FOR TABLE items;
    """
    pipeline.database.sql("shop", script)
    added = ("decimal.", "interval.", "value.")
    entry = {k: v for k, v in pipeline.connectors["shop"].items() if not k.startswith(added)}
    entry |= {"table.include.list": "public.items", "topic.prefix": "old"}
    config = prepare(pipeline.cluster, pipeline.directory, {"old": entry})["old"]
    released = {k: v for k, v in config.items() if not k.startswith(("heartbeat.", "message."))}
    run("connect", "apply", "-", stdin={"connectors": {"old": released}})
    eventually(events, "the snapshot arrives", WAIT_SECONDS, 1)
    for revision in (config, config | {"heartbeat.interval.ms": "0"}):
        count = len(events())
        run("connect", "apply", "-", stdin={"connectors": {"old": revision}})
        pipeline.database.sql("shop", "DELETE FROM items; INSERT INTO items DEFAULT VALUES")
        eventually(lambda n=count: len(events()) >= n + 2, "the changes arrive", WAIT_SECONDS, 1)
    first, *changes = events()
    assert [event["payload"]["op"] for event in changes] == ["d", "c", "d", "c"]
    assert all(event["schema"] == first["schema"] for event in changes)
    assert {event["payload"]["source"]["snapshot"] for event in changes} == {"false"}
