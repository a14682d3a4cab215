"""Finds and validates the configuration file, and reports errors by line."""

import difflib
import os
from collections.abc import Mapping
from datetime import date
from pathlib import Path
from typing import Any

from pydantic import ValidationError
from pydantic_core import ErrorDetails
from ruamel.yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode

from headrace.readers.units import InvalidValueError, setting_value
from headrace.readers.yamlfile import entries, is_template
from headrace.settings.describe import dotted, properties, template_key
from headrace.settings.environment import substitute
from headrace.settings.errors import ConfigError, Problem
from headrace.settings.source import KeyPath, Source, read
from headrace.settings.table import Settings

DEFAULT_FILE = Path("/etc/headrace/headrace.yaml")
ENVIRONMENT = "HEADRACE_CONFIG"
# Limits on the length of error messages.
LISTED_KEYS_MAX = 8
EXCERPT_MAX_CHARS = 60


def find_config(given: Path | None = None, environ: Mapping[str, str] = os.environ) -> Path:
    """Return the given path, else $HEADRACE_CONFIG, else /etc/headrace/headrace.yaml."""
    if given is not None:
        return given
    from_environment = environ.get(ENVIRONMENT)
    return Path(from_environment) if from_environment else DEFAULT_FILE


def load(given: Path | None = None) -> Settings:
    """Find, read and validate the node configuration. Raise ConfigError."""
    return check(read(find_config(given)))


def check(source: Source) -> Settings:
    """Validate a parsed file. Raise a ConfigError that lists every problem."""
    data = {k: v for k, v in (source.data or {}).items() if not is_template(str(k))}
    problems: list[Problem] = []
    data = substitute(_as_written(data, source.root, ()), source, problems)
    data = _convert_units(data, source, problems, ())
    if problems:
        raise ConfigError(problems)
    try:
        return Settings.model_validate(data)
    except ValidationError as error:
        problems = [_problem(source, detail) for detail in error.errors(include_url=False)]
        problems.sort(key=lambda problem: (problem.line or 0, problem.key))
        raise ConfigError(problems) from error


def _convert_units(data: Any, source: Source, problems: list[Problem], path: KeyPath) -> Any:
    """Convert values such as `7d` and `1GiB` to the unit of their setting."""
    if isinstance(data, dict):
        return {k: _convert_units(v, source, problems, (*path, k)) for k, v in data.items()}
    entry = properties().get(template_key(path)) if isinstance(data, str) else None
    if entry is None or entry.unit is None:
        return data
    try:
        return int(setting_value(str(path[-1]), data, entry.unit))
    except InvalidValueError as error:
        problems.append(Problem(source.file, source.line_of(path), dotted(path), str(error)))
    except ValueError:
        # Validation will report the expected type.
        pass
    return data


def _as_written(data: Any, node: Node | None, path: KeyPath) -> Any:
    """Omit empty sections, and restore the text of values that YAML's own types would change.

    YAML 1.1 tools write `rack: 08` without quotes, which YAML 1.2 parses as the number 8.
    """
    if isinstance(data, dict) and isinstance(node, MappingNode):
        pairs = entries(node)
        return {
            key: _as_written(value, pairs[key][1], (*path, key)) if key in pairs else value
            for key, value in data.items()
            if value is not None or not _is_section((*path, key))
        }
    if isinstance(data, list) and isinstance(node, SequenceNode):
        items = zip(data, node.value, strict=False)
        return [
            _as_written(item, item_node, (*path, index))
            for index, (item, item_node) in enumerate(items)
        ]
    entry = properties().get(template_key(path))
    if entry and isinstance(data, int | float | date) and isinstance(node, ScalarNode):
        # `500.0` stays invalid, because that is how other tools rewrite `500.000`.
        is_quantity = entry.unit and isinstance(data, float) and node.value != repr(data)
        return node.value if entry.is_text or is_quantity else data
    return data


def _is_section(path: KeyPath) -> bool:
    """Return whether a key holds a mapping that has defaults, so that null cannot disable it."""
    entry = properties().get(template_key(path))
    return entry is not None and bool(entry.children) and isinstance(entry.default, dict)


