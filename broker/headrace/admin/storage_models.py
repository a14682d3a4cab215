"""Request and response bodies of the storage routes."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field, StrictBool

from headrace.admin.models import RequestModel, ResponseModel
from headrace.web.numbers import NUMBER

Url = Annotated[str, Field(min_length=1, max_length=2048, examples=["s3://acme/headrace"])]
Uuid = Annotated[str, Field(pattern=r"^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$")]
TopicName = Annotated[str, Field(min_length=1, max_length=249)]
Time = Annotated[int, Field(ge=0, le=2**53), NUMBER]


class StorageChange(RequestModel):
    """The bucket to use."""

    url: Url = Field(description="`s3://`, `gs://`, `az://` or `file://`, without credentials.")
    dry_run: StrictBool = Field(default=False, description="Only probe the bucket.")


class StorageCheck(ResponseModel):
    """The outcome of a change. If the two URLs are equal, nothing has changed."""

    url: str | None = Field(description="The canonical spelling of the URL.")
    previous_url: str | None
    checked_nodes: list[int] = Field(
        description="The nodes that wrote, read, listed and deleted an object."
    )
    unchecked_nodes: list[int] = Field(description="The nodes that are down.")
    keeps_objects: bool = Field(
        description="Whether the location has the cluster's objects. If not, all is uploaded again."
    )


class TopicStorage(ResponseModel):
    """The uploads and the restore of one topic."""

    name: str
    partitions: int
    offline_partitions: int = Field(description="Leaderless partitions; the figures omit them.")
    is_tiered: bool = Field(description="Whether uploaded records leave the local disks.")
    is_paused: bool = Field(description="Whether `remote.log.copy.disable` is set.")
    uploaded_bytes: int
    local_bytes: int = Field(description="The size of one replica of each partition.")
    remote_only_records: int = Field(description="The offsets that are only in the bucket.")
    unsaved_bytes: int = Field(description="The size of the records that are not uploaded.")
    unsaved_age_ms: int | None = Field(description="The age of the oldest of those records.")
    unsaved_partition: int | None = Field(description="The partition of that record.")
    error: str | None = Field(description="Why an upload, a sweep or the restore is failing.")
    damaged_partitions: int = Field(description="Partitions with unreadable remote-only records.")
    restore_skipped_records: int = Field(description="The offsets that `skip_damaged` left empty.")
    restoring_partitions: int = Field(description="Clients can use the topic once this is 0.")
    restore_remaining_records: int = Field(description="The offsets that remain to be restored.")


class StorageStatus(ResponseModel):
    """The state of the cluster's backup."""

    url: str | None = Field(description="Null if the cluster has no bucket.")
    cluster_uuid: str | None = Field(description="The cluster's directory in the bucket.")
    checkpoint_age_ms: int | None = Field(
        description="The age of the last checkpoint. A restore aborts later transactions."
    )
    backup_retention_ms: int = Field(
        description="How long restore points are kept: 0 if there are none, and -1 for no limit."
    )
    oldest_point_ms: int | None = Field(description="The earliest time that `at_ms` can restore.")
    waiting_for: str | None = Field(description="What the next checkpoint is waiting for.")
    error: str | None = Field(description="A failure that affects the whole backup.")
    topics: list[TopicStorage] = Field(
        description="The topics that the caller may describe. Failing ones come first, then those "
        "being restored, then those with the oldest record that is not uploaded."
    )


class FlushTicket(RequestModel):
    """Identifies a flush."""

    epoch: Annotated[int, Field(ge=0, lt=2**31), NUMBER]
    number: Annotated[int, Field(ge=0, le=2**53), NUMBER]


class FlushStep(RequestModel):
    """The flush to wait for."""

    ticket: FlushTicket | None = Field(
        default=None, description="From the previous response. Without it, a new flush begins."
    )


class FlushProgress(ResponseModel):
    """The state of a flush."""

    is_done: bool
    ticket: FlushTicket | None
    waiting_for: str | None


class TopicChoice(RequestModel):
    """The topic to restore."""

    name: TopicName = Field(description="Its name in the backup.")
    new_name: TopicName | None = Field(default=None, description="Default: the same name.")
    id: Uuid | None = Field(default=None, description="Needed if several topics had that name.")
    until_ms: Time | None = Field(
        default=None, description="Each partition ends before its first later record."
    )


class TopicSelection(RequestModel):
    """The topics of a cluster restore. Each entry is a name, or a prefix that ends in `*`."""

    only: list[TopicName] = Field(default=[], description="Default: all topics.")
    exclude: list[TopicName] = Field(default=[], description="Default: none.")
    first: list[TopicName] = Field(
        default=[], description="Copied in this order. The others follow, the smallest first."
    )


class BackupChoice(RequestModel):
    """A backup, and a time in its history."""

    url: Url | None = Field(default=None, description="Default: this cluster's bucket.")
    cluster_uuid: Uuid | None = Field(
        default=None, description="Needed if several clusters have backups there."
    )
    at_ms: Time | None = Field(
        default=None,
        description="The last restore point up to this time. Default: the newest data.",
    )


class History(ResponseModel):
    """The restore points of a backup."""

    url: str
    cluster_uuid: str
    points_ms: list[int] = Field(description="Their times, oldest first.")


class VerifyStep(BackupChoice):
    """The backup to verify."""

    topics: list[TopicName] = Field(default=[], description="Default: all topics.")
    cursor: Annotated[str, Field(max_length=16384)] | None = Field(
        default=None, description="From the previous response."
    )


class VerifyProgress(ResponseModel):
    """What one request has verified."""

    url: str
    cluster_uuid: str
    checkpoint_ms: int | None = Field(
        description="Everything committed before it is in the backup."
    )
    total_partitions: int
    partitions: int = Field(description="The partitions that this request has finished.")
    bytes: int = Field(description="The size of the records that this request has read.")
    problems: list[str] = Field(description="The damage that this request has found.")
    cursor: str | None = Field(description="Null once all partitions are finished.")


class RestoreRequest(BackupChoice):
    """What to restore, and from where."""

    topic: TopicChoice | None = Field(default=None, description="Default: the whole cluster.")
    selection: TopicSelection = Field(default=TopicSelection(), description="Only without `topic`.")
    configs: dict[str, str] = Field(
        default={}, description="Overrides that replace the saved ones in every restored topic."
    )
    skip_damaged: StrictBool = Field(
        default=False, description="Leave out the records of missing and corrupt objects."
    )
    dry_run: StrictBool = Field(default=False, description="Only plan the restore.")


class RestoredTopic(ResponseModel):
    """A topic that a restore creates."""

    name: str
    source_name: str
    replication_factor: int
    is_tiered: bool
    bytes: int = Field(description="The size of its records in the bucket.")
    offsets: list[tuple[int, int]] = Field(description="Each partition's start and end offset.")
    newest_ms: int | None = Field(description="The largest record timestamp in the bucket.")
    aborts_transactions: bool = Field(
        description="Whether it may have commits after the checkpoint, which become aborts."
    )


class RestoreReport(ResponseModel):
    """The plan of a restore. The counts are 0 for the restore of a topic."""

    dry_run: bool
    url: str
    cluster_uuid: str = Field(description="The cluster that wrote the backup.")
    backup_ms: int = Field(description="When the metadata was saved.")
    checkpoint_ms: int | None = Field(description="Everything committed before it is restored.")
    topics: list[RestoredTopic]
    settings: int
    users: int
    acls: int
    roles: int
    quotas: int
    groups: int
    warnings: list[str]
    operation: int | None = Field(
        description="Its ID in `/v1/operations`. Null for a dry run, and during an upgrade."
    )
