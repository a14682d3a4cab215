"""The parts that identify a schema: text, references, metadata and rules."""

from __future__ import annotations

import hashlib
import zlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple
from uuid import UUID

from headrace.registry.formats import AVRO

if TYPE_CHECKING:
    from collections.abc import Mapping

# The fastest zlib level already saves two thirds.
COMPRESSION_LEVEL = 1
RULE_LISTS = ("migrationRules", "domainRules", "encodingRules")
ENABLE_AT = "enableAt"


class Reference(NamedTuple):
    """A reference to a version of another subject, under the name that the schema uses."""

    name: str
    subject: str
    version: int


@dataclass(frozen=True, slots=True)
class Content:
    """A schema, independent of the subjects that it is registered under."""

    type: str
    # Compressed, because a node holds every schema in memory and reads each one rarely.
    packed: bytes
    references: tuple[Reference, ...]
    metadata: dict[str, Any] | None
    rules: dict[str, Any] | None
    # MD5 of everything except the type, computed as in Confluent's registry.
    digest: bytes

    @classmethod
    def of(
        cls,
        type_: str,
        text: str,
        references: tuple[Reference, ...] = (),
        metadata: dict[str, Any] | None = None,
        rules: dict[str, Any] | None = None,
    ) -> Content:
        """Create the content and compute its digest."""
        digest = digest_of(text, references, metadata, rules)
        return cls(type_, cls.pack(text), references, metadata, rules, digest)

    @staticmethod
    def pack(text: str) -> bytes:
        """Compress a schema. Within a process, equal texts give equal bytes."""
        return zlib.compress(text.encode(), COMPRESSION_LEVEL)

    @property
    def text(self) -> str:
        return zlib.decompress(self.packed).decode()

    @property
    def guid(self) -> str:
        """The identifier used in record headers."""
        return str(UUID(bytes=self.digest))

    def parts(self) -> dict[str, Any]:
        """Return the JSON fields, omitting empty ones and the default type AVRO."""
        fields: dict[str, Any] = {"schemaType": self.type} if self.type != AVRO else {}
        if self.references:
            fields["references"] = [reference._asdict() for reference in self.references]
        if self.metadata:
            fields["metadata"] = self.metadata
        if self.rules:
            fields["ruleSet"] = self.rules
        return {**fields, "schema": self.text}


def digest_of(
    text: str,
    references: tuple[Reference, ...],
    metadata: dict[str, Any] | None,
    rules: dict[str, Any] | None,
) -> bytes:
    """Return the MD5 digest from which a schema's GUID is derived."""
    md5 = hashlib.md5(text.encode(), usedforsecurity=False)
    for name, subject, version in references:
        md5.update(name.encode() + subject.encode() + version.to_bytes(4, "big", signed=True))
    if metadata is not None:
        md5.update(b"\1")
        for tag, values in sorted((metadata.get("tags") or {}).items()):
            md5.update("".join([tag, *sorted(values)]).encode())
        for name, value in sorted((metadata.get("properties") or {}).items()):
            md5.update(f"{name}{value}".encode())
        md5.update("".join(sorted(metadata.get("sensitive") or ())).encode())
    if rules is not None:
        md5.update(b"\1")
        for kind in RULE_LISTS:
            for rule in rules.get(kind) or ():
                md5.update(_rule(rule))
        md5.update(str(rules.get(ENABLE_AT) or "").encode())
    return md5.digest()


def _rule(rule: Mapping[str, Any]) -> bytes:
    def text(key: str, default: str = "") -> str:
        return str(rule.get(key) or default)

    parts = [text("name"), text("doc"), text("kind", "TRANSFORM"), text("mode", "WRITEREAD")]
    parts += [text("type"), *sorted(rule.get("tags") or ())]
    parts += (f"{name}{value}" for name, value in sorted((rule.get("params") or {}).items()))
    parts += [text("expr"), text("onSuccess"), text("onFailure")]
    return "".join(parts).encode() + b"\1" * bool(rule.get("disabled"))


def content_of(value: Mapping[str, Any]) -> Content:
    """Parse the content of a stored record. Raise ValueError, KeyError or TypeError."""
    references = tuple(
        Reference(str(reference["name"]), str(reference["subject"]), int(reference["version"]))
        for reference in value.get("references") or ()
    )
    text = value["schema"]
    if not isinstance(text, str):
        raise TypeError("the schema is not a string")
    type_ = value.get("schemaType") or AVRO
    return Content.of(type_, text, references, value.get("metadata"), value.get("ruleSet"))
