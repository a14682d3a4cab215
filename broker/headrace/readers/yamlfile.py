"""Parses the YAML that users supply, with limits on depth, size and aliases."""

import json
import re
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any, NoReturn

from ruamel.yaml import YAML
from ruamel.yaml.composer import Composer
from ruamel.yaml.constructor import SafeConstructor
from ruamel.yaml.error import MarkedYAMLError, YAMLError
from ruamel.yaml.events import AliasEvent
from ruamel.yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode
from ruamel.yaml.reader import ReaderError
from ruamel.yaml.scanner import Scanner

from headrace.errors import HeadraceError
from headrace.readers.textfile import MIB, InputError, read_text

FILE_MAX_BYTES = 4 * MIB
DEPTH_MAX = 64
VALUES_MAX = 200_000
ALIASED_VALUES_MAX = 200_000
# A line up to the `#` that starts its comment.
COMMENT = r"""(?:[^"'#]|"[^"]*"|'[^']*')*+(?<!\S)#"""

# An alias of a long string counts as several values.
_CHARS_PER_VALUE = 100
_TAG_PREFIX = "tag:yaml.org,2002:"
_TAGS = {_TAG_PREFIX + name for name in ("str", "int", "float", "bool", "null", "map", "seq")}
_TEMPLATE_PREFIXES = ("x-", ".")
# JSON strings may contain these characters, but YAML forbids or folds them.
_JSON_ONLY = re.compile("[\x7f-\x9f\u2028\u2029\ufffe\uffff]")


def _fail(where: Any, problem: str) -> NoReturn:
    raise MarkedYAMLError(problem=problem, problem_mark=where.start_mark)


class _Scanner(Scanner):
    """Accepts tabs between tokens and on blank lines, as YAML specifies but ruamel does not."""

    def scan_to_next_token(self) -> None:
        super().scan_to_next_token()
        while self.reader.peek() == "\t":
            length = 1
            while self.reader.peek(length) in " \t":
                length += 1
            is_indentation = self.allow_simple_key and self.reader.peek(length) not in "#\r\n\0"
            if is_indentation:
                return
            self.reader.forward(length)
            super().scan_to_next_token()


class _Constructor(SafeConstructor):
    def construct_object(self, node: Any, deep: bool = False) -> Any:
        try:
            return super().construct_object(node, deep)
        except (ValueError, LookupError):
            _fail(node, "invalid number, date or boolean; quote it if it is text")


class _Composer(Composer):
    """Enforces the limits while parsing. Messages never quote values, which may be passwords."""

    values_max = VALUES_MAX
    _level = _values = _aliased = 0

    def compose_node(self, parent: Any, index: Any) -> Any:
        event = self.parser.peek_event()
        self._values += 1
        if self._values > self.values_max:
            _fail(event, f"exceeds the limit of {self.values_max:,} keys and values")
        if self._level >= DEPTH_MAX:
            _fail(event, f"is nested deeper than the limit of {DEPTH_MAX} levels")
        if isinstance(event, AliasEvent):
            if event.anchor not in self.anchors:
                _fail(event, "undefined alias; quote a value that starts with *")
            self._expand(event, self.anchors[event.anchor], self._level)
        elif event.tag is not None and event.tag not in _TAGS:
            _fail(event, "unsupported tag; quote a value that starts with !, or decrypt a !vault")
        self._level += 1
        node = super().compose_node(parent, index)
        self._level -= 1
        if isinstance(node, MappingNode):
            _check_keys(node)
        elif isinstance(node, ScalarNode) and not node.value.isascii():
            is_indented = node.value[0].isspace() and isinstance(parent, MappingNode) and not index
            if not node.style and (is_indented or ":\xa0" in node.value):
                _fail(node, "found a no-break space; use an ordinary space, or quote the value")
            try:
                # JSON escapes characters beyond U+FFFF as surrogate pairs.
                node.value = node.value.encode("utf-16", "surrogatepass").decode("utf-16")
            except UnicodeDecodeError:
                _fail(node, "contains an unpaired surrogate")
        return node

    def _expand(self, alias: Any, node: Node, level: int) -> None:
        """Charge the limits for the values that an alias repeats."""
        if node.end_mark is None:
            _fail(alias, "an alias refers to a value that contains it")
        if level >= DEPTH_MAX:
            _fail(alias, f"is nested deeper than the limit of {DEPTH_MAX} levels")
        self._aliased += 1 + len(node.value) // _CHARS_PER_VALUE
        if self._aliased > ALIASED_VALUES_MAX:
            _fail(alias, f"aliases expand to more than the limit of {ALIASED_VALUES_MAX:,} values")
        for entry in () if isinstance(node, ScalarNode) else node.value:
            for nested in entry if isinstance(entry, tuple) else (entry,):
                self._expand(alias, nested, level + 1)


