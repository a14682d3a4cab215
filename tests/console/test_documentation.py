"""The documentation site under /manual/."""

from __future__ import annotations

from playwright.sync_api import expect
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.testclient import TestClient

from headrace.console.documentation import Manual


def test_inline_scripts_are_allowed_only_by_hash(tmp_path):
    (tmp_path / "index.html").write_text("<script>alert('Hello, world.');</script>")
    (tmp_path / "404.html").write_text("the site's error page")
    client = TestClient(Starlette(routes=[Mount("/manual", Manual(directory=tmp_path, html=True))]))
    first = client.get("/manual/")
    revalidated = client.get("/manual/", headers={"if-none-match": first.headers["etag"]})
    assert (first.status_code, revalidated.status_code) == (200, 304)
    for response in (first, revalidated):
        assert response.headers["content-security-policy"].endswith(
            "script-src 'self' 'sha256-qznLcsROx4GACP2dm0UCKCzCG+HiZ1guq6ZZDob/Tng='"
        )
    missing = client.get("/manual/missing")
    assert (missing.status_code, missing.text) == (404, "documentation page not found")


def test_console_links_to_the_site(page):
    page.goto("/topics")
    expect(page.get_by_role("link", name="Documentation", exact=True)).to_have_count(1)
    assert page.request.get("/manual/").status == 200


def test_search_works_under_the_content_security_policy(page):
    page.goto("/topics")
    page.get_by_role("link", name="Documentation", exact=True).click()
    # The button works only once the scripts have loaded the index.
    page.get_by_placeholder("Search").wait_for(state="attached", timeout=60_000)
    page.get_by_role("button", name="Search").first.click()
    page.get_by_role("combobox").fill("retention")
    expect(page.get_by_role("option").first).to_be_visible(timeout=60_000)
