"""Records by schemas of the registry: JSON into what other clients read, and back.

Byte 0, the schema's id in four bytes, then the data; or the data alone, with byte 1 and the
schema's guid in a header. Protobuf has the message's place in its file before the data.
"""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any
from urllib.parse import quote
from uuid import UUID

from headrace.cli.errors import REFUSED, CliError
from headrace.cli.registry.commands import api
from headrace.codec import wire
from headrace.codec.serde import Schema, Style
from headrace.registry import names
from headrace.registry.formats import AVRO, Referenced, Source


@dataclass(frozen=True)
class Readable:
    """A value that was decoded."""

    value: Any


class Codec:
    """Writes and reads data by the registry's schemas."""

    def __init__(self, registry: str | None, timeout: float) -> None:
        self._api = api(registry, timeout)
        self._find = lru_cache(maxsize=1024)(self._find_uncached)

    def _fetch(self, path: str, **query: Any) -> Schema:
        response = self._api.get(path, **query)
        # References are relative to the schema's context.
        subject = response.get("subject") or query.get("subject", "")
        if response.get("references") and path.startswith("/schemas/guids/"):
            with contextlib.suppress(CliError, IndexError):
                subject = names.join(self._api.get(f"{path}/ids")[0]["context"], "")
        source = Source(response.get("schemaType") or AVRO, response["schema"])
        source = replace(source, references=self._references(response, subject, set()))
        if source.references and not source.resolves():
            with contextlib.suppress(CliError):
                source = replace(source, legacy_references=self._references(response, None, set()))
        return Schema(response.get("id", 0), source)

    def _references(
        self, schema: dict[str, Any], parent: str | None, seen: set[tuple[str, str, int]]
    ) -> tuple[Referenced, ...]:
        """Fetch references, dependencies first. Without `parent`, resolve them as 0.2 did."""
        references: list[Referenced] = []
        for reference in schema.get("references") or ():
            name, version = reference["name"], reference["version"]
            target = names.relative_to(parent or "", reference["subject"])
            if (name, target, version) in seen:
                continue
            seen.add((name, target, version))
            try:
                response = self._version(target, version)
            except CliError as error:
                # As in the registry, a missing version is taken from the default context.
                if "not found" not in str(error).lower():
                    raise
                target = reference["subject"]
                response = self._version(target, version)
            references += self._references(response, None if parent is None else target, seen)
            references.append(Referenced(name, response["schema"]))
        return tuple(references)

    def _version(self, subject: str, version: int) -> Any:
        return self._api.get(
            f"/subjects/{quote(subject, safe='')}/versions/{version}", deleted=True
        )

    def _find_uncached(self, identifier: int | UUID, subject: str) -> Schema | None:
        try:
            if isinstance(identifier, UUID):
                return self._fetch(f"/schemas/guids/{identifier}")
            path, holders = f"/schemas/ids/{identifier}", [subject]
            with contextlib.suppress(CliError):
                holders = self._api.get(f"{path}/subjects", subject=subject, deleted=True)
            # In a context without the topic's subject, the same ID is an unrelated schema.
            return self._fetch(path, subject=holders[0]) if holders else self._fetch(path)
        except CliError as error:
            if error.status != REFUSED:
                raise
            return None

    def encoder(self, wanted: str) -> Callable[[bytes], bytes]:
        """Return the serializer for a schema ID or a subject's latest schema. Raise CliError."""
        if wanted.isdecimal():
            return Schema(int(wanted), self._fetch(f"/schemas/ids/{wanted}").source).encode
        return self._fetch(f"/subjects/{quote(wanted, safe='')}/versions/latest").encode

    def decoded(self, data: bytes | None, header: bytes | None, subject: str) -> Any:
        """What the data says, or the data itself where it names no schema."""
        if data is None or (framing := wire.framing(data, header)) is None:
            return data
        if (schema := self._find(framing.schema, subject)) is None:
            return data
        try:
            return Readable(schema.decode(framing.payload(data), Style.CLI))
        except ValueError:
            # Other binary data can start with a zero byte too.
            return data
