"""Avro schemas, printed exactly as Java prints them, because registries compare that text."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from headrace.registry.formats import avro_resolution
from headrace.registry.formats.avro_types import NAMED, PRIMITIVES, RECORDS, Builder, Type, qualify
from headrace.registry.formats.base import (
    DEPTH_MAX,
    PARTS_MAX,
    Finding,
    InvalidSchemaError,
    Parsed,
    Referenced,
)
from headrace.registry.formats.jsontext import dump, load, sort_keys

if TYPE_CHECKING:
    from collections.abc import Sequence

# Java prints these keys in a fixed order, and all others in their original order.
SCHEMA_KEYS = {"type", "name", "namespace", "doc", "aliases"}
TYPE_KEYS = {
    "record": {"fields"},
    "error": {"fields"},
    "enum": {"symbols", "default"},
    "fixed": {"size"},
    "array": {"items"},
    "map": {"values"},
}
# Java drops these keys from types that do not use them.
RESERVED_KEYS = SCHEMA_KEYS | {"fields", "items", "size", "symbols", "values"}
FIELD_KEYS = {"name", "type", "doc", "default", "order", "aliases"}
# In a normalized schema, these precede other properties.
LOGICAL_KEYS = {"logicalType": 0, "precision": 1, "scale": 2}
# The logical types that Java knows, and the types that they apply to.
LOGICAL_TYPES = {
    "decimal": ("bytes", "fixed"),
    "big-decimal": ("bytes",),
    "uuid": ("string", "fixed"),
    "duration": ("fixed",),
    "date": ("int",),
    "time-millis": ("int",),
    "time-micros": ("long",),
    **{
        f"{zone}timestamp-{unit}": ("long",)
        for zone in ("", "local-")
        for unit in ("millis", "micros", "nanos")
    },
}
NON_FINITE = ("NaN", "Infinity", "-Infinity")
NUMBER = re.compile(r"[+-]?[0-9]+(\.[0-9]*)?([eE][+-]?[0-9]{1,2})?")
INT_MAX, LONG_MAX = 2**31, 2**63


def read(text: str, references: Sequence[Referenced] = (), *, is_new: bool = False) -> AvroParsed:
    """Parse a schema. Defaults are validated only if it is new. Raise InvalidSchemaError."""
    return AvroParsed(load(text), tuple(references), is_new=is_new)


class AvroParsed(Parsed):
    def __init__(self, tree: Any, references: Sequence[Referenced], *, is_new: bool) -> None:
        self.references = references
        definitions: dict[str, Any] = {}
        types: dict[str, Type] = {}
        for referenced in references:
            inner = _Writer(definitions, validate=False).write(load(referenced.text))
            Builder(types, strict=False).build(inner)
        self._referenced = dict(definitions)
        writer = _Writer(definitions, validate=is_new)
        self._tree = writer.write(tree)
        self._legacy_tree = tree if writer.has_dropped_keys else self._tree
        self.text = dump(self._tree)
        self.schema = Builder(types, strict=is_new).build(self._tree)

    def normalized(self) -> Parsed:
        """Sort properties and aliases, and drop empty documentation."""
        return AvroParsed(_sorted(self._tree, legacy=False), self.references, is_new=False)

    def legacy_text(self, *, normalize: bool) -> str:
        """Release 0.2 kept reserved keys, and sorted every `logicalType` to the front."""
        if self._legacy_tree is self._tree and not normalize:
            return self.text
        tree = _Writer(dict(self._referenced), validate=False, legacy=True).write(self._legacy_tree)
        if normalize:
            writer = _Writer(dict(self._referenced), validate=False, legacy=True)
            tree = writer.write(_sorted(tree, legacy=True))
        return dump(tree)

    def formatted(self, form: str) -> str:
        """Support the format `resolved`, which inlines all references."""
        if form.lower() != "resolved" or not self.references:
            return self.text
        qualified = {
            name: {**tree, "namespace": name.rpartition(".")[0]}
            for name, tree in self._referenced.items()
        }
        return dump(_Writer({}, validate=False, inlined=qualified).write(self._tree))

    def names(self) -> dict[tuple[int, ...], str]:
        schema = self.schema
        return {(): schema.fullname} if schema.type in RECORDS else {}

    def reads(self, written: Any, *, lenient: bool = False) -> list[Finding]:  # noqa: ARG002
        return avro_resolution.compare(self.schema, written.schema)


def _sorted(node: Any, *, legacy: bool, is_field: bool = False) -> Any:
    if isinstance(node, list):
        return [_sorted(branch, legacy=legacy, is_field=is_field) for branch in node]
    if not isinstance(node, dict):
        return node
    standard_keys = RESERVED_KEYS | FIELD_KEYS
    leading = LOGICAL_KEYS
    if not legacy:
        standard_keys = FIELD_KEYS if is_field else SCHEMA_KEYS | TYPE_KEYS.get(node["type"], set())
        logical_type = str(node.get("logicalType"))
        if is_field or node["type"] not in LOGICAL_TYPES.get(logical_type, ()):
            leading = {}
        elif logical_type != "decimal":
            leading = {"logicalType": 0}
    standard = {key: value for key, value in node.items() if key in standard_keys}
    if not standard.get("doc"):
        standard.pop("doc", None)
    if "aliases" in standard:
        standard["aliases"] = sorted(standard["aliases"])
    for key in ("type", "items", "values", "fields"):
        if key in standard:
            standard[key] = _sorted(standard[key], legacy=legacy, is_field=key == "fields")
    custom_keys = sorted(node.keys() - standard_keys, key=lambda key: (leading.get(key, 9), key))
    return standard | {key: sort_keys(node[key]) for key in custom_keys}


class _Writer:
    """Rewrites a schema's JSON to match Java's `Schema.toString`."""

    def __init__(
        self,
        definitions: dict[str, Any],
        *,
        validate: bool,
        inlined: dict[str, Any] | None = None,
        legacy: bool = False,
    ) -> None:
        """`definitions` maps full names to types, and receives the types that are written."""
        self.definitions = definitions
        self.has_dropped_keys = False
        self._legacy = legacy
        self._validate = validate
        self._inlined = dict(inlined or {})
        self._inlines = inlined is not None
        self._parts = 0

    def write(  # noqa: C901, PLR0911 - one case per type syntax
        self, node: Any, namespace: str = "", depth: int = 0
    ) -> Any:
        """Return the canonical JSON of a type. Raise InvalidSchemaError."""
        self._parts += 1
        if depth > DEPTH_MAX:
            raise InvalidSchemaError(f"schemas are nested more than {DEPTH_MAX} deep")
        if self._parts > PARTS_MAX:
            raise InvalidSchemaError(f"the schema has more than {PARTS_MAX} parts")
        if isinstance(node, str):
            return self._name(node, namespace, depth)
        if isinstance(node, list):
            return [self.write(branch, namespace, depth + 1) for branch in node]
        if not isinstance(node, dict):
            raise InvalidSchemaError(f"{dump(node)} is not a valid Avro schema")
        kind = node.get("type")
        if isinstance(kind, dict | list) and kind:
            return self.write(kind, namespace, depth + 1)
        if not isinstance(kind, str):
            raise InvalidSchemaError(f'No "type" in {dump(node)[:200]}')
        if kind in NAMED:
            return self._named(kind, node, namespace, depth)
        type_keys = TYPE_KEYS.get(kind, set())
        properties = self._properties(node, {"type", *type_keys})
        if kind in PRIMITIVES:
            return {"type": kind, **properties} if properties else kind
        if kind not in {"array", "map"}:
            return self._name(kind, namespace, depth)
        (inner,) = type_keys
        if inner not in node:
            raise InvalidSchemaError(f'the {kind} type needs "{inner}"')
        return {"type": kind, inner: self.write(node[inner], namespace, depth + 1), **properties}

    def _properties(self, node: dict[str, Any], used: set[str]) -> dict[str, Any]:
        """Return the custom properties of a type that uses the keys `used`."""
        skipped = used if self._legacy else used | RESERVED_KEYS
        self.has_dropped_keys |= bool(node.keys() & skipped - used)
        return {key: value for key, value in node.items() if key not in skipped}

    def _name(self, name: str, namespace: str, depth: int) -> Any:
        if name in PRIMITIVES:
            return name
        fullname = qualify(name, namespace)
        if fullname not in self.definitions and fullname not in self._inlined:
            # Types in the null namespace are visible from every namespace.
            fullname = name
        if fullname in self._inlined:
            return self.write(self._inlined.pop(fullname), namespace, depth + 1)
        if fullname not in self.definitions:
            raise InvalidSchemaError(f'Undefined name: "{name}"')
        type_namespace, _, short = fullname.rpartition(".")
        return short if type_namespace == namespace and short not in PRIMITIVES else fullname

    def _named(self, kind: str, node: dict[str, Any], namespace: str, depth: int) -> Any:
        name, declared = node.get("name"), node.get("namespace")
        if not isinstance(name, str) or not name:
            raise InvalidSchemaError(f'No "name" in {dump(node)[:200]}')
        if declared is not None and not isinstance(declared, str):
            raise InvalidSchemaError(f"the namespace of {name} must be a string")
        type_namespace, _, short = name.rpartition(".")
        if not type_namespace:
            type_namespace = namespace if declared is None else declared
        fullname = f"{type_namespace}.{short}" if type_namespace else short
        if fullname in self.definitions and self._inlines:
            return self._name(fullname, namespace, depth)
        self._inlined.pop(fullname, None)
        # Registered before its body is written, because the type may be recursive.
        canonical: dict[str, Any] = {"type": kind, "name": short}
        first = self.definitions.setdefault(fullname, canonical)
        if type_namespace != namespace:
            canonical["namespace"] = type_namespace
        if node.get("doc") is not None:
            canonical["doc"] = node["doc"]
        canonical |= self._body(kind, fullname, node, type_namespace, depth)
        canonical |= self._properties(node, SCHEMA_KEYS | TYPE_KEYS[kind])
        if node.get("aliases"):
            canonical["aliases"] = _aliases(node["aliases"], fullname)
        if first is canonical:
            return canonical
        return self._redefined(fullname, canonical, namespace, depth)

    def _redefined(
        self, fullname: str, definition: dict[str, Any], namespace: str, depth: int
    ) -> Any:
        """Replace a repeated definition by its name, provided that it equals the first."""
        type_namespace = fullname.rpartition(".")[0]
        # The legacy text is only printed for schemas that have passed this check.
        if not self._legacy and _shape(definition, type_namespace) != _shape(
            self.definitions[fullname], type_namespace
        ):
            raise InvalidSchemaError(f"Can't redefine: {fullname}")
        return self._name(fullname, namespace, depth)

    def _body(
        self, kind: str, fullname: str, node: dict[str, Any], namespace: str, depth: int
    ) -> dict[str, Any]:
        if kind == "fixed":
            return {"size": node.get("size")}
        if kind == "enum":
            symbols = node.get("symbols")
            canonical = {"symbols": symbols}
            if node.get("default") is not None:
                canonical["default"] = node["default"]
                if not isinstance(symbols, list) or node["default"] not in symbols:
                    reason = f"the default {dump(node['default'])} is not a symbol of {fullname}"
                    raise InvalidSchemaError(reason)
            return canonical
        fields = node.get("fields")
        if not isinstance(fields, list):
            raise InvalidSchemaError(f"the record {fullname} has no list of fields")
        return {"fields": [self._field(field, fullname, namespace, depth) for field in fields]}

    def _field(self, field: Any, record: str, namespace: str, depth: int) -> dict[str, Any]:
        if not isinstance(field, dict) or not isinstance(field.get("name"), str):
            raise InvalidSchemaError(f"a field of {record} has no name")
        name = field["name"]
        if "type" not in field:
            raise InvalidSchemaError(f"the field {name} of {record} has no type")
        type_ = self.write(field["type"], namespace, depth + 1)
        canonical: dict[str, Any] = {"name": name, "type": type_}
        if field.get("doc") is not None:
            canonical["doc"] = field["doc"]
        if "default" in field:
            canonical["default"] = field["default"]
            kind = type_["type"] if isinstance(type_, dict) else type_
            is_quoted = kind in ("float", "double") and isinstance(canonical["default"], str)
            if is_quoted and NUMBER.fullmatch(canonical["default"]):
                canonical["default"] = float(canonical["default"])
            if self._validate and not self._is_valid_default(
                canonical["default"], type_, namespace
            ):
                raise InvalidSchemaError(
                    f"Invalid default for field {name}: {dump(field['default'])} not a "
                    f"{dump(type_)[:200]}"
                )
        order = field.get("order")
        if isinstance(order, str) and order.lower() != "ascending":
            canonical["order"] = order.lower()
        if field.get("aliases"):
            canonical["aliases"] = field["aliases"]
        return canonical | {key: value for key, value in field.items() if key not in FIELD_KEYS}

    def _is_valid_default(  # noqa: C901, PLR0911 - a case for each type
        self, value: Any, kind: Any, namespace: str
    ) -> bool:
        if isinstance(kind, list):
            return any(self._is_valid_default(value, branch, namespace) for branch in kind)
        if isinstance(kind, str) and kind not in PRIMITIVES:
            fullname = qualify(kind, namespace)
            fullname = fullname if fullname in self.definitions else kind
            kind, namespace = self.definitions[fullname], fullname.rpartition(".")[0]
        elif isinstance(kind, dict):
            namespace = kind.get("namespace", namespace)
        name = kind["type"] if isinstance(kind, dict) else kind
        match name:
            case "null":
                return value is None
            case "boolean":
                return isinstance(value, bool)
            case "int" | "long":
                limit = INT_MAX if name == "int" else LONG_MAX
                is_integer = isinstance(value, int) and not isinstance(value, bool)
                return is_integer and -limit <= value < limit
            case "float" | "double":
                return type(value) in (int, float) or value in NON_FINITE
            case "array":
                inner = kind["items"]
                return isinstance(value, list) and all(
                    self._is_valid_default(v, inner, namespace) for v in value
                )
            case "map":
                inner = kind["values"]
                return isinstance(value, dict) and all(
                    self._is_valid_default(v, inner, namespace) for v in value.values()
                )
            case "record" | "error":
                return isinstance(value, dict) and all(
                    self._is_valid_default(value[field["name"]], field["type"], namespace)
                    if field["name"] in value
                    else "default" in field
                    for field in kind.get("fields", ())
                )
            case _:
                return isinstance(value, str)


def _shape(node: dict[str, Any], namespace: str) -> dict[str, Any]:
    """Return a type without documentation, and with named types reduced to their names."""

    def reduce(inner: Any) -> Any:
        if isinstance(inner, list):
            return [reduce(branch) for branch in inner]
        if isinstance(inner, str):
            return qualify(inner, namespace)
        if inner["type"] in NAMED:
            return qualify(inner["name"], inner.get("namespace") or namespace)
        return _shape(inner, namespace)

    shape = {key: node[key] for key in node.keys() - {"doc", "aliases", "namespace"}}
    for key in shape.keys() & {"items", "values"}:
        shape[key] = reduce(shape[key])
    if "fields" in shape:
        shape["fields"] = [
            {**field, "type": reduce(field["type"]), "doc": None, "aliases": None}
            for field in shape["fields"]
        ]
    return shape


def _aliases(aliases: Any, fullname: str) -> Any:
    """Strip the type's own namespace from its aliases, as Java does."""
    if not isinstance(aliases, list) or not all(isinstance(alias, str) for alias in aliases):
        raise InvalidSchemaError(f"the aliases of {fullname} must be a list of names")
    namespace = fullname.rpartition(".")[0]
    short = [alias.removeprefix(f"{namespace}.") if namespace else alias for alias in aliases]
    return [
        name if "." not in name or not namespace else alias
        for name, alias in zip(short, aliases, strict=True)
    ]
