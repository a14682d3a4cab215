"""Parses a configuration file, keeping the line number of each key."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.error import MarkedYAMLError, YAMLError
from ruamel.yaml.nodes import MappingNode, Node, SequenceNode

from headrace.settings.errors import ConfigError

# Far above the size of any real configuration.
FILE_MAX_BYTES = 1024 * 1024

KeyPath = tuple[str | int, ...]


@dataclass(frozen=True)
class Source:
    """Text, data (plain dicts, lists and scalars) and the parser's node tree of one file."""

    file: Path
    text: str
    data: Any
    root: Node | None

    def line_of(self, path: KeyPath) -> int | None:
        """Return the 1-based line of the longest prefix of `path` that exists in the file."""
        node, line = self.root, None
        for part in path:
            pair = child(node, part)
            if pair is None:
                break
            key, node = pair
            line = key.start_mark.line + 1
        return line


def child(node: Node | None, part: str | int) -> tuple[Node, Node] | None:
    """Return `(key, value)` nodes for a mapping key, or `(item, item)` for a list index."""
    if isinstance(node, MappingNode) and isinstance(part, str):
        for key, value in node.value:
            if key.value == part:
                return key, value
    if isinstance(node, SequenceNode) and isinstance(part, int) and 0 <= part < len(node.value):
        item = node.value[part]
        return item, item
    return None


def _parser() -> YAML:
    return YAML(typ="safe", pure=True)


def compose(text: str) -> Node | None:
    """Return the node tree with positions in `text`, or None for an empty document."""
    root: Node | None = _parser().compose(text)
    return root


def load_plain(text: str) -> Any:
    """Parse YAML into plain data. Raise YAMLError."""
    return _parser().load(text)


def text_value(text: str) -> Any:
    """Parse input for a string setting, interpreting only quotes and null. Raise YAMLError."""
    stripped = text.strip()
    is_yaml = stripped[:1] in {"", "'", '"', "~"} or stripped == "null"
    return load_plain(stripped) if is_yaml else stripped


def parse(text: str, file: Path) -> Source:
    """Parse a file's text. Raise ConfigError with the line of the first error."""
    try:
        data = load_plain(text)
        root = compose(text)
    except MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        detail = " ".join((error.problem or "cannot be parsed").split())
        raise ConfigError.single(
            file, f"is not valid YAML: {detail}", line=mark.line + 1 if mark is not None else None
        ) from error
    except (YAMLError, ValueError, RecursionError) as error:
        detail = " ".join(str(error).split()) or type(error).__name__
        raise ConfigError.single(file, f"is not valid YAML: {detail}") from error
    if data is not None and not isinstance(data, dict):
        raise ConfigError.single(
            file, "must be a mapping with the sections `headrace` and `tuner`", line=1
        )
    return Source(file=file, text=text, data=data, root=root)


def read(file: Path) -> Source:
    """Read and parse a file. Raise ConfigError."""
    try:
        with file.open("rb") as stream:
            raw = stream.read(FILE_MAX_BYTES + 1)
    except FileNotFoundError as error:
        raise ConfigError.single(
            file, "no such file; create one with `headrace config init`"
        ) from error
    except OSError as error:
        raise ConfigError.single(file, f"cannot be read: {error.strerror}") from error
    if len(raw) > FILE_MAX_BYTES:
        raise ConfigError.single(file, f"is larger than {FILE_MAX_BYTES} bytes")
    try:
        text = raw.decode("utf-8")
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        raise ConfigError.single(file, "is not UTF-8 text", line=line) from error
    return parse(text, file)
