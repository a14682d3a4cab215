"""The rules of links that need no cluster, and the handling of bad input."""

from __future__ import annotations

import ssl
import subprocess
import sys

import pytest

from headrace._engine import make_certificate
from headrace.cluster.acls import Acl
from headrace.links import checks
from headrace.links.acls import AclScope
from headrace.links.configs import INHERITED, mirror_overrides
from headrace.links.models import LinkPartition, LinkProblem, LinkTopic
from headrace.links.problems import Problems
from headrace.links.selection import Selection
from headrace.links.sync import SyncReport
from headrace.source.client_config import export_client_config
from headrace.source.inventory import Config

from support.nodes.freeport import free_port
from support.nodes.linking import run

IDLE_NODE = """
import asyncio, sys
from headrace.admin import AdminState
from headrace.bridge.generated.operations import Operations

class Engine(Operations):
    async def call(self, op, *_):
        assert op == "links"
        return []

async def main():
    task = asyncio.create_task(AdminState(Engine()).links.run())
    await asyncio.sleep(0)
    assert not task.done()

asyncio.run(main())
print(*sorted(m for m in sys.modules if m.startswith(("headrace.links.", "headrace.source"))))
"""


def test_node_without_links_loads_no_sync_code():
    loaded = subprocess.check_output([sys.executable, "-c", IDLE_NODE], text=True)
    assert loaded.split() == ["headrace.links.agent", "headrace.links.peer_services"]


@pytest.mark.parametrize(
    ("include", "exclude", "expected"),
    [
        ([], [], "orders orders.eu _schemas"),
        (["*"], ["_*"], "orders orders.eu"),
        (["orders.*"], [], "orders.eu"),
        (["_*"], [], "_schemas _confluent-metrics"),
    ],
)
def test_selection(include, exclude, expected):
    topics = "orders orders.eu _schemas _confluent-metrics __audit_log _headrace_transforms"
    assert list(filter(Selection(include, exclude).matches, topics.split())) == expected.split()


def test_topics_of_ksqldb_are_named_unless_the_user_has_chosen():
    topics = ["orders", "_confluent-metrics", "_confluent-ksql-a__command_topic"]
    assert Selection([], []).skipped(topics) == topics[2:]
    for chosen in ((["orders"], []), (["*", "_confluent-ksql-*"], []), ([], ["_confluent*"])):
        assert Selection(*chosen).skipped(topics) == []


def test_switch_warns_about_consumers_of_transactional_topics():
    sync = SyncReport(active_groups={"reports": ["orders"]})
    assert checks.warnings([topic()], sync, reverse=True) == []
    assert "reports" in checks.warnings([topic(has_transactions=True)], sync, reverse=True)[0]


def test_overrides_include_defaults_that_differ():
    properties = dict.fromkeys(INHERITED.values(), "1")
    source = {
        "retention.ms": Config("1", is_override=False),
        "retention.bytes": Config("-5", is_override=False),
        "segment.ms": Config("1", is_override=True),
        "min.insync.replicas": Config("2", is_override=False),
        "message.timestamp.difference.max.ms": Config("7", is_override=True),
        "follower.replication.throttled.replicas": Config("*", is_override=True),
    }
    assert mirror_overrides(source, properties) == {
        "retention.bytes": "-1",
        "segment.ms": "1",
        "message.timestamp.before.max.ms": "7",
        "message.timestamp.after.max.ms": "7",
    }


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ({"remote.storage.enable": "true"}, {"remote.storage.enable": "true"}),
        ({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}, {}),
        ({"redpanda.storage.mode": "local", "remote.log.copy.disable": "true"}, {}),
        (
            {"redpanda.storage.mode": "tiered", "cleanup.policy": "compact"},
            {"cleanup.policy": "compact"},
        ),
    ],
)
def test_mirror_gets_no_setting_that_stops_its_backup_or_tiering(source, expected):
    settings = {key: Config(value, is_override=True) for key, value in source.items()}
    assert mirror_overrides(settings, {}) == expected


def test_wildcard_acl_is_narrowed_only_if_it_would_newly_cover_a_local_topic():
    wildcard = Acl(2, "*", 3, "User:ann", "*", 3, 2)

    def select(local, copied=()):
        scope = AclScope(Selection([], []), {"orders"}, local)
        return {acl.resource_name for acl in scope.select([wildcard], copied, Problems())}

    assert select({"__consumer_offsets"}) == {"*"}
    assert select({"payroll"}) == {"orders"}
    assert select({"payroll"}, {wildcard}) == {"*"}


