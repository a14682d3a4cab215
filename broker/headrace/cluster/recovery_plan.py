"""Chooses the replica from which to recover a leaderless group, and predicts what that gives up."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from headrace.errors import RefusedError

if TYPE_CHECKING:
    from headrace.bridge.generated.models import Broker, ReplicaLog


class ReplicaGroup(NamedTuple):
    """A partition, or the controller if `topic` is None."""

    topic: str | None
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}/{self.partition}" if self.topic else "the controller"

    @property
    def name(self) -> str:
        """The name in the health overview."""
        return f"kafka/{self}" if self.topic else "headrace/controller/0"

    @property
    def command(self) -> str:
        arguments = f"{self.topic} {self.partition}" if self.topic else "headrace/controller"
        return f"headrace partition recover {arguments}"


class Step(NamedTuple):
    """The plan for one group. Without a `source`, `reason` says why it is left offline."""

    partition: str
    nodes_down: list[int]
    source: int | None
    is_empty: bool
    lost: list[tuple[int, int]]
    reason: str | None


@dataclass(frozen=True)
class Survey:
    """The state of a leaderless group. Methods that choose or check a source raise RefusedError."""

    group: ReplicaGroup
    replicas: list[int]
    # The members before and after a reassignment, which are equal if there is none.
    original: list[int]
    target: list[int]
    nodes: dict[int, Broker]
    # Includes the running nodes that are not assigned, which can still have a former replica.
    logs: dict[int, ReplicaLog]

    def step(self, *, allow_empty: bool) -> Step:
        down = [node for node in sorted(self.replicas) if not self._is_alive(node)]
        is_empty = allow_empty and self._needs_empty()
        try:
            source = self.empty_source(None) if is_empty else self.recommended_source()
        except RefusedError as error:
            return Step(self.group.name, down, None, is_empty=False, lost=[], reason=error.message)
        return Step(self.group.name, down, source, is_empty, self.loss(source), None)

    def may_elect(self) -> bool:
        """Return whether a majority of the possible voters is running and has a log."""
        with_log = {node for node, log in self.logs.items() if "log_end" in log}
        return _is_majority(with_log, self.original) or _is_majority(with_log, self.target)

    def recommended_source(self) -> int:
        self._check_no_election()
        self._check_inspected(self.replicas)
        if self._needs_empty():
            self._check_no_records()
            raise _refusal("no running node has any record; pass --empty to restart it empty")
        if (source := self._recommended()) is None:
            raise _refusal(f"no replica is recommended; choose one with: {self.group.command}")
        return source

    def empty_source(self, requested: int | None) -> int:
        """Return the node on which to restart a partition of which no records remain."""
        if self.group.topic is None:
            raise _refusal("the controller cannot be restarted empty")
        if requested is not None and not self._is_alive(requested):
            raise _refusal(f"node {requested} is not a running node of this cluster")
        self._check_no_records()
        self._check_no_election()
        if requested is not None:
            return requested
        # A log whose records have all expired still has the next offset.
        if (source := self._recommended()) is not None:
            return source
        successors = [new for old in self.replicas for new in self._successors(old)]
        others = [node for node, broker in self.nodes.items() if not broker.get("leaving")]
        others.sort(key=lambda node: (node + self.group.partition) % len(self.nodes))
        return next(filter(self._is_alive, [*successors, *self.replicas, *others, *self.nodes]))

    def check_source(self, source: int) -> None:
        """Check a source that the operator has chosen without allowing an empty partition."""
        group, log = self.group, self.logs.get(source)
        if log is None or (source not in self.replicas and not _has_records(log)):
            is_lost = group.topic and self._needs_empty()
            hint = "; to restart it empty, pass --empty" if is_lost else ""
            raise _refusal(f"node {source} holds no replica of {group}{hint}")
        if log["error"] or (group.topic is None and "log_end" not in log):
            reason = log["error"] or "no data remains"
            raise _refusal(f"cannot recover {group} from node {source}: {reason}")
        if "log_end" not in log:
            self._check_nothing_remains(source)
        ends = {node: log["log_end"] for node, log in self.logs.items() if "log_end" in log}
        if group.topic is None and ends[source] < max(ends.values()) and not log["is_recommended"]:
            # Nodes keep their controller logs, which would conflict with a shorter one.
            longest = max(ends, key=ends.__getitem__)
            raise _refusal(f"node {longest} has a longer controller log than node {source}")

    def loss(self, source: int) -> list[tuple[int, int]]:
        """Predict the lost offsets. The other replicas may still fill the source's gaps."""
        logs = [self.logs[node] for node in self.replicas]
        end = self.logs[source].get("log_end", 0)
        unknown = sum(not log.get("is_end_known") for log in logs)
        # During a reassignment, any one replica may have been the only voter.
        tolerated = len(logs) // 2 if self.original == self.target else 0
        tail = [(end, end)] if unknown > tolerated else []
        return [*self.logs[source].get("missing", []), *tail]

    def _is_alive(self, node: int) -> bool:
        return node in self.nodes and self.nodes[node]["is_alive"]

    def _successors(self, node: int) -> list[int]:
        """Return the running nodes that have taken over the address of a node that is down."""
        if self._is_alive(node) or node not in self.nodes:
            return []
        running = filter(self._is_alive, self.nodes)
        return [other for other in running if self.nodes[other]["rpc"] == self.nodes[node]["rpc"]]

    def _recommended(self) -> int | None:
        return next((node for node in self.replicas if self.logs[node]["is_recommended"]), None)

    def _needs_empty(self) -> bool:
        """Return whether no replica has records, and no intact voter shows that there were none."""
        if self.group.topic is None or any(_has_records(self.logs[n]) for n in self.replicas):
            return False
        voters = (self.logs[node] for node in self.original)
        return not any("log_end" in log and not log.get("is_damaged") for log in voters)

    def _check_no_election(self) -> None:
        intact = {
            node
            for node, log in self.logs.items()
            if log.get("is_end_known") and not log.get("is_damaged")
        }
        if _is_majority(intact, self.original) and _is_majority(intact, self.target):
            raise _refusal(
                "a majority of the replicas is running and intact, and should elect a leader; "
                f"if it does not, run: {self.group.command}"
            )

    def _check_inspected(self, nodes: list[int]) -> None:
        for node in filter(self._is_alive, nodes):
            if error := self.logs[node]["error"]:
                raise _refusal(f"node {node} may have records, but cannot be inspected: {error}")

    def _check_no_records(self) -> None:
        self._check_inspected(list(self.logs))
        if holders := [node for node, log in self.logs.items() if _has_records(log)]:
            node = max(holders, key=lambda node: self.logs[node]["is_recommended"])
            raise _refusal(
                f"node {node} has records of {self.group}; recover them with: "
                f"{self.group.command} --from {node}"
            )

    def _check_nothing_remains(self, source: int) -> None:
        try:
            self._check_no_records()
        except RefusedError as error:
            problem = f"node {source} has no data, and --empty does not apply"
            raise _refusal(f"{problem}: {error.message}") from None
        for node in self.replicas:
            if not self._is_alive(node) and not self._successors(node):
                raise _refusal(
                    f"node {source} has no data of {self.group}, and node {node} is down. Start "
                    "it, or pass --empty to give up its records"
                )


def _has_records(log: ReplicaLog) -> bool:
    missing = sum(end - start for start, end in log.get("missing", []))
    return log.get("log_end", 0) - log.get("log_start", 0) > missing


def _is_majority(nodes: set[int], voters: list[int]) -> bool:
    return 2 * len(nodes.intersection(voters)) > len(voters)


def _refusal(message: str) -> RefusedError:
    return RefusedError("refused", message)
