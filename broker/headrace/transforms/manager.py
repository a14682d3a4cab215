"""Transforms in the cluster: deployed at any node, run by all."""

from __future__ import annotations

import asyncio
import base64
import logging
import re
import shutil
import time
from typing import TYPE_CHECKING, Any

from headrace.bridge.shared_log import POLL_INTERVAL_S, SharedLog
from headrace.errors import EngineError, InvalidArgumentError, NotFoundError, RefusedError
from headrace.transforms import worker
from headrace.transforms.catalog import KEPT, Catalogue, Deployed, Owner, Revision
from headrace.transforms.code import PART, digest_of, language_of, pieces_of, unpack

if TYPE_CHECKING:
    from pathlib import Path

    from headrace.bridge.client import EngineApi
    from headrace.bridge.peers import Peers
    from headrace.bridge.shared_log import Change
    from headrace.transforms.definition import Definition

log = logging.getLogger(__name__)

PORT = "transforms"
SETTING = "headrace.data_transforms_enabled"
# Another node's answer, with the reading of what is new.
ANSWER_S = 5.0
# Loading a module with large libraries.
CHECK_S = 60.0
# How often owners' rights are looked at again.
RIGHTS_EVERY_S = 10.0
# How long lanes of a deleted transform may take to end.
END_S = 15.0
PAUSE_S = 0.2
LATEST, EARLIEST = -1, -2


