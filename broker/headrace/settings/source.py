"""Parses a configuration file, keeping the line number of each key."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ruamel.yaml.error import YAMLError
from ruamel.yaml.nodes import MappingNode, Node, SequenceNode

from headrace.readers.textfile import InputError, read_text
from headrace.readers.yamlfile import COMMENT, compose, explain, load_plain
from headrace.settings.errors import ConfigError

KeyPath = tuple[str | int, ...]
# Far above the size of any real configuration.
VALUES_MAX = 10_000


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


def text_value(text: str) -> Any:
    """Parse input for a string setting, interpreting only quotes and null. Raise YAMLError."""
    stripped = text.strip()
    is_yaml = stripped[:1] in {"", "'", '"', "~"} or stripped == "null"
    return load_plain(stripped) if is_yaml else stripped


def typed_value(text: str, unit: str | None) -> Any:
    """Parse input as YAML, but leave `500.000` to the parser of its unit. Raise YAMLError."""
    value = load_plain(text)
    return text.strip() if unit and isinstance(value, float) else value


def parse(text: str, file: Path) -> Source:
    """Parse a file's text. Raise ConfigError with the line of the first error."""
    try:
        root = compose(text, values_max=VALUES_MAX)
        data = load_plain(text)
    except YAMLError as error:
        reason, line = explain(error, text)
        raise ConfigError.single(file, f"is not valid YAML: {reason}", line=line) from error
    if data is not None and not isinstance(data, dict):
        raise ConfigError.single(
            file, "must be a mapping with the sections `headrace` and `tuner`", line=1
        )
    return Source(file=file, text=text, data=data, root=root)


def read(file: Path) -> Source:
    """Read and parse a file. Raise ConfigError."""
    try:
        text = read_text(file, comment=COMMENT, keep_crlf=True)
    except FileNotFoundError as error:
        raise ConfigError.single(
            file, "no such file; create one with `headrace config init`"
        ) from error
    except OSError as error:
        raise ConfigError.single(file, f"cannot be read: {error.strerror}") from error
    except InputError as error:
        raise ConfigError.single(file, error.reason, line=error.line) from error
    return parse(text, file)
