"""YAML edits change only the requested value, preserving comments and all other lines."""

from __future__ import annotations

import string
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from headrace.readers.yamlfile import load_plain
from headrace.settings.yamltext import EditError, block, flow, remove, set_value

pytestmark = pytest.mark.random

NAMES = st.text(string.ascii_lowercase + "_", min_size=1, max_size=6).filter(
    lambda name: name not in {"null", "true", "false", "y", "n", "yes", "no", "on", "off"}
)
SCALARS = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(10**12), 10**12),
    st.text(max_size=12),
    st.sampled_from(["10.0.0.1", "a: b", "# no comment", "- x", "null", "1e3", "", "x,y", "{a}"]),
)
VALUES = st.recursive(
    SCALARS,
    lambda children: st.one_of(
        st.lists(children, max_size=3), st.dictionaries(NAMES, children, max_size=3)
    ),
    max_leaves=6,
)


class Document:
    """A generated YAML document that records the position of each comment."""

    def __init__(self, draw: Any) -> None:
        self.draw = draw
        self.lines: list[str] = []
        # Maps each comment to the path of the key or item that it belongs to.
        self.comments: dict[str, tuple[Any, ...]] = {}
        self.paths: list[tuple[Any, ...]] = []

    def comment(self, path: tuple[Any, ...]) -> str:
        text = f"#c{len(self.comments)};"
        self.comments[text] = path
        return text

    def trailing_comment(self, path: tuple[Any, ...]) -> str:
        return f"  {self.comment(path)}" if self.draw(st.booleans()) else ""

    def filler(self, path: tuple[Any, ...], pad: str) -> None:
        for _ in range(self.draw(st.integers(0, 2))):
            if self.draw(st.booleans()):
                self.lines.append(pad + self.comment((*path, "above")))
            else:
                self.lines.append("")

    def mapping(self, path: tuple[Any, ...], column: int, depth: int) -> None:
        pad = " " * column
        keys = self.draw(st.lists(NAMES, min_size=1, max_size=4, unique=True))
        for key in keys:
            self.filler(path, pad)
            child_path = (*path, key)
            self.paths.append(child_path)
            kind = self.draw(st.sampled_from(["scalar", "flow", "map", "list", "empty"]))
            if depth >= 3 and kind in {"map", "list"}:
                kind = "scalar"
            if kind == "scalar":
                text = flow(self.draw(SCALARS))
                self.lines.append(f"{pad}{key}: {text}{self.trailing_comment(child_path)}")
            elif kind == "flow":
                text = self.draw(st.sampled_from(["[]", "{}", "[1, 2]", "{a: 1}", "[{a: 1}, 'x']"]))
                self.lines.append(f"{pad}{key}: {text}{self.trailing_comment(child_path)}")
            elif kind == "empty":
                self.lines.append(f"{pad}{key}:{self.trailing_comment(child_path)}")
            else:
                self.lines.append(f"{pad}{key}:{self.trailing_comment(child_path)}")
                step = self.draw(st.integers(1, 4))
                if kind == "map":
                    self.mapping(child_path, column + step, depth + 1)
                else:
                    self.items(child_path, column + self.draw(st.integers(0, 3)))

    def items(self, path: tuple[Any, ...], column: int) -> None:
        pad = " " * column
        for index in range(self.draw(st.integers(1, 3))):
            child_path = (*path, index)
            self.paths.append(child_path)
            # A comment above an item belongs to the list and is removed with it.
            if self.draw(st.booleans()):
                self.lines.append(pad + self.comment((*path, "above")))
            kind = self.draw(st.sampled_from(["scalar", "flow", "map"]))
            if kind == "scalar":
                text = flow(self.draw(SCALARS.filter(lambda value: value is not None)))
                self.lines.append(f"{pad}- {text}{self.trailing_comment(child_path)}")
            elif kind == "flow":
                self.lines.append(f"{pad}- {{a: 1, b: x}}{self.trailing_comment(child_path)}")
            else:
                self.lines.append(f"{pad}- k: 1{self.trailing_comment((*child_path, 'k'))}")
                self.lines.append(f"{pad}  l: x{self.trailing_comment((*child_path, 'l'))}")


@st.composite
def documents(draw: Any) -> Document:
    document = Document(draw)
    document.filler((), "")
    document.mapping((), 0, 0)
    document.filler((), "")
    return document


def lookup(data: Any, path: tuple[Any, ...]) -> Any:
    for part in path:
        data = data[part]
    return data


def replaced(data: Any, path: tuple[Any, ...], value: Any) -> Any:
    if not path:
        return value
    if isinstance(data, dict):
        return {**data, path[0]: replaced(data.get(path[0]), path[1:], value)}
    items = list(data or [])
    items[path[0] :] = [replaced(items[path[0]], path[1:], value), *items[path[0] + 1 :]]
    return items


def same(left: Any, right: Any) -> bool:
    if isinstance(left, dict) and isinstance(right, dict):
        # Order matters: existing keys keep their position, and new keys come last.
        return list(left) == list(right) and all(same(left[key], right[key]) for key in left)
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(same, left, right))
    return (left is right) or (type(left) is type(right) and left == right)


