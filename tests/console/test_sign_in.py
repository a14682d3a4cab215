"""Password sign-in, and enforcement of ACLs in the console."""

from __future__ import annotations

import contextlib

import pytest
from playwright.sync_api import expect

from support.clients.records import eventually
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.securedcluster import PASSWORD, TOPIC, secured_cluster


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("secured")) as cluster:
        yield cluster


@pytest.fixture
def visit(browser, secured):
    """Return a function that opens the console in a new browser context."""
    with contextlib.ExitStack() as contexts:

        def open_page():
            console = secured.info["nodes"][0]["console"]
            context = browser.new_context(base_url=console, ignore_https_errors=True)
            return contexts.enter_context(context).new_page()

        yield open_page


def sign_in(page, password: str = PASSWORD) -> None:
    page.get_by_label("User").fill("ann")
    page.get_by_label("Password").fill(password)
    page.get_by_role("button", name="Sign in").click()


def wait_until_signed_out(page, url: str) -> None:
    button = page.get_by_role("button", name="Sign in")
    eventually(lambda: page.goto(url) and button.is_visible(), f"{url} requires a sign-in")


def test_sign_in_is_required(visit):
    page = visit()
    page.goto(f"/topics/{TOPIC}?start=oldest")
    assert TOPIC not in page.inner_text("body")
    sign_in(page, "wrong")
    expect(page.get_by_role("alert")).to_contain_text("password")
    sign_in(page)
    # Redirected to the original URL, with the user's permissions.
    assert page.url.endswith(f"/topics/{TOPIC}?start=oldest")
    expect(page.locator("main")).to_contain_text("topic authorization failed")


def test_acls_control_visible_topics_and_enabled_actions(visit, secured):
    page, admin = visit(), secured.node(0)["admin"]
    page.goto("/topics")
    sign_in(page)
    expect(page.locator("main")).to_contain_text("No topics yet")
    assert page.goto("/nodes/0").status == 403
    for operation in ("read", "describe_configs"):
        headrace("acl", "create", "ann", operation, f"topic:{TOPIC}", "--admin", admin)
    page.goto("/topics")
    page.get_by_role("link", name=TOPIC).click()
    page.get_by_role("link", name="Configuration", exact=True).click()
    expect(page.get_by_role("button", name=f"Delete {TOPIC}")).to_be_disabled()
    page.goto(f"/topics/{TOPIC}/produce")
    expect(page.get_by_role("button", name="Produce record")).to_be_disabled()


def test_sign_out_and_user_deletion_end_the_session(visit, secured):
    page, other = visit(), visit()
    for window in (page, other):
        window.goto("/groups")
        sign_in(window)
        expect(window.locator("h1")).to_have_text("Consumer groups")
    page.get_by_role("button", name="Sign out").click()
    page.goto("/groups")
    expect(page.get_by_role("button", name="Sign in")).to_be_visible()
    headrace("user", "delete", "ann", "--admin", secured.node(0)["admin"])
    wait_until_signed_out(other, "/groups")


def test_session_is_valid_on_all_nodes_until_password_change(browser, tmp_path, monkeypatch):
    cluster = DevCluster.up(tmp_path, 2, secured=True)
    try:
        monkeypatch.setenv("HEADRACE_CLIENT_CONFIG", cluster.info["client"])
        password_file, admin = tmp_path / "password", cluster.node(0)["admin"]
        options = ("--password-file", str(password_file), "--admin", admin)
        password_file.write_text(PASSWORD)
        headrace("user", "create", "ann", *options)
        consoles = [node["console"] for node in cluster.info["nodes"]]
        with browser.new_context(ignore_https_errors=True) as context:
            page = context.new_page()
            page.goto(f"{consoles[0]}/groups")
            sign_in(page)
            for console in consoles:
                page.goto(f"{console}/groups")
                expect(page.locator("h1")).to_have_text("Consumer groups")
            # A copy of the cookie is revoked too, on every node.
            cookies = context.cookies()
            page.get_by_role("button", name="Sign out").click()
            context.add_cookies(cookies)
            for console in consoles:
                wait_until_signed_out(page, f"{console}/groups")
            sign_in(page)
            expect(page.locator("h1")).to_have_text("Consumer groups")
            password_file.write_text("another one")
            headrace("user", "password", "ann", *options)
            for console in consoles:
                wait_until_signed_out(page, f"{console}/groups")
    finally:
        cluster.down()