def _check_keys(mapping: MappingNode) -> None:
    seen = set()
    for key, _ in mapping.value:
        if not isinstance(key, ScalarNode):
            _fail(key, "found a {{ placeholder }} or a list as a key; replace or quote it")
        if key.value in seen:
            _fail(key, f"duplicate key {key.value!r}")
        seen.add(key.value)


def _is_blank(node: Node | None) -> bool:
    return isinstance(node, ScalarNode) and not node.value and not node.style


def is_template(key: str) -> bool:
    """Return whether a top-level key only holds anchors, as in Compose and GitLab files."""
    return key.startswith(_TEMPLATE_PREFIXES)


def compose(text: str, values_max: int = VALUES_MAX) -> Node | None:
    """Return the node tree with positions in `text`, or None if it is empty. Raise YAMLError."""
    parser = YAML(typ="safe", pure=True)
    parser.Scanner, parser.Composer = _Scanner, _Composer
    parser.composer.values_max, parser.composer.warn_double_anchors = values_max, False
    try:
        documents: list[Node] = list(parser.compose_all(text))
    except (ValueError, OverflowError, AssertionError):
        raise YAMLError("invalid escape sequence or directive") from None
    # A trailing `---` starts an empty document.
    filled = [node for node in documents if not _is_blank(node)]
    if len(filled) > 1:
        _fail(filled[1], "found a second document; use one file for each")
    return next(iter(filled or documents), None)


def _construct(node: Node | None) -> Any:
    parser = YAML(typ="safe", pure=True)
    parser.Constructor = _Constructor
    return node and parser.constructor.construct_document(node)


def load_plain(text: str) -> Any:
    """Parse YAML into plain data, with YAML's own types. Raise YAMLError."""
    return _construct(compose(text))


def explain(error: YAMLError, text: str) -> tuple[str, int | None]:
    """Return the cause and the line of an error in `text`."""
    if isinstance(error, ReaderError):
        line = text.count("\n", 0, error.position) + 1
        return f"contains the control character U+{error.character:04X}", line
    if not isinstance(error, MarkedYAMLError):
        return " ".join(str(error).split()), None
    reason = " ".join((error.problem or "cannot be parsed").split())
    # An unclosed quote or a missing colon is detected only on a later line.
    is_late = "end of stream" in reason or "could not find expected" in reason
    mark = (is_late and error.context_mark) or error.problem_mark or error.context_mark
    if "'\\t'" in reason:
        reason = "found a tab; use spaces"
    elif "'`'" in reason:
        reason += "; remove a Markdown code fence, or put the value in single quotes"
    elif "cannot start any token" in reason or "unknown escape" in reason:
        reason += "; put the value in single quotes"
    return reason, mark.line + 1 if mark else None


def read_yaml(file: Path, max_bytes: int = FILE_MAX_BYTES) -> str:
    """Return the text of a YAML file. Raise InputError or OSError."""
    return read_text(file, max_bytes, comment=COMMENT)


