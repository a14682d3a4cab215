"""Changes are previewed, audited and can be reverted."""

from __future__ import annotations

import re

import httpx
import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
)
from playwright.sync_api import expect

from support.nodes.devcluster import DevCluster, headrace

TOPIC, GROUP = "orders", "billing"


def set_property(cluster, name: str, value: str) -> None:
    address = f"http://{cluster.node(0)['admin']}/v1/cluster_config"
    httpx.put(address, json={"upsert": {name: value}}, timeout=60).raise_for_status()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("changes"), 4)
    try:
        set_property(cluster, "audit.log.enable", "true")
        # The balancer would refill a drained node with other partitions.
        set_property(cluster, "partition.balancer.enable", "false")
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.create_topics([NewTopic(TOPIC, 4, 3)])[TOPIC].result(60)
        producer = Producer({"bootstrap.servers": cluster.bootstrap})
        for number in range(40):
            producer.produce(TOPIC, f"v{number}", partition=number % 4)
        assert producer.flush(60) == 0
        yield cluster
    finally:
        cluster.down()


@pytest.fixture
def page(browser, cluster):
    with browser.new_context(base_url=cluster.info["nodes"][0]["console"]) as context:
        yield context.new_page()


def revert(page, text: str) -> None:
    """Revert the newest audit event that contains the text."""
    for _ in range(120):
        page.goto("/activity")
        button = page.locator(f'button[aria-label*="{text}"]').first
        if button.count():
            button.click()
            return
        page.wait_for_timeout(500)
    raise AssertionError(page.inner_text("main"))


def test_topic_config_is_reverted_unless_it_changed_again(page, cluster):
    def change(value: str) -> None:
        page.goto(f"/topics/{TOPIC}/settings?key=retention.ms")
        page.get_by_role("textbox", name="retention.ms").fill(value)
        page.get_by_role("button", name="Save", exact=True).click()

    change("1h")
    revert(page, "retention.ms: default → 3600000")
    expect(page.locator("main")).to_contain_text("Reverted")
    page.goto(f"/topics/{TOPIC}/settings")
    row = page.locator("tr", has=page.locator("code", has_text=re.compile("^retention.ms$")))
    expect(row).to_contain_text("604800000")
    change("2h")
    entry = ConfigEntry("retention.ms", "10800000", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ConfigResource.Type.TOPIC, TOPIC, incremental_configs=[entry])
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.incremental_alter_configs([resource])[resource].result(60)
    revert(page, "default → 7200000")
    expect(page.locator("main")).to_contain_text("changed from 7200000 to 10800000")


def test_cluster_config_set_through_the_admin_api_is_reverted(page, cluster):
    set_property(cluster, "log.retention.ms", "18000000")
    revert(page, "log.retention.ms: default → 18000000")
    expect(page.locator("main")).to_contain_text("Reverted")