class Transforms:
    """The cluster's transforms, and this node's part in them."""

    def __init__(self, engine: EngineApi, peers: Peers, folder: Path, *, enabled: bool) -> None:
        """`folder` is for code. Reads nothing yet."""
        self.enabled = enabled
        self._engine = engine
        self._peers = peers
        self._folder = folder
        self._log = SharedLog(engine, "transform", Catalogue)
        self._told: list[dict[str, Any]] | None = None
        self._telling = asyncio.Lock()
        # Code that is being tried, and not in the log yet.
        self._tried: set[str] = set()
        # why a transform does not run here
        self._barred: dict[str, str] = {}
        self._rights_at = 0.0
        peers.serve(PORT, self._answer)

    # -- this node's part --

    async def follow(self) -> None:
        """Runs what the cluster has, for as long as the node lives."""
        said = ""
        while self.enabled:
            try:
                await self._log.read()
                await self._tell()
                said = ""
            except (EngineError, OSError) as error:
                # also where the disk has no room for code
                if str(error) != said:
                    said = str(error)
                    log.info("data transforms have to wait: %s", said)
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _tell(self) -> None:
        """Brings the engine what is new."""
        async with self._telling:
            transforms = self._log.state.transforms
            if time.monotonic() - self._rights_at >= RIGHTS_EVERY_S:
                refusals = {name: await self._bar(one) for name, one in transforms.items()}
                self._barred = {name: why for name, why in refusals.items() if why}
                self._rights_at = time.monotonic()
            told = []
            for name, one in transforms.items():
                if self._log.state.is_whole(one.revision):
                    await self._fetch(one.revision)
                    told.append(self._engines(one, is_barred=name in self._barred))
            if told != self._told:
                arguments = {"command": worker.command(), "transforms": told}
                await self._engine.call("set_transforms", arguments)
                self._told = told
                needed = {one.revision.code for one in transforms.values()} | self._tried
                await asyncio.to_thread(self._sweep, needed)

    def _sweep(self, needed: set[str]) -> None:
        """Deletes code that nothing here runs."""
        for folder in self._folder.glob("*"):
            if folder.name not in needed and folder.suffix != PART:
                shutil.rmtree(folder, ignore_errors=True)

    async def _bar(self, one: Deployed) -> str:
        """Why its owner may not have it any more; empty: it may."""
        return await self._refusal(one.owner, one.revision.definition) if one.owner else ""

    async def _refusal(self, owner: Owner, definition: Definition) -> str:
        for operation, topics in (
            ("read", [definition.input_topic]),
            ("write", definition.written()),
        ):
            question = {
                **owner.model_dump(),
                "operation": operation,
                "resource_type": "topic",
                "resources": topics,
            }
            allowed = await self._engine.call("may_each", question)
            for topic, may in zip(topics, allowed, strict=True):
                if not may:
                    return f"{owner.principal} may not {operation} topic '{topic}'"
        return ""

    async def _fetch(self, revision: Revision) -> None:
        """Has the code in its folder."""
        folder = self._folder / revision.code
        if folder.exists():
            return
        code = bytearray()
        for _, offset in sorted(self._log.state.code[revision.code].items()):
            page = await self._engine.call("transform_log", {"offset": offset})
            found = next((value for at, _, value in page["records"] if at == offset), None)
            if found is None:
                raise NotFoundError("not_found", f"code of {revision.definition.name} is missing")
            code += base64.b64decode(found)
        await asyncio.to_thread(unpack, bytes(code), folder)

    def _engines(self, one: Deployed, *, is_barred: bool = False) -> dict[str, Any]:
        """As the engine wants it."""
        definition = one.revision.definition
        return {
            "setup": self._setup(one.revision),
            "delivery": definition.delivery,
            "workers": definition.workers,
            "is_paused": one.is_paused or is_barred,
            "start": one.start,
            "resumed": one.resumed,
            "skip": one.skip,
        }

    def _setup(self, revision: Revision) -> dict[str, Any]:
        definition = revision.definition
        return {
            "name": definition.name,
            "revision": revision.number,
            "language": revision.language,
            "folder": str((self._folder / revision.code).absolute()),
            "input": definition.input_topic,
            "outputs": definition.output_topics,
            "dead_letters": definition.dead_letter_topic,
            "environment": {one.key: one.value for one in definition.environment},
            "memory_bytes": definition.memory_bytes,
            "on_error": definition.on_error,
            "by_key": definition.partition_by == "key",
            "compression": definition.compression,
        }

    async def _answer(self, question: dict[str, Any]) -> dict[str, Any]:
        """What this node tells others, after it has read as far as they have."""
        if not self.enabled:
            return {"enabled": False, "transforms": []}
        if self._log.next < question["until"]:
            await self._log.read()
            await self._tell()
        found = await self._engine.call("transforms")
        return {"enabled": True, "transforms": found, "barred": self._barred}

    # -- the cluster's --

    async def stand(self) -> tuple[dict[str, Deployed], dict[int, dict[str, Any]]]:
        """All transforms, and what each node says of its own."""
        if not self.enabled:
            return {}, {}
        await self._log.catch_up()
        await self._tell()
        question = {"until": self._log.next}
        here = self._engine.status()["node_id"]
        others = await self._peers.broadcast(PORT, question, ANSWER_S)
        return self._log.state.transforms, {here: await self._answer(question), **others}

    @property
    def is_idle(self) -> bool:
        """Whether there is nothing to run, as far as this node has read."""
        return not self._log.state.transforms

    async def partitions(self) -> dict[str, int]:
        """How many each topic has."""
        return {one["name"]: one["partitions"] for one in await self._engine.call("topics")}

    def _check_enabled(self) -> None:
        if not self.enabled:
            why = f"data transforms are off on this node: set {SETTING} to true and restart it"
            raise RefusedError("refused", why)

    async def deploy(
        self, definition: Definition, code: bytes, owner: Owner | None, from_offset: str | None
    ) -> int:
        """Puts a transform into the cluster, or another revision of it. Returns its number.

        Raises EngineError: why not.
        """
        self._check_enabled()
        await self._log.catch_up()
        await self._check(definition, owner)
        revision = Revision(
            number=0,
            definition=definition,
            language=language_of(code),
            code=digest_of(code),
            pieces=sum(1 for _ in pieces_of(code)),
        )
        self._tried.add(revision.code)
        try:
            return await self._deploy(revision, code, owner, from_offset)
        finally:
            self._tried.discard(revision.code)

    async def _deploy(
        self, revision: Revision, code: bytes, owner: Owner | None, from_offset: str | None
    ) -> int:
        definition = revision.definition
        await asyncio.to_thread(unpack, code, self._folder / revision.code)
        asked = {"command": worker.command(), "setup": self._setup(revision)}
        await self._engine.call("check_transform", asked, CHECK_S)
        known = self._log.state.transforms.get(definition.name)
        start = known.start if known is not None else {}
        if known is None:
            # of one with the same name, that ended when nobody answered
            await self._engine.call("forget_transform", {"name": definition.name})
        if known is None or known.revision.definition.input_topic != definition.input_topic:
            start = await self._start(definition.input_topic, from_offset)
        for number, piece in enumerate(pieces_of(code)):
            await self._upload(f"code/{revision.code}/{number}", revision.code, number, piece)

        async def decide(state: Catalogue) -> tuple[list[Change], int]:
            if not state.is_whole(revision):
                raise RefusedError("refused", "somebody deleted the same code: deploy it again")
            return self._next(state, revision, start, owner)

        number = await self._log.change(decide)
        await self._tell()
        log.info("transform %s: revision %d is deployed", definition.name, number)
        return number

    async def _upload(self, key: str, digest: str, number: int, piece: str) -> None:
        async def decide(state: Catalogue) -> tuple[list[Change], None]:
            is_there = number in state.code.get(digest, {})
            return [] if is_there else [(key, piece)], None

        await self._log.change(decide)

    def _next(
        self, state: Catalogue, revision: Revision, start: dict[int, int], owner: Owner | None
    ) -> tuple[list[Change], int]:
        """The records by which a revision follows the one before."""
        name = revision.definition.name
        known = state.transforms.get(name)
        before = [known.revision, *known.previous][:KEPT] if known is not None else []
        number = before[0].number + 1 if before else 1
        new = Deployed(
            revision=revision.model_copy(update={"number": number}),
            previous=before,
            start=start,
            owner=owner,
            resumed=known.resumed if known is not None else 0,
        )
        changes: list[Change] = [(f"transform/{name}", new.model_dump_json())]
        return [*changes, *_unused(state, name, new)], number

    async def _check(self, definition: Definition, owner: Owner | None) -> None:
        """Raises EngineError if the cluster cannot run it."""
        named = [definition.input_topic, *definition.written()]
        there = await self.partitions()
        if missing := [topic for topic in dict.fromkeys(named) if topic not in there]:
            command = f"headrace topic create {' '.join(missing)}"
            raise NotFoundError(
                "not_found", f"there is no topic {', '.join(missing)}; to make it: {command}"
            )
        if circle := self._log.state.circle(definition):
            why = f"its results would come back to it: {' → '.join(circle)}"
            raise InvalidArgumentError("invalid_argument", why)
        if owner is not None and (refusal := await self._refusal(owner, definition)):
            raise RefusedError("refused", refusal)
        question = {"until": self._log.next}
        others = await self._peers.broadcast(PORT, question, ANSWER_S)
        if off := sorted(node for node, answer in others.items() if not answer["enabled"]):
            nodes = ", ".join(map(str, off))
            raise RefusedError(
                "refused",
                f"data transforms are off on node {nodes}, whose partitions would not be read: set "
                f"{SETTING} to true there and restart it",
            )

    async def _start(self, topic: str, from_offset: str | None) -> dict[int, int]:
        """Where each partition begins: `@T`, `+N`, `-N`, or at its end. Raises EngineError."""
        parts = re.fullmatch(r"([@+-])\s*(\d{1,18})", (from_offset or "-0").strip())
        if parts is None:
            why = (
                f"from_offset {from_offset!r}: write +N or -N, records behind the start or "
                "before the end of each partition, or @T, a time in milliseconds since 1970"
            )
            raise InvalidArgumentError("invalid_argument", why)
        sign, number = parts[1], int(parts[2])
        starts, ends = await self._offsets(topic, EARLIEST), await self._offsets(topic, LATEST)
        if sign == "@":
            found = await self._offsets(topic, number)
            return {at: found[at] if found[at] >= 0 else end for at, end in ends.items()}
        if sign == "+":
            return {at: min(starts[at] + number, end) for at, end in ends.items()}
        return {at: max(end - number, starts[at]) for at, end in ends.items()}

    async def _offsets(self, topic: str, timestamp: int) -> dict[int, int]:
        asked = {"topic": topic, "timestamp": timestamp}
        found = await self._engine.call("transform_offsets", asked)
        if any(one["error"] for one in found):
            why = f"a partition of topic '{topic}' has no leader at the moment"
            raise RefusedError("refused", why)
        return {one["partition"]: one["offset"] for one in found}

    async def change(self, name: str, **update: Any) -> None:
        """Changes how a transform is run. Raises NotFoundError."""

        async def decide(state: Catalogue) -> tuple[list[Change], None]:
            known = _known(state, name)
            new = known.model_copy(update=update)
            return [(f"transform/{name}", new.model_dump_json())] if new != known else [], None

        self._check_enabled()
        await self._log.change(decide)
        await self._tell()

    async def pause(self, name: str) -> None:
        """Has a transform do nothing; what it was at is written when this returns."""
        await self.change(name, is_paused=True)
        await self._end(name)

    async def _end(self, name: str) -> None:
        """Waits until no partition of it is at work any more, wherever that can be known."""
        deadline = time.monotonic() + END_S
        while time.monotonic() < deadline:
            _, nodes = await self.stand()
            known = (one for node in nodes.values() for one in node["transforms"])
            if not any(one["partitions"] for one in known if one["name"] == name):
                return
            await asyncio.sleep(PAUSE_S)

    async def set_variables(self, name: str, environment: Any, compression: str | None) -> None:
        """A revision with the same code and other variables, or another compression."""

        async def decide(state: Catalogue) -> tuple[list[Change], None]:
            known = _known(state, name)
            given = {"environment": environment, "compression": compression}
            update = {key: value for key, value in given.items() if value is not None}
            definition = known.revision.definition.model_copy(update=update)
            revision = known.revision.model_copy(update={"definition": definition})
            return self._next(state, revision, known.start, known.owner)[0], None

        self._check_enabled()
        await self._log.change(decide)
        await self._tell()

    async def resume(self, name: str, *, skip: bool) -> dict[int, int]:
        """Has stopped partitions try again, or go on behind the record that stopped them.

        Returns the records that are passed over.
        """
        self._check_enabled()
        known, nodes = await self.stand()
        one = _known_in(known, name)
        passed = {
            lane["partition"]: lane["next"]
            for node in nodes.values()
            for found in node["transforms"]
            for lane in found["partitions"]
            if skip and found["name"] == name and lane["state"] == "stopped"
        }
        await self.change(
            name, is_paused=False, resumed=one.resumed + 1, skip={**one.skip, **passed}
        )
        return passed

    async def go_back(self, name: str, number: int) -> int:
        """Another revision, the same as an earlier one. Returns its number."""

        async def decide(state: Catalogue) -> tuple[list[Change], int]:
            known = _known(state, name)
            found = next((one for one in known.previous if one.number == number), None)
            if found is None:
                kept = ", ".join(str(one.number) for one in known.previous) or "none"
                why = f"{name} has no revision {number} to go back to (kept: {kept})"
                raise NotFoundError("not_found", why)
            return self._next(state, found, known.start, known.owner)

        self._check_enabled()
        new = await self._log.change(decide)
        await self._tell()
        return new

    async def delete(self, name: str) -> None:
        """Ends it everywhere and deletes its code and offsets. Its topics stay."""

        async def decide(state: Catalogue) -> tuple[list[Change], None]:
            _known(state, name)
            return [(f"transform/{name}", None), *_unused(state, name, None)], None

        self._check_enabled()
        await self._log.change(decide)
        await self._end(name)
        await self._engine.call("forget_transform", {"name": name})
        log.info("transform %s is deleted", name)


def _known(state: Catalogue, name: str) -> Deployed:
    return _known_in(state.transforms, name)


def _known_in(transforms: dict[str, Deployed], name: str) -> Deployed:
    if name not in transforms:
        raise NotFoundError("not_found", f"there is no transform '{name}'")
    return transforms[name]


def _unused(state: Catalogue, name: str, new: Deployed | None) -> list[Change]:
    """Deletes code that nobody needs once `name` is `new`."""
    known = state.transforms.get(name)
    needed = new.codes() if new is not None else set()
    for other, one in state.transforms.items():
        needed |= one.codes() if other != name else set()
    gone = (known.codes() if known is not None else set()) - needed
    return [
        (f"code/{digest}/{number}", None)
        for digest in gone
        for number in state.code.get(digest, ())
    ]
