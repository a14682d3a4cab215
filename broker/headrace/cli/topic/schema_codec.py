"""Convert between JSON and the schema registry wire format.

The payload is preceded by magic byte 0 and a four-byte schema ID. Alternatively, a record header
holds magic byte 1 and the schema GUID. Protobuf also has message indexes before the payload.
"""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any
from uuid import UUID

from headrace.cli.clients.config import configured_brokers
from headrace.cli.clients.identity import kafka_cluster_id, registry_cluster_id
from headrace.cli.clients.kafka import Session
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.output import note
from headrace.cli.registry.commands import registry_client, subject_path
from headrace.codec import wire
from headrace.codec.serde import Schema, Style
from headrace.registry import names
from headrace.registry.formats import AVRO, Referenced, Source


@dataclass(frozen=True)
class DecodedValue:
    """Distinguishes a decoded value from raw bytes or a null."""

    value: Any


def codec_for(brokers: str | None, registry: str | None, timeout: float) -> "Codec":
    """Return a codec, and warn if the default registry belongs to other brokers.

    That is not an error, because clusters can share a registry.
    """
    if not registry and (brokers or configured_brokers()):
        owner = registry_cluster_id(registry_client(None, timeout))
        if owner and owner != kafka_cluster_id(Session(brokers, timeout)):
            note("warning: the default schema registry belongs to another cluster; set --registry")
    return Codec(registry, timeout)


class Codec:
    """Serializes and deserializes record data with schemas fetched from the registry."""

    def __init__(self, registry: str | None, timeout: float) -> None:
        self._api = registry_client(registry, timeout)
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
        return self._api.get(f"{subject_path(subject)}/versions/{version}", deleted=True)

    def _find_uncached(self, identifier: int | UUID, subject: str) -> Schema | None:
        try:
            if isinstance(identifier, UUID):
                return self._fetch(f"/schemas/guids/{identifier}")
            path, subjects = f"/schemas/ids/{identifier}", [subject]
            with contextlib.suppress(CliError):
                subjects = self._api.get(f"{path}/subjects", subject=subject, deleted=True)
            # In a context without the topic's subject, the same ID is an unrelated schema.
            return self._fetch(path, subject=subjects[0]) if subjects else self._fetch(path)
        except CliError as error:
            if error.exit_status != REJECTED:
                raise
            return None

    def encoder(self, subject_or_id: str) -> Callable[[bytes], bytes]:
        """Return the serializer for a schema ID or a subject's latest schema."""
        if subject_or_id.isdecimal():
            source = self._fetch(f"/schemas/ids/{subject_or_id}").source
            return Schema(int(subject_or_id), source).encode
        return self._fetch(f"{subject_path(subject_or_id)}/versions/latest").encode

    def decoded(self, data: bytes | None, header: bytes | None, subject: str) -> Any:
        """Return a DecodedValue, or `data` unchanged if no registered schema can decode it."""
        if data is None or (framing := wire.framing(data, header)) is None:
            return data
        if (schema := self._find(framing.schema, subject)) is None:
            return data
        try:
            return DecodedValue(schema.decode(framing.payload(data), Style.CLI))
        except ValueError:
            # Other binary data can start with a zero byte too.
            return data
