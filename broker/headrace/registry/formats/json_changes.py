"""JSON Schema compatibility: whether a new schema accepts everything that an old one did.

No specification exists, so these are the rules of Confluent's registry. Undecidable changes are
incompatible. An object's content model is open if additionalProperties is absent or true, closed if
it is false, and partially open if it is a schema or there are patternProperties.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING, Any

from headrace.registry.formats.base import Finding, Steps
from headrace.registry.patterns import search

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from referencing._core import Resolver

    from headrace.registry.formats.json_schema import JsonParsed

TYPES = {"array", "boolean", "integer", "null", "number", "object", "string"}
COMBINED = ("allOf", "anyOf", "oneOf")
# Changes that the LENIENT policy allows.
LENIENT = {
    "ADDITIONAL_PROPERTIES_NARROWED",
    "ADDITIONAL_PROPERTIES_REMOVED",
    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
}
# Bounds by type: the keyword, its name in findings, and whether a lower value is stricter.
BOUNDS = {
    "string": (("maxLength", "MAX_LENGTH", True), ("minLength", "MIN_LENGTH", False)),
    "number": (
        ("maximum", "MAXIMUM", True),
        ("exclusiveMaximum", "EXCLUSIVE_MAXIMUM", True),
        ("minimum", "MINIMUM", False),
        ("exclusiveMinimum", "EXCLUSIVE_MINIMUM", False),
    ),
    "array": (("maxItems", "MAX_ITEMS", True), ("minItems", "MIN_ITEMS", False)),
    "object": (
        ("maxProperties", "MAX_PROPERTIES", True),
        ("minProperties", "MIN_PROPERTIES", False),
    ),
}


def compare(reader: JsonParsed, writer: JsonParsed, *, lenient: bool = False) -> list[Finding]:
    """Return the reasons why `reader` may reject data that `writer` accepts."""
    new = _Subschema(reader.tree, reader.resolver, reader)
    old = _Subschema(writer.tree, writer.resolver, writer)
    return _Comparison(LENIENT if lenient else set()).compare(new, old, "#")


@dataclass(frozen=True, slots=True)
class _Subschema:
    """A subschema, with the resolver for its references."""

    schema: Any
    resolver: Resolver[Any]
    root: JsonParsed

    def of(self, schema: Any) -> _Subschema:
        """Wrap a nested schema, following its references."""
        resolver = self.root.resolver_for(schema, self.resolver)
        for _ in range(100):
            reference = schema.get("$ref") if isinstance(schema, dict) else None
            if not isinstance(reference, str):
                break
            resolved = resolver.lookup(reference)
            siblings = {key: value for key, value in schema.items() if key != "$ref"}
            schema, resolver = resolved.contents, resolved.resolver
            if siblings.keys() & _CONSTRAINTS and isinstance(schema, dict):
                schema = {"allOf": [schema, siblings]}
                break
        return _Subschema(schema, resolver, self.root)

    def get(self, key: str, default: Any = None) -> Any:
        return self.schema.get(key, default) if isinstance(self.schema, dict) else default

    def types(self) -> set[str]:
        """Return the accepted types. `number` implies `integer`."""
        declared = self.get("type")
        if declared is None:
            return _types_of_values(self.get("enum"), self.get("const", ...))
        types = {declared} if isinstance(declared, str) else set(declared)
        return types | {"integer"} if "number" in types else types


# Keywords that still constrain a value when they appear next to `$ref`.
_CONSTRAINTS = {
    "type", "properties", "required", "enum", "const", "items", "additionalProperties", "pattern",
    "allOf", "anyOf", "oneOf", "not", "unevaluatedProperties", "unevaluatedItems",
    *(keyword for bounds in BOUNDS.values() for keyword, *_ in bounds),
}  # fmt: skip


def _types_of_values(values: Any, const: Any) -> set[str]:
    values = values if isinstance(values, list) else [] if const is ... else [const]
    names = {
        bool: {"boolean"}, int: {"integer"}, float: {"number"}, str: {"string"}, list: {"array"},
        dict: {"object"}, type(None): {"null"},
    }  # fmt: skip
    return set().union(*(names[type(value)] for value in values)) if values else set(TYPES)


class _Comparison:
    def __init__(self, allowed: set[str]) -> None:
        self._allowed = allowed
        self._steps = Steps()
        # Results by pair. A pair in progress is assumed compatible, which terminates recursion.
        self._results: dict[tuple[int, int], list[Finding]] = {}
        # Keeps temporary schemas alive, so that their id() is not reused.
        self._temporaries: list[Any] = []

    def compare(self, new: _Subschema, old: _Subschema, path: str) -> list[Finding]:
        new, old = new.of(new.schema), old.of(old.schema)
        pair = id(new.schema), id(old.schema)
        if pair in self._results:
            return self._results[pair]
        self._steps.take()
        self._temporaries += (new.schema, old.schema)
        self._results[pair] = []
        findings = dict.fromkeys(self._differences(new, old, path))
        self._results[pair] = [finding for finding in findings if finding.kind not in self._allowed]
        return self._results[pair]

    def _differences(self, new: _Subschema, old: _Subschema, path: str) -> Iterator[Finding]:
        if new.schema is True or new.schema == {} or old.schema is False:
            return
        # Equal schemas can still differ through their references.
        if new.schema == old.schema and not _has_ref(new.schema):
            return
        if new.schema is False:
            yield _finding("TYPE_NARROWED", path, "no longer accepts any value")
        elif any(part.get(key) is not None for part in (new, old) for key in COMBINED):
            yield from self._combined(new, old, path)
        else:
            yield from self._plain(new, old, path)

    def _plain(self, new: _Subschema, old: _Subschema, path: str) -> Iterator[Finding]:
        before, after = old.types(), new.types()
        if not before <= after:
            # Kafka Connect writes the same decimal as a number or as a base64 string.
            if new.get("connect.type") == old.get("connect.type") == "bytes":
                return
            old_types, new_types = " or ".join(sorted(before)), " or ".join(sorted(after))
            kind = "TYPE_NARROWED" if before & after else "TYPE_CHANGED"
            reason = f"changed type from {old_types} to {new_types}: keep the old types"
            yield _finding(kind, path, reason)
            return
        yield from _values(new, old, path)
        checks: dict[str, Callable[[_Subschema, _Subschema, str], Iterator[Finding]]] = {
            "string": _strings,
            "number": _numbers,
            "array": self._arrays,
            "object": self._objects,
        }
        for kind, check in checks.items():
            if kind in before or (kind == "number" and "integer" in before):
                yield from _bounds(new, old, kind, path)
                yield from check(new, old, path)
        yield from self._not(new, old, path)
        # Like Confluent's registry, notice a new condition but do not compare existing ones.
        if new.get("if") is not None and old.get("if") is None:
            yield _finding("CONDITION_CHANGED", f"{path}/if", "is a new condition")

    def _not(self, new: _Subschema, old: _Subschema, path: str) -> Iterator[Finding]:
        if new.get("not") is None:
            return
        negated, before = new.of(new.get("not")), old.get("not")
        # Everything that is rejected now must have been rejected before.
        if before is None or self.compare(old.of(before), negated, f"{path}/not"):
            yield _finding("NOT_TYPE_EXTENDED", f"{path}/not", "rejects more values than before")

    # -- combined schemas --

    def _combined(  # noqa: C901 - a case for each pair of keywords
        self, new: _Subschema, old: _Subschema, path: str
    ) -> Iterator[Finding]:
        (old_keyword, old_branches), (new_keyword, new_branches) = _branches(old), _branches(new)
        old_siblings, new_siblings = _siblings(old), _siblings(new)
        if new_siblings is not None:
            # Sibling keywords apply to every branch.
            old_base = old if old_siblings is None else old.of(self._retain(old_siblings))
            if old_keyword is None or old_siblings is not None or old_keyword == "allOf":
                yield from self._plain(new.of(self._retain(new_siblings)), old_base, path)
            else:
                for index, branch in enumerate(old_branches):
                    yield from self.compare(
                        new.of(self._retain(new_siblings)),
                        old.of(branch),
                        f"{path}/{old_keyword}/{index}",
                    )
        if new_keyword is None:
            return
        if old_keyword is None:
            old_branches, old_keyword = [old.schema], new_keyword
        if new_keyword == "allOf" and old_keyword != "allOf":
            old_branches, old_keyword = [old.schema], "allOf"
        matched = self._matched(new, new_branches, old, old_branches, path)
        if new_keyword == "allOf":
            if matched < len(new_branches):
                reason = (
                    "adds a condition that older data may not meet: allOf can only lose conditions"
                )
                yield _finding("PRODUCT_TYPE_EXTENDED", f"{path}/allOf", reason)
        elif old_keyword == "allOf":
            if not matched:
                reason = "matches none of the old subschemas: keep the old schema as a branch"
                yield _finding("COMBINED_TYPE_CHANGED", f"{path}/{new_keyword}", reason)
        elif matched < len(old_branches) or (
            new_keyword == "oneOf" and old_keyword == "anyOf" and len(old_branches) > 1
        ):
            reason = f"no longer has all its branches: {new_keyword} can only gain branches"
            yield _finding("SUM_TYPE_NARROWED", f"{path}/{new_keyword}", reason)

    def _retain(self, schema: Any) -> Any:
        self._temporaries.append(schema)
        return schema

    def _matched(
        self,
        new: _Subschema,
        new_branches: list[Any],
        old: _Subschema,
        old_branches: list[Any],
        path: str,
    ) -> int:
        """Return the size of a maximum matching between compatible new and old branches."""
        partner: dict[int, int] = {}

        @cache
        def is_compatible(new_index: int, old_index: int) -> bool:
            return not self.compare(
                new.of(new_branches[new_index]),
                old.of(old_branches[old_index]),
                f"{path}/{new_index}",
            )

        def augment(new_index: int, seen: set[int]) -> bool:
            for old_index in _nearest_first(new_index, len(old_branches)):
                self._steps.take()
                if old_index not in seen and is_compatible(new_index, old_index):
                    seen.add(old_index)
                    if old_index not in partner or augment(partner[old_index], seen):
                        partner[old_index] = new_index
                        return True
            return False

        return sum(augment(new_index, set()) for new_index in range(len(new_branches)))

    # -- arrays --

    def _arrays(self, new: _Subschema, old: _Subschema, path: str) -> Iterator[Finding]:
        if new.get("uniqueItems") is True and old.get("uniqueItems") is not True:
            reason = "now requires unique items, but older data may have duplicates"
            yield _finding("UNIQUE_ITEMS_ADDED", f"{path}/uniqueItems", reason)
        (before, old_rest), (after, new_rest) = _items(old), _items(new)
        for index in range(max(len(before), len(after))):
            old_item = before[index] if index < len(before) else old_rest
            new_item = after[index] if index < len(after) else new_rest
            yield from self.compare(new.of(new_item), old.of(old_item), f"{path}/items/{index}")
        yield from self.compare(new.of(new_rest), old.of(old_rest), f"{path}/items")

    # -- objects --

    def _objects(self, new: _Subschema, old: _Subschema, path: str) -> Iterator[Finding]:
        before, after = _properties(old), _properties(new)
        for name in before.keys() | after.keys():
            subpath = f"{path}/properties/{name}"
            if name not in before:
                yield from self._added(new, old, name, subpath)
            elif name not in after:
                yield from self._removed(new, old, name, subpath)
            else:
                yield from self.compare(new.of(after[name]), old.of(before[name]), subpath)
        yield from _required(new, old, path)
        yield from self._additional_properties(new, old, path)
        yield from self._dependencies(new, old, path)

    def _added(self, new: _Subschema, old: _Subschema, name: str, path: str) -> Iterator[Finding]:
        schema = _properties(new)[name]
        if schema is True or schema == {}:
            return
        covering, is_partially_open = _covering(old, name)
        if covering is False:
            return
        if not is_partially_open:
            reason = (
                f"adds the property '{name}' to an open content model, so older data may use this "
                'name with another type. To add properties, set "additionalProperties": false '
                "from the first version, or use the compatibility policy LENIENT or the level "
                "FORWARD"
            )
            yield _finding("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", path, reason)
        elif self.compare(new.of(schema), old.of(covering), path):
            reason = f"adds the property '{name}', which may have another type in older data"
            kind = "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
            yield _finding(kind, path, reason)

    def _removed(self, new: _Subschema, old: _Subschema, name: str, path: str) -> Iterator[Finding]:
        schema = _properties(old)[name]
        covering, is_partially_open = _covering(new, name)
        if schema is False or (covering is True and not is_partially_open):
            return
        if covering is False:
            reason = f"removes the property '{name}' from a closed content model: keep it"
            yield _finding("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", path, reason)
        elif self.compare(new.of(covering), old.of(schema), path):
            reason = (
                f"removes the property '{name}', whose type is not allowed for additional "
                "properties"
            )
            kind = "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
            yield _finding(kind, path, reason)

    def _additional_properties(
        self, new: _Subschema, old: _Subschema, path: str
    ) -> Iterator[Finding]:
        subpath = f"{path}/additionalProperties"
        before, after = _additional(old), _additional(new)
        if after is False and before is not False:
            reason = "no longer allows additional properties, which older data may have"
            yield _finding("ADDITIONAL_PROPERTIES_REMOVED", subpath, reason)
        elif self.compare(new.of(after), old.of(before), subpath):
            reason = "restricts additional properties more than before"
            yield _finding("ADDITIONAL_PROPERTIES_NARROWED", subpath, reason)

    def _dependencies(self, new: _Subschema, old: _Subschema, path: str) -> Iterator[Finding]:
        before, after = _dependent(old), _dependent(new)
        for name, dependency in after.items():
            subpath = f"{path}/dependencies/{name}"
            if name not in before:
                reason = f"adds a dependency for '{name}' that older data may not meet"
                yield _finding("DEPENDENCY_ADDED", subpath, reason)
            elif isinstance(dependency, list) and isinstance(before[name], list):
                if not set(dependency) <= set(before[name]):
                    reason = f"requires more properties when '{name}' is set"
                    yield _finding("DEPENDENCY_ARRAY_EXTENDED", subpath, reason)
            elif isinstance(dependency, list) or isinstance(before[name], list):
                yield _finding("DEPENDENCY_CHANGED", subpath, "changes the kind of dependency")
            else:
                yield from self.compare(new.of(dependency), old.of(before[name]), subpath)


def _finding(kind: str, path: str, reason: str) -> Finding:
    return Finding(kind, path, f"The schema at path '{path}' {reason}")


def _nearest_first(start: int, count: int) -> Iterator[int]:
    """Yield range(count) by distance from `start`, since branches rarely move far."""
    start = min(start, count - 1)
    for distance in range(count):
        if start - distance >= 0:
            yield start - distance
        if distance and start + distance < count:
            yield start + distance


def _hashable(value: Any) -> Any:
    """Return a key that is equal for equal JSON values."""
    if isinstance(value, dict):
        return frozenset((key, _hashable(inner)) for key, inner in value.items())
    if isinstance(value, list):
        return tuple(map(_hashable, value))
    return type(value) is bool, value


def _has_ref(schema: Any) -> bool:
    return '"$ref"' in str(schema).replace("'", '"')


def _branches(part: _Subschema) -> tuple[str | None, list[Any]]:
    combined = [(key, part.get(key)) for key in COMBINED if part.get(key) is not None]
    if len(combined) > 1:
        # Several combining keywords must all hold.
        return "allOf", [{key: branches} for key, branches in combined]
    if not combined:
        return None, []
    keyword, branches = combined[0]
    return keyword, list({_hashable(branch): branch for branch in branches}.values())


def _siblings(part: _Subschema) -> dict[str, Any] | None:
    """Return the constraints next to allOf, anyOf or oneOf, or None if there are none."""
    if not isinstance(part.schema, dict):
        return None
    rest = {key: value for key, value in part.schema.items() if key not in COMBINED}
    return rest if rest.keys() & _CONSTRAINTS else None


def _values(new: _Subschema, old: _Subschema, path: str) -> Iterator[Finding]:
    def allowed(part: _Subschema) -> list[Any] | None:
        const = part.get("const", ...)
        values: list[Any] | None = part.get("enum") if const is ... else [const]
        return values

    before, after = allowed(old), allowed(new)
    if after is None:
        return
    remaining = set(map(_hashable, after))
    missing = [value for value in before or () if _hashable(value) not in remaining]
    if before is None or missing:
        change = f" lacks {', '.join(map(str, missing))[:200]}" if missing else " is new"
        kind = "ENUM_ARRAY_NARROWED" if missing else "ENUM_ARRAY_ADDED"
        yield _finding(kind, f"{path}/enum", f"accepts fewer values: its enum{change}")


def _bounds(new: _Subschema, old: _Subschema, kind: str, path: str) -> Iterator[Finding]:
    for keyword, name, less_is_stricter in BOUNDS[kind]:
        before, after = old.get(keyword), new.get(keyword)
        if after is None or isinstance(after, bool):
            # In draft-04, this is a flag that makes minimum or maximum exclusive.
            if after is True and before is not True:
                yield _finding(f"{name}_ADDED", f"{path}/{keyword}", "makes its bound exclusive")
        elif before is None or isinstance(before, bool):
            if not less_is_stricter and after <= 0 and kind != "number":
                continue
            reason = f"adds {keyword} {after}, which older data may violate"
            yield _finding(f"{name}_ADDED", f"{path}/{keyword}", reason)
        elif after != before and (after < before) == less_is_stricter:
            direction = "DECREASED" if after < before else "INCREASED"
            reason = f"changes {keyword} from {before} to {after}, which older data may violate"
            yield _finding(f"{name}_{direction}", f"{path}/{keyword}", reason)


def _strings(new: _Subschema, old: _Subschema, path: str) -> Iterator[Finding]:
    before, after = old.get("pattern"), new.get("pattern")
    if after is not None and after != before:
        kind = "PATTERN_ADDED" if before is None else "PATTERN_CHANGED"
        reason = "has a pattern that older data may not match: patterns can only be removed"
        yield _finding(kind, f"{path}/pattern", reason)


def _numbers(new: _Subschema, old: _Subschema, path: str) -> Iterator[Finding]:
    before, after = old.get("multipleOf"), new.get("multipleOf")
    if after is None or (before is not None and (before / after).is_integer()):
        return
    kind = "MULTIPLE_OF_ADDED" if before is None else "MULTIPLE_OF_CHANGED"
    reason = f"now requires multiples of {after}, which older data may violate"
    yield _finding(kind, f"{path}/multipleOf", reason)


def _items(part: _Subschema) -> tuple[list[Any], Any]:
    """Return the positional item schemas, and the schema for the remaining items."""
    first, rest = part.get("prefixItems"), part.get("unevaluatedItems", True)
    if first is not None:
        return first, part.get("items", rest)
    items = part.get("items", rest)
    return (items, part.get("additionalItems", rest)) if isinstance(items, list) else ([], items)


def _properties(part: _Subschema) -> dict[str, Any]:
    properties: dict[str, Any] = part.get("properties") or {}
    return properties


def _additional(part: _Subschema) -> Any:
    """Return the schema for properties that the object does not declare."""
    return part.get("additionalProperties", part.get("unevaluatedProperties", True))


def _covering(part: _Subschema, name: str) -> tuple[Any, bool]:
    """Return the schema for an undeclared property, and whether the model is partially open."""
    for pattern, schema in (part.get("patternProperties") or {}).items():
        try:
            if search(pattern, name):
                return schema, True
        except ValueError:
            # Not every Java pattern is valid here.
            return False, True
    additional = _additional(part)
    return additional, isinstance(additional, dict) and bool(additional)


def _required(new: _Subschema, old: _Subschema, path: str) -> Iterator[Finding]:
    before, properties = old.get("required"), _properties(new)
    before = set(before) if isinstance(before, list) else set()
    was_open = _additional(old) is True and not old.get("patternProperties")
    after = new.get("required")
    for name in after if isinstance(after, list) else ():
        schema = properties.get(name)
        # Like Confluent's registry, skip names that have no schema to compare.
        if schema is None or (was_open and name not in _properties(old) and schema in (True, {})):
            continue
        has_default = isinstance(schema, dict) and "default" in schema
        if name not in before and not has_default:
            reason = f"requires the property '{name}', which older data may lack: give it a default"
            yield _finding("REQUIRED_ATTRIBUTE_ADDED", f"{path}/required/{name}", reason)


def _dependent(part: _Subschema) -> dict[str, Any]:
    keywords = ("dependencies", "dependentRequired", "dependentSchemas")
    return {
        name: dependency for key in keywords for name, dependency in (part.get(key) or {}).items()
    }
