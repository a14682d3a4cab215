"""The functions that worker processes run for the registry. They take and return plain data."""

from __future__ import annotations

import difflib
import hashlib
import json
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from headrace.registry import formats
from headrace.registry.formats import AVRO, PROTOBUF, InvalidSchemaError
from headrace.registry.formats.base import FINDINGS_MAX, as_invalid_schema

if TYPE_CHECKING:
    from headrace.registry.formats import Parsed, Source

MESSAGE_CHARS_MAX = 2_000
INDENTED_CHARS_MAX = 2_000_000


class Fingerprint(NamedTuple):
    """Hashes that are equal for all spellings of a schema."""

    text: bytes
    # Includes the content of the references, wherever they are registered.
    resolved: bytes


class Canonical(NamedTuple):
    """The result of parsing a submitted schema."""

    text: str
    # The text that release 0.2 stores for the same request.
    legacy_text: str
    fingerprint: Fingerprint


def canonicalize(source: Source, normalize: bool) -> Canonical:
    """Parse a schema leniently and print it. Raise InvalidSchemaError."""
    with as_invalid_schema():
        parsed = source.parse()
        legacy_text = parsed.legacy_text(normalize=normalize)
        if normalize:
            parsed = parsed.normalized()
        text = parsed.text
        if normalize and source.type == PROTOBUF:
            # Stored schemas are fingerprinted with their options in the default order.
            parsed = replace(source, text=text).parse()
        return Canonical(
            text, text if legacy_text == text else legacy_text, _fingerprint(source.type, parsed)
        )


def validate(source: Source) -> None:
    """Apply the stricter checks for new schemas. Raise InvalidSchemaError."""
    formats.parse(source.type, source.text, source.references, is_new=True)


def fingerprint(source: Source) -> Fingerprint:
    """Return the fingerprint of a stored schema. Raise InvalidSchemaError."""
    with as_invalid_schema():
        return _fingerprint(source.type, source.parse())


def _fingerprint(schema_type: str, parsed: Parsed) -> Fingerprint:
    text = hashlib.sha256(parsed.text.encode()).digest()
    if not parsed.references:
        return Fingerprint(text, text)
    if schema_type == AVRO:
        try:
            return Fingerprint(text, hashlib.sha256(parsed.formatted("resolved").encode()).digest())
        except InvalidSchemaError:
            # Too large to inline, so no client can submit the inlined form either.
            pass
    references = sorted((reference.name, reference.text) for reference in parsed.references)
    return Fingerprint(text, hashlib.sha256(text + repr(references).encode()).digest())


def compare(new: Source, old: Source, level: str, lenient: bool) -> list[str]:
    """Return the incompatibilities under a compatibility level. Raise InvalidSchemaError."""
    findings = []
    with as_invalid_schema():
        candidate, previous = new.parse(), old.parse()
        if level.startswith(("BACKWARD", "FULL")):
            findings += candidate.reads(previous, lenient=lenient)
        if level.startswith(("FORWARD", "FULL")):
            findings += previous.reads(candidate, lenient=lenient)
    messages = dict.fromkeys(finding.text()[:MESSAGE_CHARS_MAX] for finding in findings)
    return list(messages)[:FINDINGS_MAX]


def formatted(source: Source, form: str) -> str:
    """Return a schema in the given `format`, or unchanged if its type has no such format."""
    forms = {AVRO: ("resolved",), PROTOBUF: ("serialized", "ignore_extensions")}
    if form.lower() not in forms.get(source.type, ()):
        return source.text
    with as_invalid_schema():
        return source.parse().formatted(form)


def record_names(source: Source) -> dict[tuple[int, ...], str]:
    """Return the full names of the schema's records, by Protobuf message indexes."""
    return source.parse().names()


def indented(text: str) -> str:
    """Return JSON indented for display. Other text, or JSON that grows too much, is unchanged."""
    try:
        result = json.dumps(json.loads(text), ensure_ascii=False, indent=2)
    except (ValueError, RecursionError):
        return text
    return result if len(result) <= INDENTED_CHARS_MAX else text


def diff(old: str, old_version: int, new: str, new_version: int) -> list[str]:
    """Return the lines of a unified diff between two versions."""
    before, after = indented(old).splitlines(), indented(new).splitlines()
    labels = f"version {old_version}", f"version {new_version}"
    return list(difflib.unified_diff(before, after, *labels, lineterm=""))
