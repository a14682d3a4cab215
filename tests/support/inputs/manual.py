"""Examples from the manual, for tests that follow it literally."""

import re
import textwrap
from pathlib import Path

DOCS = Path(__file__).parents[3] / "docs"
SECTIONS = ("plan", "deploy", "develop", "operate", "troubleshoot", "reference")
GUIDES = {page.name: page for section in SECTIONS for page in sorted(DOCS.glob(f"{section}/*.md"))}


def guide(name: str) -> str:
    """Return the text of the page with this file name."""
    return GUIDES[name].read_text(encoding="utf-8")


def example(page: str, start: str) -> str:
    """Return the only code block of a page that begins with `start`."""
    fenced = re.findall(r"```\w+\n(.*?) *```", guide(page), re.DOTALL)
    (block,) = [text for text in map(textwrap.dedent, fenced) if text.startswith(start)]
    return block
