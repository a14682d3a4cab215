"""Tables on real nodes: supervision, the commands and the built-in catalog."""

import json
from pathlib import Path

import httpx
import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from pyiceberg.exceptions import BadRequestError, ForbiddenError, UnauthorizedError

from headrace.codec.wire import prefix, varint
from headrace_tables.worker import NO_LEADER

from support.clients.records import eventually, produce
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.forkedcli import run_cli
from support.nodes.logins import allow, create_user, http
from support.nodes.securedcluster import PASSWORD, TOPIC, deliver, secured_cluster, settings
from support.nodes.tabling import Tables
from support.services.objectstores import KEY_ID, SECRET, Operator, moto, s3_url

pytestmark = pytest.mark.node

SMALL = ("headrace.offsets_topic_num_partitions=1",)


@pytest.fixture(scope="module")
def tables(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("tables"), 3, *SMALL)
    admin = ("--admin", cluster.node(0)["admin"])
    headrace("cluster", "config", "--set=transaction.state.log.num.partitions=1", *admin)
    yield Tables(cluster, 2)
    cluster.down()
    recovered = 'quarantining lost records partition="kafka/single/0"'
    assert not [line for line in cluster.unexpected_log_lines() if recovered not in line]


def topic(tables, *arguments):
    headrace("topic", *arguments, "--brokers", tables.cluster.bootstrap)


def metrics(cluster) -> list[str]:
    texts = (
        httpx.get(f"http://{n['admin']}/metrics", trust_env=False).text
        for n in cluster.info["nodes"]
    )
    return [
        line for text in texts for line in text.splitlines() if line.startswith("headrace_table")
    ]


def test_committed_records_arrive_once_while_workers_and_brokers_are_killed(tables):
    cluster = tables.cluster
    topic(tables, "create", "Shop.orders", "--partitions=2")
    schema = {"type": "record", "name": "R", "fields": [{"name": "n", "type": "long"}]}
    url = f"{cluster.node(0)['registry']}/subjects/Shop.orders-value/versions"
    start = prefix(
        httpx.post(url, json={"schema": json.dumps(schema)}, trust_env=False).json()["id"]
    )
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "shop"})
    producer.init_transactions(120)

    def send(first):
        for numbers in (range(-50, 0), range(first, first + 100)):
            producer.begin_transaction()
            for number in numbers:
                producer.produce("Shop.orders", start + varint(number), b"%d" % (number % 30))
            producer.produce("Shop.orders", b"undecodable", b"0")
            producer.flush(120)
            (producer.abort_transaction if numbers[0] < 0 else producer.commit_transaction)(120)

    send(0)
    assert tables.create("Shop.orders") == "shop_orders"
    tables.create("Shop.orders", "--mode=upsert", "--name=latest")
    tables.wait("shop_orders", rows=100)
    send(100)
    tables.kill_worker("shop_orders")
    send(200)
    victim = tables.wait("latest", state="running")["node_id"]
    cluster.kill(victim)
    survivor = Tables(cluster, (victim + 1) % 3)
    send(300)
    assert survivor.wait("latest", error_rows=4, lag_records=0)["node_id"] != victim
    cluster.restart_stopped()
    send(400)
    for name, expected in (("shop_orders", range(500)), ("latest", range(470, 500))):
        tables.wait(name, error_rows=5, lag_records=0, state="running")
        assert sorted(row["n"] for row in tables.rows(name)) == list(expected)
        assert [row["kafka_value"] for row in tables.rows(f"{name}__errors")] == [
            b"undecodable"
        ] * 5
    series = 'headrace_table_error_rows_total{table="latest"} 5'
    eventually(lambda: metrics(cluster).count(series) == 1, "one node exports the table")
    for node in cluster.info["nodes"]:
        assert "pyarrow" not in Path(f"/proc/{node['pid']}/maps").read_text()
    for name in ("shop_orders", "latest"):
        tables.run("drop", name, "--yes")


