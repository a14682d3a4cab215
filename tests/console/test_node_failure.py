"""The console while a node is down and a partition is offline."""

from __future__ import annotations

import json
import re

import httpx
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from playwright.sync_api import expect

from headrace.console.app import PAGES
from headrace.console.pages.links import ACTIONS

from support.clients.records import eventually
from support.nodes.devcluster import DevCluster
from support.nodes.linking import Link, Side
from support.nodes.transforms import Commands

# The replicas of each partition. Node 2 fails. Each topic has a group of the same name.
TOPICS = {"replicated": [[2, 0, 1]], "partial": [[0], [2]], "offline": [[2]]}
WAIT_MS = 60_000


def populate(cluster: DevCluster) -> None:
    conf = {"bootstrap.servers": cluster.bootstrap}
    admin, producer = AdminClient(conf), Producer(conf)
    for name, replicas in TOPICS.items():
        topic = NewTopic(name, len(replicas), replica_assignment=replicas)
        admin.create_topics([topic])[name].result(60)
        for number in range(10 * len(replicas)):
            producer.produce(name, f"v{number}", partition=number % len(replicas))
        assert producer.flush(60) == 0
        consumer = Consumer({**conf, "group.id": name})
        offsets = [TopicPartition(name, index, 3) for index in range(len(replicas))]
        eventually(lambda c=consumer, o=offsets: c.committed(o, 60), "the coordinator is ready")
        consumer.commit(offsets=offsets, asynchronous=False)
        consumer.close()
    Producer({**conf, "transactional.id": "example"}).init_transactions(60)
    node = cluster.node(0)
    audit = {"upsert": {"audit.log.enable": "true"}}
    httpx.put(
        f"http://{node['admin']}/v1/cluster_config", json=audit, timeout=60
    ).raise_for_status()
    subject = f"{node['registry']}/subjects/example/versions"
    httpx.post(subject, json={"schema": '"string"'}, timeout=60).raise_for_status()


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    source = DevCluster.up(tmp_path_factory.mktemp("source"), 1)
    yield Side(source.bootstrap)
    source.down()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, browser, source):
    cluster = DevCluster.up(tmp_path_factory.mktemp("failure"), 3)
    try:
        populate(cluster)
        link = Link("example", source, cluster)
        link.topic(partitions=3)
        link.create("--standby")
        commands = Commands(cluster, tmp_path_factory.mktemp("transform"))
        code = "def transform(record):\n    return None\n"
        commands.deploy("example", code, "-i", "partial", "-o", "replicated")
        with browser.new_context(base_url=cluster.node(0)["console"]) as context:
            page = context.new_page()
            page.goto("/nodes/2")
            expect(page.locator("#plot-3 canvas")).to_be_visible(timeout=WAIT_MS)
            page.goto("/")
            expect(page.locator("h1")).to_have_text("Cluster healthy", timeout=WAIT_MS)
            cluster.kill(2)
            # The page refreshes automatically. Other partitions elect new leaders.
            for problem in ("Node 2 is down", "2 offline partitions"):
                item = page.locator(".problems").get_by_role("link", name=problem, exact=True)
                expect(item).to_be_visible(timeout=WAIT_MS)
        yield cluster
    finally:
        cluster.down()


@pytest.fixture
def page(browser, cluster):
    with browser.new_context(base_url=cluster.node(0)["console"]) as context:
        yield context.new_page()


def test_every_page_renders(cluster):
    common = {"partition": 0, "offset": 0, "subject": "example", "name": "example"}
    paths = {
        route.path_format.format(
            topic="example.orders" if route.path.startswith("/links") else name,
            group=name,
            node=node,
            id="example",
            connector="example",
            action=action,
            **common,
        )
        for node, name in enumerate(TOPICS)
        for action in ACTIONS
        for module in PAGES
        for route in module.ROUTES
        if "GET" in route.methods and not re.search("^/sign-in|/follow$|/plan$", route.path)
    }
    paths |= {"/partitions/plan?aim=even", "/topics?only=not_well", "/topics/partial?start=oldest"}
    with httpx.Client(base_url=cluster.node(0)["console"], timeout=60) as console:
        statuses = {path: console.get(path).status_code for path in paths}
    record = "/topics/offline/records/0/0"
    failures = {path: status for path, status in statuses.items() if status != 200}
    missing = dict.fromkeys(["/connectors/example", "/tables/example"], 404)
    # The form needs selected records.
    unselected = {f"/topics/{name}/redrive": 400 for name in TOPICS}
    assert failures == {record: 503, f"{record}/value": 503} | missing | unselected


def test_overview_counts_each_partition_once(page):
    page.goto("/")
    counts = dict(re.findall(r"([\w-]+)\n(\d+)\n", page.inner_text(".facts")))
    assert counts["Offline"] == "2"
    assert 0 < int(counts["Under-replicated"]) <= int(counts["Partitions"]) - 2


def test_history_of_the_failed_node_remains(page):
    page.goto("/nodes/2")
    expect(page.locator("main")).to_contain_text("This node is down")
    chart = json.loads(page.get_by_label("Requests chart").get_attribute("data-chart"))
    sampled = [series["label"] for series in chart["series"] if series["peak"] is not None]
    assert sampled == ["All", "Errors"]


@pytest.mark.parametrize(
    ("group", "lag"), [("replicated", "7"), ("partial", "≥ 7"), ("offline", "Unknown")]
)
def test_only_the_lag_of_offline_partitions_is_unknown(page, group, lag):
    page.goto("/groups")
    expect(page.locator("tr", has_text=group).locator("td").nth(2)).to_have_text(lag)
    page.goto(f"/groups/{group}")
    expect(page.locator(".facts")).to_contain_text(f"Total lag {lag}")
    causes = " ".join(page.locator("#diagnosis strong").all_inner_texts()).lower()
    assert ("offline" in causes) == (group != "replicated")


def test_available_partitions_are_browsed_tailed_and_reset(page, cluster):
    page.goto("/topics/partial")
    expect(page.locator("main")).to_contain_text("1 offline partition: 1.")
    expect(page.locator("#rows .record")).to_have_count(10)
    with httpx.stream("GET", f"{page.url}/follow", timeout=60) as stream:
        lines = stream.iter_lines()
        next(lines)
        producer = Producer({"bootstrap.servers": cluster.node(0)["kafka"], "log_level": 0})
        producer.produce("partial", "fresh", partition=0)
        assert producer.flush(60) == 0
        assert "fresh" in next(line for line in lines if line.startswith("data:"))
    page.goto("/groups/partial/reset")
    page.get_by_role("button", name="Preview reset").click()
    expect(page.locator("main")).to_contain_text("leaves out 1 unavailable partition")
    expect(page.locator("tbody tr")).to_have_count(1)


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_warnings_have_no_wcag_violations(page, violations, scheme):
    page.emulate_media(color_scheme=scheme)
    page.set_viewport_size({"width": 360, "height": 800})
    for path in ("/", "/topics", "/groups/partial"):
        page.goto(path)
        assert violations() == {}, path
        assert page.evaluate("document.documentElement.scrollWidth") <= 360, path


def test_overview_reports_the_recovery(page, cluster):
    """Must run last, because it ends the failure."""
    cluster.restart_stopped()
    page.goto("/")
    expect(page.locator("h1")).to_have_text("Cluster healthy", timeout=WAIT_MS)
    expect(page.locator("main")).to_contain_text("Resolved: Node 2 is down")
    page.get_by_text("Cluster events").click()
    expect(page.locator("details ul")).to_contain_text("Node 2 started")