def test_offset_reset_is_reverted(page, cluster):
    conf = {"bootstrap.servers": cluster.bootstrap, "group.id": GROUP}
    consumer = Consumer({**conf, "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe([TOPIC])
    assert len(consumer.consume(40, 60)) == 40
    consumer.commit(asynchronous=False)
    consumer.close()
    page.goto(f"/groups/{GROUP}")
    page.get_by_role("link", name="Reset offsets").click()
    page.get_by_label("Reset to").select_option("start")
    page.get_by_role("button", name="Preview reset").click()
    page.get_by_role("button", name="Reset offsets").click()
    expect(page.locator("main")).to_contain_text("Total lag 40")
    revert(page, f"{TOPIC}/0: 10 → 0")
    page.goto(f"/groups/{GROUP}")
    expect(page.locator("main")).to_contain_text("Total lag 0")


def test_draining_a_node_is_previewed_applied_and_reverted(page):
    page.goto("/partitions")
    page.get_by_role("link", name="Reassign partitions").click()
    page.get_by_role("link", name="Drain a node").click()
    page.get_by_label("Node to drain").select_option("3")
    page.locator("form", has_text="Node to drain").get_by_role("button").click()
    expect(page.get_by_role("region", name="Load by node")).to_contain_text("→ 0")
    page.get_by_role("button", name="Start reassignment").click()
    expect(page.locator("main")).to_contain_text("Reassigning ")
    expect(page.locator("main")).to_contain_text("No reassignments in progress", timeout=60_000)
    page.goto(f"/topics/{TOPIC}/partitions")
    expect(page.locator("thead")).not_to_contain_text("Node 3")
    revert(page, f"{TOPIC}/")
    page.goto(f"/topics/{TOPIC}/partitions")
    expect(page.locator("thead")).to_contain_text("Node 3", timeout=60_000)


def test_manual_reassignment_and_replication_factor_plans(page):
    page.goto("/partitions")
    expect(page.locator("main")).to_contain_text("No reassignments in progress", timeout=60_000)
    page.goto(f"/topics/{TOPIC}/partitions")
    page.get_by_role("link", name="Reassign partition 0").click()
    for replicas in ("2, 2, 0", "2, 1, 9", "2, 1, 0"):
        page.get_by_label("Replicas").fill(replicas)
        page.get_by_role("button", name="Preview plan").click()
    expect(page.get_by_role("region", name="Reassignments")).to_contain_text("2, 1, 0")
    page.goto("/partitions/plan?aim=copies&topic=orders&copies=9")
    expect(page.locator("main")).to_contain_text(
        "replication factor 9 exceeds the number of nodes (4)"
    )


def test_quotas_users_and_acls_are_managed(page, cluster):
    page.goto("/quotas")
    page.get_by_label("Entity").fill("user:ann")
    page.get_by_label("Limit").fill("10 MiB")
    page.get_by_role("button", name="Set quota").click()
    expect(page.get_by_role("region", name="Quotas")).to_contain_text("ann")
    assert "10485760" in headrace("quota", "list", "--admin", cluster.node(0)["admin"])
    page.goto("/access")
    page.get_by_role("link", name="Create user").click()
    page.get_by_label("Username").fill("ann")
    page.get_by_role("button", name="Create user").click()
    assert len(page.inner_text("pre")) > 20
    page.get_by_role("link", name="Done").click()
    page.get_by_role("link", name="Create ACLs").click()
    page.get_by_label("Principal").fill("ann")
    page.get_by_label("Access type").select_option("read")
    page.get_by_label("Topic name").fill("ord*")
    page.get_by_label("Consumer group").fill(GROUP)
    page.get_by_role("button", name="Create ACLs").click()
    acls = page.get_by_role("region", name="ACLs").locator("tbody tr")
    expect(acls).to_have_count(2)
    expect(acls.filter(has_text="topic")).to_contain_text("ord*")
    page.get_by_role("button", name="Delete: User:ann allow read topic ord").click()
    expect(acls).to_have_count(1)
    page.goto("/access/rule?form=custom")
    page.get_by_label("Principal").fill("group:interns")
    page.get_by_label("Permission").select_option("deny")
    page.get_by_label("Operation").select_option("alter")
    page.get_by_label("Resource type").select_option("cluster")
    page.get_by_role("button", name="Create ACL").click()
    expect(acls.filter(has_text="Group:interns")).to_contain_text("Deny alter cluster")
    page.goto("/access/user")
    page.get_by_label("Username").fill("ann")
    page.get_by_label("Password").fill("not-echoed")
    page.get_by_role("button", name="Create user").click()
    expect(page.get_by_role("alert")).to_contain_text("already exists")
    assert "not-echoed" not in page.content()
    page.goto("/access")
    page.get_by_role("button", name="Delete ann", exact=True).click()
    expect(page.locator("main")).to_contain_text("User ann deleted")


def replicas(page) -> set[int]:
    """Return the replicas of partition 1 once it has a leader."""
    page.goto(f"/topics/{TOPIC}/partitions")
    row = page.locator("tbody tr").nth(1)
    expect(row.locator("td", has_text=re.compile("^L$"))).to_have_count(1, timeout=30_000)
    nodes = [int(node) for node in re.findall(r"Node (\d)", page.inner_text("thead"))]
    cells = row.locator("td").all_inner_texts()[: len(nodes)]
    return {node for node, cell in zip(nodes, cells, strict=True) if cell.strip()}


def test_reassignment_in_progress_is_canceled(page, cluster):
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for _ in range(60):
        producer.produce(TOPIC, b"x" * 100_000, partition=1)
        producer.poll(0)
    assert producer.flush(60) == 0
    set_property(cluster, "partition.move.max.bytes.per.second", "100000")
    before = replicas(page)
    (free,) = {0, 1, 2, 3} - before
    nodes = [free, *sorted(before)[:2]]
    query = f"aim=hand&topic={TOPIC}&partition=1&nodes={','.join(map(str, nodes))}"
    page.goto(f"/partitions/plan?{query}")
    page.get_by_role("button", name="Start reassignment").click()
    expect(page.get_by_role("region", name="Reassignments")).to_contain_text(TOPIC)
    page.get_by_role("button", name="Cancel reassignments").click()
    expect(page.locator("main")).to_contain_text("No reassignments in progress", timeout=60_000)
    assert replicas(page) == before


@pytest.mark.node
@pytest.mark.parametrize(
    ("path", "form", "message"),
    [
        ("/topics", {"name": "new", "partitions": "--1"}, "is not an integer"),
        ("/topics", {"name": "new", "replicas": "9" * 5000}, "is not an integer"),
        (f"/topics/{TOPIC}/settings", {"key": "cleanup.policy", "value": "x"}, "cleanup.policy: "),
        ("/properties", {"key": "log.retention.ms", "value": "5GiB"}, "log.retention.ms"),
        ("/access/rule", {"principal": "a", "purpose": "write", "topic": "a, b"}, 'value="a, b"'),
        ("/access/rule", {"principal": "a", "purpose": "read", "topic": "a"}, "a group name"),
        ("/quotas", {"who": "ann", "key": "producer_byte_rate", "value": "1"}, 'value="ann"'),
        (f"/topics/{TOPIC}/produce", {"value": "kept", "headers": "x"}, "kept</textarea>"),
        (f"/topics/{TOPIC}/produce", {"key": "c-17", "no_key": "on"}, "key: clear either"),
        ("/topics", {"name": "new", "retention.ms": "7"}, "such as 7d or 7ms"),
        (f"/topics/{TOPIC}/settings", {"key": "retention.bytes", "value": "10"}, "add a unit"),
        ("/properties", {"key": "log.retention.ms", "value": "604800"}, "add a unit"),
    ],
)
def test_invalid_form_value_is_explained(cluster, path, form, message):
    console = cluster.info["nodes"][0]["console"]
    response = httpx.post(
        console + path, data=form, headers={"sec-fetch-site": "same-origin"}, timeout=60
    )
    assert response.status_code == 400
    assert message in response.text
