"""A schema in a request, and the search for a stored version that equals it.

Stored text is never rewritten, because its digest is the schema's GUID. It may come from another
registry or an earlier release, so different texts can be the same schema.
"""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING

from headrace.registry import jobs, reading, settings
from headrace.registry.content import Content
from headrace.registry.contracts import Contract
from headrace.registry.errors import INVALID_SCHEMA, TOO_LARGE, RegistryError
from headrace.registry.formats import AVRO, PROTOBUF, TYPES

if TYPE_CHECKING:
    from headrace.registry.formats import Source
    from headrace.registry.models import SchemaBody
    from headrace.registry.state import State, Version

UNPARSABLE = jobs.Fingerprint(b"", b"")


class Submission:
    """A request body for one subject. The constructor and all methods raise RegistryError."""

    def __init__(
        self,
        reader: reading.Reader,
        state: State,
        subject: str,
        body: SchemaBody,
        *,
        normalize: bool,
    ) -> None:
        """Check the body without parsing the schema."""
        self.state, self.subject, self.body = state, subject, body
        self._reader = reader
        self.latest = state.latest(subject)
        self._normalize = body.has_schema and (
            normalize or bool(state.setting(subject, "normalize"))
        )
        self._canonical: jobs.Canonical | None = None
        self.own_contract = Contract(settings.plain(body.metadata), settings.plain(body.ruleSet))
        try:
            self.verbatim = self._verbatim()
        except UnicodeEncodeError:
            raise reading.invalid_schema("it contains an unpaired surrogate") from None
        self._references = self.verbatim.references
        if self._normalize:
            self._references = tuple(
                sorted(set(self._references), key=lambda r: (r.subject, r.version, r.name))
            )

    def _verbatim(self) -> Content:
        body = self.body
        if not body.has_schema:
            if self.latest is None or (body.metadata is None and body.ruleSet is None):
                raise reading.invalid_schema("Empty schema")
            latest = self.latest.content
            return Content.of(latest.type, latest.text, latest.references, *self.own_contract)
        text, schema_type = body.schema_ or "", (body.schemaType or AVRO).upper()
        if schema_type not in TYPES:
            reason = f"Invalid schema type {body.schemaType!r}: expected one of {', '.join(TYPES)}"
            raise RegistryError(INVALID_SCHEMA, reason)
        if len(text) > reading.TEXT_CHARS_MAX:
            reason = f"it has {len(text)} characters, and the limit is {reading.TEXT_CHARS_MAX}"
            raise RegistryError(TOO_LARGE, f"Schema is too large: {reason}")
        references = reading.resolved(self.state, self.subject, body.references)
        return Content.of(schema_type, text, references, *self.own_contract)

    @cached_property
    def source(self) -> Source:
        """The schema as submitted, with the texts of its references."""
        versions = self.state.versions(self.subject, deleted=True)
        is_stored = self.is_copy or any(
            set(version.content.references) == set(self._references) for version in versions
        )
        return reading.source_in(self.state, self.subject, self.verbatim, is_stored=is_stored)

    @property
    def is_copy(self) -> bool:
        """Whether the body is a version exactly as a registry returned it, as in a backup."""
        return self.body.guid == self.verbatim.guid

    @cached_property
    def contract(self) -> Contract:
        """The contract of a new version. It inherits the parts that the body omits."""
        metadata, rules = self.own_contract
        if self.latest is not None:
            metadata = self.latest.content.metadata if self.body.metadata is None else metadata
            rules = self.latest.content.rules if self.body.ruleSet is None else rules
        return Contract(metadata, rules).with_settings(self.state, self.subject)

    def content(self, text: str, contract: Contract) -> Content:
        """Return the content to store for one spelling of the schema."""
        return Content.of(self.verbatim.type, text, self._references, *contract)

    async def canonical(self) -> jobs.Canonical:
        """Parse the schema as leniently as a stored one."""
        if self._canonical is None:
            self._canonical = await self._reader.run(
                self.subject, jobs.canonicalize, self.source, self._normalize
            )
        return self._canonical

    async def spellings(self) -> list[str]:
        """Return the texts under which the schema may be stored, the one for new versions first."""
        if not self.body.has_schema:
            return [self.verbatim.text]
        canonical = await self.canonical()
        texts = [canonical.text]
        # The legacy text of a Protobuf schema lacks options, which makes it a different schema.
        if self.verbatim.type != PROTOBUF:
            texts.append(canonical.legacy_text)
        if not self._normalize:
            texts.append(self.verbatim.text)
        return list(dict.fromkeys(texts))

    async def validate(self) -> None:
        """Apply the checks that only new schemas have to pass."""
        if self.body.has_schema:
            reading.check_references(self.state, self.subject, self.verbatim, is_new=True)
            await self._reader.run(self.subject, jobs.validate, self.source)

    async def find(self, versions: list[Version], *, lookup: bool = False) -> Version | None:
        """Return an equal version, preferring identical text and then the newest.

        A `lookup` also accepts other references with the same content.
        """
        keys = {self.own_contract.key(), self.contract.key()}
        candidates = [version for version in reversed(versions) if self.matches(version, keys)]
        if not candidates:
            return None
        # Java clients send the stored text, which can be found without a worker.
        if not self._normalize and (match := self.by_text(candidates, [self.verbatim.text])):
            return match
        if match := self.by_text(candidates, await self.spellings()):
            return match
        submitted = (await self.canonical()).fingerprint
        for version in candidates:
            stored = await self._fingerprint(version)
            if stored.text == submitted.text and version.content.references == self._references:
                return version
            if stored.resolved == submitted.resolved and (lookup or not self._references):
                return version
        return None

    def matches(self, version: Version, contract_keys: set[bytes]) -> bool:
        """Compare everything except the text and the references."""
        stored = Contract(version.content.metadata, version.content.rules)
        requested = self.own_contract.version
        return (
            version.content.type == self.verbatim.type
            and requested in (None, "0", "-1", stored.version or str(version.number))
            and stored.key() in contract_keys
        )

    def by_text(self, versions: list[Version], texts: list[str]) -> Version | None:
        packed = [Content.pack(text) for text in texts]
        for version in versions:
            if version.content.packed in packed and version.content.references == self._references:
                return version
        return None

    async def _fingerprint(self, version: Version) -> jobs.Fingerprint:
        if version.fingerprint is None:
            try:
                source = reading.source_of(self.state, version)
            except RegistryError:
                # Not cached: the missing reference may still be mirrored.
                return UNPARSABLE
            try:
                version.fingerprint = await self._reader.run(self.subject, jobs.fingerprint, source)
            except RegistryError as error:
                if error.code != INVALID_SCHEMA:
                    raise
                version.fingerprint = UNPARSABLE
        return version.fingerprint
