"""What the registry knows: all records of `_schemas`, applied in their order."""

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

TEXT_SHOWN = 200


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


def _number(version: Version) -> int:
    return version.number


@dataclass(slots=True)
class Context:
    """The ids of a context."""

    by_id: dict[int, list[Version]] = field(default_factory=dict)
    by_digest: dict[bytes, int] = field(default_factory=dict)
    last_id: int = 0


class State:
    """The registry after some record."""

    def __init__(self) -> None:
        """Nothing is registered."""
        self.subjects: dict[str, list[Version]] = {}
        self.contexts: dict[str, Context] = {names.DEFAULT: Context()}
        # Settings by subject or context. The key of the default context is "".
        self.configs: dict[str, dict[str, Any]] = {}
        self.modes: dict[str, str] = {}
        # Referring versions, by the unqualified subject and the version that they refer to.
        self._referrers: dict[tuple[str, int], list[Version]] = {}
        # Keys that others wrote in other ways than we do.
        self._spelled: dict[Key, set[str]] = {}
        # Goes up when a subject may have lost a schema.
        self.deletions = 0

    def apply(self, offset: int, key_text: str | None, value_text: str | None) -> None:
        """Takes in a record. One that makes no sense is passed over, with a line in the log."""
        try:
            key = records.read_key(key_text or "")
            value = records.read_value(value_text)
            if key_text is not None and key_text != records.write_key(key):
                self._spelled.setdefault(key, set()).add(key_text)
            self._take(key, value)
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            shown = (key_text or "")[:TEXT_SHOWN]
            log.warning("record %s of _schemas is passed over (%s): %s", offset, shown, error)

    def _take(self, key: Key, value: dict[str, Any] | None) -> None:
        subject = names.normal(key.subject)
        if key.kind == records.SCHEMA:
            self._take_schema(Key(key.kind, subject, key.version), value)
        elif value is None:
            self._forget(key, subject)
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

    def _forget(self, key: Key, subject: str) -> None:
        if key.kind == records.CONFIG:
            self.configs.pop(subject, None)
        elif key.kind == records.MODE:
            self.modes.pop(subject, None)
        elif key.kind == records.CONTEXT and not self.contexts.get(key.context, Context()).by_id:
            self.contexts.pop(key.context, None)

    def _take_schema(self, key: Key, value: dict[str, Any] | None) -> None:
        present = self.version(key.subject, key.version)
        if value is None:
            if present is not None:
                self._remove(present)
            return
        content = content_of(value)
        context = self.contexts.setdefault(names.split(key.subject)[0], Context())
        holders = context.by_id.get(value["id"], [])
        if any(v is not present and v.content.digest != content.digest for v in holders):
            raise ValueError(f"another schema has the id {value['id']}")
        if holders and holders[0].content.digest == content.digest:
            content = holders[0].content
        if present is not None:
            self._remove(present)
        deleted = bool(value.get("deleted"))
        version = Version(
            key.subject, key.version, value["id"], content, deleted, is_legacy="md5" not in value
        )
        insort(self.subjects.setdefault(key.subject, []), version, key=_number)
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
        holders = context.by_id[version.id]
        holders.remove(version)
        if not holders:
            del context.by_id[version.id]
            if context.by_digest.get(version.content.digest) == version.id:
                del context.by_digest[version.content.digest]
        for _, subject, number in version.content.references:
            self._referrers[names.split(subject)[1], number].remove(version)
        self.deletions += 1

    # -- questions --

    def versions(self, subject: str, *, deleted: bool = False) -> list[Version]:
        """A subject's versions in order; `deleted`: those too that are."""
        found = self.subjects.get(subject, [])
        return list(found) if deleted else [version for version in found if not version.deleted]

    def version(self, subject: str, number: int) -> Version | None:
        """One version, deleted or not."""
        found = self.subjects.get(subject, ())
        return next((version for version in found if version.number == number), None)

    def latest(self, subject: str) -> Version | None:
        """The latest version that lives."""
        found = reversed(self.subjects.get(subject, ()))
        return next((version for version in found if not version.deleted), None)

    def holders(self, context: str, id_: int) -> list[Version]:
        """All versions that are the schema `id_`."""
        known = self.contexts.get(context)
        return known.by_id.get(id_, []) if known is not None else []

    def referenced(self, parent: str, reference: Reference) -> Version | None:
        """Return the target of a reference in a schema of the subject `parent`."""
        target = self.version(names.relative_to(parent, reference.subject), reference.version)
        # Release 0.2 used and protected the default context's subject, so only that may be left.
        return target or self.legacy_referenced(reference)

    def legacy_referenced(self, reference: Reference) -> Version | None:
        """Return the target according to release 0.2, which ignored the referrer's context."""
        return self.version(names.normal(reference.subject), reference.version)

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

    def holders_for(self, subject: str, id_: int, *, anywhere: bool = False) -> list[Version]:
        """Return the versions with this id in the context that `subject` implies, its own first.

        With `anywhere`, an unqualified subject falls back to any context that has the id.
        """
        for candidate in (subject, *self.in_other_contexts(subject)):
            holders = self.holders(names.split(candidate)[0], id_)
            if any(version.subject == candidate for version in holders):
                return sorted(holders, key=lambda version: version.subject != candidate)
        context, name = names.split(subject)
        searches_all = anywhere and name and context == names.DEFAULT
        contexts = [context, *self.contexts] if searches_all else [context]
        return next((list(self.holders(c, id_)) for c in contexts if self.holders(c, id_)), [])

    def by_guid(self, digest: bytes) -> Iterator[tuple[str, Version]]:
        """The schema in each context that has it."""
        for name, context in self.contexts.items():
            if digest in context.by_digest:
                yield name, context.by_id[context.by_digest[digest]][0]

    def scopes(self, subject: str) -> list[str]:
        """Where settings for a subject are looked for, the nearest first."""
        context, name = names.split(subject)
        own = [subject] if name else []
        return [*own, names.join(context, ""), names.GLOBAL]

    def setting(self, subject: str, key: str) -> Any:
        """The nearest value of a configuration key."""
        found = (self.configs.get(scope, {}).get(key) for scope in self.scopes(subject))
        return next((value for value in found if value is not None), None)

    # -- changes, as records --

    def put(self, key: Key, value: dict[str, Any]) -> records.Change:
        """A record that sets something."""
        written = self._spelled.get(key)
        text = min(written) if written else records.write_key(key)
        return text, records.text_of(value)

    def put_version(self, version: Version, **changes: Any) -> records.Change:
        """A version's record, with some of it changed."""
        version = replace(version, **changes)
        key = Key(records.SCHEMA, version.subject, version.number)
        written = self._spelled.get(key)
        text = min(written) if written else records.write_key(key)
        return text, records.schema_value(version)

    def remove(self, key: Key) -> list[records.Change]:
        """Deletes what the key stands for, in each way in which it was written."""
        return [(text, None) for text in {records.write_key(key), *self._spelled.get(key, ())}]
