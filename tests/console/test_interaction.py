"""Keyboard navigation, concurrent users, background tabs and unusual records."""

from __future__ import annotations

import json
import re

import pytest
from confluent_kafka import Consumer, Producer
from playwright.sync_api import expect

from headrace.console.app import PAGES

from support.nodes.devcluster import DevCluster

BURST_RECORDS = 10_000


@pytest.fixture
def write(bootstrap):
    def produce(topic: str, *records: dict, **config: object) -> None:
        producer = Producer({"bootstrap.servers": bootstrap, **config})
        for record in records:
            producer.produce(topic, partition=0, **record)
        assert producer.flush(60) == 0

    return produce


def tab_to(page, name: str) -> None:
    """Press Tab until the named element has the focus, which must be visible at every step."""
    for _ in range(80):
        page.keyboard.press("Tab")
        is_visible, label = page.evaluate("""() => {
            const it = document.activeElement, box = it.getBoundingClientRect();
            const [x, y] = [box.x + box.width / 2, box.y + Math.min(box.height / 2, 10)];
            const at = document.elementFromPoint(x, y);
            const style = getComputedStyle(it);
            const label = it.labels?.[0] ?? it;
            return [it === document.body || (it.contains(at) && style.outlineStyle !== "none"),
                    it.getAttribute("aria-label") ?? label.textContent];
        }""")
        assert is_visible, f"the focus on {label!r} is not visible"
        if name in label:
            return
    raise AssertionError(f"{name!r} is not reachable by keyboard")


def press_enter(page) -> None:
    """Press Enter and wait for the next page. Its text appears before its styles and scripts."""
    with page.expect_navigation():
        page.keyboard.press("Enter")


