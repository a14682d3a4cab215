"""PostgreSQL, Debezium and Headrace fill a table in each kind of catalog, under faults."""

# ruff: noqa: S608 - the SQL is built from constants

import contextlib
import itertools
import json
import shlex
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import polars as pl
import pytest
import yaml
from pyiceberg.catalog.rest import RestCatalog

from support.clients.records import eventually
from support.inputs import connectguide
from support.inputs.manual import example
from support.nodes.devcluster import DevCluster
from support.nodes.tabling import Tables
from support.services.connectworker import REST_PASSWORD, postgres, worker
from support.services.objectstores import KEY_ID, SECRET, Operator, s3_url, seaweedfs_catalog
from support.services.otherengines import SparkError, duckdb, spark

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]
WAIT_SECONDS = 400
TOPIC = "shop.public.orders"
# The name of the table in each catalog.
NAMES = {"headrace": "shop_public_orders", "lake": "external"}
COLUMNS = ("shop", "id", "item", "total", "revision", "note")
ORDERS = """
CREATE DATABASE shop;
\\connect shop
CREATE TABLE orders (
  shop text, id int, item text, total numeric(12,2), revision int, PRIMARY KEY (shop, id));
INSERT INTO orders SELECT chr(97 + n % 3), n / 3, 'é' || md5(n::text), n / 7.0, 0
  FROM generate_series(1, 3000) n;
"""
RELOAD = """CREATE TABLE kept AS SELECT * FROM orders WHERE id % 4 > 0;
TRUNCATE orders;
INSERT INTO orders SELECT * FROM kept"""
# With the default replica identity, a delete has only the key.
ALTERATIONS = [
    "ALTER TABLE orders REPLICA IDENTITY DEFAULT",
    f"{RELOAD}; ALTER TABLE orders ADD COLUMN note text",
    "ALTER TABLE orders ALTER id TYPE bigint, ALTER revision TYPE bigint",
    "UPDATE orders SET note = 'n' || id, revision = 5000000000 WHERE id % 5 = 0",
]


def changes(step: int) -> str:
    return f"""
    INSERT INTO orders (shop, id, item) SELECT 'new{step}', n, 'x' FROM generate_series(1, 200) n;
    UPDATE orders SET revision = revision + 1, total = -total WHERE id % 7 = {step};
    UPDATE orders SET id = id + 100000 WHERE id = {10 + step};
    DELETE FROM orders WHERE id % 11 = {step} AND shop <> 'b';
    BEGIN; DELETE FROM orders; ROLLBACK;
    """


@contextlib.contextmanager
def losing_responses(target: str):
    """Yield the URL of a proxy that drops the response to every third commit, and those paths."""
    commits, lost = itertools.count(), []

    class Handler(BaseHTTPRequestHandler):
        def forward(self):
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            response = client.request(self.command, self.path, content=body)
            if b"add-snapshot" in body and response.is_success and next(commits) % 3 == 0:
                lost.append(self.path)
                return
            self.send_response(response.status_code)
            self.send_header("content-length", str(len(response.content)))
            self.end_headers()
            self.wfile.write(response.content)

        do_GET = do_HEAD = do_POST = forward  # noqa: N815

        def log_message(self, *_):
            pass

    with (
        httpx.Client(base_url=target, trust_env=False, timeout=120) as client,
        ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server,
    ):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", lost
        server.shutdown()


def start_debezium(stack, directory, cluster, database):
    database.sql("postgres", connectguide.setup_script(ORDERS))
    database.restart()
    config = yaml.safe_load(connectguide.inventory("127.0.0.1"))["headrace_connectors"]["shop"]
    config |= yaml.safe_load(example("tables.md", "skipped.operations"))
    config |= {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.port": database.port,
        "database.password": connectguide.PASSWORDS["capture_password"],
        "plugin.name": "pgoutput",
        "publication.name": "debezium_shop",
        "publication.autocreate.mode": "disabled",
    }
    for name in ("config", "offset", "status"):
        Operator(cluster)(
            "topic", "create", f"workers-{name}", "--topic-config=cleanup.policy=compact"
        )
    client = f"bootstrap.servers={cluster.bootstrap}"
    url = stack.enter_context(worker(directory, client, ["debezium-postgres"], exactly_once=True))
    options = {"auth": ("admin", REST_PASSWORD), "trust_env": False, "timeout": WAIT_SECONDS}
    response = httpx.put(f"{url}/connectors/shop/config", json=config, **options)
    assert response.is_success, response.text


