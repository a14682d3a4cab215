"""Deploys transforms to the cluster and keeps this node's engine in sync with them."""

from __future__ import annotations

import asyncio
import base64
import logging
import re
import shutil
import time
from typing import TYPE_CHECKING, Any

from headrace.bridge.shared_log import POLL_INTERVAL_S, SharedLog
from headrace.cluster.api import Cluster
from headrace.cluster.kafka import User
from headrace.cluster.transport import EARLIEST, LATEST
from headrace.errors import EngineError, InvalidArgumentError, NotFoundError, RefusedError
from headrace.retry import LogOnce, attempts_async
from headrace.transforms import worker
from headrace.transforms.catalog import REVISIONS_RETAINED, Catalog, Deployment, Owner, Revision
from headrace.transforms.code import PARTIAL_SUFFIX, chunks_of, digest_of, language_of, unpack

if TYPE_CHECKING:
    from pathlib import Path

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated.models import TransformDefinition, TransformSetup
    from headrace.bridge.peers import Peers
    from headrace.bridge.shared_log import Change
    from headrace.transforms.definition import Definition

log = logging.getLogger(__name__)

PEER_SERVICE = "transforms"
SETTING = "headrace.data_transforms_enabled"
# Includes the time that the peer needs to catch up with the log.
PEER_TIMEOUT_S = 5.0
# Allows for loading a module with large libraries.
VALIDATION_TIMEOUT_S = 60.0
AUTHORIZATION_INTERVAL_S = 10.0
STOP_TIMEOUT_S = 15.0
STOP_POLL_INTERVAL_S = 0.2


