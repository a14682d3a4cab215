"""The decisions that keep the schemas that release 0.2 stored working.

That release printed schemas differently (`Parsed.legacy_text`), and resolved every reference in the
default context (`State.legacy_referenced`). Neither can be migrated: the text and the references
are part of a schema's GUID, which records carry in their headers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from headrace.registry.contracts import Contract
from headrace.registry.errors import RegistryError
from headrace.registry.formats import Source
from headrace.registry.reading import source_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from headrace.registry.reading import Reader
    from headrace.registry.state import State, Version
    from headrace.registry.submission import Submission


async def find(submission: Submission, versions: list[Version]) -> Version | None:
    """Return the version that release 0.2 stored for this request.

    That release dropped `enableAt` and the Protobuf options that a file defines itself. It
    also treated empty metadata and rule sets as omitted.
    """
    metadata, rules = submission.own_contract
    if submission.latest is not None:
        metadata = metadata or submission.latest.content.metadata
        rules = rules or submission.latest.content.rules
    inherited = Contract(metadata, rules).with_settings(submission.state, submission.subject)
    keys = {
        contract.key(ignore_enable_at=True) for contract in (submission.own_contract, inherited)
    }
    candidates = [v for v in reversed(versions) if v.is_legacy and submission.matches(v, keys)]
    return submission.by_text(candidates, [(await submission.canonical()).legacy_text])


async def dependent(
    reader: Reader, state: State, version: Version, is_relevant: Callable[[Version], bool]
) -> Version | None:
    """Return a schema that can be parsed only if its reference resolves to `version`."""
    for other in list(filter(is_relevant, state.legacy_referrers(version))):
        try:
            source = source_of(state, other)
        except RegistryError:
            continue
        if await reader.run(other.subject, Source.needs_legacy_references, source):
            return other
    return None
