"""The site's navigation, index and folders agree. The site's build checks only links."""

import re

import yaml

from support.inputs.manual import DOCS, GUIDES, SECTIONS

SITE = yaml.safe_load((DOCS.parent / "mkdocs.yml").read_text())
ENTRIES = {title: target for entry in SITE["nav"] for title, target in entry.items()}


def pages_of(target):
    if isinstance(target, str):
        return [target]
    children = target.values() if isinstance(target, dict) else target
    return [page for child in children for page in pages_of(child)]


def test_the_navigation_lists_each_page_once():
    pages = [str(page.relative_to(DOCS)) for page in DOCS.rglob("*.md")]
    assert sorted(pages_of(SITE["nav"])) == sorted(pages)


def test_each_section_has_its_own_folder():
    for section in SECTIONS:
        pages = {DOCS / page for page in pages_of(ENTRIES[section.title()])}
        assert pages == set(DOCS.glob(f"{section}/*.md"))
        assert pages <= set(GUIDES.values()), "two guides have the same file name"


def test_the_index_lists_each_guide_in_its_section():
    parts = re.split(r"(?m)^## (.+)$", (DOCS / "README.md").read_text())
    index = dict(zip(parts[1::2], parts[2::2], strict=True))
    for page in GUIDES.values():
        assert f"({page.relative_to(DOCS)})" in index[page.parent.name.title()]
