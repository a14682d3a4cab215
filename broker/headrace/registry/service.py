"""Registration, lookup and deletion of schemas."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING

from headrace.registry import compatibility, contracts, legacy, names, settings
from headrace.registry.errors import (
    CONTEXT_NOT_EMPTY,
    INCOMPATIBLE,
    INVALID_SCHEMA,
    INVALID_SUBJECT,
    INVALID_VERSION,
    NOT_PERMITTED,
    SUBJECT_NOT_SOFT_DELETED,
    SUBJECT_SOFT_DELETED,
    VERSION_NOT_SOFT_DELETED,
    VERSION_SOFT_DELETED,
    RegistryError,
    schema_not_found,
    still_referenced,
    subject_not_found,
    version_not_found,
)
from headrace.registry.formats import PROTOBUF
from headrace.registry.log import SchemaLog
from headrace.registry.reading import Reader, check_references
from headrace.registry.records import CONFIG, CONTEXT, DELETE_SUBJECT, MODE, SCHEMA, Key
from headrace.registry.state import Version
from headrace.registry.submission import Submission

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.registry.content import Content
    from headrace.registry.models import SchemaBody
    from headrace.registry.records import Change
    from headrace.registry.state import State

LATEST = "latest"
VERSION_MAX = 2**31 - 1
# The ID of a planned version that still needs one.
UNASSIGNED = -1


class Registry:
    """The operations on schemas. Configuration and modes are in `settings`."""

    def __init__(self, engine: EngineApi) -> None:
        self.log = SchemaLog(engine)
        self.reader = Reader()
        # Response counts by status class.
        self.responses: Counter[int] = Counter()

    async def state(self) -> State:
        """Return the state, including every write that completed before this call."""
        await self.log.catch_up()
        return self.log.state

    # -- reading --

    @staticmethod
    def versions(state: State, subject: str, *, deleted: bool = False) -> list[Version]:
        """Return a subject's versions. Raise RegistryError if it has none."""
        versions = state.versions(subject, deleted=deleted)
        if not versions:
            raise subject_not_found(subject)
        return versions

    @staticmethod
    def version(state: State, subject: str, requested: str, *, deleted: bool = False) -> Version:
        """Return a version by number, `latest` or -1. Raise RegistryError."""
        number = parse_version(requested)
        if not state.versions(subject, deleted=deleted):
            raise subject_not_found(subject)
        version = state.latest(subject) if number == -1 else state.version(subject, number)
        if version is None or (version.deleted and not deleted):
            raise version_not_found(requested)
        return version

    async def look_up(
        self, state: State, subject: str, body: SchemaBody, *, normalize: bool, deleted: bool
    ) -> Version:
        """Return the version that equals the submitted schema. Raise RegistryError."""
        versions = self.versions(state, subject, deleted=deleted)
        if not body.has_schema:
            raise schema_not_found()
        submission = Submission(self.reader, state, subject, body, normalize=normalize)
        match = await submission.find(versions, lookup=True)
        match = match or await legacy.find(submission, versions)
        if match is None:
            raise schema_not_found()
        return match

    # -- registering --

    async def register(self, subject: str, body: SchemaBody, *, normalize: bool) -> Version:
        """Register a schema, or return its existing version. Raise RegistryError."""
        subject = names.check(subject)
        context = names.split(subject)[0]
        new_id = None

        async def plan(state: State) -> tuple[Version, bool]:
            """Return the resulting version, and whether it has to be written."""
            settings.check_writable(state, subject)
            if settings.effective_mode(state, subject) == settings.IMPORT:
                return await self._import(state, subject, body)
            if body.id is not None and body.id > 0:
                raise RegistryError(NOT_PERMITTED, f"Subject {subject} is not in import mode")
            return await self._register(state, subject, body, normalize=normalize)

        async def decide(state: State) -> tuple[list[Change], Version]:
            nonlocal new_id
            version, is_new = await plan(state)
            if not is_new:
                return [], version
            if subject.startswith(names.GLOBAL):
                reason = f"The context {context} holds only settings, not schemas"
                raise RegistryError(INVALID_SUBJECT, reason)
            if version.id == UNASSIGNED:
                # Kept for the next attempt if another node writes first.
                new_id = new_id or await self.log.next_id(context)
                version = replace(version, id=new_id)
            elif state.version(subject, version.number) is not None:
                await self.log.persist_last_id(context)
            return [state.put_version(version), *_superseded(state, version)], version

        # Plan before taking the write lock, so that a slow schema does not delay other writers.
        # The second pass uses cached job results unless the subject has changed in between.
        version, is_new = await plan(await self.state())
        return await self.log.change(decide) if is_new else version

    async def _register(
        self, state: State, subject: str, body: SchemaBody, *, normalize: bool
    ) -> tuple[Version, bool]:
        submission = Submission(self.reader, state, subject, body, normalize=normalize)
        live, all_versions = state.versions(subject), state.versions(subject, deleted=True)
        candidates = live[-1:] if body.version == -1 or not body.has_schema else live
        existing = await submission.find(candidates)
        if existing is not None:
            return existing, False
        contracts.check_rules(submission.own_contract.rules)
        await submission.validate()
        number = all_versions[-1].number + 1 if all_versions else 1
        if body.version is not None and body.version > 0 and body.version != number:
            reason = (
                f"Invalid schema: version {body.version} was requested, but the next is {number}"
            )
            raise RegistryError(INVALID_SCHEMA, reason)
        versions = compatibility.versions_to_check(state, subject, submission.contract.metadata)
        problems = await compatibility.problems(
            self.reader, state, subject, submission.source, versions
        )
        if problems:
            reason = (
                "Schema being registered is incompatible with an earlier schema for subject "
                f'"{subject}", details: [{", ".join(problems)}]'
            )
            raise RegistryError(INCOMPATIBLE, reason)
        return Version(subject, number, *await self._identify(submission, number)), True

    async def _identify(self, submission: Submission, number: int) -> tuple[int, Content]:
        """Return the ID and content of a new version. A schema keeps its ID within a context."""
        state, subject, contract = submission.state, submission.subject, submission.contract
        earlier = await submission.find(state.versions(subject, deleted=True))
        if (
            earlier
            and contract.version is None
            and (earlier.content.metadata, earlier.content.rules) == contract
        ):
            return earlier.id, earlier.content
        if submission.body.version or contract.version is not None:
            contract = contract.with_version(number)
        contents = [submission.content(text, contract) for text in await submission.spellings()]
        for content in contents:
            for context, existing in state.by_guid(content.digest):
                if context == names.split(subject)[0] and existing.content.type == content.type:
                    return existing.id, existing.content
        return UNASSIGNED, contents[0]

    async def _import(self, state: State, subject: str, body: SchemaBody) -> tuple[Version, bool]:
        """Plan the import of a schema that keeps its ID from another registry."""
        if body.id is None or body.id <= 0:
            reason = f"Subject {subject} is in import mode: the schema id is required"
            raise RegistryError(NOT_PERMITTED, reason)
        submission = Submission(self.reader, state, subject, body, normalize=False)
        content = await _imported_content(submission)
        if same_id := state.versions_by_id(names.split(subject)[0], body.id)[:1]:
            if same_id[0].content.digest != content.digest and not await submission.find(same_id):
                reason = f"Overwrite new schema with id {body.id} is not permitted."
                raise RegistryError(NOT_PERMITTED, reason)
            content = same_id[0].content
        versions = state.versions(subject, deleted=True)
        number = body.version if body.version is not None and body.version > 0 else None
        for version in versions:
            is_same = version.id == body.id and not version.deleted
            if is_same and number in {None, version.number}:
                return version, False
            if version.number == number and version.id != body.id:
                await self._check_referrers(state, version, deleted=True)
        number = number or (versions[-1].number + 1 if versions else 1)
        # The source may be a backup of release 0.2.
        return Version(subject, number, body.id, content, is_legacy=True), True

    async def compare(
        self,
        state: State,
        subject: str,
        body: SchemaBody,
        requested: str | None,
        *,
        normalize: bool,
    ) -> list[str]:
        """Return the incompatibilities with the subject, or only with the `requested` version."""
        if requested is None:
            versions = None
        elif state.latest(subject) is not None:
            versions = [self.version(state, subject, requested)]
        elif parse_version(requested) == -1:
            versions = []
        else:
            raise version_not_found(requested)
        submission = Submission(self.reader, state, subject, body, normalize=normalize)
        try:
            contracts.check_rules(submission.own_contract.rules)
            await submission.validate()
        except RegistryError:
            # As in registration, a schema that the subject already has is exempt.
            if await submission.find(state.versions(subject)) is None:
                raise
        if versions is None:
            versions = compatibility.versions_to_check(state, subject, submission.contract.metadata)
        return await compatibility.problems(
            self.reader, state, subject, submission.source, versions
        )

    # -- deleting --

    async def _check_referrers(
        self, state: State, version: Version, *, deleted: bool, except_subject: str = ""
    ) -> None:
        """Raise RegistryError if a schema outside `except_subject` depends on the version."""

        def blocks_deletion(other: Version) -> bool:
            return (deleted or not other.deleted) and other.subject != except_subject

        for other in filter(blocks_deletion, state.referrers(version)):
            raise still_referenced(version, other)
        if dependent := await legacy.dependent(self.reader, state, version, blocks_deletion):
            raise still_referenced(version, dependent)

    async def delete_subject(self, subject: str, *, permanent: bool) -> list[int]:
        """Delete all versions and return their numbers. Raise RegistryError."""

        async def decide(state: State) -> tuple[list[Change], list[int]]:
            settings.check_writable(state, subject)
            live = state.versions(subject)
            all_versions = self.versions(state, subject, deleted=True)
            if permanent and live:
                reason = (
                    f"Subject '{subject}' was not deleted first before being permanently deleted"
                )
                raise RegistryError(SUBJECT_NOT_SOFT_DELETED, reason)
            if not permanent and not live:
                reason = (
                    f"Subject '{subject}' was soft deleted. Set permanent=true to delete "
                    "permanently"
                )
                raise RegistryError(SUBJECT_SOFT_DELETED, reason)
            to_delete = all_versions if permanent else live
            for version in to_delete:
                await self._check_referrers(
                    state, version, deleted=permanent, except_subject=subject
                )
            numbers = [version.number for version in to_delete]
            if not permanent:
                value = {"subject": subject, "version": numbers[-1]}
                return [state.put(Key(DELETE_SUBJECT, subject), value)], numbers
            await self.log.persist_last_id(names.split(subject)[0])
            return _tombstones(state, subject, numbers), numbers

        return await self.log.change(decide)

    async def delete_version(self, subject: str, requested: str, *, permanent: bool) -> int:
        """Delete one version and return its number. Raise RegistryError."""
        parse_version(requested)

        async def decide(state: State) -> tuple[list[Change], int]:
            settings.check_writable(state, subject)
            version = self.version(state, subject, requested, deleted=True)
            number = version.number
            if permanent and not version.deleted:
                reason = (
                    f"Subject '{subject}' Version {number} was not deleted first before being "
                    "permanently deleted"
                )
                raise RegistryError(VERSION_NOT_SOFT_DELETED, reason)
            if not permanent and version.deleted:
                reason = (
                    f"Subject '{subject}' Version {number} was soft deleted. Set permanent=true to "
                    "delete permanently"
                )
                raise RegistryError(VERSION_SOFT_DELETED, reason)
            await self._check_referrers(state, version, deleted=permanent)
            if not permanent:
                return [state.put_version(version, deleted=True)], number
            await self.log.persist_last_id(names.split(subject)[0])
            return _tombstones(state, subject, [number]), number

        return await self.log.change(decide)

    async def delete_context(self, context: str) -> None:
        """Delete an empty context and its settings. Raise RegistryError."""
        scope = f":{context}:"

        async def decide(state: State) -> tuple[list[Change], None]:
            if context not in state.contexts:
                raise RegistryError(404, f"Context {context} not found.")
            if any(names.split(subject)[0] == context for subject in state.subjects):
                raise RegistryError(CONTEXT_NOT_EMPTY, f"Context {context} is not empty")
            keys = [Key(CONTEXT, context=context), Key(CONFIG, scope), Key(MODE, scope)]
            return [change for key in keys for change in state.remove(key)], None

        await self.log.change(decide)


