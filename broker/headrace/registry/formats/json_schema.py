"""JSON Schema, validated with `jsonschema` and resolved with `referencing`.

References are never fetched. They resolve to the schema itself, its registered references, or a
metaschema.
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
from headrace.registry.formats.base import DEPTH_MAX, PARTS_MAX, Finding, InvalidSchemaError, Parsed
from headrace.registry.formats.jsontext import dump, load, sort_keys

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from referencing._core import Resolver

    from headrace.registry.formats.base import Referenced

# The base URI of a schema without `$id`.
DEFAULT_BASE_URI = "headrace:/schema"
# The dialect of a schema without `$schema`, as in Confluent's clients.
DEFAULT_DIALECT = "http://json-schema.org/draft-07/schema#"

# Keywords whose value is a schema, a list of schemas, or a map of schemas.
SCHEMA_KEYWORDS = (
    "additionalItems", "additionalProperties", "contains", "else", "if", "items", "not",
    "propertyNames", "then", "unevaluatedItems", "unevaluatedProperties",
)  # fmt: skip
LIST_KEYWORDS = ("allOf", "anyOf", "items", "oneOf", "prefixItems")
MAP_KEYWORDS = (
    "$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties",
)  # fmt: skip


def read(text: str, references: Sequence[Referenced] = (), *, is_new: bool = False) -> Parsed:
    """Parse a schema. A new one must be valid in its dialect. Raise InvalidSchemaError."""
    return JsonParsed(load(text), tuple(references), is_new=is_new)


class JsonParsed(Parsed):
    def __init__(self, tree: Any, references: Sequence[Referenced], *, is_new: bool) -> None:
        if not isinstance(tree, dict | bool):
            raise InvalidSchemaError("a JSON Schema must be an object or a boolean")
        self.references = references
        self.tree = tree
        self.text = dump(tree)
        dialect = tree.get("$schema") if isinstance(tree, dict) else None
        dialect = dialect if isinstance(dialect, str) else DEFAULT_DIALECT
        default = specification_with(DEFAULT_DIALECT)
        self.specification = specification_with(dialect, default=default)
        root = self.specification.create_resource(tree)
        self.base_uri = urljoin(DEFAULT_BASE_URI, _id_of(root))
        self.registry = self._registry(self.base_uri).with_resource(self.base_uri, root)
        self.resolver = self.registry.resolver(self.base_uri)
        if is_new:
            # First, because it also enforces the size limits.
            self._check_references(tree, self.resolver)
            _check(tree, dialect)

    def _registry(self, base_uri: str) -> Registry[Any]:
        """Index the references by name, both as written and resolved against the base URI."""
        texts = {urljoin(base_uri, reference.name): reference.text for reference in self.references}
        texts |= {reference.name: reference.text for reference in self.references}

        @cache
        def retrieve(uri: str) -> Resource[Any]:
            # An indirect reference is relative to the `$id` or path of the schema that uses it.
            matches = [uri] if uri in texts else [n for n in texts if uri.endswith(f"/{n}")]
            if not matches:
                raise NoSuchResource(ref=uri)  # type: ignore[call-arg]
            return Resource.from_contents(
                load(texts[max(matches, key=len)]), default_specification=self.specification
            )

        registry: Registry[Any] = Registry(retrieve=retrieve)  # type: ignore[call-arg]
        return registry.combine(validators.SPECIFICATIONS)

    def resolver_for(self, schema: Any, resolver: Resolver[Any]) -> Resolver[Any]:
        """Return the resolver for a subschema, whose `$id` may change the base URI."""
        if isinstance(schema, dict) and ("$id" in schema or "id" in schema):
            part = self.specification.create_resource(schema)
            if _id_of(part):
                return resolver.in_subresource(part)
        return resolver

    def is_complete(self) -> bool:
        """Return whether every `$ref` resolves, including those in referenced schemas."""
        try:
            self._check_references(self.tree, self.resolver)
            for reference in self.references:
                target = self.resolver.lookup(reference.name)
                self._check_references(target.contents, target.resolver)
        except (InvalidSchemaError, Unresolvable):
            return False
        return True

    def _check_references(self, tree: Any, root_resolver: Resolver[Any]) -> None:
        for path, schema, resolver in self._walk(tree, root_resolver):
            reference = schema.get("$ref") if isinstance(schema, dict) else None
            if not isinstance(reference, str):
                continue
            try:
                resolver.lookup(reference)
            except (Unresolvable, ValueError) as error:
                reason = f"cannot resolve the $ref {reference!r} at {path}"
                if name := reference.partition("#")[0]:
                    reason += (
                        "; remote schemas are not fetched, so register the target under a "
                        f"subject and add it as a reference named {name!r}"
                    )
                raise InvalidSchemaError(reason) from error

    def _walk(
        self, tree: Any, root_resolver: Resolver[Any]
    ) -> Iterator[tuple[str, Any, Resolver[Any]]]:
        """Yield every subschema. Raise InvalidSchemaError if a size limit is exceeded."""
        pending = [("#", tree, root_resolver, 0)]
        for _ in range(PARTS_MAX):
            if not pending:
                return
            path, schema, resolver, depth = pending.pop()
            resolver = self.resolver_for(schema, resolver)
            yield path, schema, resolver
            if depth >= DEPTH_MAX:
                raise InvalidSchemaError(f"schemas are nested more than {DEPTH_MAX} deep")
            pending += (
                (f"{path}/{key}", part, resolver, depth + 1) for key, part in subschemas(schema)
            )
        raise InvalidSchemaError(f"the schema has more than {PARTS_MAX} parts")

    def normalized(self) -> Parsed:
        return JsonParsed(sort_keys(self.tree), self.references, is_new=False)

    def formatted(self, form: str) -> str:  # noqa: ARG002
        return self.text

    def names(self) -> dict[tuple[int, ...], str]:
        """Return the title, which Confluent's clients use as the record name."""
        title = self.tree.get("title") if isinstance(self.tree, dict) else None
        return {(): title} if isinstance(title, str) else {}

    def reads(self, written: Any, *, lenient: bool = False) -> list[Finding]:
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


def subschemas(schema: Any) -> Iterator[tuple[str, Any]]:
    """Yield the direct subschemas with their relative paths."""
    if not isinstance(schema, dict):
        return
    for key in SCHEMA_KEYWORDS:
        if isinstance(schema.get(key), dict | bool):
            yield key, schema[key]
    for key in LIST_KEYWORDS:
        if isinstance(schema.get(key), list):
            yield from ((f"{key}/{index}", part) for index, part in enumerate(schema[key]))
    for key in MAP_KEYWORDS:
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
