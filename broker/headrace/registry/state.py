"""The in-memory state of the registry, built by replaying `_schemas`."""

from __future__ import annotations

import logging
from bisect import insort
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from headrace.registry import names, records
from headrace.registry.content import Content, content_of
from headrace.registry.records import Key

if TYPE_CHECKING:
    from collections.abc import Iterator

    from headrace.registry.content import Reference
    from headrace.registry.jobs import Fingerprint

log = logging.getLogger(__name__)

EXCERPT_CHARS = 200


@dataclass(slots=True)
class Version:
    """A schema as one version of a subject."""

    subject: str
    number: int
    id: int
    content: Content
    deleted: bool = False
    # The schema may have been printed by release 0.2. Such records have no `md5` field.
    is_legacy: bool = False
    # Computed when a search first needs it.
    fingerprint: Fingerprint | None = field(default=None, compare=False)


@dataclass(slots=True)
class Context:
    """The schema ID indexes of a context."""

    by_id: dict[int, list[Version]] = field(default_factory=dict)
    by_digest: dict[bytes, int] = field(default_factory=dict)
    last_id: int = 0


class State:
    def __init__(self) -> None:
        self.subjects: dict[str, list[Version]] = {}
        self.contexts: dict[str, Context] = {names.DEFAULT: Context()}
        # Settings by subject or context. The key of the default context is "".
        self.configs: dict[str, dict[str, Any]] = {}
        self.modes: dict[str, str] = {}
        # Referring versions, by the unqualified subject and the version that they refer to.
        self._referrers: dict[tuple[str, int], list[Version]] = {}
        # Keys that another registry serialized differently.
        self._key_variants: dict[Key, set[str]] = {}
        # Incremented whenever a subject may have lost a schema.
        self.deletions = 0

    def apply(self, offset: int, key_text: str | None, value_text: str | None) -> None:
        """Apply a record. A malformed one is logged and skipped."""
        try:
            key = records.read_key(key_text or "")
            value = records.read_value(value_text)
            if key_text is not None and key_text != records.write_key(key):
                self._key_variants.setdefault(key, set()).add(key_text)
            self._apply(key, value)
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            excerpt = (key_text or "")[:EXCERPT_CHARS]
            log.warning(
                "skipped malformed _schemas record: offset=%s key=%s error=%s",
                offset,
                excerpt,
                error,
            )

    def _apply(self, key: Key, value: dict[str, Any] | None) -> None:
        subject = names.normalize(key.subject)
        if key.kind == records.SCHEMA:
            self._apply_schema(Key(key.kind, subject, key.version), value)
        elif value is None:
            self._apply_tombstone(key, subject)
        elif key.kind == records.CONFIG:
            self.configs[subject] = {k: v for k, v in value.items() if k != "subject"}
        elif key.kind == records.MODE:
            self.modes[subject] = str(value["mode"])
        elif key.kind == records.DELETE_SUBJECT:
            for version in self.subjects.get(subject, ()):
                version.deleted |= version.number <= value["version"]
            self.deletions += 1
        elif key.kind == records.CLEAR_SUBJECT:
            for version in [v for v in self.subjects.get(subject, ()) if v.deleted]:
                self._remove(version)
        elif key.kind == records.CONTEXT:
            self.contexts.setdefault(key.context, Context())

    def _apply_tombstone(self, key: Key, subject: str) -> None:
        if key.kind == records.CONFIG:
            self.configs.pop(subject, None)
        elif key.kind == records.MODE:
            self.modes.pop(subject, None)
        elif key.kind == records.CONTEXT and not self.contexts.get(key.context, Context()).by_id:
            self.contexts.pop(key.context, None)

    def _apply_schema(self, key: Key, value: dict[str, Any] | None) -> None:
        existing = self.version(key.subject, key.version)
        if value is None:
            if existing is not None:
                self._remove(existing)
            return
        content = content_of(value)
        context = self.contexts.setdefault(names.split(key.subject)[0], Context())
        same_id = context.by_id.get(value["id"], [])
        if any(v is not existing and v.content.digest != content.digest for v in same_id):
            raise ValueError(f"another schema has the id {value['id']}")
        if same_id and same_id[0].content.digest == content.digest:
            content = same_id[0].content
        if existing is not None:
            self._remove(existing)
        deleted = bool(value.get("deleted"))
        version = Version(
            key.subject, key.version, value["id"], content, deleted, is_legacy="md5" not in value
        )
        insort(self.subjects.setdefault(key.subject, []), version, key=lambda v: v.number)
        context.by_id.setdefault(version.id, []).append(version)
        context.by_digest.setdefault(content.digest, version.id)
        context.last_id = max(context.last_id, version.id)
        for _, subject, number in content.references:
            self._referrers.setdefault((names.split(subject)[1], number), []).append(version)
        self.deletions += deleted

    def _remove(self, version: Version) -> None:
        versions = self.subjects[version.subject]
        versions.remove(version)
        if not versions:
            del self.subjects[version.subject]
        context = self.contexts[names.split(version.subject)[0]]
        same_id = context.by_id[version.id]
        same_id.remove(version)
        if not same_id:
            del context.by_id[version.id]
            if context.by_digest.get(version.content.digest) == version.id:
                del context.by_digest[version.content.digest]
        for _, subject, number in version.content.references:
            self._referrers[names.split(subject)[1], number].remove(version)
        self.deletions += 1

    # -- queries --

    def versions(self, subject: str, *, deleted: bool = False) -> list[Version]:
        """Return a subject's versions in order, optionally including soft-deleted ones."""
        versions = self.subjects.get(subject, [])
        return [version for version in versions if deleted or not version.deleted]

    def version(self, subject: str, number: int) -> Version | None:
        """Return a version, even if it is soft-deleted."""
        versions = self.subjects.get(subject, ())
        return next((version for version in versions if version.number == number), None)

    def latest(self, subject: str) -> Version | None:
        """Return the latest version that is not deleted."""
        versions = reversed(self.subjects.get(subject, ()))
        return next((version for version in versions if not version.deleted), None)

    def versions_by_id(self, context: str, id_: int) -> list[Version]:
        """Return all versions that have this schema ID."""
        index = self.contexts.get(context)
        return index.by_id.get(id_, []) if index is not None else []

    def referenced(self, parent: str, reference: Reference) -> Version | None:
        """Return the target of a reference in a schema of the subject `parent`."""
        target = self.version(names.relative_to(parent, reference.subject), reference.version)
        # Release 0.2 used and protected the default context's subject, so only that may be left.
        return target or self.legacy_referenced(reference)

    def legacy_referenced(self, reference: Reference) -> Version | None:
        """Return the target according to release 0.2, which ignored the referrer's context."""
        return self.version(names.normalize(reference.subject), reference.version)

    def legacy_referrers(self, version: Version) -> Iterator[Version]:
        """Yield the versions that refer to `version` according to release 0.2."""
        for other in self._referrers.get((names.split(version.subject)[1], version.number), ()):
            if any(self.legacy_referenced(r) is version for r in other.content.references):
                yield other

    def referrers(self, version: Version) -> Iterator[Version]:
        """Yield the versions that refer to `version`, including soft-deleted ones."""
        for other in self._referrers.get((names.split(version.subject)[1], version.number), ()):
            if any(self.referenced(other.subject, r) is version for r in other.content.references):
                yield other

    def in_other_contexts(self, subject: str) -> list[str]:
        """Return the subjects of other contexts that an unqualified subject may stand for."""
        qualified = (names.join(context, subject) for context in sorted(self.contexts))
        return [other for other in qualified if other != subject and other in self.subjects]

    def resolve_id(self, subject: str, id_: int, *, anywhere: bool = False) -> list[Version]:
        """Return the versions with this ID in the context that `subject` implies, its own first.

        With `anywhere`, an unqualified subject falls back to any context that has the ID.
        """
        for candidate in (subject, *self.in_other_contexts(subject)):
            same_id = self.versions_by_id(names.split(candidate)[0], id_)
            if any(version.subject == candidate for version in same_id):
                return sorted(same_id, key=lambda version: version.subject != candidate)
        context, name = names.split(subject)
        searches_all = anywhere and name and context == names.DEFAULT
        contexts = [context, *self.contexts] if searches_all else [context]
        return next(
            (list(self.versions_by_id(c, id_)) for c in contexts if self.versions_by_id(c, id_)), []
        )

    def by_guid(self, digest: bytes) -> Iterator[tuple[str, Version]]:
        """Yield one version of the schema from each context that contains it."""
        for name, context in self.contexts.items():
            if digest in context.by_digest:
                yield name, context.by_id[context.by_digest[digest]][0]

    def scopes(self, subject: str) -> list[str]:
        """Return the scopes whose settings apply to a subject, most specific first."""
        context, name = names.split(subject)
        subject_scope = [subject] if name else []
        return [*subject_scope, names.join(context, ""), names.GLOBAL]

    def setting(self, subject: str, key: str) -> Any:
        """Return the effective value of a configuration key."""
        values = (self.configs.get(scope, {}).get(key) for scope in self.scopes(subject))
        return next((value for value in values if value is not None), None)

    # -- building records --

    def put(self, key: Key, value: dict[str, Any]) -> records.Change:
        """Return a record that sets a key."""
        return self._key_text(key), records.to_json(value)

    def put_version(self, version: Version, **changes: Any) -> records.Change:
        """Return the record for a version, with `changes` applied."""
        version = replace(version, **changes)
        key = Key(records.SCHEMA, version.subject, version.number)
        return self._key_text(key), records.schema_value(version)

    def _key_text(self, key: Key) -> str:
        return min(self._key_variants.get(key) or [records.write_key(key)])

    def remove(self, key: Key) -> list[records.Change]:
        """Return a tombstone for every serialization of the key."""
        return [(text, None) for text in {records.write_key(key), *self._key_variants.get(key, ())}]