@given(st.data(), documents())
def test_replacing_a_value_preserves_everything_else(data: Any, document: Document) -> None:
    text = "\n".join(document.lines) + data.draw(st.sampled_from(["\n", ""]))
    path = data.draw(st.sampled_from(document.paths))
    value = data.draw(SCALARS)
    before = load_plain(text)
    after = set_value(text, path, value)
    assert same(load_plain(after), replaced(before, path, value))
    for comment, owner in document.comments.items():
        inside = owner[: len(path)] == path and len(owner) > len(path)
        if not inside:
            assert comment in after, f"{comment} at {owner} is gone"
    if not isinstance(lookup(before, path), dict | list):
        changed = [
            (old, new)
            for old, new in zip(text.splitlines(), after.splitlines(), strict=True)
            if old != new
        ]
        assert len(changed) <= 1


@given(st.data(), documents())
def test_any_value_is_set_correctly_or_rejected(data: Any, document: Document) -> None:
    text = "\n".join(document.lines) + "\n"
    path = data.draw(st.sampled_from(document.paths))
    value = data.draw(VALUES)
    before = load_plain(text)
    try:
        after = set_value(text, path, value)
    except EditError:
        # Only collections may be rejected.
        assert isinstance(value, dict | list)
        return
    actual = load_plain(after)
    expected = replaced(before, path, value)
    # Mappings that are updated in place may keep the old order of keys that they share.
    assert actual == expected or value in ({}, [])
    for comment, owner in document.comments.items():
        inside = owner[: len(path)] == path and len(owner) > len(path)
        if not inside:
            assert comment in after


@given(st.data(), documents(), NAMES, VALUES)
def test_a_new_key_is_added_at_the_end_of_its_section(
    data: Any, document: Document, name: str, value: Any
) -> None:
    text = "\n".join(document.lines) + data.draw(st.sampled_from(["\n", ""]))
    before = load_plain(text)
    sections = [path for path in document.paths if isinstance(lookup(before, path), dict)]
    path = (*data.draw(st.sampled_from([(), *sections])), name)
    if name in lookup(before, path[:-1]):
        return
    after = set_value(text, path, value)
    assert load_plain(after) == replaced(before, path, value)
    old = text.splitlines()
    kept = [line for line in after.splitlines() if line in old]
    section = lookup(before, path[:-1])
    if path[:-1] == () or (section and "{" not in text):
        remaining = iter(kept)
        assert all(line in remaining for line in old), "existing lines keep their order"
        assert len(kept) >= len(old)
    assert all(comment in after for comment in document.comments)


@given(st.data(), documents())
def test_removing_a_key_keeps_other_comments(data: Any, document: Document) -> None:
    text = "\n".join(document.lines) + "\n"
    path = data.draw(st.sampled_from(document.paths))
    before = load_plain(text)
    try:
        after = remove(text, path)
    except EditError:
        assert len(path) == 1 or isinstance(path[-1], int)
        return
    expected = load_plain(text)
    parent = lookup(expected, path[:-1])
    del parent[path[-1]]
    actual = load_plain(after)
    assert actual == expected or (actual is None and expected == {})
    emptied = len(lookup(before, path[:-1])) == 1
    for comment, owner in document.comments.items():
        is_inside = owner[: len(path)] == path
        in_emptied_parent = emptied and owner[: len(path) - 1] == path[:-1]
        if not is_inside and not in_emptied_parent:
            assert comment in after, f"{comment} at {owner} was removed with {path}"


def test_layout_of_new_values() -> None:
    shared = {"host": "a"}
    value = {"z": "1.2", "a": {"seeds": [shared, shared], "none": [], "text": "x\ny"}}
    assert flow(value["a"]["seeds"]) == "[{host: a}, {host: a}]"
    assert block(value) == (
        'z: "1.2"\na:\n  seeds:\n    - {host: a}\n    - {host: a}\n  none: []\n  text: "x\\ny"\n'
    )


@given(SCALARS)
def test_scalar_round_trips(value: Any) -> None:
    for text in (f"k: {flow(value)}", f"[{flow(value)}]", f"{{k: {flow(value)}}}"):
        read = load_plain(text)
        actual = read[0] if isinstance(read, list) else read["k"]
        assert type(actual) is type(value)
        assert actual == value


@pytest.mark.parametrize(
    ("text", "path", "value"),
    [
        ("a: &x {k: 1}\nb: *x\n", ("b", "k"), 2),
        ("base: &x {k: 1}\nb:\n  <<: *x\n", ("b", "k"), 2),
        ("a: 1\n", ("a", "b"), 2),
        ("a: [1]\n", ("a", 2), 2),
        ("a: {b: 1}\n", ("a", 0), 2),
    ],
)
def test_unsupported_edit_is_rejected(text: str, path: Any, value: Any) -> None:
    try:
        after = set_value(text, path, value)
    except EditError:
        return
    # Overriding a merged key is allowed, provided that the anchor is unchanged.
    assert load_plain(after)["b"]["k"] == 2
    assert load_plain(after).get("a", load_plain(after).get("base")) == {"k": 1}


def test_line_endings_are_preserved() -> None:
    text = "a: 1\r\nb:\r\n  - x\r\n"
    assert set_value(text, ("b", 1), "y") == "a: 1\r\nb:\r\n  - x\r\n  - y\r\n"
