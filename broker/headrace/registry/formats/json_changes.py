"""Whether a JSON Schema takes all that another one took.

There is no specification of it; these are the rules of Confluent's registry. Where they cannot tell
they say no. An object is open if it takes properties that it does not name: additionalProperties
is absent or true. With false it is closed, with a schema or patternProperties partly open.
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
# Taken under the policy LENIENT.
LENIENT = {
    "ADDITIONAL_PROPERTIES_NARROWED",
    "ADDITIONAL_PROPERTIES_REMOVED",
    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
}
# Bounds by type: the keyword, its name in findings, and whether less is stricter.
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
    """What keeps `reader` from taking all that `writer` took."""
    comparison = _Comparison(reader, writer)
    found = comparison.compare(
        _Part(reader.tree, reader.place, reader), _Part(writer.tree, writer.place, writer), "#"
    )
    return [one for one in found if not lenient or one.kind not in LENIENT]


@dataclass(frozen=True, slots=True)
class _Part:
    """A schema, and where its references are seen from."""

    schema: Any
    place: Resolver[Any]
    whole: JsonParsed

    def of(self, schema: Any) -> _Part:
        """A part of it, with references followed."""
        place = self.whole.inside(schema, self.place)
        for _ in range(100):
            reference = schema.get("$ref") if isinstance(schema, dict) else None
            if not isinstance(reference, str):
                break
            found = place.lookup(reference)
            others = {key: value for key, value in schema.items() if key != "$ref"}
            schema, place = found.contents, found.resolver
            if others.keys() & _LIMITS and isinstance(schema, dict):
                schema = {"allOf": [schema, others]}
                break
        return _Part(schema, place, self.whole)

    def get(self, key: str, default: Any = None) -> Any:
        return self.schema.get(key, default) if isinstance(self.schema, dict) else default

    def types(self) -> set[str]:
        """What it takes; number has integer in it."""
        given = self.get("type")
        if given is None:
            return _types_of_values(self.get("enum"), self.get("const", ...))
        types = {given} if isinstance(given, str) else set(given)
        return types | {"integer"} if "number" in types else types


# Keywords that count beside a `$ref`.
_LIMITS = {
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
    def __init__(self, reader: JsonParsed, writer: JsonParsed) -> None:
        self._steps = Steps()
        self._ends = (reader, writer)
        # Pairs that were looked at; one in work counts as good, since a schema may hold itself.
        self._known: dict[tuple[int, int], list[Finding]] = {}
        # what was made for a moment must not share its identity with what comes after it
        self._kept: list[Any] = []

    def compare(self, new: _Part, old: _Part, path: str) -> list[Finding]:
        new, old = new.of(new.schema), old.of(old.schema)
        pair = id(new.schema), id(old.schema)
        if pair in self._known:
            return self._known[pair]
        self._steps.take()
        self._kept += (new.schema, old.schema)
        self._known[pair] = []
        self._known[pair] = found = list(dict.fromkeys(self._differences(new, old, path)))
        return found

    def _differences(self, new: _Part, old: _Part, path: str) -> Iterator[Finding]:
        if new.schema is True or new.schema == {} or old.schema is False:
            return
        # the same text may refer to other things
        if new.schema == old.schema and not _refers(new.schema):
            return
        if new.schema is False:
            yield _finding("TYPE_NARROWED", path, "takes nothing any more")
        elif any(part.get(key) is not None for part in (new, old) for key in COMBINED):
            yield from self._combined(new, old, path)
        else:
            yield from self._plain(new, old, path)

    def _plain(self, new: _Part, old: _Part, path: str) -> Iterator[Finding]:
        before, after = old.types(), new.types()
        if not before <= after:
            # Kafka Connect writes the same decimal as a number or as a base64 string.
            if new.get("connect.type") == old.get("connect.type") == "bytes":
                return
            was, now = sorted(before), sorted(after)
            kind = "TYPE_NARROWED" if before & after else "TYPE_CHANGED"
            why = f"is {' or '.join(now)} and was {' or '.join(was)}: keep the types that it had"
            yield _finding(kind, path, why)
            return
        yield from _values(new, old, path)
        checks: dict[str, Callable[[_Part, _Part, str], Iterator[Finding]]] = {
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

    def _not(self, new: _Part, old: _Part, path: str) -> Iterator[Finding]:
        if new.get("not") is None:
            return
        refused, before = new.of(new.get("not")), old.get("not")
        # what is refused now must have been refused before
        if before is None or self.compare(old.of(before), refused, f"{path}/not"):
            yield _finding("NOT_TYPE_EXTENDED", f"{path}/not", "refuses more than before")

    # -- combined schemas --

    def _combined(  # noqa: C901 - a case for each pair of keywords
        self, new: _Part, old: _Part, path: str
    ) -> Iterator[Finding]:
        (before, its), (after, ours) = _branches(old), _branches(new)
        rest_before, rest_after = _rest(old), _rest(new)
        if rest_after is not None:
            # what stands beside the branches counts for each of them
            inside = old if rest_before is None else old.of(self._keep(rest_before))
            if before is None or rest_before is not None or before == "allOf":
                yield from self._plain(new.of(self._keep(rest_after)), inside, path)
            else:
                for at, branch in enumerate(its):
                    yield from self.compare(
                        new.of(self._keep(rest_after)), old.of(branch), f"{path}/{before}/{at}"
                    )
        if after is None:
            return
        if before is None:
            its, before = [old.schema], after
        if after == "allOf" and before != "allOf":
            its, before = [old.schema], "allOf"
        matched = self._matched(new, ours, old, its, path)
        if after == "allOf":
            if matched < len(ours):
                why = (
                    "has a condition that older data may not fulfil: allOf may lose conditions only"
                )
                yield _finding("PRODUCT_TYPE_EXTENDED", f"{path}/allOf", why)
        elif before == "allOf":
            if not matched:
                why = "takes none of what it took: keep what was there as a branch"
                yield _finding("COMBINED_TYPE_CHANGED", f"{path}/{after}", why)
        elif matched < len(its) or (after == "oneOf" and before == "anyOf" and len(its) > 1):
            why = f"lacks branches that it had: {after} may get more of them only"
            yield _finding("SUM_TYPE_NARROWED", f"{path}/{after}", why)

    def _keep(self, schema: Any) -> Any:
        self._kept.append(schema)
        return schema

    def _matched(self, new: _Part, ours: list[Any], old: _Part, its: list[Any], path: str) -> int:
        """Pairs in which a new branch takes what an old one took: as many as there can be."""
        partner: dict[int, int] = {}

        @cache
        def fits(one: int, other: int) -> bool:
            return not self.compare(new.of(ours[one]), old.of(its[other]), f"{path}/{one}")

        def place(one: int, seen: set[int]) -> bool:
            for other in _nearest_first(one, len(its)):
                self._steps.take()
                if other not in seen and fits(one, other):
                    seen.add(other)
                    if other not in partner or place(partner[other], seen):
                        partner[other] = one
                        return True
            return False

        return sum(place(one, set()) for one in range(len(ours)))

    # -- arrays --

    def _arrays(self, new: _Part, old: _Part, path: str) -> Iterator[Finding]:
        if new.get("uniqueItems") is True and old.get("uniqueItems") is not True:
            why = "asks for different items, which older data may lack"
            yield _finding("UNIQUE_ITEMS_ADDED", f"{path}/uniqueItems", why)
        (before, rest), (after, other) = _items(old), _items(new)
        for at in range(max(len(before), len(after))):
            was = before[at] if at < len(before) else rest
            now = after[at] if at < len(after) else other
            yield from self.compare(new.of(now), old.of(was), f"{path}/items/{at}")
        yield from self.compare(new.of(other), old.of(rest), f"{path}/items")

    # -- objects --

    def _objects(self, new: _Part, old: _Part, path: str) -> Iterator[Finding]:
        before, after = _properties(old), _properties(new)
        for name in before.keys() | after.keys():
            at = f"{path}/properties/{name}"
            if name not in before:
                yield from self._added(new, old, name, at)
            elif name not in after:
                yield from self._removed(new, old, name, at)
            else:
                yield from self.compare(new.of(after[name]), old.of(before[name]), at)
        yield from _required(new, old, path)
        yield from self._others(new, old, path)
        yield from self._dependencies(new, old, path)

    def _added(self, new: _Part, old: _Part, name: str, path: str) -> Iterator[Finding]:
        schema = _properties(new)[name]
        if schema is True or schema == {}:
            return
        covering, is_partly = _covering(old, name)
        if covering is False:
            return
        if not is_partly:
            why = (
                f"is a new property '{name}' of an object that took any property before, so that "
                "older data may hold something else under this name. Objects can get properties "
                'if they have "additionalProperties": false from the beginning; or set the '
                "compatibility policy LENIENT, or the level FORWARD"
            )
            yield _finding("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", path, why)
        elif self.compare(new.of(schema), old.of(covering), path):
            why = f"is a new property '{name}', which older data may hold with another type"
            kind = "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
            yield _finding(kind, path, why)

    def _removed(self, new: _Part, old: _Part, name: str, path: str) -> Iterator[Finding]:
        schema = _properties(old)[name]
        covering, is_partly = _covering(new, name)
        if schema is False or (covering is True and not is_partly):
            return
        if covering is False:
            why = f"has no property '{name}' any more and takes no other: keep it"
            yield _finding("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", path, why)
        elif self.compare(new.of(covering), old.of(schema), path):
            why = f"has no property '{name}' any more, and takes others only with another type"
            kind = "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
            yield _finding(kind, path, why)

    def _others(self, new: _Part, old: _Part, path: str) -> Iterator[Finding]:
        """Properties that have no name here."""
        at = f"{path}/additionalProperties"
        before, after = _additional(old), _additional(new)
        if after is False and before is not False:
            why = "takes no other properties any more, which older data may have"
            yield _finding("ADDITIONAL_PROPERTIES_REMOVED", at, why)
        elif self.compare(new.of(after), old.of(before), at):
            why = "takes fewer other properties than before"
            yield _finding("ADDITIONAL_PROPERTIES_NARROWED", at, why)

    def _dependencies(self, new: _Part, old: _Part, path: str) -> Iterator[Finding]:
        before, after = _dependent(old), _dependent(new)
        for name, needed in after.items():
            at = f"{path}/dependencies/{name}"
            if name not in before:
                why = f"asks for more where '{name}' is set, which older data may lack"
                yield _finding("DEPENDENCY_ADDED", at, why)
            elif isinstance(needed, list) and isinstance(before[name], list):
                if not set(needed) <= set(before[name]):
                    why = f"asks for more properties where '{name}' is set"
                    yield _finding("DEPENDENCY_ARRAY_EXTENDED", at, why)
            elif isinstance(needed, list) or isinstance(before[name], list):
                yield _finding("DEPENDENCY_CHANGED", at, "asks for something else than before")
            else:
                yield from self.compare(new.of(needed), old.of(before[name]), at)


def _finding(kind: str, path: str, why: str) -> Finding:
    return Finding(kind, path, f"What is at path '{path}' {why}")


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


def _refers(schema: Any) -> bool:
    return '"$ref"' in str(schema).replace("'", '"')


def _branches(part: _Part) -> tuple[str | None, list[Any]]:
    found = [(key, part.get(key)) for key in COMBINED if part.get(key) is not None]
    if len(found) > 1:
        # all of them count
        return "allOf", [{key: branches} for key, branches in found]
    if not found:
        return None, []
    keyword, branches = found[0]
    return keyword, list({_hashable(branch): branch for branch in branches}.values())


def _rest(part: _Part) -> dict[str, Any] | None:
    """What a combined schema asks for beside its branches."""
    if not isinstance(part.schema, dict):
        return None
    rest = {key: value for key, value in part.schema.items() if key not in COMBINED}
    return rest if rest.keys() & _LIMITS else None


def _values(new: _Part, old: _Part, path: str) -> Iterator[Finding]:
    def allowed(part: _Part) -> list[Any] | None:
        const = part.get("const", ...)
        found: list[Any] | None = part.get("enum") if const is ... else [const]
        return found

    before, after = allowed(old), allowed(new)
    if after is None:
        return
    remaining = set(map(_hashable, after))
    missing = [value for value in before or () if _hashable(value) not in remaining]
    if before is None or missing:
        gone = f" lacks {', '.join(map(str, missing))[:200]}" if missing else " is new"
        kind = "ENUM_ARRAY_NARROWED" if missing else "ENUM_ARRAY_ADDED"
        yield _finding(kind, f"{path}/enum", f"takes fewer values: its list{gone}")


def _bounds(new: _Part, old: _Part, kind: str, path: str) -> Iterator[Finding]:
    for keyword, name, less_is_stricter in BOUNDS[kind]:
        before, after = old.get(keyword), new.get(keyword)
        if after is None or isinstance(after, bool):
            # in draft-04 it says only how to read the other bound
            if after is True and before is not True:
                yield _finding(f"{name}_ADDED", f"{path}/{keyword}", "excludes its bound now")
        elif before is None or isinstance(before, bool):
            if not less_is_stricter and after <= 0 and kind != "number":
                continue
            why = f"has {keyword} {after}, and had none: older data may lie outside"
            yield _finding(f"{name}_ADDED", f"{path}/{keyword}", why)
        elif after != before and (after < before) == less_is_stricter:
            moved = "DECREASED" if after < before else "INCREASED"
            why = f"has {keyword} {after}, and had {before}: older data may lie outside"
            yield _finding(f"{name}_{moved}", f"{path}/{keyword}", why)


def _strings(new: _Part, old: _Part, path: str) -> Iterator[Finding]:
    before, after = old.get("pattern"), new.get("pattern")
    if after is not None and after != before:
        kind = "PATTERN_ADDED" if before is None else "PATTERN_CHANGED"
        why = "has a pattern that older data may not match: patterns can only be removed"
        yield _finding(kind, f"{path}/pattern", why)


def _numbers(new: _Part, old: _Part, path: str) -> Iterator[Finding]:
    before, after = old.get("multipleOf"), new.get("multipleOf")
    if after is None or (before is not None and (before / after).is_integer()):
        return
    kind = "MULTIPLE_OF_ADDED" if before is None else "MULTIPLE_OF_CHANGED"
    why = f"takes only multiples of {after}: older data may hold others"
    yield _finding(kind, f"{path}/multipleOf", why)


def _items(part: _Part) -> tuple[list[Any], Any]:
    """Schemas by position, and that of the items after them."""
    first, rest = part.get("prefixItems"), part.get("unevaluatedItems", True)
    if first is not None:
        return first, part.get("items", rest)
    items = part.get("items", rest)
    return (items, part.get("additionalItems", rest)) if isinstance(items, list) else ([], items)


def _properties(part: _Part) -> dict[str, Any]:
    found: dict[str, Any] = part.get("properties") or {}
    return found


def _additional(part: _Part) -> Any:
    """Return the schema for properties that the object does not declare."""
    return part.get("additionalProperties", part.get("unevaluatedProperties", True))


def _covering(part: _Part, name: str) -> tuple[Any, bool]:
    """What an object asks of a property that it does not name, and whether that is a schema."""
    for pattern, schema in (part.get("patternProperties") or {}).items():
        try:
            if search(pattern, name):
                return schema, True
        except ValueError:
            # Java's patterns are not all Python's
            return False, True
    others = _additional(part)
    return others, isinstance(others, dict) and bool(others)


def _required(new: _Part, old: _Part, path: str) -> Iterator[Finding]:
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
            why = f"asks for the property '{name}', which older data may lack: give it a default"
            yield _finding("REQUIRED_ATTRIBUTE_ADDED", f"{path}/required/{name}", why)


def _dependent(part: _Part) -> dict[str, Any]:
    keywords = ("dependencies", "dependentRequired", "dependentSchemas")
    return {name: needed for key in keywords for name, needed in (part.get(key) or {}).items()}
