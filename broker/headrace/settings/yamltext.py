"""Changes one value in YAML text and preserves every other byte.

An edit replaces the text between two positions from the parser's node tree. The result is parsed
again and rejected if it differs from the intended data, as can happen with aliases and merge keys.

ruamel's round-trip mode is not a substitute. It attaches each comment to the preceding value, so
replacing or removing a value also deletes the comment above the next key. It also reformats lines
that were not edited.
"""

from __future__ import annotations

import copy
import io
import re
import sys
import textwrap
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.error import YAMLError
from ruamel.yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode
from ruamel.yaml.representer import SafeRepresenter

from headrace.errors import HeadraceError
from headrace.readers.yamlfile import compose, load_plain
from headrace.settings.source import KeyPath, child

INDENT = 2
NOT_EDITABLE = "cannot be changed automatically; edit the file"
_PLAIN = re.compile(r"[A-Za-z0-9_./][A-Za-z0-9_./:@+-]*")


class EditError(HeadraceError):
    """The edit cannot be applied."""


def set_value(text: str, path: KeyPath, value: Any) -> str:
    """Return `text` with `value` at `path`. An index just past the end appends to a list."""
    expected = _with_value(load_plain(text), path, value)
    return _verified(_Editor(text).set(path, value), expected)


def remove(text: str, path: KeyPath) -> str:
    """Return `text` without the key or list item at `path`. Raise EditError if it is absent."""
    data = load_plain(text)
    parent = data
    for part in path[:-1]:
        parent = _step(parent, part)
    if not _has(parent, path[-1]):
        raise EditError("is not set")
    del parent[path[-1]]
    return _verified(_Editor(text).remove(path), data)


def _verified(text: str, expected: Any) -> str:
    try:
        actual = load_plain(text)
    except (YAMLError, ValueError) as error:
        raise EditError(NOT_EDITABLE) from error
    if not _same(actual, expected):
        raise EditError(NOT_EDITABLE)
    return text


def _same(left: Any, right: Any) -> bool:
    """Compare by type and value, treating null and empty collections as equal."""
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and all(_same(left[key], right[key]) for key in left)
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(_same, left, right))
    if left in (None, {}, []) and right in (None, {}, []):
        return True
    return type(left) is type(right) and bool(left == right)


def _step(data: Any, part: str | int) -> Any:
    if not _has(data, part):
        raise EditError("is not set")
    return data[part]


def _has(data: Any, part: str | int) -> bool:
    if isinstance(part, str):
        return isinstance(data, dict) and part in data
    return isinstance(data, list) and part < len(data)


def _with_value(data: Any, path: KeyPath, value: Any) -> Any:
    """Return a copy of `data` with the value set, creating missing parents."""
    if not path:
        return copy.deepcopy(value)
    head, rest = path[0], path[1:]
    if isinstance(head, str):
        if data is not None and not isinstance(data, dict):
            raise EditError(f"cannot set {head!r}: its parent is not a mapping")
        result = dict(data or {})
        result[head] = _with_value(result.get(head), rest, value)
        return result
    if data is not None and not isinstance(data, list):
        raise EditError(f"cannot set index {head}: its parent is not a list")
    items = list(data or [])
    if head > len(items):
        raise EditError(f"has {len(items)} items: the next index is {len(items)}, not {head}")
    if head == len(items):
        items.append(None)
    items[head] = _with_value(items[head], rest, value)
    return items


# -- rendering ----------------------------------------------------------------------------------


class _Representer(SafeRepresenter):
    def represent_data(self, data: Any) -> Any:
        self.represented_objects.clear()  # Repeat a value instead of writing an alias.
        node = super().represent_data(data)
        if isinstance(data, str):
            is_text = self.dumper.resolver.resolve(ScalarNode, data, (True, False)) == node.tag
            # Only double quotes keep every string on one line.
            node.style = None if is_text and _PLAIN.fullmatch(data) else '"'
        # Small mappings in a list read best on one line: `- {host: 10.0.0.1, port: 33145}`.
        for item in node.value if isinstance(data, list) else ():
            if not isinstance(item, ScalarNode):
                item.flow_style = True
        return node


def block(value: Any, list_indent: int = INDENT) -> str:
    """Render a non-empty mapping or list in block style."""
    yaml, text = YAML(typ="safe", pure=True), io.StringIO()
    yaml.Representer, yaml.default_flow_style, yaml.width = _Representer, False, sys.maxsize
    yaml.representer.sort_base_mapping_type_on_output = False
    yaml.brace_single_entry_mapping_in_flow_sequence = True
    yaml.indent(mapping=INDENT, sequence=INDENT + list_indent, offset=list_indent)
    yaml.dump(value, text)
    return textwrap.dedent(text.getvalue())


def flow(value: Any) -> str:
    """Render a value on one line: `{a: 1, b: [x]}`."""
    # ruamel pads the brackets inside an indented list.
    return block([[value]], 0).removeprefix("- [").removesuffix("]\n")


