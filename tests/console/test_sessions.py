"""A session that has ended stays ended: on every node, after restarts, and in open streams."""

from __future__ import annotations

import contextlib
import itertools

import httpx
import pytest
from confluent_kafka import Consumer, TopicPartition

from headrace.web.trust import trust

from support.clients.records import eventually
from support.nodes.devcluster import DevCluster
from support.nodes.securedcluster import PASSWORD, TOPIC, create, deliver, settings

pytestmark = pytest.mark.node


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("sessions"), 3, secured=True)
    try:
        create(settings(cluster), TOPIC)
        yield cluster
        assert not cluster.unexpected_log_lines()
    finally:
        cluster.down()


def client(cluster, service: str, node: int = 0, **options) -> httpx.Client:
    context = trust(settings(cluster)["ssl.ca.location"])
    return httpx.Client(base_url=cluster.node(node)[service], verify=context, timeout=60, **options)


@pytest.fixture
def admin(cluster):
    with client(cluster, "admin", auth=("admin", settings(cluster)["sasl.password"])) as admin:
        yield admin


def allow(admin, user: str, operation: str, kind: str) -> None:
    acl = {"principal": f"User:{user}", "operation": operation, "resource_type": kind}
    admin.post("/v1/security/acls", json={"rules": [{**acl, "resource": TOPIC}]}).raise_for_status()


@contextlib.contextmanager
def signed_in(cluster, admin, user: str):
    admin.post("/v1/security/users", json={"username": user, "password": PASSWORD})
    with client(cluster, "console", headers={"sec-fetch-site": "same-origin"}) as console:
        assert console.post("/sign-in", data={"user": user, "password": PASSWORD}).is_redirect
        yield console


def test_cluster_health_needs_describe_on_the_cluster(cluster, admin):
    with signed_in(cluster, admin, "viewer") as console:
        assert console.get("/").headers["location"] == "/topics"
        assert console.get("/nodes").status_code == 403
        assert 'class="state' not in console.get("/topics").text
        allow(admin, "viewer", "describe", "cluster")
        for path in ("/", "/nodes", "/topics"):
            assert 'class="state' in console.get(path).raise_for_status().text


def test_lag_and_retention_need_their_own_permissions(cluster, admin):
    assert deliver(settings(cluster)) is None
    for group in (TOPIC, "secret-group"):
        consumer = Consumer(settings(cluster, group_id=group))
        consumer.committed([TopicPartition(TOPIC, 0)], 60)
        consumer.commit(offsets=[TopicPartition(TOPIC, 0, 0)], asynchronous=False)
        consumer.close()
    for kind in ("cluster", "topic", "group"):
        allow(admin, "limited", "describe", kind)
    with client(cluster, "console", headers={"sec-fetch-site": "same-origin"}) as console:
        password = settings(cluster)["sasl.password"]
        console.post("/sign-in", data={"user": "admin", "password": password})
        eventually(lambda: "secret-group" in console.get("/").text, "lag is sampled", interval=1)
        assert ">7 d<" in console.get("/topics").text
    with signed_in(cluster, admin, "limited") as console:
        for path in ("/", "/topics", f"/topics/{TOPIC}/groups", f"/groups/{TOPIC}"):
            html = console.get(path).raise_for_status().text
            assert f"/groups/{TOPIC}" in html
            assert not [text for text in ("secret-group", "+1 more", ">7 d<") if text in html]
        # As in Kafka, Describe on the cluster lists all groups, but does not reveal their offsets.
        rows = console.get("/groups").raise_for_status().text.split("<tr>")
        (secret,) = (row.partition("</tr>")[0] for row in rows if "secret-group" in row)
        assert secret.count(">Unknown<") == 2
        assert f"/topics/{TOPIC}" not in secret
    allow(admin, "group-only", "describe", "group")
    with signed_in(cluster, admin, "group-only") as console:
        html = console.get("/groups").raise_for_status().text
        assert f"/groups/{TOPIC}" in html
        assert f"/topics/{TOPIC}" not in html


@pytest.mark.parametrize("cause", ["sign-out", "deletion", "password"])
def test_a_live_stream_ends_with_its_session(cluster, admin, cause):
    allow(admin, cause, "read", "topic")
    with (
        signed_in(cluster, admin, cause) as console,
        console.stream("GET", f"/topics/{TOPIC}/follow") as stream,
    ):
        lines = stream.iter_lines()
        assert next(lines).startswith("retry:")
        if cause == "sign-out":
            console.post("/sign-out")
        elif cause == "deletion":
            admin.delete(f"/v1/security/users/{cause}")
        else:
            admin.put(f"/v1/security/users/{cause}", json={"password": "changed"})
        assert deliver(settings(cluster)) is None
        rest = list(itertools.islice(lines, 20))
        assert rest[-3] == "event: ended"


def test_a_sign_out_survives_restarts_and_reaches_a_node_that_was_down(cluster, admin):
    def status(node: int, cookies: dict[str, str]) -> int:
        with client(cluster, "console", node, cookies=cookies) as console:
            return console.get("/topics").status_code

    with signed_in(cluster, admin, "ann") as first, signed_in(cluster, admin, "bob") as second:
        ended, active = dict(first.cookies), dict(second.cookies)
        cluster.kill(2)
        first.post("/sign-out")
    cluster.kill(0)
    cluster.kill(1)
    cluster.restart_stopped()
    for node in (2, 1, 0):
        eventually(lambda node=node: status(node, active) == 200, "the other session continues")
        assert status(node, ended) == 303
