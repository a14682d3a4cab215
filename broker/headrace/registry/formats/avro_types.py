"""The type graph of an Avro schema, and the structural rules of the specification.

The `avro` library is not used: it takes quadratic time in the number of fields, and it rejects
names that Java accepts.
"""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from headrace.registry.formats.base import InvalidSchemaError

if TYPE_CHECKING:
    from collections.abc import Iterable

PRIMITIVES = frozenset({"null", "boolean", "int", "long", "float", "double", "bytes", "string"})
RECORDS = {"record", "error"}
NAMED = {*RECORDS, "enum", "fixed"}
NAME = re.compile(r"[^\W\d]\w*")
# Kafka Connect derives namespaces from topic and table names.
NAMESPACE = re.compile(r"[\w.$-]*")


@dataclass(eq=False, slots=True)
class Type:
    """A node of the graph. Each named type has one node, so recursive types form cycles."""

    type: str
    fullname: str = ""
    definition: dict[str, Any] = field(default_factory=dict)
    # The branches of a union, the field types of a record, or the element type of a collection.
    children: list[Type] = field(default_factory=list)

    @property
    def name(self) -> str:
        """The name without its namespace."""
        return self.fullname.rpartition(".")[2]

    @property
    def aliases(self) -> set[str]:
        """The full names of the aliases."""
        namespace = self.fullname.rpartition(".")[0]
        return {qualify(alias, namespace) for alias in self.definition.get("aliases", ())}


def qualify(name: str, namespace: str) -> str:
    """Return the full name for a name that appears in `namespace`."""
    return name if "." in name or not namespace else f"{namespace}.{name}"


class Builder:
    """Builds the graph from canonical JSON, in which all type names are known to be defined."""

    def __init__(self, types: dict[str, Type], *, strict: bool) -> None:
        """Add named types to `types`. `strict` enables the checks for new schemas."""
        self._types = types
        self._strict = strict

    def build(self, node: Any, namespace: str = "") -> Type:
        """Return the type that `node` describes. Raise InvalidSchemaError."""
        if isinstance(node, list):
            return self._union([self.build(branch, namespace) for branch in node])
        kind = node if isinstance(node, str) else node["type"]
        if kind in PRIMITIVES:
            return self._types.get(kind) or self._types.setdefault(kind, Type(kind))
        if isinstance(node, str):
            return self._types.get(qualify(node, namespace)) or self._types[node]
        if kind in NAMED:
            return self._named(node, node.get("namespace", namespace))
        element = node["items" if kind == "array" else "values"]
        return Type(kind, children=[self.build(element, namespace)])

    def _union(self, branches: list[Type]) -> Type:
        if any(branch.type == "union" for branch in branches):
            raise InvalidSchemaError("Unions cannot contain other unions")
        checked = (branch for branch in branches if self._strict or not branch.fullname)
        _check_unique((b.fullname or b.type for b in checked), "{} type already in Union")
        return Type("union", children=branches)

    def _named(self, node: dict[str, Any], namespace: str) -> Type:
        fullname = qualify(node["name"], namespace)
        if fullname in PRIMITIVES:
            raise InvalidSchemaError(f"{fullname} is a reserved type name")
        self._check_name(node["name"], NAME)
        self._check_name(namespace, NAMESPACE)
        named = self._types[fullname] = Type(node["type"], fullname, node)
        if named.type == "fixed":
            if not isinstance(node["size"], int) or node["size"] < 0:
                raise InvalidSchemaError(f"the size of {fullname} must be a non-negative integer")
        elif named.type == "enum":
            _check_strings(node["symbols"], f"the symbols of {fullname}")
            _check_unique(node["symbols"], "Duplicate symbol: {}")
            for symbol in node["symbols"]:
                self._check_name(symbol, NAME)
        else:
            _check_unique((f["name"] for f in node["fields"]), "Field name {} already in use")
            named.children = [self._field(member, namespace) for member in node["fields"]]
        return named

    def _field(self, member: dict[str, Any], namespace: str) -> Type:
        if not member["name"]:
            raise InvalidSchemaError("Fields must have a non-empty name")
        if member.get("order") not in {None, "descending", "ignore"}:
            raise InvalidSchemaError(f"The order property {member['order']} is not valid")
        if self._strict and "aliases" in member:
            _check_strings(member["aliases"], f"the aliases of field {member['name']}")
        return self.build(member["type"], namespace)

    def _check_name(self, name: str, pattern: re.Pattern[str]) -> None:
        if self._strict and not pattern.fullmatch(name):
            raise InvalidSchemaError(f"{name!r} is not a valid Avro name")


def _check_strings(value: Any, description: str) -> None:
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise InvalidSchemaError(f"{description} must be a list of strings")


def _check_unique(names: Iterable[str], message: str) -> None:
    for name, count in Counter(names).items():
        if count > 1:
            raise InvalidSchemaError(message.format(name))