def _is_collection(value: Any) -> bool:
    return isinstance(value, dict | list) and bool(value)


# -- editing ------------------------------------------------------------------------------------


class _Editor:
    """Applies a single edit. Node positions are invalid afterward."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.newline = "\r\n" if "\r\n" in text else "\n"
        self.root = compose(text)

    def set(self, path: KeyPath, value: Any) -> str:
        """Set a value. Collections are updated item by item to preserve their comments."""
        if self.root is None:
            head = self.text
            if head and not head.endswith("\n"):
                head += self.newline
            return head + self._block(_nest(path, value), 0)
        parent: Node = self.root
        for depth, part in enumerate(path):
            pair = child(parent, part)
            if pair is None:
                return self._insert(path[:depth], parent, part, _nest(path[depth + 1 :], value))
            parent = pair[1]
        return self._replace(path, parent, value)

    def _block(self, value: Any, column: int) -> str:
        return textwrap.indent(block(value), " " * column).replace("\n", self.newline)

    def _replace(self, path: KeyPath, node: Node, value: Any) -> str:
        if isinstance(node, MappingNode) and isinstance(value, dict) and value and node.value:
            return self._update_mapping(path, node, value)
        if isinstance(node, SequenceNode) and isinstance(value, list) and value and node.value:
            return self._update_list(path, node, value)
        if isinstance(node, ScalarNode) and _same(_plain_scalar(self.text, node), value):
            return self.text
        if self._in_flow(path) or not _is_collection(value):
            return self._replace_inline(path, node, flow(value))
        return self._replace_by_block(path, node, value)

    def _update_mapping(self, path: KeyPath, node: MappingNode, value: dict[str, Any]) -> str:
        text = self.text
        for key, nested in value.items():
            text = _Editor(text).set((*path, key), nested)
        for key_node, _ in node.value:
            if key_node.value not in value:
                text = _Editor(text).remove((*path, key_node.value))
        return text

    def _update_list(self, path: KeyPath, node: SequenceNode, value: list[Any]) -> str:
        text = self.text
        for index in range(len(node.value) - 1, len(value) - 1, -1):
            text = _Editor(text).remove((*path, index))
        for index, item in enumerate(value):
            text = _Editor(text).set((*path, index), item)
        return text

    def _in_flow(self, path: KeyPath) -> bool:
        """Return whether the value at `path` is inside `{…}` or `[…]`."""
        node: Node | None = self.root
        for part in path:
            if node is None or getattr(node, "flow_style", False):
                return node is not None
            pair = child(node, part)
            node = pair[1] if pair else None
        return False

    def _span(self, path: KeyPath, node: Node) -> tuple[int, int]:
        """Return the start and end of a value. An empty one follows its colon or dash."""
        start, end = node.start_mark.index, _content_end(self.text, node)
        if end < 0:
            # The parser positions an empty value at the next token, after any comments.
            parent = self._node(path[:-1])
            if isinstance(path[-1], str):
                pair = child(parent, path[-1])
                assert pair is not None  # noqa: S101 - the caller found it there
                start = self.text.index(":", pair[0].end_mark.index) + 1
            elif isinstance(parent, SequenceNode):
                start = _dash(self.text, parent, path[-1]) + 1
            end = start
        return start, end

    def _node(self, path: KeyPath) -> Node:
        node = self.root
        for part in path:
            pair = child(node, part)
            assert pair is not None  # noqa: S101 - the caller walked it before
            node = pair[1]
        assert node is not None  # noqa: S101
        return node

    def _replace_inline(self, path: KeyPath, node: Node, rendered: str) -> str:
        start, end = self._span(path, node)
        if start == end:
            return f"{self.text[:start]} {rendered}{self.text[end:]}"
        head = self.text[:start]
        first_line_start = head.rfind("\n") + 1
        own_line = not head[first_line_start:].strip()
        if own_line and isinstance(path[-1], str):
            # Replace the block with a value on the key's line, keeping the key's comment.
            pair = child(self._node(path[:-1]), path[-1])
            assert pair is not None  # noqa: S101
            colon = self.text.index(":", pair[0].end_mark.index) + 1
            rest = _drop_to_line_end(self.text, end)
            return f"{self.text[:colon]} {rendered}{self.text[colon:first_line_start]}{rest}"
        return f"{head}{rendered}{self.text[end:]}"

    def _replace_by_block(self, path: KeyPath, node: Node, value: Any) -> str:
        """Replace a value with an indented block below its key."""
        start, end = self._span(path, node)
        parent = self._node(path[:-1])
        column = parent.start_mark.column + INDENT
        if isinstance(path[-1], int):
            # A list item: one line in flow style keeps the dash where it is.
            return f"{self.text[:start]}{flow(value)}{self.text[end:]}"
        lines = self._block(value, column)
        line_start = self.text.rfind("\n", 0, start) + 1
        if not self.text[line_start:start].strip():
            return self.text[:line_start] + lines + _drop_to_line_end(self.text, end)
        line_end = self.text.find("\n", end)
        if line_end < 0:
            head = self.text[:start].rstrip() + self.text[end:]
            return head + self.newline + lines
        # Keep any trailing comment.
        tail = self.text[end : line_end + 1]
        head = self.text[:start].rstrip(" ")
        return head + tail + lines + self.text[line_end + 1 :]

    def _insert(self, path: KeyPath, parent: Node, part: str | int, value: Any) -> str:
        entry = _nest((part,), value)
        if not isinstance(parent, MappingNode | SequenceNode) or not parent.value:
            if not path:
                raise EditError("cannot be added to this document")
            if self._in_flow(path):
                return self._replace_inline(path, parent, flow(entry))
            return self._replace_by_block(path, parent, entry)
        if parent.flow_style:
            end = _content_end(self.text, parent) - 1
            body = self.text[:end].rstrip()
            gap = self.text[len(body) : end]
            comma = "" if body.endswith(",") else ","
            return f"{body}{comma} {flow(entry)[1:-1]}{gap}{self.text[end:]}"
        lines = self._block(entry, parent.start_mark.column)
        line_end = self.text.find("\n", _content_end(self.text, parent))
        if line_end < 0:
            return self.text + self.newline + lines
        return self.text[: line_end + 1] + lines + self.text[line_end + 1 :]

    def remove(self, path: KeyPath) -> str:
        """Remove a value together with its trailing and nested comments."""
        parent = self._node(path[:-1])
        pair = child(parent, path[-1])
        if pair is None or not isinstance(parent, MappingNode | SequenceNode):
            raise EditError("is not set")
        key, node = pair
        if len(parent.value) == 1 and path[:-1]:
            empty = "{}" if isinstance(parent, MappingNode) else "[]"
            return self._replace_inline(path[:-1], parent, empty)
        end = _content_end(self.text, node)
        if isinstance(parent, MappingNode):
            end = max(end, self.text.index(":", key.end_mark.index) + 1)
        if parent.flow_style:
            return self._remove_from_flow(key.start_mark.index, end)
        start = self.text.rfind("\n", 0, key.start_mark.index) + 1
        before = self.text[start : key.start_mark.index]
        if before.strip(" -") or (before.strip() == "-") != isinstance(path[-1], int):
            raise EditError("shares its line with another value; edit the file")
        return self.text[:start] + _drop_to_line_end(self.text, end)

    def _remove_from_flow(self, start: int, end: int) -> str:
        after = self.text[end:]
        stripped = after.lstrip()
        if stripped.startswith(","):
            rest = stripped[1:]
            return self.text[:start] + rest.lstrip(" ")
        before = self.text[:start].rstrip()
        return before.removesuffix(",") + after


def _nest(path: KeyPath, value: Any) -> Any:
    """Wrap a value in a mapping or list for each part of `path`."""
    for part in reversed(path):
        value = {part: value} if isinstance(part, str) else [value]
    return value


def _drop_to_line_end(text: str, position: int) -> str:
    """Return the text after the line that contains `position`."""
    line_end = text.find("\n", position)
    return "" if line_end < 0 else text[line_end + 1 :]


def _content_end(text: str, node: Node) -> int:
    """Return the end of a node's last scalar or bracket, or -1 for an empty value.

    The parser's own end mark for a block includes the comments that follow it.
    """
    if isinstance(node, MappingNode) and not node.flow_style and node.value:
        key, value = node.value[-1]
        after_key: int = text.index(":", key.end_mark.index) + 1
        return max(after_key, _content_end(text, value))
    if isinstance(node, SequenceNode) and not node.flow_style and node.value:
        last = len(node.value) - 1
        return max(_dash(text, node, last) + 1, _content_end(text, node.value[last]))
    end: int = node.end_mark.index
    start: int = node.start_mark.index
    if start == end:
        return -1
    while end > start and text[end - 1] in " \t\r\n":
        end -= 1
    return end


def _dash(text: str, node: SequenceNode, index: int) -> int:
    """Return the position of the dash that starts a list item."""
    if index == 0:
        return int(node.start_mark.index)
    previous = _content_end(text, node.value[index - 1])
    position = max(_dash(text, node, index - 1) + 1, previous)
    # Only comments and blank lines can separate two items.
    while (line_end := text.find("\n", position)) >= 0:
        position = line_end + 1
        indent = len(text[position:]) - len(text[position:].lstrip(" "))
        if text.startswith("-", position + indent):
            return position + indent
    raise EditError(NOT_EDITABLE)


def _plain_scalar(text: str, node: ScalarNode) -> Any:
    piece = text[node.start_mark.index : node.end_mark.index]
    try:
        return load_plain(piece) if piece.strip() else None
    except (YAMLError, ValueError):
        return node
