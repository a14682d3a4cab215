"""The topic `_headrace_transforms`: transforms and their code, as records say it.

key                       value
transform/NAME            a Deployed in JSON
code/DIGEST/NUMBER        a piece of code in base64; DIGEST is the SHA-256 of the whole
"""

from __future__ import annotations

import logging
from typing import Literal

from pydantic import BaseModel, ConfigDict, ValidationError

from headrace.transforms.definition import Definition  # noqa: TC001 - pydantic reads it

log = logging.getLogger(__name__)

# Revisions that one can go back to.
KEPT = 3


class Revision(BaseModel):
    """A definition with its code."""

    model_config = ConfigDict(frozen=True)

    number: int
    definition: Definition
    language: Literal["python", "wasm"]
    # the digest of the code, and in how many records it is
    code: str
    pieces: int


class Owner(BaseModel):
    """Whose rights count while it runs."""

    model_config = ConfigDict(frozen=True)

    principal: str
    groups: list[str]
    host: str


class Deployed(BaseModel):
    """A transform that the cluster has."""

    model_config = ConfigDict(frozen=True)

    revision: Revision
    previous: list[Revision] = []
    # where partitions begin
    start: dict[int, int] = {}
    owner: Owner | None = None
    is_paused: bool = False
    # counted up when stopped partitions shall try again
    resumed: int = 0
    # offsets to pass over, by partition
    skip: dict[int, int] = {}

    def codes(self) -> set[str]:
        """The code that it needs, or may need again."""
        return {self.revision.code, *(revision.code for revision in self.previous)}


class Catalogue:
    """What the records come to."""

    def __init__(self) -> None:
        """Nothing yet."""
        self.transforms: dict[str, Deployed] = {}
        # By digest: the offset of each piece. The pieces themselves stay in the log.
        self.code: dict[str, dict[int, int]] = {}

    def apply(self, offset: int, key: str | None, value: str | None) -> None:
        """Takes a record. One that makes no sense is passed over, with a line in the log."""
        kind, _, rest = (key or "").partition("/")
        if kind == "transform":
            if value is None:
                self.transforms.pop(rest, None)
                return
            try:
                self.transforms[rest] = Deployed.model_validate_json(value)
            except ValidationError as error:
                log.warning("transform %s was written by another release: %s", rest, error)
        elif kind == "code":
            digest, _, number = rest.partition("/")
            if not number.isdecimal():
                return
            pieces = self.code.setdefault(digest, {})
            if value is not None:
                pieces[int(number)] = offset
            else:
                pieces.pop(int(number), None)
            if not pieces:
                del self.code[digest]

    def is_whole(self, revision: Revision) -> bool:
        """Whether all of its code is there."""
        return self.code.get(revision.code, {}).keys() >= set(range(revision.pieces))

    def circle(self, new: Definition) -> list[str]:
        """Topics by which results of `new` would come back to its input; empty: they do not."""
        leads: dict[str, list[str]] = {}
        others = (one.revision.definition for one in self.transforms.values())
        for one in (new, *(other for other in others if other.name != new.name)):
            leads.setdefault(one.input_topic, []).extend(one.written())
        ways = [[new.input_topic]]
        seen: set[str] = set()
        while ways:
            way = ways.pop()
            for topic in leads.get(way[-1], ()):
                if topic == new.input_topic:
                    return [*way, topic]
                if topic not in seen:
                    seen.add(topic)
                    ways.append([*way, topic])
        return []
