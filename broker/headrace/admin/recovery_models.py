"""Response bodies for the recovery and verification of partitions."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from headrace.admin.models import ResponseModel


class ReplicaLog(ResponseModel):
    """The recoverable data of one replica."""

    node_id: int
    log_start: int | None = Field(
        default=None, description="Log start offset; null if no data remains."
    )
    log_end: int | None = Field(default=None, description="Log end offset.")
    missing: list[tuple[int, int]] = Field(
        default=[], description="Lost offset ranges, as start (inclusive) and end (exclusive)."
    )
    newest_ms: int | None = Field(
        default=None,
        description="Largest record timestamp in Unix milliseconds; -1 if there is none.",
    )
    term: int | None = Field(
        default=None, description="The highest Raft term that the replica has seen."
    )
    last_epoch: int | None = Field(
        default=None, description="The leader epoch of the last readable entry."
    )
    is_damaged: bool = Field(default=False, description="Whether the log may have lost entries.")
    is_recommended: bool = Field(
        default=False,
        description="Whether it has the latest leader epoch, and then the last record. False for "
        "all replicas if the latest epoch may be corrupt and another replica has more and newer "
        "records.",
    )
    error: str | None = Field(description="Why the replica could not be inspected; otherwise null.")


class ReplicaLogs(ResponseModel):
    """The recoverable data of each replica of a partition."""

    leader_id: int | None = Field(description="Null if the partition is leaderless.")
    copies: list[ReplicaLog]


class Recovered(ResponseModel):
    """The result of recovering a partition from one replica."""

    leader_id: int
    replicas: list[int] = Field(description="The new replica assignment.")
    copy_: ReplicaLog = Field(
        alias="copy", description="The replica from which the partition was recovered."
    )
    lost: list[tuple[int, int]] = Field(
        default=[], description="What was given up, like `ranges` in `lost_offsets`."
    )


class RecoveryStep(ResponseModel):
    """The planned recovery of a leaderless partition."""

    partition: str
    nodes_down: list[int] = Field(description="Its nodes that are down. Start them if you can.")
    source: int | None = Field(description="The node to recover from; null if there is none.")
    is_empty: bool = Field(description="Whether the partition would restart empty.")
    lost: list[tuple[int, int]] = Field(
        description="What would be given up, like `ranges` in `lost_offsets`."
    )
    reason: str | None = Field(description="Why there is no source.")


class Difference(ResponseModel):
    """The first difference of one kind between a partition's replicas."""

    kind: Literal["records", "keys", "voters", "transactions", "producers"]
    offsets: tuple[int, int] | None = Field(
        description="The first differing offset, and the offset after its batch. Null for state."
    )
    nodes: list[int] = Field(description="The minority, or all nodes if there is no majority.")


class NotCompared(ResponseModel):
    """A replica that could not be compared."""

    node_id: int
    reason: str


class Verification(ResponseModel):
    """The result of comparing a partition's replicas."""

    status: Literal["equal", "different", "not_compared", "deleted"]
    differences: list[Difference]
    compared: list[int] = Field(description="The nodes that took part until the end.")
    not_compared: list[NotCompared]
    bytes_read: int = Field(description="The most that any replica read.")


class VerificationStep(ResponseModel):
    """Either the result of a verification, or the token with which it continues."""

    result: Verification | None
    resume: str | None
