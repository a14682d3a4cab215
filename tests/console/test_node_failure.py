"""The console during a node failure."""

from __future__ import annotations

import pytest
from devcluster import DevCluster
from playwright.sync_api import expect


@pytest.fixture
def cluster(tmp_path):
    cluster = DevCluster.up(tmp_path, 3)
    yield cluster
    cluster.down()


def test_overview_reports_a_node_failure_and_its_recovery(browser, cluster):
    with browser.new_context(base_url=cluster.info["nodes"][0]["console"]) as context:
        page = context.new_page()
        page.goto("/")
        expect(page.locator("h1")).to_have_text("Cluster healthy")
        # Wait until the peers have sampled the node's metrics.
        page.wait_for_timeout(45_000)
        cluster.kill(2)
        # The page refreshes automatically.
        expect(page.locator("h1")).to_have_text("Needs attention", timeout=60_000)
        expect(page.locator(".problems")).to_contain_text("Node 2 is down")
        expect(page.locator(".problems")).to_contain_text("Do not stop other nodes")
        for path in ("/topics", "/groups", "/partitions", "/nodes/2"):
            assert page.goto(path, timeout=3000).status == 200
        assert page.locator("figure path.line").first.get_attribute("d")
        expect(page.locator("main")).to_contain_text("This node is down")
        cluster.restart_stopped()
        page.goto("/")
        expect(page.locator("h1")).to_have_text("Cluster healthy", timeout=60_000)
        expect(page.locator("main")).to_contain_text("Resolved: Node 2 is down")
        page.get_by_text("Cluster events").click()
        expect(page.locator("details ul")).to_contain_text("Node 2 started")
