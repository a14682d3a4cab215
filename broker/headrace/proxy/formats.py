"""Records as JSON has them: in base64, as they are, or by a schema of the registry."""

from __future__ import annotations

import binascii
import json
from base64 import b64decode, b64encode
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from headrace.proxy.errors import (
    INVALID_SCHEMA,
    NO_KEY_SCHEMA,
    NO_VALUE_SCHEMA,
    UNREADABLE,
    ProxyError,
)
from headrace.registry.data import decoder, encoder
from headrace.registry.errors import RegistryError
from headrace.registry.formats import AVRO, JSON, PROTOBUF
from headrace.registry.models import SchemaBody
from headrace.registry.names import DEFAULT
from headrace.registry.reading import source_of

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from headrace.proxy.kafka import Place
    from headrace.registry.access import Caller
    from headrace.registry.service import Registry
    from headrace.registry.state import Version

# The registry's types, by the names in media types.
BY_SCHEMA = {"avro": AVRO, "jsonschema": JSON, "protobuf": PROTOBUF}
MAGIC, HEAD_BYTES = 0, 5


class NotReadableError(ValueError):
    """A record's data is not of this format."""


def from_base64(value: Any) -> str:
    """A value that came in base64. Raises ValueError or TypeError."""
    if not isinstance(value, str):
        raise TypeError("binary data is text in base64")
    try:
        binascii.a2b_base64(value, strict_mode=True)
    except (binascii.Error, UnicodeEncodeError) as error:
        hint = "application/vnd.kafka.json.v2+json takes any JSON"
        raise ValueError(f"not in base64: {error}; {hint}") from None
    return value


def from_json(value: Any) -> str:
    """Any value, as JSON. Raises ValueError or TypeError."""
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return b64encode(text.encode()).decode()


def from_text(value: Any) -> str:
    """A string as UTF-8. Raises ValueError or TypeError."""
    if not isinstance(value, str):
        raise TypeError("a string is text")
    return b64encode(value.encode()).decode()


@dataclass(frozen=True)
class Named:
    """What a request says of a schema."""

    id: int | None = None
    text: str | None = None
    subject: str | None = None
    version: int | None = None


class Decoder(Protocol):
    """Reads a record's key or value."""

    async def __call__(self, data: str | None) -> Any:
        """JSON of base64. Raises NotReadableError."""


