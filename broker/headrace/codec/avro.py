"""Avro's binary encoding to and from JSON.

The Python libraries convert through native values, which do not tell a union's branches apart.
"""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING, Any

from headrace.codec.avro_scalars import STRING, Input, Type, scalar
from headrace.codec.exactjson import excerpt
from headrace.codec.serde import Style, Tagged
from headrace.codec.wire import varint

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from headrace.registry.formats import Parsed

PRIMITIVES = {"null", "boolean", "int", "long", "float", "double", "bytes", "string"}
# The branches that an untagged value may take, by its JSON type, most specific first.
INTEGERS = ("int", "long", "decimal", "double", "float")
FRACTIONS = ("decimal", "double", "float", "int", "long")
PREFERENCES: dict[type, tuple[str, ...]] = {
    type(None): ("null",),
    bool: ("boolean",),
    int: INTEGERS,
    str: ("enum", "string", "fixed", "bytes", "double", "float", "decimal"),
    list: ("array",),
    dict: ("record", "map"),
}


def _block(items: list[bytes]) -> bytes:
    return varint(len(items)) + b"".join(items) + b"\0" if items else b"\0"


def _items(source: Input) -> Iterator[int]:
    """Yield once for each item of an array or a map."""
    while count := source.varint():
        if count < 0:
            source.varint()  # The block's size in bytes.
        source.items_left -= abs(count)
        if source.items_left < 0:
            raise ValueError("an array or map claims more items than the data holds")
        yield from range(abs(count))


class _Array(Type):
    def __init__(self, items: Type) -> None:
        super().__init__("array")
        self._items = items

    def _write(self, value: Any, write: Callable[[Any], bytes]) -> bytes:
        if not isinstance(value, list):
            raise self.mismatch(value)
        return _block([write(item) for item in value])

    def write(self, value: Any) -> bytes:
        return self._write(value, self._items.write)

    def write_default(self, value: Any) -> bytes:
        return self._write(value, self._items.write_default)

    def read(self, source: Input) -> Any:
        return [self._items.read(source) for _ in _items(source)]


class _Map(Type):
    def __init__(self, values: Type) -> None:
        super().__init__("map")
        self._values = values

    def _write(self, value: Any, write: Callable[[Any], bytes]) -> bytes:
        if not isinstance(value, dict):
            raise self.mismatch(value)
        return _block([STRING.write(key) + write(item) for key, item in value.items()])

    def write(self, value: Any) -> bytes:
        return self._write(value, self._values.write)

    def write_default(self, value: Any) -> bytes:
        return self._write(value, self._values.write_default)

    def read(self, source: Input) -> Any:
        return {STRING.read(source): self._values.read(source) for _ in _items(source)}


class _Record(Type):
    def __init__(self, name: str) -> None:
        super().__init__("record", name)
        self.fields: dict[str, Type] = {}
        self.defaults: dict[str, Any] = {}

    def write(self, value: Any) -> bytes:
        if not isinstance(value, dict):
            raise self.mismatch(value)
        if unknown := value.keys() - self.fields.keys():
            raise ValueError(f"{self.name} has no field {excerpt(min(unknown))}")
        parts = []
        for name, field in self.fields.items():
            try:
                if name in value:
                    parts.append(field.write(value[name]))
                else:
                    # A nullable field may be omitted even if it has no default.
                    parts.append(field.write_default(self.defaults.get(name)))
            except ValueError as error:
                reason = error if name in value else "the field is missing and has no valid default"
                raise ValueError(f"{name}: {reason}") from None
        return b"".join(parts)

    def write_default(self, value: Any) -> bytes:
        if not isinstance(value, dict):
            raise self.mismatch(value)
        value = self.defaults | value
        return b"".join(field.write_default(value.get(name)) for name, field in self.fields.items())

    def read(self, source: Input) -> Any:
        return {name: field.read(source) for name, field in self.fields.items()}