@pytest.fixture
def pipeline(tmp_path):
    with contextlib.ExitStack() as stack:
        (tmp_path / "store").mkdir()
        store, lake = stack.enter_context(seaweedfs_catalog(tmp_path / "store"))
        lossy, lost = stack.enter_context(losing_responses(lake["uri"]))
        cluster = DevCluster.up(tmp_path / "cluster", 3)
        stack.callback(cluster.down)
        operator, tables = Operator(cluster), Tables(cluster, 2)
        operator.write_credentials()
        operator.use_bucket(s3_url(store["s3.endpoint"]))
        operator("topic", "create", TOPIC)
        for node in cluster.info["nodes"]:
            catalogs = json.dumps({"lake": lake | {"uri": lossy}})
            Path(node["dir"], "iceberg-catalogs.yaml").write_text(catalogs)
        database = stack.enter_context(postgres())
        start_debezium(stack, tmp_path, cluster, database)
        catalogs = {"headrace": store | {"uri": tables.catalog_uri}, "lake": lake}
        yield tables, database, catalogs, stack.enter_context(spark(tmp_path, catalogs)), lost
    assert not cluster.unexpected_log_lines()


def ordered(rows) -> list[list]:
    return sorted((list(row) for row in rows), key=lambda row: row[:2])


def load(catalogs, catalog):
    with RestCatalog(catalog, **catalogs[catalog]) as client:
        return client.load_table(("topics", NAMES[catalog]))


def wait_until_equal(database, catalogs, columns) -> list[list]:
    texts = ", ".join(f"{name}::text" if name == "total" else name for name in columns)
    query = f"SELECT json_agg(json_build_array({texts})) FROM orders"
    expected = ordered(json.loads(database.sql("shop", query)))

    def is_equal(catalog) -> bool:
        rows = load(catalogs, catalog).scan().to_arrow().to_pylist()
        return ordered([row.get(name) for name in columns] for row in rows) == expected

    for catalog in NAMES:
        eventually(lambda c=catalog: is_equal(c), f"{catalog} is current", WAIT_SECONDS, 2)
    return expected


def rewrite(sql, catalog) -> bool:
    """Return whether Spark's rewrite has committed. It fails if a worker has deleted its rows."""
    options = "options => map('rewrite-all', 'true')"
    procedure = f"{catalog}.system.rewrite_data_files"
    try:
        sql(f"CALL {procedure}(table => 'topics.{NAMES[catalog]}', {options})")
    except SparkError as error:
        if "Cannot commit" not in str(error):
            raise
        return False
    return True


def test_every_reader_equals_postgres(pipeline):
    tables, database, catalogs, sql, lost = pipeline
    create, describe = map(shlex.split, example("tables.md", "headrace table create").splitlines())
    tables.create(*create[3:])
    tables.create(TOPIC, "--mode=upsert", "--name=external", "--catalog=lake")
    for name in NAMES.values():
        tables.wait(name, rows=3000)
    for step, alteration in enumerate(ALTERATIONS):
        database.sql("shop", f"{alteration}; {changes(step)}")
        if step % 2:
            tables.cluster.kill(step // 2)
            tables.cluster.restart_stopped()
        for catalog, name in NAMES.items():
            if step % 2:
                tables.kill_worker(name)
            else:
                rewrite(sql, catalog)
    wait_until_equal(database, catalogs, COLUMNS)
    for catalog in NAMES:
        eventually(lambda c=catalog: rewrite(sql, c), "Spark rewrites the table", WAIT_SECONDS)
    database.sql("shop", changes(5))
    expected = wait_until_equal(database, catalogs, COLUMNS)
    assert lost
    tables.run(*describe[2:])
    for catalog, name in NAMES.items():
        status = tables.wait(name, state="running", rows=len(expected), error_rows=0)
        table = load(catalogs, catalog)
        options = {"aws_endpoint_url": catalogs[catalog]["s3.endpoint"], "aws_region": "us-east-1"}
        options |= {"aws_access_key_id": KEY_ID, "aws_secret_access_key": SECRET}
        scan = pl.scan_iceberg(table, storage_options=options, reader_override="native")
        assert ordered(scan.select(COLUMNS).collect().rows()) == expected
        rows = sql(f"SELECT {', '.join(COLUMNS)} FROM {catalog}.topics.{name}")
        assert ordered(row.values() for row in rows) == expected
        # Only the built-in catalog knows the endpoint, which both tables share.
        secret = tables.describe(NAMES["headrace"])["examples"]["DuckDB"].splitlines()[0]
        secret = secret.replace("...", KEY_ID, 1).replace("...", SECRET)
        query = status["examples"]["DuckDB"].splitlines()[1].replace("*", ", ".join(COLUMNS))
        assert ordered(duckdb(secret + query)) == expected