class Schemas:
    """Schemas of the registry, as one caller may use them."""

    def __init__(self, registry: Registry | None, caller: Caller) -> None:
        """`registry`: none if this node has none."""
        self._registry = registry
        self._caller = caller

    def _service(self) -> Registry:
        if self._registry is None:
            why = "this node has no schema registry, which the format needs"
            raise ProxyError(INVALID_SCHEMA, why)
        return self._registry

    async def encoder(
        self, name: str, topic: str, named: Named, *, is_key: bool
    ) -> tuple[int, Callable[[Any], str]]:
        """The id of a schema, and what writes by it. Raises ProxyError."""
        registry = self._service()
        subject = named.subject or f"{topic}-{'key' if is_key else 'value'}"
        try:
            version = await self._version(registry, BY_SCHEMA[name], subject, named)
            if version is None:
                missing = NO_KEY_SCHEMA if is_key else NO_VALUE_SCHEMA
                part = "Keys" if is_key else "Values"
                raise ProxyError(missing, f"{part} need a schema or the id of one.")
            if version.content.type != BY_SCHEMA[name]:
                why = f"schema {version.id} is {version.content.type}, not {BY_SCHEMA[name]}"
                raise ProxyError(INVALID_SCHEMA, why)
            state = registry.log.state
            write = encoder(version.content.type, source_of(state, version).parse())
        except RegistryError as error:
            raise _refused(error) from error
        head = bytes([MAGIC]) + version.id.to_bytes(HEAD_BYTES - 1, "big")
        return version.id, lambda value: b64encode(head + write(value)).decode()

    async def _version(
        self, registry: Registry, type_: str, subject: str, named: Named
    ) -> Version | None:
        if named.text is not None:
            await self._caller.check("write", subject)
            body = SchemaBody(schema=named.text, schemaType=type_)
            return await registry.register(subject, body, normalize=False)
        if named.id is not None:
            return await self._by_id(registry, named.id)
        if named.version is not None or named.subject is not None:
            await self._caller.check("read", subject)
            wanted = "latest" if named.version is None else str(named.version)
            return registry.version(await registry.state(), subject, wanted)
        return None

    async def latest(self, topic: str, named: Named, *, is_key: bool) -> Version | None:
        """The latest schema of a topic's subject, if it has one. Raises ProxyError."""
        registry = self._service()
        subject = named.subject or f"{topic}-{'key' if is_key else 'value'}"
        try:
            await self._caller.check("read", subject)
            return (await registry.state()).latest(subject)
        except RegistryError as error:
            raise _refused(error) from error

    async def _by_id(self, registry: Registry, id_: int) -> Version:
        _, found = await self._caller.holders(
            registry, id_, lambda state: state.holders(DEFAULT, id_)
        )
        return found[0]

    def decoder(self, name: str) -> Decoder:
        """What reads data that names its schema."""
        known: dict[int, Callable[[bytes], Any]] = {}

        async def decode(data: str | None) -> Any:
            if data is None:
                return None
            raw = b64decode(data)
            if len(raw) < HEAD_BYTES or raw[0] != MAGIC:
                raise NotReadableError("it names no schema of the registry")
            id_ = int.from_bytes(raw[1:HEAD_BYTES], "big")
            if id_ not in known:
                known[id_] = await self._reader(name, id_)
            try:
                return known[id_](raw[HEAD_BYTES:])
            except (ValueError, EOFError, IndexError, KeyError, StopIteration) as error:
                raise NotReadableError(f"it does not fit schema {id_}: {error}") from error

        return decode

    async def _reader(self, name: str, id_: int) -> Callable[[bytes], Any]:
        registry = self._service()
        try:
            version = await self._by_id(registry, id_)
            content = version.content
            if content.type != BY_SCHEMA[name]:
                raise NotReadableError(f"schema {id_} is {content.type}, not {BY_SCHEMA[name]}")
            state = registry.log.state
            return decoder(content.type, source_of(state, version).parse(), tagged=True)
        except RegistryError as error:
            raise NotReadableError(error.message) from error


def _refused(error: RegistryError) -> ProxyError:
    """The registry's no in the proxy's numbers."""
    if error.status in {401, 403, 503}:
        return ProxyError(error.code, error.message)
    return ProxyError(INVALID_SCHEMA, error.message)


async def as_base64(data: str | None) -> Any:
    """Data as it travels."""
    return data


async def as_json(data: str | None) -> Any:
    """Data that is JSON. Raises NotReadableError."""
    if data is None:
        return None
    try:
        return json.loads(b64decode(data))
    except (ValueError, RecursionError) as error:
        raise NotReadableError(f"it is no JSON: {error}") from error


async def shown(place: Place, record: list[Any], decode: Decoder) -> dict[str, Any]:
    """A record as clients get it. Raises NotReadableError."""
    offset, timestamp, key, value, headers = record
    found = {
        "topic": place.topic,
        "key": await decode(key),
        "value": await decode(value),
        "partition": place.partition,
        "offset": offset,
        "timestamp": timestamp,
    }
    if headers:
        found["headers"] = [{"key": name, "value": data} for name, data in headers]
    return found


def unreadable(place: Place, offset: int, why: object) -> ProxyError:
    """A record that cannot be handed out."""
    at = f"the record at {place.topic}-{place.partition}, offset {offset}"
    hint = f"set the position to offset {offset + 1} to read on behind it"
    return ProxyError(UNREADABLE, f"{at} cannot be read: {why}; {hint}")


async def readable(
    place: Place, answer: dict[str, Any], decode: Decoder
) -> AsyncIterator[dict[str, Any]]:
    """A partition's records. Raises ProxyError at one that cannot be read."""
    for record in answer["records"]:
        try:
            found = await shown(place, record, decode)
        except NotReadableError as error:
            raise unreadable(place, record[0], error) from None
        yield found
    if answer["damage"]:
        raise unreadable(place, answer["next"], answer["damage"])