class _Union(Type):
    def __init__(self, branches: list[Type]) -> None:
        super().__init__("union", " or ".join(branch.name for branch in branches)[:200])
        self._branches = branches
        self._indexes = {branch: varint(index) for index, branch in enumerate(branches)}
        self._by_name = {branch.name: branch for branch in branches}
        self._by_kind: dict[str, list[Type]] = {}
        for branch in branches:
            self._by_kind.setdefault(branch.kind, []).append(branch)
        self._is_optional = len(self._by_name.keys() - {"null"}) == 1

    def _tag(self, value: Any) -> Type | None:
        is_single = isinstance(value, dict) and len(value) == 1
        return self._by_name.get(next(iter(value))) if is_single else None

    def _infer(self, value: Any) -> tuple[Type, bytes]:
        """Find the branch of an untagged value, and encode the value."""
        errors = []
        for kind in PREFERENCES.get(type(value), FRACTIONS):
            matches = []
            for branch in self._by_kind.get(kind, ()):
                try:
                    matches.append((branch, branch.write(value)))
                except ValueError as error:
                    errors.append(str(error))
            complete: list[tuple[Type, bytes]] = [
                (branch, data)
                for branch, data in matches
                if isinstance(branch, _Record) and len(branch.fields) == len(value)
            ]
            matches = complete or matches
            if len(matches) > 1:
                first, second = (branch.name for branch, _ in matches[:2])
                hint = f'name the union branch, as in {{"{first}": …}}'
                raise ValueError(f"the value matches both {first} and {second}; {hint}")
            if matches:
                return matches[0]
        raise ValueError(errors[0]) if len(errors) == 1 else self.mismatch(value)

    def write(self, value: Any) -> bytes:
        if branch := self._tag(value):
            return self._indexes[branch] + branch.write(value[branch.name])
        branch, data = self._infer(value)
        return self._indexes[branch] + data

    def write_default(self, value: Any) -> bytes:
        for branch in self._branches:
            with contextlib.suppress(ValueError):
                return self._indexes[branch] + branch.write_default(value)
        raise self.mismatch(value)

    def _is_implied(self, branch: Type, value: Any) -> bool:
        """Return whether the value would be written to this branch without a tag."""
        try:
            return not self._tag(value) and (self._is_optional or self._infer(value)[0] is branch)
        except ValueError:
            return False

    def read(self, source: Input) -> Any:
        branch = source.choice(self._branches)
        value = branch.read(source)
        if value is None or (source.style is Style.CLI and self._is_implied(branch, value)):
            return value
        return Tagged({branch.name: value})


class Codec:
    """Converts the data of one Avro schema."""

    def __init__(self, parsed: Parsed) -> None:
        self._named: dict[str, Type] = {}
        self._root = self._compile(json.loads(parsed.formatted("resolved")), "")

    def encode(self, value: Any) -> bytes:
        """Serialize a parsed JSON value. Raise ValueError."""
        return self._root.write(value)

    def decode(self, payload: bytes, style: Style) -> Any:
        """Deserialize a payload. Raise ValueError."""
        return self._root.read(Input(payload, style))

    def _compile(self, node: Any, namespace: str) -> Type:
        """Compile a node of a schema that the registry has validated and printed."""
        if isinstance(node, list):
            return _Union([self._compile(branch, namespace) for branch in node])
        if isinstance(node, str):
            if node not in PRIMITIVES:
                local = None if "." in node else self._named.get(f"{namespace}.{node}")
                return local or self._named[node]
            node = {"type": node}
        kind = node["type"]
        if kind == "array":
            return _Array(self._compile(node["items"], namespace))
        if kind == "map":
            return _Map(self._compile(node["values"], namespace))
        return scalar(node, kind) if kind in PRIMITIVES else self._define(node, namespace)

    def _define(self, node: dict[str, Any], namespace: str) -> Type:
        namespace = node.get("namespace", namespace)
        name = f"{namespace}.{node['name']}" if namespace else node["name"]
        if node["type"] in {"enum", "fixed"}:
            self._named[name] = scalar(node, name)
            return self._named[name]
        # Registered before its fields, which may refer to it.
        record = self._named[name] = _Record(name)
        for field in node["fields"]:
            record.fields[field["name"]] = self._compile(field["type"], namespace)
            record.defaults[field["name"]] = field.get("default")
        return record
