"""JSON Schemas: checked by the `jsonschema` library, references found by `referencing`.

Nothing is fetched: a schema refers to itself, to what was registered as its reference, and to the
dialects' own schemas.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any
from urllib.parse import urljoin

from jsonschema import validators
from jsonschema.exceptions import ValidationError
from referencing import Registry, Resource
from referencing.exceptions import NoSuchResource, Unresolvable
from referencing.jsonschema import specification_with

from headrace.registry.formats import json_changes
from headrace.registry.formats.base import (
    DEPTH_MAX,
    PARTS_MAX,
    Finding,
    InvalidSchemaError,
    Parsed,
)
from headrace.registry.formats.jsontext import dump, load

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from referencing._core import Resolver

    from headrace.registry.formats.base import Referenced

# Where a schema without an address of its own stands.
HOME = "headrace:/schema"
# What says nothing of its dialect has this one, as Confluent's clients take it.
DIALECT = "http://json-schema.org/draft-07/schema#"

# Keywords with a schema, a list of them, and schemas by name.
ONE = ("additionalItems", "additionalProperties", "contains", "else", "if", "items", "not",
       "propertyNames", "then", "unevaluatedItems", "unevaluatedProperties")  # fmt: skip
SOME = ("allOf", "anyOf", "items", "oneOf", "prefixItems")
NAMED = ("$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties",
         "properties")  # fmt: skip


def read(text: str, references: Sequence[Referenced] = (), *, is_new: bool = False) -> Parsed:
    """Reads a schema. A new one must be sound by its dialect. Raises InvalidSchemaError."""
    return JsonParsed(load(text), tuple(references), is_new=is_new)


class JsonParsed(Parsed):
    """A JSON Schema."""

    def __init__(self, tree: Any, references: Sequence[Referenced], *, is_new: bool) -> None:
        """`tree` is its JSON."""
        if not isinstance(tree, dict | bool):
            raise InvalidSchemaError("a JSON Schema is an object, or true or false")
        self.references = references
        self.tree = tree
        self.text = dump(tree)
        dialect = tree.get("$schema") if isinstance(tree, dict) else None
        dialect = dialect if isinstance(dialect, str) else DIALECT
        known = specification_with(DIALECT)
        self.specification = specification_with(dialect, default=known)
        root = self.specification.create_resource(tree)
        self.home = urljoin(HOME, _id_of(root))
        self.registry = self._registry(self.home).with_resource(self.home, root)
        self.place = self.registry.resolver(self.home)
        if is_new:
            # First, because it also enforces the size limits.
            self._check_references(tree, self.place)
            _check(tree, dialect)

    def _registry(self, home: str) -> Registry[Any]:
        """References are found by their names, and by those as seen from the schema."""
        texts = {urljoin(home, one.name): one.text for one in self.references}
        texts |= {one.name: one.text for one in self.references}

        @cache
        def retrieve(uri: str) -> Resource[Any]:
            # An indirect reference is relative to the `$id` or path of the schema that uses it.
            matches = [uri] if uri in texts else [n for n in texts if uri.endswith(f"/{n}")]
            if not matches:
                raise NoSuchResource(ref=uri)  # type: ignore[call-arg]
            return Resource.from_contents(
                load(texts[max(matches, key=len)]), default_specification=self.specification
            )

        known: Registry[Any] = Registry(retrieve=retrieve)  # type: ignore[call-arg]
        return known.combine(validators.SPECIFICATIONS)

    def inside(self, schema: Any, place: Resolver[Any]) -> Resolver[Any]:
        """Where references in a part of a schema are seen from."""
        if isinstance(schema, dict) and ("$id" in schema or "id" in schema):
            part = self.specification.create_resource(schema)
            if _id_of(part):
                return place.in_subresource(part)
        return place

    def is_complete(self) -> bool:
        """Return whether every `$ref` resolves, including those in referenced schemas."""
        try:
            self._check_references(self.tree, self.place)
            for reference in self.references:
                target = self.place.lookup(reference.name)
                self._check_references(target.contents, target.resolver)
        except (InvalidSchemaError, Unresolvable):
            return False
        return True

    def _check_references(self, tree: Any, resolver: Resolver[Any]) -> None:
        for path, schema, place in self._parts(tree, resolver):
            reference = schema.get("$ref") if isinstance(schema, dict) else None
            if not isinstance(reference, str):
                continue
            try:
                place.lookup(reference)
            except (Unresolvable, ValueError) as error:
                why = f"the $ref {reference!r} at {path} leads nowhere"
                if name := reference.partition("#")[0]:
                    why += (
                        ", as nothing is fetched: register what it refers to under a subject, and "
                        f"name that as a reference called {name!r}"
                    )
                raise InvalidSchemaError(why) from error

    def _parts(
        self, tree: Any, resolver: Resolver[Any]
    ) -> Iterator[tuple[str, Any, Resolver[Any]]]:
        """All schemas in this one. Raises InvalidSchemaError."""
        waiting = [("#", tree, resolver, 0)]
        for _ in range(PARTS_MAX):
            if not waiting:
                return
            path, schema, place, depth = waiting.pop()
            place = self.inside(schema, place)
            yield path, schema, place
            if depth >= DEPTH_MAX:
                raise InvalidSchemaError(f"schemas are nested more than {DEPTH_MAX} deep")
            waiting += ((f"{path}/{key}", part, place, depth + 1) for key, part in parts(schema))
        raise InvalidSchemaError(f"the schema has more than {PARTS_MAX} parts")

    def normalized(self) -> Parsed:
        """Keys sorted."""
        return JsonParsed(_sorted(self.tree), self.references, is_new=False)

    def formatted(self, form: str) -> str:  # noqa: ARG002
        """There is no other form."""
        return self.text

    def names(self) -> dict[tuple[int, ...], str]:
        """The title, by which Confluent's clients call it."""
        title = self.tree.get("title") if isinstance(self.tree, dict) else None
        return {(): title} if isinstance(title, str) else {}

    def reads(self, written: Any, *, lenient: bool = False) -> list[Finding]:
        """By the rules of json_changes."""
        try:
            return json_changes.compare(self, written, lenient=lenient)
        except Unresolvable as error:
            raise InvalidSchemaError(f"cannot resolve the $ref {error.ref!r}") from None