def test_console_is_usable_by_keyboard(page, make_topic, write, bootstrap, unique):
    topic, group = make_topic(), unique("group")
    write(topic, *({"key": f"c-{number}", "value": f"v{number}"} for number in range(20)))
    conf = {"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
    consumer = Consumer(conf)
    consumer.subscribe([topic])
    consumer.commit(consumer.consume(1, 60)[0], asynchronous=False)
    consumer.close()
    page.goto("/")
    page.keyboard.press("/")
    page.keyboard.type(topic)
    press_enter(page)
    expect(page.locator("h1")).to_have_text(topic)
    tab_to(page, "Filter")
    page.keyboard.type("key = c-7")
    press_enter(page)
    expect(page.locator("#rows tbody tr")).to_have_count(1)
    tab_to(page, "0 · 7")
    press_enter(page)
    expect(page.locator("pre").last).to_have_text("v7")
    page.goto(f"/groups/{group}")
    tab_to(page, "Reset offsets")
    press_enter(page)
    expect(page.locator("h1")).to_have_text("Reset offsets")
    tab_to(page, "Reset to")
    page.keyboard.press("l")
    tab_to(page, "Preview reset")
    press_enter(page)
    expect(page.locator("main")).to_contain_text("Confirm offset reset")


def test_second_deletion_of_a_topic_reports_an_error(page, browser, dev_cluster, make_topic):
    topic = make_topic()
    with browser.new_context(base_url=dev_cluster.info["nodes"][1]["console"]) as context:
        other = context.new_page()
        for window in (page, other):
            window.goto(f"/topics/{topic}/settings")
            window.get_by_label("Type the topic name to confirm").fill(topic)
        page.get_by_role("button", name=f"Delete {topic}").click()
        expect(page.locator("main")).to_contain_text(f"Topic {topic} deleted")
        other.get_by_role("button", name=f"Delete {topic}").click()
        expect(other.locator("h1")).to_have_text("Request failed")
        expect(other.locator("main")).to_contain_text(topic)


def test_live_tail_shows_or_counts_every_record_of_a_burst(page, make_topic, write):
    topic = make_topic()
    page.goto(f"/topics/{topic}")
    with page.expect_response("**/follow"):
        page.get_by_role("button", name="Live tail").click()
    expect(page.locator("#tail-status")).to_contain_text("Waiting")
    write(topic, *({"value": f"{number}"} for number in range(BURST_RECORDS)))

    def reported() -> int:
        return sum(int(word) for word in re.findall(r"\d+", page.inner_text("#tail-status")))

    for _ in range(120):
        if reported() == BURST_RECORDS:
            break
        page.wait_for_timeout(500)
    assert reported() == BURST_RECORDS
    assert page.locator("#tail .record").count() > 0


def test_background_tabs_release_their_connections(page, make_topic):
    topic, hide = make_topic(), "Object.defineProperty(document, 'hidden', {value: true});"
    tabs = [page.context.new_page() for _ in range(6)]
    for tab in tabs:
        tab.goto(f"/topics/{topic}")
        tab.get_by_role("button", name="Live tail").click()
        expect(tab.locator("#tail-status")).to_contain_text("Waiting")
        tab.evaluate(f"{hide} document.dispatchEvent(new Event('visibilitychange'))")
        expect(tab.locator("#tail-status")).to_have_text("Paused")
    assert page.goto(f"/topics/{topic}").status == 200
    for tab in tabs:
        tab.close()


def test_timestamps_round_trip_in_every_time_zone(page, make_topic, write):
    topic = make_topic(retention_ms="-1")
    # Both occurrences of 01:30 in New York when daylight saving time ends, and an hour later.
    times = [1_793_511_000_000, 1_793_514_600_000, 1_793_518_200_000]
    write(topic, *({"value": f"at {timestamp}", "timestamp": timestamp} for timestamp in times))
    for zone in ("UTC", "Asia/Kolkata", "America/New_York"):
        page.goto("/")
        page.get_by_label("Time zone").fill(zone)
        page.get_by_role("button", name="Apply").click()
        for timestamp in times:
            page.goto(f"/topics/{topic}?start=oldest")
            row = page.locator("#rows tr", has_text=f"at {timestamp}")
            shown = row.locator("time").inner_text()
            page.locator("select[name=start]").select_option("time")
            page.get_by_label("Start at").fill(shown)
            page.get_by_role("button", name="Search", exact=True).click()
            expect(page.locator("#rows tbody tr").first).to_contain_text(f"at {timestamp}")


def test_large_and_odd_records_are_shown(page, make_topic, write):
    topic = make_topic(max_message_bytes="20000000")
    headers = [(f"h-{number}", b"1") for number in range(5_000)]
    unusual = [("again", b"1"), ("again", b"2"), ("hx-get=/topics", b"<script>"), ("none", None)]
    large = {"message.max.bytes": 20_000_000}
    write(topic, {"value": b"x" * 18_000_000}, {"value": b"v", "headers": headers}, **large)
    write(topic, {"value": b"", "headers": unusual}, {"value": json.dumps(0.1)})
    page.goto(f"/topics/{topic}")
    expect(page.locator("#rows tbody tr")).to_have_count(4)
    page.goto(f"/topics/{topic}/records/0/0")
    expect(page.locator("main")).to_contain_text("the first 262,144 of 18,000,000 bytes")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download value").click()
    assert download.value.path().stat().st_size == 18_000_000
    page.goto(f"/topics/{topic}/records/0/1")
    expect(page.get_by_role("region", name="Headers").locator("tbody tr")).to_have_count(5_000)
    page.goto(f"/topics/{topic}/records/0/2")
    rows = page.get_by_role("region", name="Headers").locator("tbody tr")
    assert [text.split("\t") for text in rows.all_inner_texts()] == [
        ["again", "1"], ["again", "2"], ["hx-get=/topics", "<script>"], ["none", "null"],
    ]  # fmt: skip


def test_read_only_mode_rejects_every_post_route(tmp_path, browser):
    cluster = DevCluster.up(tmp_path, 1, "headrace.console.mode=read_only")
    try:
        console = cluster.info["nodes"][0]["console"]
        with browser.new_context(base_url=console) as context:
            same_origin = {"sec-fetch-site": "same-origin"}
            post_paths = [
                re.sub(r"{\w+:int}", "0", re.sub(r"{\w+:quoted}", "x", route.path))
                for module in PAGES
                for route in module.ROUTES
                if "POST" in route.methods and not route.path.startswith(("/sign-", "/look"))
            ]
            assert len(post_paths) > 10
            for path in post_paths:
                assert context.request.post(path, headers=same_origin).status == 403, path
    finally:
        cluster.down()
