"""Accessibility and layout of every page."""

from __future__ import annotations

import json

import pytest
from confluent_kafka import Consumer, Producer

VIEWPORT_WIDTHS = (360, 1280, 2560)


@pytest.fixture(scope="module")
def paths(bootstrap, admin) -> list[str]:
    """Create sample data and return the path of every page. The last one does not exist."""
    topic, group = "console-pages", "console-readers"
    from confluent_kafka.admin import NewTopic  # noqa: PLC0415

    admin.create_topics([NewTopic(topic, 3, 3)])[topic].result(60)
    producer = Producer({"bootstrap.servers": bootstrap})
    for number in range(60):
        value = json.dumps({"order": number, "total": 9223372036854775807})
        producer.produce(topic, value, f"c-{number}", partition=number % 3, headers={"trace": "7f"})
    assert producer.flush(60) == 0
    conf = {"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
    consumer = Consumer(conf)
    consumer.subscribe([topic])
    consumer.commit(consumer.consume(1, 60)[0], asynchronous=False)
    consumer.close()
    topic_tabs = [f"/topics/{topic}{tab}" for tab in ("", "/partitions", "/groups", "/settings")]
    details = [f"/topics/{topic}/records/0/0", f"/topics/{topic}/produce", f"/groups/{group}"]
    lists = [
        "/",
        "/topics",
        "/groups",
        "/partitions",
        "/partitions/plan?aim=empty&node=0",
        "/partitions/plan?aim=copies&topic=console-pages&copies=2",
        "/nodes",
        "/nodes/0",
        "/schemas",
        "/access",
        "/properties",
        "/activity",
        "/transactions",
        "/quotas",
        "/transforms",
    ]
    return [*lists, *topic_tabs, *details, "/find?q=console", "/topics/missing-topic"]


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_pages_have_no_wcag_violations(page, paths, violations, scheme):
    page.emulate_media(color_scheme=scheme)
    by_path = {}
    for path in paths[:-1]:
        page.goto(path)
        if page_violations := violations():
            by_path[path] = page_violations
    assert not by_path


@pytest.mark.parametrize("width", VIEWPORT_WIDTHS)
def test_pages_fit_the_viewport_and_load_no_external_resources(page, paths, width):
    hosts = set()
    page.on("request", lambda request: hosts.add(request.url.split("/")[2]))
    page.set_viewport_size({"width": width, "height": 900})
    for path in paths[:-1]:
        assert page.goto(path).status == 200, path
        overflow = page.evaluate("document.documentElement.scrollWidth - innerWidth")
        assert overflow <= 0, f"{path} is {overflow} px too wide"
    assert len(hosts) == 1


def test_pages_render_without_javascript(browser, dev_cluster, paths):
    base = dev_cluster.info["nodes"][0]["console"]
    with browser.new_context(base_url=base, java_script_enabled=False) as context:
        page = context.new_page()
        for path in paths[:-1]:
            assert page.goto(path).status == 200
            assert page.locator("h1").count() == 1


def test_not_found_page_names_the_topic(browser, dev_cluster, paths):
    with browser.new_context(base_url=dev_cluster.info["nodes"][0]["console"]) as context:
        page = context.new_page()
        assert page.goto(paths[-1]).status == 404
        assert "missing-topic" in page.inner_text("main")
