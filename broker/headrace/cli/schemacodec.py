"""Records by schemas of the registry: JSON into what other clients read, and back.

Byte 0, the schema's id in four bytes, then the data; or the data alone, with byte 1 and the
schema's guid in a header. Protobuf has the message's place in its file before the data.
"""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any
from urllib.parse import quote
from uuid import UUID

from headrace.cli.errors import REFUSED, CliError
from headrace.cli.registry import api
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
        subject = response.get("subject", "")
        if response.get("references") and not subject:
            # References are relative to the schema's context.
            with contextlib.suppress(CliError, IndexError):
                if path.startswith("/schemas/guids/"):
                    subject = names.join(self._api.get(f"{path}/ids")[0]["context"], "")
                else:
                    subject = self._api.get(f"{path}/subjects", deleted=True, **query)[0]
        references = self._references(response, subject, set())
        source = Source(response.get("schemaType") or AVRO, response["schema"], tuple(references))
        return Schema(response.get("id", 0), source)

    def _references(self, schema: dict[str, Any], subject: str, seen: set[str]) -> list[Referenced]:
        """Fetch references, dependencies first. As in the registry, the first of a name is used."""
        references = []
        for reference in schema.get("references") or ():
            if reference["name"] in seen:
                continue
            seen.add(reference["name"])
            target = names.join(names.split(subject)[0], reference["subject"])
            path = f"/subjects/{quote(target, safe='')}/versions/{reference['version']}"
            response = self._api.get(path, deleted=True)
            references += self._references(response, target, seen)
            references.append(Referenced(reference["name"], response["schema"]))
        return references

    def _find_uncached(self, identifier: int | UUID, subject: str) -> Schema | None:
        try:
            if not isinstance(identifier, UUID):
                return self._fetch(f"/schemas/ids/{identifier}", subject=subject)
            return self._fetch(f"/schemas/guids/{identifier}", subject=subject)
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