def test_lifecycle(tables):
    def send(*values):
        produce(tables.cluster.bootstrap, "clicks", values)

    topic(tables, "create", "clicks")
    send(b'{"n":0}')
    tables.create("clicks", "--column", "n=int")
    status = tables.wait("clicks", rows=1, state="running")
    assert "already exists" in tables.run("create", "clicks", status=3)
    assert tables.run("list").splitlines()[1].split()[:6] == [
        "clicks",
        "clicks",
        "append",
        "running",
        "1",
        "0",
    ]
    assert "iceberg_scan" in tables.run("describe", "clicks")
    *setup, query = status["examples"]["pyiceberg"].splitlines()
    names = {}
    exec("\n".join([*setup, f"rows = {query}", "catalog.close()"]), names)  # noqa: S102
    assert names["rows"]["n"].to_pylist() == [0]

    tables.run("pause", "clicks")
    assert not Path(f"/proc/{status['pid']}").exists()
    send(b'{"n":1}', b'{"n":2}')
    topic(tables, "trim", "clicks", "--before=2")
    assert tables.describe("clicks")["state"] == "paused"
    tables.run("resume", "clicks")
    error = tables.wait("clicks", state="stopped")["error"]
    assert error.startswith("offsets 1 to 1 of partition 0 were deleted before they were copied")
    assert Tables(tables.cluster, 0).describe("clicks")["error"] == error
    tables.run("resume", "clicks", "--accept-loss")
    assert tables.wait("clicks", rows=2)["losses"] == [error.partition(";")[0]]

    table = tables.load("clicks")
    table.transaction().set_properties(comment="by another engine").commit_transaction()
    with pytest.raises(BadRequestError, match="belong to its worker"):
        table.transaction().remove_properties("headrace.progress").commit_transaction()
    table.catalog.close()

    topic(tables, "delete", "clicks")
    topic(tables, "create", "clicks")
    send(*[b'{"n":9}'] * 5)
    assert "topic clicks was" in tables.wait("clicks", state="stopped")["error"]
    assert [row["n"] for row in tables.rows("clicks")] == [0, 2]
    directory = Path(status["url"].removeprefix("file://"))
    tables.run("drop", "clicks", "--yes", "--purge")
    assert directory.parent.exists()
    assert not directory.exists()
    assert "not found" in tables.run("describe", "clicks", status=3)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["missing"], "headrace topic create missing"),
        (["_schemas"], "cannot become a table"),
        (["input", "--column=n=number"], "unknown type 'number'"),
        (["input", "--column=n=decimal(2,3)"], "precision"),
        (["input", "--name=a__errors"], "reserved"),
        (["input", "--name=My-Table"], "lowercase letters"),
        (["input", "--commit-interval=5"], "from 100ms to 1h"),
        (["input", "--location=relative"], "expected an absolute path"),
        (["input", "--location=s3://key:hidden@bucket"], "without credentials"),
        (["input", "--location=/dev/null/tables"], "cannot write to"),
        (["input", "--catalog=lake"], "iceberg-catalogs.yaml"),
    ],
)
def test_invalid_definitions_are_refused(tables, arguments, message):
    topic(tables, "create", "input", "--if-not-exists")
    error = tables.run("create", *arguments, status=3)
    assert message in error
    assert "hidden" not in error


def test_the_commands_explain_a_table_that_decodes_nothing(tables):
    topic(tables, "create", "plain")
    produce(tables.cluster.bootstrap, "plain", [b'{"n":1}'])
    tables.create("plain")
    tables.wait("plain", error_rows=1, state="running")
    for command in (["list"], ["describe", "plain"]):
        warning = run_cli("table", *command, "--admin", tables.cluster.node(0)["admin"]).stderr
        assert "table plain__errors; for values without a schema" in warning
    tables.run("drop", "plain", "--yes")


def test_the_catalog_enforces_the_topics_acls(tmp_path, monkeypatch):
    with secured_cluster(tmp_path) as cluster:
        tables = Tables(cluster)
        monkeypatch.setenv("REQUESTS_CA_BUNDLE", settings(cluster)["ssl.ca.location"])
        create_user(cluster, "reader", f"read topic:{TOPIC}")
        allow(cluster, "ann", f"describe topic:{TOPIC}", "alter cluster:kafka-cluster")
        assert deliver(settings(cluster)) is None
        with http(cluster, user="ann") as ann:
            body = {"name": TOPIC, "topic": TOPIC}
            assert "not authorized to read" in ann.post("/v1/tables", json=body).text
            for extra in ({"run_as": "User:reader"}, {"location": str(tmp_path)}):
                assert ann.post("/v1/tables", json=body | extra).status_code == 403
        tables.create(TOPIC, "--raw", "--run-as=reader")
        tables.wait(TOPIC, rows=1)

        def load(user, password=PASSWORD):
            auth = {"type": "basic", "basic": {"username": user, "password": password}}
            return tables.load(TOPIC, auth=auth)

        table = load("reader")
        assert table.scan().count() == 1
        with pytest.raises(ForbiddenError, match="ALTER"):
            table.transaction().set_properties(a="b").commit_transaction()
        table.catalog.close()
        with pytest.raises(ForbiddenError, match="READ"):
            load("ann")
        with pytest.raises(UnauthorizedError):
            load("reader", "wrong")
        with http(cluster, "proxy", "ann") as ann:
            path = "/iceberg/v1/namespaces/topics/tables"
            assert ann.get(path).json() == {"identifiers": []}
            assert ann.get(f"{path}/{TOPIC}__errors").status_code == 403
        with http(cluster) as admin:
            acl = {"principal": "User:reader", "operation": "read", "resource_type": "topic"}
            admin.delete("/v1/security/acls", params=acl | {"resource": TOPIC}).raise_for_status()
        assert "not authorized" in tables.wait(TOPIC, state="retrying")["error"]