def _id_of(resource: Resource[Any]) -> str:
    """Return the `$id`. One that is not a string is left for the metaschema check to report."""
    try:
        return resource.id() or ""
    except AttributeError:
        return ""


def parts(schema: Any) -> Iterator[tuple[str, Any]]:
    """The schemas right below this one, with their paths from there."""
    if not isinstance(schema, dict):
        return
    for key in ONE:
        if isinstance(schema.get(key), dict | bool):
            yield key, schema[key]
    for key in SOME:
        if isinstance(schema.get(key), list):
            yield from ((f"{key}/{index}", part) for index, part in enumerate(schema[key]))
    for key in NAMED:
        if isinstance(schema.get(key), dict):
            named = schema[key].items()
            yield from ((f"{key}/{name}", p) for name, p in named if isinstance(p, dict | bool))


def _check(tree: Any, dialect: str) -> None:
    """Validate a schema against the metaschema of its dialect."""
    validator = validators.validator_for({"$schema": dialect}, default=validators.Draft7Validator)
    try:
        validator(validator.META_SCHEMA).validate(tree)
    except ValidationError as error:
        raise InvalidSchemaError(f"{error.json_path}: {error.message[:300]}") from None
    except RecursionError:
        raise InvalidSchemaError("the schema is nested too deeply") from None


def _sorted(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _sorted(value[key]) for key in sorted(value)}
    return [_sorted(one) for one in value] if isinstance(value, list) else value
