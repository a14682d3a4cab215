"""Monitoring, switching and failing over a link between two clusters."""

from __future__ import annotations

import re
import ssl
from http import HTTPStatus

import httpx
import pytest
from playwright.sync_api import expect

from support.clients.records import eventually, produce
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.securedcluster import PASSWORD, create, secured_cluster, settings

SAME_ORIGIN = {"sec-fetch-site": "same-origin"}


def create_link(source: DevCluster, target: DevCluster, *options: str) -> None:
    admin = target.node(0)["admin"]
    headrace("link", "create", "old", "--from", source.bootstrap, "--admin", admin, *options)


def status(target: DevCluster) -> dict:
    return httpx.get(f"http://{target.node(0)['admin']}/v1/links/old", timeout=60).json()


def states(target: DevCluster) -> dict[str, str]:
    return {topic["name"]: topic["state"] for topic in status(target)["topics"]}


@pytest.fixture
def source(start_cluster):
    cluster = start_cluster(1)
    for topic in ("orders", "payments"):
        create({"bootstrap.servers": cluster.bootstrap}, topic)
    return cluster


@pytest.fixture
def dev_cluster(start_cluster):
    """Point the `page` fixture at a cluster of its own, because a link changes producer IDs."""
    return start_cluster(1)


@pytest.fixture
def check_page(page, violations):
    def check() -> None:
        page.set_viewport_size({"width": 360, "height": 800})
        assert page.evaluate("document.documentElement.scrollWidth") <= 360
        page.set_viewport_size({"width": 1280, "height": 800})
        assert violations() == {}

    return check


def confirm(page, action: str, button: str = "") -> None:
    page.get_by_role("link", name=action, exact=True).click()
    page.get_by_role("button", name=button or action, exact=True).click()


@pytest.mark.long
def test_standby_link_is_paused_and_fails_over(page, source, dev_cluster, check_page):
    page.goto("/links")
    expect(page.locator("main")).to_contain_text("headrace link create")
    produce(source.bootstrap, "orders", [b"a", b"b"])
    create_link(source, dev_cluster, "--standby", "--topic", "orders", "--topic", "payments")
    eventually(lambda: status(dev_cluster)["topics"][0]["partitions"][0]["end"] == 2, "mirrored")
    page.goto("/topics/orders")
    expect(page.locator(".notice.info")).to_contain_text("mirrored by link old. It is read-only")
    page.goto("/links")
    check_page()
    page.get_by_role("link", name="old").click()
    confirm(page, "Pause", "Pause link")
    expect(page.locator(".facts")).to_contain_text("Paused")
    confirm(page, "Resume", "Resume link")
    expect(page.locator(".facts")).to_contain_text("Healthy")
    source.down()
    page.goto("/")
    page.locator(".problems").get_by_role("link", name="Link old is degraded").click(timeout=90_000)
    expect(page.get_by_role("region", name="Topics")).to_contain_text("1 failing")
    check_page()
    page.get_by_role("link", name="orders").click()
    check_page()
    page.get_by_role("link", name="Fail over").click()
    check_page()
    page.get_by_label("Type the link name").fill("other")
    page.get_by_role("button", name="Fail over").click()
    expect(page.get_by_role("alert")).to_contain_text("nothing was changed")
    assert states(dev_cluster)["orders"] == "mirroring"
    page.get_by_label("Type the link name").fill("old")
    page.get_by_role("button", name="Fail over").click()
    expect(page.get_by_role("status")).to_contain_text("Failed over 1 topic.")
    expect(page.locator("main")).to_contain_text("Unknown. The source may have accepted more")
    assert states(dev_cluster) == {"orders": "failed_over", "payments": "mirroring"}
    assert produce(dev_cluster.bootstrap, "orders", [b"c"])[0].offset() == 2
    # A topic that has failed over must not keep the alerts firing.
    metrics = httpx.get(f"http://{dev_cluster.node(0)['admin']}/metrics", timeout=60).text
    assert 'headrace_link_failing_partitions{link="old",topic="payments"} 1' in metrics
    assert not any(map(float, re.findall(r'link="old",topic="orders"} (\S+)', metrics)))