class Document:
    """A YAML mapping whose scalars stay text, so that `0815`, `1.10` and `on` survive."""

    def __init__(
        self,
        text: str,
        name: str,
        sections: Collection[str] | None = None,
        values_max: int = VALUES_MAX,
    ) -> None:
        """Parse `text`, whose top-level keys must be among `sections`. Raise InputError."""
        self.name, self._text = name, text
        self._entries = cache(entries)
        try:
            self._root = compose(_escape_json(text), values_max)
            data = _as_text(self._root) or {}
        except YAMLError as error:
            reason, line = explain(error, text)
            raise InputError(name, f"invalid YAML: {reason}", line) from None
        if not isinstance(data, dict) or (sections and isinstance(self._root, SequenceNode)):
            raise InputError(name, "expected a mapping of KEY: VALUE", 1)
        self.data = {key: value for key, value in data.items() if not is_template(key)}
        for key in self.data:
            if sections is not None and key not in sections:
                reason = f"invalid YAML: unknown key {key!r}; valid keys: {', '.join(sections)}"
                raise InputError(name, reason, self._find((key,))[1])

    def _find(self, path: tuple[str | int, ...]) -> tuple[Node | None, int | None]:
        """Return the node at `path`, and the line of the longest prefix that exists."""
        node, line = self._root, None
        for part in path:
            if isinstance(node, MappingNode) and (pair := self._entries(node).get(str(part))):
                key, node = pair
            elif isinstance(node, SequenceNode) and isinstance(part, int):
                key = node = node.value[part]
            else:
                return None, line
            line = key.start_mark.line + 1
        return node, line

    def is_empty(self) -> bool:
        """Return whether the file has no content, as after a failed export."""
        return self._root is None

    def is_blank(self, *path: str | int) -> bool:
        """Return whether a key is followed by no value, not even `null`."""
        return _is_blank(self._find(path)[0])

    def has_unused_anchor(self, *path: str | int) -> bool:
        """Return whether a value starts with an `&word` that may have been meant as text."""
        node = self._find(path)[0]
        return bool(node and node.anchor and f"*{node.anchor}" not in self._text)

    def typed(self, *path: str | int) -> Any:
        """Return a value with YAML's own types."""
        with self.at(*path):
            return _construct(self._find(path)[0])

    def error(self, reason: str, *path: str | int) -> InputError:
        return InputError(self.name, f"{'.'.join(map(str, path))}: {reason}", self._find(path)[1])

    @contextmanager
    def at(self, *path: str | int) -> Iterator[None]:
        """Add the file, line and key to the errors that are raised for a value."""
        try:
            yield
        except (HeadraceError, YAMLError) as error:
            raise self.error(str(error), *path) from None


def _escape_json(text: str) -> str:
    if not _JSON_ONLY.search(text):
        return text
    try:
        json.loads(text)
    except (ValueError, RecursionError):
        return text
    return _JSON_ONLY.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def entries(mapping: MappingNode) -> dict[str, tuple[Node, Node]]:
    """Return the key and value nodes by key, with merge keys (`<<`) resolved."""
    pairs: dict[str, tuple[Node, Node]] = {}
    for key, value in mapping.value:
        if key.value != "<<" or key.style:
            pairs[key.value] = key, value
            continue
        for merged in value.value if isinstance(value, SequenceNode) else [value]:
            if not isinstance(merged, MappingNode):
                _fail(key, "<< must refer to a mapping, such as *defaults")
            for name, pair in entries(merged).items():
                pairs.setdefault(name, pair)
    return pairs


def _as_text(node: Node | None) -> Any:
    if isinstance(node, MappingNode):
        return {name: _as_text(value) for name, (_, value) in entries(node).items()}
    if isinstance(node, SequenceNode):
        return [_as_text(item) for item in node.value]
    return None if node is None or node.tag == f"{_TAG_PREFIX}null" else node.value