def test_tables_default_to_the_bucket_and_outlast_its_outage(start_cluster, tmp_path, monkeypatch):
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.delenv(name, raising=False)
    cluster = start_cluster(1, *SMALL)
    tables, operator = Tables(cluster), Operator(cluster)
    topic(tables, "create", "events")
    produce(cluster.bootstrap, "events", [b"1"])
    with moto(tmp_path) as endpoint:
        refusal = tables.run("create", "events", f"--location={s3_url(endpoint)}", status=3)
        assert "needs keys" in refusal
        operator.write_credentials()
        operator.use_bucket(s3_url(endpoint))
        tables.create("events", "--raw")
        status = tables.wait("events", rows=1)
        assert status["url"].startswith("s3://records/prod/tables/")
        keys = {"s3.access-key-id": KEY_ID, "s3.secret-access-key": SECRET}
        assert tables.load("events", **keys).scan().to_arrow()["kafka_value"].to_pylist() == [b"1"]
    produce(cluster.bootstrap, "events", [b"2"])
    status = tables.wait("events", state="retrying")
    assert len(produce(cluster.bootstrap, "events", [b"3"] * 100)) == 100
    assert SECRET not in status["error"] + operator.logs()


def test_a_recovery_stops_the_table_although_new_records_have_the_lost_offsets(tables):
    cluster, admin = tables.cluster, ("--admin", tables.cluster.node(2)["admin"])
    client = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 2})
    client.create_topics([NewTopic("single", 1, replica_assignment=[[0]])])["single"].result(120)
    produce(cluster.bootstrap, "single", [b"lost"] * 2)
    tables.create("single", "--raw")
    tables.wait("single", rows=2)
    cluster.kill(0)
    tables.wait("single", state="retrying", error=NO_LEADER.format(0))
    eventually(lambda: run_cli("table", "pause", "single", *admin).returncode == 0, "paused", 120)
    recover = ("partition", "recover", "single", "0", "--empty", *admin)
    eventually(lambda: run_cli(*recover).returncode == 0, "the partition is recovered", 120, 1)
    cluster.restart_stopped()
    produce(cluster.bootstrap, "single", [b"new"] * 3)
    tables.run("resume", "single")
    assert "other records have taken them" in tables.wait("single", state="stopped")["error"]
    tables.run("resume", "single", "--accept-loss")
    tables.wait("single", rows=3)
    assert [row["kafka_value"] for row in tables.rows("single")] == [b"lost", b"lost", b"new"]
    tables.run("drop", "single", "--yes")


def test_the_console_shows_and_pauses_a_table(tables):
    topic(tables, "create", "visits")
    produce(tables.cluster.bootstrap, "visits", [b"1"])
    tables.create("visits", "--raw")
    tables.wait("visits", rows=1, state="running")
    url, headers = tables.cluster.node(0)["console"], {"sec-fetch-site": "same-origin"}
    with httpx.Client(base_url=url, headers=headers, trust_env=False, timeout=60) as console:
        assert 'href="/tables/visits"' in console.get("/tables").text
        assert "iceberg_scan" in console.get("/tables/visits").text
        assert console.post("/tables/visits", data={"do": "pause"}).is_redirect
        assert ">Resume<" in console.get("/tables/visits").text
        assert console.get("/tables/missing").status_code == 404
    assert tables.describe("visits")["state"] == "paused"


def test_a_manifest_creates_missing_tables_and_changes_none(tables, tmp_path):
    topic(tables, "create", "sales")
    file = tmp_path / "tables.yaml"
    file.write_text("tables:\n  sales: {topic: sales, columns: {n: int}, hold_time: 1h}\n")
    assert "create table sales" in tables.run("apply", file, "--dry-run")
    assert "create table sales" in tables.run("apply", file)
    assert "nothing to change" in tables.run("apply", file)
    file.write_text("tables:\n  sales: {topic: sales, columns: {n: long}, hold_time: 1h}\n")
    assert "exists with another columns" in tables.run("apply", file, status=1)
    file.write_text("tables:\n  other: {topic: sales, mode: merge}\n")
    assert "'append' or 'upsert'" in tables.run("apply", file, status=2)
    tables.run("drop", "sales", "--yes")
