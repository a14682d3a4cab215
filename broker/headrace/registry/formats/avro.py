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
from headrace.registry.formats.jsontext import dump, load

if TYPE_CHECKING:
    from collections.abc import Sequence

# What Java prints by itself; all else follows in the order in which it was written.
SCHEMA_KEYS = {"type", "name", "namespace", "doc", "aliases"}
OWN_KEYS = {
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
# Normalized, these come before other properties.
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
    """Reads a schema. Defaults of a new one must fit their fields. Raises InvalidSchemaError."""
    return AvroParsed(load(text), tuple(references), is_new=is_new)


class AvroParsed(Parsed):
    """An Avro schema."""

    def __init__(self, tree: Any, references: Sequence[Referenced], *, is_new: bool) -> None:
        """`tree` is its JSON."""
        self.references = references
        known: dict[str, Any] = {}
        types: dict[str, Type] = {}
        for referenced in references:
            inner = _Writer(known, checks=False).write(load(referenced.text))
            Builder(types, strict=False).build(inner)
        self._referenced = dict(known)
        writer = _Writer(known, checks=is_new)
        self._tree = writer.write(tree)
        self._legacy_tree = tree if writer.has_dropped_keys else self._tree
        self.text = dump(self._tree)
        self.schema = Builder(types, strict=is_new).build(self._tree)

    def normalized(self) -> Parsed:
        """Properties and aliases sorted; nothing empty."""
        return AvroParsed(_sorted(self._tree, legacy=False), self.references, is_new=False)

    def legacy_text(self, *, normalize: bool) -> str:
        """Release 0.2 kept reserved keys, and sorted every `logicalType` to the front."""
        if self._legacy_tree is self._tree and not normalize:
            return self.text
        tree = _Writer(dict(self._referenced), checks=False, legacy=True).write(self._legacy_tree)
        if normalize:
            writer = _Writer(dict(self._referenced), checks=False, legacy=True)
            tree = writer.write(_sorted(tree, legacy=True))
        return dump(tree)

    def formatted(self, form: str) -> str:
        """`resolved`: with all that it refers to in it."""
        if form.lower() != "resolved" or not self.references:
            return self.text
        placed = {
            name: {**tree, "namespace": name.rpartition(".")[0]}
            for name, tree in self._referenced.items()
        }
        return dump(_Writer({}, checks=False, inlined=placed).write(self._tree))

    def names(self) -> dict[tuple[int, ...], str]:
        """Of the record, if it is one."""
        schema = self.schema
        return {(): schema.fullname} if schema.type in RECORDS else {}

    def reads(self, written: Any, *, lenient: bool = False) -> list[Finding]:  # noqa: ARG002
        """By Avro's schema resolution, with this one as the reader's."""
        return avro_resolution.compare(self.schema, written.schema)


def _sorted(node: Any, *, legacy: bool, is_field: bool = False) -> Any:
    if isinstance(node, list):
        return [_sorted(branch, legacy=legacy, is_field=is_field) for branch in node]
    if not isinstance(node, dict):
        return node
    own = {"items", "values", "fields", "symbols", "size", "default", *SCHEMA_KEYS, *FIELD_KEYS}
    leading = LOGICAL_KEYS
    if not legacy:
        own = FIELD_KEYS if is_field else SCHEMA_KEYS | OWN_KEYS.get(node["type"], set())
        logical_type = str(node.get("logicalType"))
        if is_field or node["type"] not in LOGICAL_TYPES.get(logical_type, ()):
            leading = {}
        elif logical_type != "decimal":
            leading = {"logicalType": 0}
    first = {key: value for key, value in node.items() if key in own}
    if not first.get("doc"):
        first.pop("doc", None)
    if "aliases" in first:
        first["aliases"] = sorted(first["aliases"])
    for key in ("type", "items", "values", "fields"):
        if key in first:
            first[key] = _sorted(first[key], legacy=legacy, is_field=key == "fields")
    others = sorted(node.keys() - own, key=lambda key: (leading.get(key, 9), key))
    return first | {key: _as_sorted(node[key]) for key in others}


def _as_sorted(value: Any) -> Any:
    """A property's value: maps in it are sorted, lists keep their order."""
    if isinstance(value, dict):
        return {key: _as_sorted(value[key]) for key in sorted(value)}
    return [_as_sorted(one) for one in value] if isinstance(value, list) else value


class _Writer:
    """Brings a schema's JSON into the order and the spelling of Java's `Schema.toString`."""

    def __init__(
        self,
        known: dict[str, Any],
        *,
        checks: bool,
        inlined: dict[str, Any] | None = None,
        legacy: bool = False,
    ) -> None:
        """`known` has all names with what they stand for, and gets those that are defined here."""
        self.known = known
        self.has_dropped_keys = False
        self._legacy = legacy
        self._checks = checks
        self._inlined = dict(inlined or {})
        self._inlines = inlined is not None
        self._parts = 0

    def write(  # noqa: C901, PLR0911 - a case for each way to write a type
        self, node: Any, space: str = "", depth: int = 0
    ) -> Any:
        """A schema inside of namespace `space`. Raises InvalidSchemaError."""
        self._parts += 1
        if depth > DEPTH_MAX:
            raise InvalidSchemaError(f"schemas are nested more than {DEPTH_MAX} deep")
        if self._parts > PARTS_MAX:
            raise InvalidSchemaError(f"the schema has more than {PARTS_MAX} parts")
        if isinstance(node, str):
            return self._name(node, space, depth)
        if isinstance(node, list):
            return [self.write(branch, space, depth + 1) for branch in node]
        if not isinstance(node, dict):
            raise InvalidSchemaError(f"{dump(node)} is no Avro schema")
        kind = node.get("type")
        if isinstance(kind, dict | list) and kind:
            return self.write(kind, space, depth + 1)
        if not isinstance(kind, str):
            raise InvalidSchemaError(f'No "type" in {dump(node)[:200]}')
        if kind in NAMED:
            return self._named(kind, node, space, depth)
        own = OWN_KEYS.get(kind, set())
        others = self._properties(node, {"type", *own})
        if kind in PRIMITIVES:
            return {"type": kind, **others} if others else kind
        if kind not in {"array", "map"}:
            return self._name(kind, space, depth)
        (inner,) = own
        if inner not in node:
            raise InvalidSchemaError(f'an {kind} needs "{inner}"')
        return {"type": kind, inner: self.write(node[inner], space, depth + 1), **others}

    def _properties(self, node: dict[str, Any], used: set[str]) -> dict[str, Any]:
        """Return the custom properties of a type that uses the keys `used`."""
        skipped = used if self._legacy else used | RESERVED_KEYS
        self.has_dropped_keys |= bool(node.keys() & skipped - used)
        return {key: value for key, value in node.items() if key not in skipped}

    def _name(self, name: str, space: str, depth: int) -> Any:
        if name in PRIMITIVES:
            return name
        full = name if "." in name or not space else f"{space}.{name}"
        if full not in self.known and full not in self._inlined:
            # what stands in no namespace is found from everywhere
            full = name
        if full in self._inlined:
            return self.write(self._inlined.pop(full), space, depth + 1)
        if full not in self.known:
            raise InvalidSchemaError(f'Undefined name: "{name}"')
        outer, _, short = full.rpartition(".")
        return short if outer == space and short not in PRIMITIVES else full

    def _named(self, kind: str, node: dict[str, Any], space: str, depth: int) -> Any:
        name, own_space = node.get("name"), node.get("namespace")
        if not isinstance(name, str) or not name:
            raise InvalidSchemaError(f'No "name" in {dump(node)[:200]}')
        if own_space is not None and not isinstance(own_space, str):
            raise InvalidSchemaError(f"the namespace of {name} is no text")
        outer, _, short = name.rpartition(".")
        if not outer:
            outer = space if own_space is None else own_space
        full = f"{outer}.{short}" if outer else short
        if full in self.known and self._inlines:
            return self._name(full, space, depth)
        self._inlined.pop(full, None)
        # what is known of it grows while it is written, as it may hold itself
        out: dict[str, Any] = {"type": kind, "name": short}
        first = self.known.setdefault(full, out)
        if outer != space:
            out["namespace"] = outer
        if node.get("doc") is not None:
            out["doc"] = node["doc"]
        out |= self._body(kind, full, node, outer, depth)
        out |= self._properties(node, SCHEMA_KEYS | OWN_KEYS[kind])
        if node.get("aliases"):
            out["aliases"] = _aliases(node["aliases"], full)
        return out if first is out else self._redefined(full, out, space, depth)

    def _redefined(self, full: str, definition: dict[str, Any], space: str, depth: int) -> Any:
        """Replace a repeated definition by its name, provided that it equals the first."""
        namespace = full.rpartition(".")[0]
        # The legacy text is only printed for schemas that have passed this check.
        if not self._legacy and _shape(definition, namespace) != _shape(
            self.known[full], namespace
        ):
            raise InvalidSchemaError(f"Can't redefine: {full}")
        return self._name(full, space, depth)

    def _body(
        self, kind: str, full: str, node: dict[str, Any], space: str, depth: int
    ) -> dict[str, Any]:
        if kind == "fixed":
            return {"size": node.get("size")}
        if kind == "enum":
            symbols = node.get("symbols")
            out = {"symbols": symbols}
            if node.get("default") is not None:
                out["default"] = node["default"]
                if not isinstance(symbols, list) or node["default"] not in symbols:
                    why = f"the default {dump(node['default'])} is no symbol of the enum {full}"
                    raise InvalidSchemaError(why)
            return out
        fields = node.get("fields")
        if not isinstance(fields, list):
            raise InvalidSchemaError(f"the record {full} has no list of fields")
        return {"fields": [self._field(field, full, space, depth) for field in fields]}

    def _field(self, field: Any, record: str, space: str, depth: int) -> dict[str, Any]:
        if not isinstance(field, dict) or not isinstance(field.get("name"), str):
            raise InvalidSchemaError(f"a field of {record} has no name")
        name = field["name"]
        if "type" not in field:
            raise InvalidSchemaError(f"the field {name} of {record} has no type")
        out: dict[str, Any] = {"name": name, "type": self.write(field["type"], space, depth + 1)}
        if field.get("doc") is not None:
            out["doc"] = field["doc"]
        if "default" in field:
            out["default"] = field["default"]
            kind = out["type"]["type"] if isinstance(out["type"], dict) else out["type"]
            is_quoted = kind in ("float", "double") and isinstance(out["default"], str)
            if is_quoted and NUMBER.fullmatch(out["default"]):
                out["default"] = float(out["default"])
            if self._checks and not self._fits(out["default"], out["type"], space):
                raise InvalidSchemaError(
                    f"Invalid default for field {name}: {dump(field['default'])} not a "
                    f"{dump(out['type'])[:200]}"
                )
        order = field.get("order")
        if isinstance(order, str) and order.lower() != "ascending":
            out["order"] = order.lower()
        if field.get("aliases"):
            out["aliases"] = field["aliases"]
        return out | {key: value for key, value in field.items() if key not in FIELD_KEYS}

    def _fits(  # noqa: C901, PLR0911 - a case for each type
        self, value: Any, kind: Any, space: str
    ) -> bool:
        """Whether a default is one of its field's type."""
        if isinstance(kind, list):
            return any(self._fits(value, branch, space) for branch in kind)
        if isinstance(kind, str) and kind not in PRIMITIVES:
            full = kind if "." in kind or not space else f"{space}.{kind}"
            full = full if full in self.known else kind
            kind, space = self.known[full], full.rpartition(".")[0]
        elif isinstance(kind, dict):
            space = kind.get("namespace", space)
        name = kind["type"] if isinstance(kind, dict) else kind
        match name:
            case "null":
                return value is None
            case "boolean":
                return isinstance(value, bool)
            case "int" | "long":
                limit = INT_MAX if name == "int" else LONG_MAX
                whole = isinstance(value, int) and not isinstance(value, bool)
                return whole and -limit <= value < limit
            case "float" | "double":
                return type(value) in (int, float) or value in NON_FINITE
            case "array":
                inner = kind["items"]
                return isinstance(value, list) and all(self._fits(v, inner, space) for v in value)
            case "map":
                inner = kind["values"]
                return isinstance(value, dict) and all(
                    self._fits(v, inner, space) for v in value.values()
                )
            case "record" | "error":
                return isinstance(value, dict) and all(
                    self._fits(value[field["name"]], field["type"], space)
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


def _aliases(given: Any, full: str) -> Any:
    """Java prints an alias of the same namespace without it."""
    if not isinstance(given, list) or not all(isinstance(alias, str) for alias in given):
        raise InvalidSchemaError(f"the aliases of {full} are no list of names")
    space = full.rpartition(".")[0]
    short = [alias.removeprefix(f"{space}.") if space else alias for alias in given]
    return [
        name if "." not in name or not space else alias
        for name, alias in zip(short, given, strict=True)
    ]