@pytest.mark.long
def test_migration_is_switched_and_switched_back(page, source, dev_cluster, check_page):
    create_link(source, dev_cluster, "--topic", "orders", "--topic", "payments")
    page.goto("/links/old/topics/payments")
    confirm(page, "Switch")
    expect(page.get_by_role("status")).to_contain_text("Switched 1 topic.")
    assert states(dev_cluster) == {"orders": "mirroring", "payments": "reversed"}
    confirm(page, "Switch back")
    expect(page.get_by_role("status")).to_contain_text("Switched back 1 topic.")

    def is_blocked() -> bool:
        produce(source.bootstrap, "orders", [b"direct"])
        page.goto("/links/old/switch")
        return "written directly at the source" in page.inner_text("main")

    eventually(is_blocked, "the producer at the source blocks the switch")
    check_page()
    page.get_by_role("link", name="Cancel").click()
    expect(page.get_by_role("region", name="Producers at the source")).to_contain_text("orders")
    eventually(is_blocked, "the producer at the source blocks the switch")
    page.get_by_label("Ignore the failed checks").check()
    page.get_by_role("button", name="Switch").click()
    expect(page.get_by_role("status")).to_contain_text("Switched 2 topics.")
    assert set(states(dev_cluster).values()) == {"reversed"}
    page.get_by_role("link", name="End reverse copy").click()
    page.get_by_label("Type the link name").fill("old")
    page.get_by_role("button", name="End reverse copy").click()
    expect(page.locator("main")).to_contain_text("headrace link delete old")
    assert set(states(dev_cluster).values()) == {"switched"}


def test_pages_render_and_only_a_valid_request_fails_over(source, dev_cluster):
    create_link(source, dev_cluster, "--topic", "orders")
    base = dev_cluster.info["nodes"][0]["console"]
    with httpx.Client(base_url=base, headers=SAME_ORIGIN, timeout=60) as console:
        for path in ("", "/old", "/old/topics/orders", "/old/pause", "/old/failover"):
            assert "old" in console.get(f"/links{path}").raise_for_status().text, path
        assert "Writes are forwarded to the source" in console.get("/topics/orders").text
        for path in ("missing", "old/topics/missing", "old/delete", "old/switch?topic=missing"):
            assert console.get(f"/links/{path}").status_code == HTTPStatus.NOT_FOUND, path
        for action, topics in (("failover", ""), ("failover", "a b"), ("switch-back", "orders")):
            response = console.post(f"/links/old/{action}", data={"name": "old", "topics": topics})
            assert response.status_code == HTTPStatus.CONFLICT, (action, topics)
        assert states(dev_cluster) == {"orders": "mirroring"}
        response = console.post("/links/old/failover", data={"name": "old", "topics": "orders"})
        assert "Failed over 1 topic." in response.text


@pytest.mark.long
def test_links_need_describe_to_view_and_alter_to_change(source, tmp_path):
    with secured_cluster(tmp_path / "secured") as target:
        create_link(source, target, "--topic", "orders")
        node = target.node(0)
        trust = ssl.create_default_context(cafile=settings(target)["ssl.ca.location"])
        with httpx.Client(
            base_url=node["console"], headers=SAME_ORIGIN, verify=trust, timeout=60
        ) as console:

            def grant(*rule: str) -> None:
                headrace("acl", "create", "ann", *rule, "--admin", node["admin"])

            console.post("/sign-in", data={"user": "ann", "password": PASSWORD})
            grant("read", "topic:orders")
            for path in ("", "/old", "/old/topics/orders", "/old/failover"):
                assert console.get(f"/links{path}").status_code == HTTPStatus.FORBIDDEN, path
            assert "link old" not in console.get("/topics/orders").raise_for_status().text
            grant("describe", "cluster")
            assert "You need the ALTER permission" in console.get("/links/old").text
            form = {"name": "old", "topics": "orders"}
            for action in ("pause", "resume", "switch", "switch-back", "end-reverse", "failover"):
                response = console.post(f"/links/old/{action}", data=form)
                assert response.status_code == HTTPStatus.FORBIDDEN, action
            grant("alter", "cluster")
            assert "Failed over 1 topic" in console.post("/links/old/failover", data=form).text