def _problem(source: Source, detail: ErrorDetails) -> Problem:
    path: KeyPath = tuple(part for part in detail["loc"] if part != "[key]")
    if detail["type"] == "rule":
        context = detail.get("ctx", {})
        key = f"{dotted(path)}.{context['key']}"
        line = source.line_of((*path, *split_key(str(context["key"]))))
        return Problem(source.file, line, key, str(context["detail"]))
    if detail["type"] == "extra_forbidden":
        line = source.line_of(path)
        return Problem(source.file, line, dotted(path), unknown_key_message(path))
    if detail["type"] == "missing":
        entry = properties().get(template_key(path))
        accepts = f" ({entry.accepts})" if entry else ""
        line = source.line_of(path[:-1])
        return Problem(source.file, line, dotted(path), f"is missing{accepts}")
    return Problem(source.file, source.line_of(path), dotted(path), _value_message(path, detail))


def unknown_key_message(path: KeyPath) -> str:
    """Return the error message for an unknown key, with a suggestion if possible."""
    nearest = nearest_key(path)
    if nearest is not None:
        return f"unknown key; did you mean {nearest}?"
    parent = template_key(path[:-1])
    valid_keys = [
        key.rpartition(".")[2] for key in properties() if key.rpartition(".")[0] == parent
    ]
    if path[:-1] and isinstance(path[-2], int):
        valid_keys = list(properties()[template_key(path[:-2])].children)
    if 0 < len(valid_keys) <= LISTED_KEYS_MAX:
        return f"unknown key; valid keys: {', '.join(valid_keys)}"
    return "unknown key; list all keys with `headrace config print --defaults`"


def nearest_key(path: KeyPath) -> str | None:
    """Return the most similar valid key, preferring keys in the same section."""
    name = str(path[-1])
    table = properties()
    parent = template_key(path[:-1])
    siblings = {key.rpartition(".")[2]: key for key in table if key.rpartition(".")[0] == parent}
    matches = difflib.get_close_matches(name, siblings, n=1, cutoff=0.6)
    if matches:
        return dotted((*path[:-1], matches[0]))
    # The key may be in the wrong section, so compare only the last component.
    by_name: dict[str, str] = {}
    for key in table:
        if "[]" not in key:
            by_name.setdefault(key.rpartition(".")[2], key)
    matches = difflib.get_close_matches(name, by_name, n=1, cutoff=0.75)
    return by_name[matches[0]] if matches else None


def _value_message(path: KeyPath, detail: ErrorDetails) -> str:
    key = template_key(path)
    entry = properties().get(key.removesuffix("[]"))
    message = f"invalid value {_excerpt(detail['input'])}"
    if entry is None:
        return f"{message}: {detail['msg']}"
    if detail["type"] == "value_error" and "error" in detail.get("ctx", {}):
        message += f": {detail['ctx']['error']}"
    elif detail["type"] in {"too_short", "too_long"}:
        message += f": {detail['msg']}"
    accepts = entry.element_accepts if key.endswith("[]") else entry.accepts
    kind = "a mapping " if detail["type"] == "model_type" else ""
    return f"{message}; expected {kind}{accepts}"


def _excerpt(value: Any) -> str:
    """Format a value for an error message."""
    if value is None:
        return "(empty)"
    if isinstance(value, bool):
        return "true" if value else "false"
    text = repr(value)
    return text if len(text) <= EXCERPT_MAX_CHARS else f"{text[: EXCERPT_MAX_CHARS - 3]}..."


def split_key(key: str) -> KeyPath:
    """Parse `headrace.kafka_api[0].port` or `headrace.kafka_api.0.port`. Raise ValueError."""
    path: list[str | int] = []
    for piece in key.replace("[", ".[").split("."):
        if piece.startswith("[") and piece.endswith("]") and piece[1:-1].isdecimal():
            path.append(int(piece[1:-1]))
        elif piece.isdecimal() and path:
            path.append(int(piece))
        elif piece and not set(piece) & set("[] \t"):
            path.append(piece)
        else:
            raise ValueError(
                f"invalid key {key!r}; expected a key such as headrace.kafka_api[0].port"
            )
    return tuple(path)
