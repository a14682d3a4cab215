"""Browser fixtures and the accessibility checker."""

from __future__ import annotations

import shutil
from typing import TYPE_CHECKING

import pytest
from playwright.sync_api import expect, sync_playwright

from support.clients.nodetools import axe_source

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from playwright.sync_api import Browser, Page

TAGS = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]
# Assertions wait as long as Playwright's actions do, so that a busy machine fails no test.
expect.set_options(timeout=30_000)


@pytest.fixture(scope="session")
def axe() -> str:
    return axe_source()


@pytest.fixture
def violations(page: Page, axe: str) -> Callable[[], dict[str, list[str]]]:
    """Return a function that lists the current page's WCAG violations by rule."""

    def check() -> dict[str, list[str]]:
        page.evaluate(axe) if page.evaluate("typeof axe") == "undefined" else None
        result = page.evaluate("tags => axe.run({runOnly: tags})", TAGS)
        return {
            violation["id"]: [node["html"][:150] for node in violation["nodes"][:3]]
            for violation in result["violations"]
        }

    return check


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """Start Chromium per module: `asyncio.run` fails in this thread while Playwright runs."""
    with sync_playwright() as playwright:
        # Chromium only runs as root without its sandbox.
        chromium = playwright.chromium.launch(
            executable_path=shutil.which("chromium"), args=["--no-sandbox"]
        )
        yield chromium
        chromium.close()


@pytest.fixture
def page(browser: Browser, dev_cluster) -> Iterator[Page]:
    """Open the first node's console. Any browser console message fails the test."""
    with browser.new_context(base_url=dev_cluster.info["nodes"][0]["console"]) as context:
        page = context.new_page()
        messages: list[str] = []
        page.on("console", lambda message: messages.append(message.text))
        page.on("pageerror", lambda error: messages.append(str(error)))
        yield page
        # Tests submit invalid and stale forms on purpose.
        expected = ("400 (Bad Request)", "409 (Conflict)", "422 (Unprocessable")
        assert not [text for text in messages if not any(status in text for status in expected)]