def parse_version(requested: str) -> int:
    """Parse a version number, returning -1 for the latest. Raise RegistryError."""
    if requested == LATEST:
        return -1
    digits = requested.removeprefix("+")
    is_numeric = digits.isascii() and digits.isdigit()
    if requested == "-1" or (is_numeric and 0 < int(digits[:11]) <= VERSION_MAX):
        return int(requested)
    reason = (
        f"The specified version '{requested[:100]}' is not a valid version id. Allowed values are "
        f'between [1, 2^31-1] and the string "{LATEST}"'
    )
    raise RegistryError(INVALID_VERSION, reason)


async def _imported_content(submission: Submission) -> Content:
    """Keep the text that another registry printed, since the GUID depends on it."""
    verbatim = submission.verbatim
    if not submission.is_copy:
        check_references(submission.state, submission.subject, verbatim, is_new=False)
    canonical = await submission.canonical()
    if submission.is_copy:
        return verbatim
    contracts.check_rules(verbatim.rules)
    # A serialized descriptor is in base64, which has no semicolons.
    if verbatim.type == PROTOBUF and ";" in verbatim.text:
        return verbatim
    return submission.content(canonical.text, submission.own_contract)


def _superseded(state: State, version: Version) -> list[Change]:
    """Return tombstones for the soft-deleted versions whose ID a new version takes over."""
    if settings.effective_mode(state, version.subject) == settings.IMPORT:
        return []
    return [
        change
        for old in state.versions(version.subject, deleted=True)
        if old.deleted
        and old.id == version.id
        and not any(state.referrers(old))
        and not any(state.legacy_referrers(old))
        for change in state.remove(Key(SCHEMA, old.subject, old.number))
    ]


def _tombstones(state: State, subject: str, numbers: list[int]) -> list[Change]:
    """Return tombstones for versions, and for the subject's settings if no version remains."""
    keys = [Key(SCHEMA, subject, number) for number in numbers]
    if len(numbers) == len(state.versions(subject, deleted=True)):
        keys += [Key(CONFIG, subject)] if subject in state.configs else []
        keys += [Key(MODE, subject)] if subject in state.modes else []
    return [change for key in keys for change in state.remove(key)]
