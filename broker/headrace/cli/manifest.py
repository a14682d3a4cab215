"""Files that say how something is to be: YAML, read as it is written."""

from typing import Any, TypeVar

from pydantic import BaseModel, ValidationError
from ruamel.yaml.error import MarkedYAMLError, YAMLError
from ruamel.yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode

from headrace.cli.errors import USAGE, CliError
from headrace.settings.source import compose

M = TypeVar("M", bound=BaseModel)


def read_as(model: type[M], text: str, name: str) -> M:
    """What a file says. Raises CliError, which names the place and never a value."""
    try:
        found = _as_written(compose(text))
        return model.model_validate({} if found is None else found)
    except MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        raise CliError(f"{name}, line {line}: not YAML: {error.problem}", USAGE) from None
    except (YAMLError, RecursionError):
        raise CliError(f"{name}: not YAML", USAGE) from None
    except ValidationError as error:
        first = error.errors(include_input=False, include_url=False)[0]
        place = ".".join(str(part) for part in first["loc"]) or "the file"
        raise CliError(f"{name}: {place}: {first['msg']}", USAGE) from None


def _as_written(node: Node | None) -> Any:
    """The file's text without YAML's types: 0815 is a password, and `on` no truth."""
    if isinstance(node, MappingNode):
        pairs = [(_as_written(key), _as_written(value)) for key, value in node.value]
        if len(dict(pairs)) < len(pairs):
            line = node.start_mark.line + 1
            raise CliError(f"the mapping on line {line} has one key twice", USAGE)
        return dict(pairs)
    if isinstance(node, SequenceNode):
        return [_as_written(item) for item in node.value]
    if isinstance(node, ScalarNode) and not str(node.tag).endswith(":null"):
        return node.value
    return None
