"""Parse YAML manifests into pydantic models."""

from typing import Any, TypeVar

from pydantic import BaseModel, ValidationError
from ruamel.yaml.error import MarkedYAMLError, YAMLError
from ruamel.yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode

from headrace.cli.errors import USAGE, CliError
from headrace.settings.source import compose

M = TypeVar("M", bound=BaseModel)


def parse_manifest(model: type[M], text: str, name: str) -> M:
    """Parse and validate a manifest. Errors omit values, which may be secret."""
    try:
        document = _to_untyped(compose(text))
        return model.model_validate({} if document is None else document)
    except MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        raise CliError(f"{name}, line {line}: invalid YAML: {error.problem}", USAGE) from None
    except (YAMLError, RecursionError):
        raise CliError(f"{name}: invalid YAML", USAGE) from None
    except ValidationError as error:
        problem = error.errors(include_input=False, include_url=False)[0]
        location = ".".join(str(part) for part in problem["loc"]) or "top level"
        raise CliError(f"{name}: {location}: {problem['msg']}", USAGE) from None


def _to_untyped(node: Node | None) -> Any:
    """Convert a YAML node, keeping scalars as strings, so that `0815` and `on` survive."""
    if isinstance(node, MappingNode):
        pairs = [(_to_untyped(key), _to_untyped(value)) for key, value in node.value]
        if len(dict(pairs)) < len(pairs):
            line = node.start_mark.line + 1
            raise CliError(f"duplicate key in the mapping on line {line}", USAGE)
        return dict(pairs)
    if isinstance(node, SequenceNode):
        return [_to_untyped(item) for item in node.value]
    if isinstance(node, ScalarNode) and not str(node.tag).endswith(":null"):
        return node.value
    return None