class Transforms:
    """Manages the cluster's transforms from one node."""

    def __init__(self, engine: EngineApi, peers: Peers, directory: Path, *, enabled: bool) -> None:
        """Create the manager without reading the log. Code is unpacked under `directory`."""
        self.enabled = enabled
        self._engine = engine
        self._cluster = Cluster(engine)
        self._peers = peers
        self._directory = directory
        self._log = SharedLog(engine, "transform", "_headrace_transforms", Catalog)
        self._applied_specs: list[TransformDefinition] | None = None
        self._reconcile_lock = asyncio.Lock()
        # Digests of code that is being validated and is not in the log yet.
        self._validating: set[str] = set()
        # The authorization error of each transform whose owner has lost access.
        self._denied: dict[str, str] = {}
        self._authorized_at = 0.0
        peers.serve(PEER_SERVICE, self._local_status)

    # -- local reconciliation --

    async def follow(self) -> None:
        """Follow the log and reconcile the engine until canceled."""
        # OSError includes a full disk while unpacking code.
        attempt = LogOnce(log.info, "cannot update data transforms, retrying", EngineError, OSError)
        while self.enabled:
            with attempt:
                await self._log.poll()
                await self._reconcile()
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _reconcile(self) -> None:
        """Send the desired set of transforms to the engine if it has changed."""
        async with self._reconcile_lock:
            transforms = self._log.state.transforms
            if time.monotonic() - self._authorized_at >= AUTHORIZATION_INTERVAL_S:
                denials = {
                    name: await self._authorization_error(owner, deployment.revision.definition)
                    for name, deployment in transforms.items()
                    if (owner := deployment.owner)
                }
                self._denied = {name: message for name, message in denials.items() if message}
                self._authorized_at = time.monotonic()
            specs = []
            for name, deployment in transforms.items():
                if self._log.state.has_all_chunks(deployment.revision):
                    await self._fetch_code(deployment.revision)
                    specs.append(self._engine_spec(deployment, is_denied=name in self._denied))
            if specs != self._applied_specs:
                await self._engine.set_transforms(command=worker.command(), transforms=specs)
                self._applied_specs = specs
                needed = {deployment.revision.code for deployment in transforms.values()}
                await asyncio.to_thread(self._delete_unused_code, needed | self._validating)

    def _delete_unused_code(self, needed: set[str]) -> None:
        for directory in self._directory.glob("*"):
            if directory.name not in needed and directory.suffix != PARTIAL_SUFFIX:
                shutil.rmtree(directory, ignore_errors=True)

    async def _authorization_error(self, owner: Owner, definition: Definition) -> str:
        """Return why the owner is not authorized, or an empty string."""
        user = User((owner.principal, *owner.groups), owner.host)
        for operation, topics in (
            ("read", [definition.input_topic]),
            ("write", definition.destination_topics()),
        ):
            allowed = await self._cluster.access.are_allowed(user, operation, "topic", topics)
            for topic, is_allowed in zip(topics, allowed, strict=True):
                if not is_allowed:
                    return f"{owner.principal} is not authorized to {operation} topic '{topic}'"
        return ""

    async def _fetch_code(self, revision: Revision) -> None:
        """Read a revision's code from the log and unpack it, unless it is already on disk."""
        directory = self._directory / revision.code
        if directory.exists():
            return
        code = bytearray()
        for _, offset in sorted(self._log.state.code[revision.code].items()):
            page = await self._engine.read_transform_log(offset=offset)
            chunk = next(
                (value for position, _, value in page["records"] if position == offset), None
            )
            if chunk is None:
                raise NotFoundError("not_found", f"code of {revision.definition.name} is missing")
            code += base64.b64decode(chunk)
        await asyncio.to_thread(unpack, bytes(code), directory)

    def _engine_spec(
        self, deployment: Deployment, *, is_denied: bool = False
    ) -> TransformDefinition:
        definition = deployment.revision.definition
        return {
            "setup": self._setup(deployment.revision),
            "delivery": definition.delivery,
            "workers": definition.workers,
            "is_paused": deployment.is_paused or is_denied,
            "start": {str(index): offset for index, offset in deployment.start.items()},
            "resumed": deployment.resumed,
            "skip": {str(index): offset for index, offset in deployment.skip.items()},
        }

    def _setup(self, revision: Revision) -> TransformSetup:
        definition = revision.definition
        return {
            "name": definition.name,
            "revision": revision.number,
            "language": revision.language,
            "folder": str((self._directory / revision.code).absolute()),
            "input": definition.input_topic,
            "outputs": definition.output_topics,
            "dead_letters": definition.dead_letter_topic,
            "environment": {variable.key: variable.value for variable in definition.environment},
            "memory_bytes": definition.memory_bytes,
            "on_error": definition.on_error,
            "by_key": definition.partition_by == "key",
            "compression": definition.compression,
        }

    async def _local_status(self, request: dict[str, Any]) -> dict[str, Any]:
        """Return this node's status, after catching up to the requester's log offset."""
        if not self.enabled:
            return {"enabled": False, "transforms": []}
        if self._log.next < request["until"]:
            await self._log.read()
            await self._reconcile()
        statuses = await self._engine.transform_status()
        return {"enabled": True, "transforms": statuses, "barred": self._denied}

    # -- cluster-wide operations --

    async def cluster_status(self) -> tuple[dict[str, Deployment], dict[int, dict[str, Any]]]:
        """Return all transforms by name, and each node's status by node ID."""
        if not self.enabled:
            return {}, {}
        await self._log.catch_up()
        await self._reconcile()
        request = {"until": self._log.next}
        node_id = self._engine.status()["node_id"]
        responses = await self._peers.broadcast(PEER_SERVICE, request, PEER_TIMEOUT_S)
        return self._log.state.transforms, {node_id: await self._local_status(request), **responses}

    @property
    def is_idle(self) -> bool:
        """Whether this node knows of no transforms."""
        return not self._log.state.transforms

    async def partitions(self) -> dict[str, int]:
        """Return the partition count of each topic."""
        return {
            topic["name"]: topic["partitions"] for topic in await self._cluster.partitions.topics()
        }

    def _check_enabled(self) -> None:
        if not self.enabled:
            message = (
                f"data transforms are disabled on this node: set {SETTING} to true and restart it"
            )
            raise RefusedError("refused", message)

    async def deploy(
        self, definition: Definition, code: bytes, owner: Owner | None, from_offset: str | None
    ) -> int:
        """Deploy a transform and return its new revision number. Raise EngineError."""
        self._check_enabled()
        await self._log.catch_up()
        await self._check(definition, owner)
        revision = Revision(
            number=0,
            definition=definition,
            language=language_of(code),
            code=digest_of(code),
            pieces=sum(1 for _ in chunks_of(code)),
        )
        self._validating.add(revision.code)
        try:
            return await self._deploy(revision, code, owner, from_offset)
        finally:
            self._validating.discard(revision.code)

    async def _deploy(
        self, revision: Revision, code: bytes, owner: Owner | None, from_offset: str | None
    ) -> int:
        definition = revision.definition
        await asyncio.to_thread(unpack, code, self._directory / revision.code)
        await self._engine.check_transform(
            command=worker.command(), setup=self._setup(revision), timeout_s=VALIDATION_TIMEOUT_S
        )
        current = self._log.state.transforms.get(definition.name)
        start = current.start if current is not None else {}
        if current is None:
            # Clear any offsets left by an incomplete deletion of a transform with this name.
            await self._engine.delete_transform_offsets(name=definition.name)
        if current is None or current.revision.definition.input_topic != definition.input_topic:
            start = await self._start_offsets(definition.input_topic, from_offset)
        for number, chunk in enumerate(chunks_of(code)):
            await self._upload(revision.code, number, chunk)

        async def decide(state: Catalog) -> tuple[list[Change], int]:
            if not state.has_all_chunks(revision):
                raise RefusedError("refused", "the code was deleted concurrently; deploy it again")
            return self._add_revision(state, revision, start, owner)

        number = await self._log.change(decide)
        await self._reconcile()
        log.info("transform deployed: name=%s revision=%d", definition.name, number)
        return number

    async def _upload(self, digest: str, number: int, chunk: str) -> None:
        async def decide(state: Catalog) -> tuple[list[Change], None]:
            is_stored = number in state.code.get(digest, {})
            return [] if is_stored else [(f"code/{digest}/{number}", chunk)], None

        await self._log.change(decide)

    def _add_revision(
        self, state: Catalog, revision: Revision, start: dict[int, int], owner: Owner | None
    ) -> tuple[list[Change], int]:
        """Return the records that make a revision current, and its number."""
        name = revision.definition.name
        current = state.transforms.get(name)
        history = [current.revision, *current.previous][:REVISIONS_RETAINED] if current else []
        number = history[0].number + 1 if history else 1
        new = Deployment(
            revision=revision.model_copy(update={"number": number}),
            previous=history,
            start=start,
            owner=owner,
            resumed=current.resumed if current is not None else 0,
        )
        changes: list[Change] = [(f"transform/{name}", new.model_dump_json())]
        return [*changes, *_code_tombstones(state, name, new)], number

    async def _check(self, definition: Definition, owner: Owner | None) -> None:
        """Raise EngineError if the cluster cannot run the transform."""
        topics = [definition.input_topic, *definition.destination_topics()]
        existing = await self.partitions()
        if missing := [topic for topic in dict.fromkeys(topics) if topic not in existing]:
            command = f"headrace topic create {' '.join(missing)}"
            raise NotFoundError(
                "not_found", f"topic {', '.join(missing)} not found; create it with: {command}"
            )
        if cycle := self._log.state.find_cycle(definition):
            message = f"the transform would create a cycle: {' → '.join(cycle)}"
            raise InvalidArgumentError("invalid_argument", message)
        if owner is not None and (denial := await self._authorization_error(owner, definition)):
            raise RefusedError("refused", denial)
        request = {"until": self._log.next}
        responses = await self._peers.broadcast(PEER_SERVICE, request, PEER_TIMEOUT_S)
        if disabled := sorted(
            node for node, response in responses.items() if not response["enabled"]
        ):
            nodes = ", ".join(map(str, disabled))
            raise RefusedError(
                "refused",
                f"data transforms are disabled on node {nodes}, so its partitions would not be "
                f"processed: set {SETTING} to true there and restart it",
            )

    async def _start_offsets(self, topic: str, from_offset: str | None) -> dict[int, int]:
        """Resolve `@T`, `+N` or `-N` to an offset per partition. The default is the log end."""
        parts = re.fullmatch(r"([@+-])\s*(\d{1,18})", (from_offset or "-0").strip())
        if parts is None:
            message = (
                f"invalid from_offset {from_offset!r}: expected +N (offsets after the start of "
                "each partition), -N (offsets before the end) or @T (Unix time in milliseconds)"
            )
            raise InvalidArgumentError("invalid_argument", message)
        sign, number = parts[1], int(parts[2])
        starts, ends = await self._offsets(topic, EARLIEST), await self._offsets(topic, LATEST)
        if sign == "@":
            by_time = await self._offsets(topic, number)
            return {
                partition: by_time[partition] if by_time[partition] >= 0 else end
                for partition, end in ends.items()
            }
        if sign == "+":
            return {
                partition: min(starts[partition] + number, end) for partition, end in ends.items()
            }
        return {partition: max(end - number, starts[partition]) for partition, end in ends.items()}

    async def _offsets(self, topic: str, timestamp: int) -> dict[int, int]:
        partitions = await self._engine.transform_offsets(topic=topic, timestamp=timestamp)
        if any(partition["error"] for partition in partitions):
            message = f"a partition of topic '{topic}' has no leader; retry later"
            raise RefusedError("refused", message)
        return {partition["partition"]: partition["offset"] for partition in partitions}

    async def change(self, name: str, **update: Any) -> None:
        """Update a deployment without creating a revision. Raise NotFoundError."""

        async def decide(state: Catalog) -> tuple[list[Change], None]:
            current = _require(state.transforms, name)
            new = current.model_copy(update=update)
            return [(f"transform/{name}", new.model_dump_json())] if new != current else [], None

        self._check_enabled()
        await self._log.change(decide)
        await self._reconcile()

    async def pause(self, name: str) -> None:
        """Pause a transform and wait for its in-flight output to be written."""
        await self.change(name, is_paused=True)
        await self._wait_until_stopped(name)

    async def _wait_until_stopped(self, name: str) -> None:
        """Wait, up to a timeout, until no reachable node is running the transform."""
        async for _ in attempts_async(STOP_TIMEOUT_S, STOP_POLL_INTERVAL_S):
            nodes = (await self.cluster_status())[1]
            statuses = (status for node in nodes.values() for status in node["transforms"])
            if not any(status["partitions"] for status in statuses if status["name"] == name):
                return

    async def set_variables(self, name: str, environment: Any, compression: str | None) -> None:
        """Create a revision with the same code and a new environment or compression."""

        async def decide(state: Catalog) -> tuple[list[Change], None]:
            current = _require(state.transforms, name)
            fields = {"environment": environment, "compression": compression}
            update = {key: value for key, value in fields.items() if value is not None}
            definition = current.revision.definition.model_copy(update=update)
            revision = current.revision.model_copy(update={"definition": definition})
            return self._add_revision(state, revision, current.start, current.owner)[0], None

        self._check_enabled()
        await self._log.change(decide)
        await self._reconcile()

    async def resume(self, name: str, *, skip: bool) -> dict[int, int]:
        """Resume a transform, retrying or skipping the records that stopped it.

        Return the skipped offsets by partition.
        """
        self._check_enabled()
        deployments, nodes = await self.cluster_status()
        deployment = _require(deployments, name)
        skipped = {
            processor["partition"]: processor["next"]
            for node in nodes.values()
            for status in node["transforms"]
            for processor in status["partitions"]
            if skip and status["name"] == name and processor["state"] == "stopped"
        }
        await self.change(
            name,
            is_paused=False,
            resumed=deployment.resumed + 1,
            skip={**deployment.skip, **skipped},
        )
        return skipped

    async def roll_back(self, name: str, number: int) -> int:
        """Redeploy an earlier revision, and return the new revision number."""

        async def decide(state: Catalog) -> tuple[list[Change], int]:
            current = _require(state.transforms, name)
            for revision in current.previous:
                if revision.number == number:
                    return self._add_revision(state, revision, current.start, current.owner)
            available = ", ".join(str(earlier.number) for earlier in current.previous) or "none"
            message = f"revision {number} of {name} not found (available for rollback: {available})"
            raise NotFoundError("not_found", message)

        self._check_enabled()
        new = await self._log.change(decide)
        await self._reconcile()
        return new

    async def delete(self, name: str) -> None:
        """Stop a transform and delete its code and offsets, but not its topics."""

        async def decide(state: Catalog) -> tuple[list[Change], None]:
            _require(state.transforms, name)
            return [(f"transform/{name}", None), *_code_tombstones(state, name, None)], None

        self._check_enabled()
        await self._log.change(decide)
        await self._wait_until_stopped(name)
        await self._engine.delete_transform_offsets(name=name)
        log.info("transform deleted: name=%s", name)


def _require(transforms: dict[str, Deployment], name: str) -> Deployment:
    if name not in transforms:
        raise NotFoundError("not_found", f"transform '{name}' not found")
    return transforms[name]


def _code_tombstones(state: Catalog, name: str, new: Deployment | None) -> list[Change]:
    """Return tombstones for the code that becomes unused when `new` replaces `name`."""
    current = state.transforms.get(name)
    needed = new.digests() if new is not None else set()
    for other, deployment in state.transforms.items():
        needed |= deployment.digests() if other != name else set()
    unused = (current.digests() if current is not None else set()) - needed
    return [
        (f"code/{digest}/{number}", None)
        for digest in unused
        for number in state.code.get(digest, ())
    ]
