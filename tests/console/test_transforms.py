"""Diagnosing and resuming a failed transform."""

from __future__ import annotations

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from playwright.sync_api import expect

from support.clients.records import eventually
from support.nodes.devcluster import DevCluster
from support.nodes.transforms import Commands

FUNCTION_TEMPLATE = """
def transform(record):
    print("saw", record.text())
    order = record.json()
    return record.replace(json={"total": order["total"]})
"""


@pytest.fixture
def stopped(dev_cluster, make_topic, bootstrap, tmp_path):
    """Deploy a transform that fails on its second record. Yield its name and topics."""
    source, target = make_topic(), make_topic()
    commands, name = Commands(dev_cluster, tmp_path), "totals"
    commands.deploy(name, FUNCTION_TEMPLATE, "-i", source, "-o", target)
    producer = Producer({"bootstrap.servers": bootstrap})
    for value in ('{"total": 1}', "<script>not JSON</script>", '{"total": 3}'):
        producer.produce(source, value)
    assert producer.flush(60) == 0
    yield name, source, target
    commands("delete", name, "--yes")


def test_failed_record_is_reported_and_skipped(page, stopped, violations):
    name, source, target = stopped
    page.goto("/")
    problem = page.locator(".problems", has_text=f"Transform {name} has stopped on 1 partition")
    expect(problem).to_be_visible(timeout=60_000)
    problem.get_by_role("link", name=f"Transform {name}").click()
    partitions = page.get_by_role("region", name="Partitions")
    expect(partitions).to_contain_text("stopped")
    expect(page.get_by_role("region", name="Log")).to_contain_text("saw <script>not JSON</script>")
    assert violations() == {}
    page.set_viewport_size({"width": 360, "height": 800})
    assert page.evaluate("document.documentElement.scrollWidth") <= 360
    partitions.locator("a[href$='/records/0/1']").click()
    expect(page.locator("pre")).to_contain_text("<script>not JSON</script>")
    page.go_back()
    # Simulate a stale page.
    page.evaluate("document.querySelector('[name=stopped]').value = '0-0'")
    page.get_by_role("button", name="Skip record").click()
    expect(page.locator("main")).to_contain_text("have changed")
    page.go_back()
    page.reload()
    page.get_by_role("button", name="Skip record").click()
    message = "Skipped 1 record: partition 0, offset 1"
    expect(page.get_by_role("status")).to_contain_text(message)
    expect(page.locator(".facts")).to_contain_text("running", timeout=60_000)
    page.get_by_role("button", name="Pause").click()
    expect(page.locator(".facts")).to_contain_text("paused")
    page.get_by_role("button", name="Resume").click()
    expect(page.locator(".facts")).to_contain_text("running", timeout=60_000)
    eventually(
        lambda: page.goto(f"/topics/{target}") and '{"total":3}' in page.inner_text("main"),
        "the next record is transformed",
    )
    page.goto("/topics?only=internal")
    expect(page.get_by_role("region", name="Topics")).to_contain_text("_headrace_transforms")
    page.goto("/topics")
    expect(page.get_by_role("region", name="Topics")).not_to_contain_text("_headrace_transforms")
    page.get_by_role("button", name="Menu").click()
    page.get_by_role("link", name="Transforms", exact=True).click()
    expect(page.get_by_role("region", name="Transforms")).to_contain_text(source)


def test_transform_output_does_not_leak_masked_fields(tmp_path, browser):
    masks = '{"orders": [value.card], "_redpanda.transform_logs": [value.body]}'
    cluster = DevCluster.up(tmp_path / "cluster", 1, f"headrace.console.masks={masks}")
    try:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        for creation in admin.create_topics(
            [NewTopic(n, 1, 1) for n in ("orders", "clean")]
        ).values():
            creation.result(60)
        code = "def transform(record):\n    print(record.text())\n    int(record.text())\n"
        commands = Commands(cluster, tmp_path)
        commands.deploy("mask", code, "-i", "orders", "-o", "clean")
        producer = Producer({"bootstrap.servers": cluster.bootstrap})
        producer.produce("orders", '{"card": "8155"}')
        assert producer.flush(60) == 0
        eventually(lambda: "8155" in commands("list", "mask"), "the transform stops")
        eventually(lambda: "8155" in commands("logs", "mask"), "the record is logged")
        with browser.new_context(base_url=cluster.info["nodes"][0]["console"]) as context:
            html = context.request.get("/transforms/mask").text()
            assert "stopped" in html
            assert "Not shown" in html
            logs = context.request.get("/topics/_redpanda.transform_logs/records/0/0").text()
            assert "•••" in logs
            assert "8155" not in html + logs
    finally:
        cluster.down()