def topic(**fields):
    healthy = {"partition": 0, "leader_id": 0, "end": 9, "source_end": 9, "lag": 0, "lag_ms": 0}
    healthy |= {"error": None, "skipped": 0, "pause_ms": None, "writers": [], "observed_ms": 10**5}
    partition = LinkPartition.model_validate(healthy | fields)
    return LinkTopic(
        name="orders",
        state="mirroring",
        error=None,
        notice=None,
        pause_ms=None,
        partition_count=1,
        lag=partition.lag,
        lag_ms=partition.lag_ms,
        partitions=[partition],
    )


def test_switch_checks():
    assert not checks.high_lag([topic(lag=500, lag_ms=100)])
    assert "500 records and 9 s" in checks.high_lag([topic(lag=500, lag_ms=9000)])[0]
    writer = {"producer_id": -1, "records": 1}
    assert not checks.recent_writers([topic(writers=[writer | {"idle_ms": 11_000}])])
    assert "not idempotent" in checks.recent_writers([topic(writers=[writer | {"idle_ms": 9}])])[0]
    assert checks.unready([topic(observed_ms=5)], force=False)
    assert not checks.unready([topic(observed_ms=5)], force=True)
    grown = SyncReport(source_partitions={"orders": 3})
    assert checks.sync_failures([topic()], grown, force=True) == ["orders: has 1 of 3 partitions"]
    problem = LinkProblem(severity="error", code="offsets_not_synced", message="loading")
    partial = SyncReport(source_partitions={"orders": 1}, problems=[problem])
    assert checks.sync_failures([topic()], partial, force=False) == ["loading"]
    assert not checks.sync_failures([topic()], partial, force=True)


@pytest.mark.parametrize(
    "identity",
    [
        "ssl.certificate.location=both.pem\nssl.key.location=both.pem",
        "ssl.certificate.location=client.crt\nssl.key.location=locked.pem\nssl.key.password=s3cret",
        "ssl.keystore.location=client.p12\nssl.keystore.password=s3cret",
        "ssl.keystore.location=rc2.p12\nssl.keystore.password=s3cret",
        "ssl.keystore.location=open.p12",
    ],
)
def test_client_file_becomes_pem_with_a_decrypted_key(identity, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    certificate, key, ca = make_certificate(["127.0.0.1"])
    (tmp_path / "cas").mkdir()
    for name, text in {"both.pem": key + certificate, "client.crt": certificate}.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "cas/ca.pem").write_text(ca)
    for command in (
        "pkcs8 -topk8 -in both.pem -out locked.pem -passout pass:s3cret",
        "pkcs12 -export -in both.pem -out client.p12 -passout pass:s3cret",
        # As Java 8 encrypts it.
        "pkcs12 -export -legacy -in both.pem -out rc2.p12 -passout pass:s3cret",
        "pkcs12 -export -in both.pem -out open.p12 -passout pass:",
        "rehash cas",
    ):
        subprocess.run(["openssl", *command.split()], check=True, capture_output=True)
    file = tmp_path / "client.properties"
    file.write_text(f"security.protocol=SSL\nssl.ca.location=cas\n{identity}\n")
    _, security = export_client_config(file)
    assert (security["sasl"], security["tls"]["ca_pem"].split()) == (None, ca.split())
    assert security["tls"]["identity_pem"].count("-----BEGIN") == 2
    (tmp_path / "exported.pem").write_text(security["tls"]["identity_pem"])
    ssl.create_default_context().load_cert_chain("exported.pem", password=lambda: "")


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        ("create a/b --from 127.0.0.1:1", "invalid link name"),
        ("create old", "no source cluster specified"),
        ("create old --from ann:s3cret@127.0.0.1:1", "credentials belong in"),
        ("create old --from 127.0.0.1:1 --topic ^orders$", "not a regular expression"),
        ("create old --from 127.0.0.1:1 --topic=", "pattern is empty"),
        ("create old --from 127.0.0.1:1 --client-config unverified", "always verifies"),
        ("switch old --back --force", "cannot be combined"),
        ("apply twice.yaml", "line 3: links.1.name: appears twice"),
        ("apply password.yaml", "links.0.password: unknown key"),
    ],
)
def test_bad_input(arguments, cause, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    entry = "- {name: old, from: '127.0.0.1:1'}\n"
    for name, text in {
        "unverified": "security.protocol=SSL\nenable.ssl.certificate.verification=false\n",
        "twice.yaml": f"links:\n{entry}{entry}",
        "password.yaml": "links:\n- {name: old, password: s3cret}\n",
    }.items():
        (tmp_path / name).write_text(text)
    status, output = run(*arguments.split(), "--admin", f"127.0.0.1:{free_port()}")
    assert (status, cause in output.splitlines()[-1]) == (2, True), output
    assert "s3cret" not in output
