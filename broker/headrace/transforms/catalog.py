"""The transforms and code stored in the topic `_headrace_transforms`.

key                       value
transform/NAME            a Deployment as JSON
code/DIGEST/NUMBER        a chunk of code in base64; DIGEST is the SHA-256 of the complete code
"""

from __future__ import annotations

import logging
from typing import Literal

from pydantic import BaseModel, ConfigDict, ValidationError

from headrace.transforms.definition import Definition  # noqa: TC001 - pydantic reads it

log = logging.getLogger(__name__)

# The number of earlier revisions available for rollback.
REVISIONS_RETAINED = 3


class Revision(BaseModel):
    """A definition with its code."""

    model_config = ConfigDict(frozen=True)

    number: int
    definition: Definition
    language: Literal["python", "wasm"]
    # The digest of the code, and its number of chunks.
    code: str
    pieces: int


class Owner(BaseModel):
    """The principal whose permissions the transform runs with."""

    model_config = ConfigDict(frozen=True)

    principal: str
    groups: list[str]
    host: str


class Deployment(BaseModel):
    """A deployed transform with its revision history."""

    model_config = ConfigDict(frozen=True)

    revision: Revision
    previous: list[Revision] = []
    # Start offsets by partition.
    start: dict[int, int] = {}
    owner: Owner | None = None
    is_paused: bool = False
    # Incremented to make stopped partitions retry.
    resumed: int = 0
    # The offset to skip, by partition.
    skip: dict[int, int] = {}

    def digests(self) -> set[str]:
        """Return the code digests of the current and retained revisions."""
        return {self.revision.code, *(revision.code for revision in self.previous)}


class Catalog:
    """The state built by replaying the topic."""

    def __init__(self) -> None:
        self.transforms: dict[str, Deployment] = {}
        # Chunk offsets by digest and chunk number. The chunks themselves stay in the log.
        self.code: dict[str, dict[int, int]] = {}

    def apply(self, offset: int, key: str | None, value: str | None) -> None:
        """Apply a record, skipping it if it is malformed."""
        kind, _, rest = (key or "").partition("/")
        if kind == "transform":
            if value is None:
                self.transforms.pop(rest, None)
                return
            try:
                self.transforms[rest] = Deployment.model_validate_json(value)
            except ValidationError as error:
                log.warning(
                    "skipped unreadable transform, possibly from another release: name=%s error=%s",
                    rest,
                    error,
                )
        elif kind == "code":
            digest, _, number = rest.partition("/")
            if not number.isdecimal():
                return
            chunks = self.code.setdefault(digest, {})
            if value is not None:
                chunks[int(number)] = offset
            else:
                chunks.pop(int(number), None)
            if not chunks:
                del self.code[digest]

    def has_all_chunks(self, revision: Revision) -> bool:
        return self.code.get(revision.code, {}).keys() >= set(range(revision.pieces))

    def find_cycle(self, new: Definition) -> list[str]:
        """Return the topics through which `new` would feed its own input, or an empty list."""
        outputs: dict[str, list[str]] = {}
        others = (deployment.revision.definition for deployment in self.transforms.values())
        for definition in (new, *(other for other in others if other.name != new.name)):
            outputs.setdefault(definition.input_topic, []).extend(definition.destination_topics())
        paths = [[new.input_topic]]
        seen: set[str] = set()
        while paths:
            path = paths.pop()
            for topic in outputs.get(path[-1], ()):
                if topic == new.input_topic:
                    return [*path, topic]
                if topic not in seen:
                    seen.add(topic)
                    paths.append([*path, topic])
        return []
