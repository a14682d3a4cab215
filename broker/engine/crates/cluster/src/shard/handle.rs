//! A replica as the rest of the node uses it: appends go to its shard, reads to its log.

use std::future::Future;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use headrace_log::{LogEntry, LogSlice, ReadError, TimestampedOffset};
use headrace_raft::ConfState;
use headrace_wire::batch::BatchHeader;
use tokio::sync::{oneshot, watch};

use super::{Input, ShardSender};
use crate::error::PartitionError;
use crate::image::{NodeId, RaftGroupId};
use crate::partition::shared::PartitionShared;
use crate::partition::{AbortedTxn, AppendOptions, Appended, Isolation, Offsets, ProducerInfo};

/// Batches read from a partition.
#[derive(Clone, Debug, Default)]
pub struct ReadResult {
    /// Runs of whole batches; the first may start before the offset that was asked for.
    pub batches: Vec<Bytes>,
    /// The offset after the last batch.
    pub next_offset: i64,
    /// The high watermark at the time of the read.
    pub high_watermark: i64,
    /// The last stable offset at the time of the read.
    pub last_stable_offset: i64,
    /// The log's first offset.
    pub log_start_offset: i64,
    /// What the reader of committed records must leave out, by ascending first offset.
    pub aborted: Vec<AbortedTxn>,
}

/// A replica that is hosted on this node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct PartitionHandle {
    shared: Arc<PartitionShared>,
    shard: ShardSender,
}

impl PartitionHandle {
    pub(crate) fn new(shared: Arc<PartitionShared>, shard: ShardSender) -> Self {
        PartitionHandle { shared, shard }
    }

    /// The replica's group.
    pub fn group(&self) -> RaftGroupId {
        self.shared.group
    }

    /// What the log calls it: `kafka/flights/0`, as in the admin API.
    pub fn name(&self) -> &Arc<str> {
        &self.shared.name
    }

    /// Why the replica is out of service on this node, if it is.
    pub fn fenced(&self) -> Option<String> {
        self.shared.fenced()
    }

    /// The leader that this replica follows, or is.
    pub fn leader(&self) -> Option<NodeId> {
        self.shared.leader()
    }

    /// The group's members as of the last applied entry.
    pub(crate) fn members(&self) -> Arc<ConfState> {
        self.shared.members()
    }

    /// The version of the goal that the group has reached, on its leader.
    pub(crate) fn reached(&self) -> Option<u64> {
        self.shared.reached()
    }

    /// Whether all members are known to have the records of this replica's closed segments.
    pub(crate) fn closed_segments_are_replicated(&self) -> bool {
        self.shared.reader.closed_end_offset()
            <= self.shared.replicated_offset.load(Ordering::Acquire)
    }

    /// Records that all members have the records below `offset`.
    pub(crate) fn set_replicated_offset(&self, offset: i64) {
        self.shared.replicated_offset.store(offset, Ordering::Release);
    }

    /// Appends one v2 batch whose CRC the caller has verified.
    ///
    /// The append is queued before this returns, so calls from one place keep their order; the
    /// future is the answer. Dropping it does not take the append back. There is no timeout.
    pub fn append(
        &self,
        batch: Bytes,
        options: AppendOptions,
    ) -> impl Future<Output = Result<Appended, PartitionError>> + Send + 'static {
        let (reply, answer) = oneshot::channel();
        let group = self.shared.group;
        let queued = self.shard.try_send(Input::Append { group, batch, options, reply });
        async move {
            queued?;
            answer.await.unwrap_or(Err(PartitionError::ShuttingDown))
        }
    }

    /// Reads committed batches on the leader: at least one if there is one at `offset`, then as
    /// many as fit into `max_bytes`. Raft-only batches among them are the caller's to leave out
    /// (they take no offset). May read from the disk.
    ///
    /// # Errors
    /// `NotLeader`, `OutOfRange`, `Fenced` or `Storage`.
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        isolation: Isolation,
    ) -> Result<ReadResult, PartitionError> {
        self.check_leader()?;
        self.read_replica(offset, max_bytes, isolation)
    }

    /// As [`PartitionHandle::read`], also on a follower, up to its own high watermark.
    ///
    /// # Errors
    /// As there, but `NotLeader`.
    pub fn read_replica(
        &self,
        offset: i64,
        max_bytes: usize,
        isolation: Isolation,
    ) -> Result<ReadResult, PartitionError> {
        let reader = &self.shared.reader;
        let read = |upto| reader.read(offset, max_bytes, upto, true).map(Some);
        self.read_with(offset, isolation, read).map(Option::unwrap_or_default)
    }

    /// As [`PartitionHandle::read_replica`], as far as memory alone can answer: `None` when the
    /// disk has to. For threads that must not wait.
    ///
    /// # Errors
    /// As there.
    pub fn read_cached(
        &self,
        offset: i64,
        max_bytes: usize,
        isolation: Isolation,
    ) -> Result<Option<ReadResult>, PartitionError> {
        let reader = &self.shared.reader;
        let read = |upto| reader.read_cached(offset, max_bytes, upto, true);
        self.read_with(offset, isolation, read)
    }

    /// `read` gets the offset up to which there is something to read.
    fn read_with(
        &self,
        offset: i64,
        isolation: Isolation,
        read: impl FnOnce(i64) -> Result<Option<LogSlice>, ReadError>,
    ) -> Result<Option<ReadResult>, PartitionError> {
        if let Some(why) = self.shared.fenced() {
            return Err(PartitionError::Fenced(why));
        }
        let offsets = self.offsets();
        let upto = readable_end(&offsets, isolation);
        let mut result = ReadResult {
            batches: Vec::new(),
            next_offset: offset,
            high_watermark: offsets.high_watermark,
            last_stable_offset: offsets.last_stable,
            log_start_offset: offsets.log_start,
            aborted: Vec::new(),
        };
        if offset > offsets.log_end || offset < offsets.log_start {
            let (start, end) = (offsets.log_start, offsets.log_end);
            return Err(PartitionError::OutOfRange { start, end });
        }
        if offset < upto {
            let Some(slice) = read(upto).map_err(read_error)? else { return Ok(None) };
            result.batches = slice.batches;
            result.next_offset = slice.next_offset;
            if isolation == Isolation::ReadCommitted {
                // Complete up to the last stable offset that was read above.
                result.aborted = self.shared.aborted().overlapping(offset, slice.next_offset);
            }
        }
        Ok(Some(result))
    }

    /// Committed entries of a range of indices, from its beginning, as far as they can be read and
    /// fit into `max_bytes`; when the log begins behind it, its first entry. May read from the
    /// disk.
    pub(crate) fn committed_entries(&self, range: Range<u64>, max_bytes: u64) -> Vec<LogEntry> {
        let upto = self.offsets().high_watermark;
        let first = self.shared.reader.first_index().max(range.start);
        let read = self.shared.reader.entries(first, range.end.max(first + 1), max_bytes);
        let committed = |entry: &LogEntry| {
            BatchHeader::parse(&entry.batch).is_ok_and(|header| header.next_offset() <= upto)
        };
        read.unwrap_or_default().into_iter().take_while(committed).collect()
    }

    /// Whether this replica leads and may serve.
    ///
    /// # Errors
    /// `NotLeader` or `Fenced`.
    pub fn check_leader(&self) -> Result<(), PartitionError> {
        if self.offsets().is_leader {
            return Ok(());
        }
        match self.shared.fenced() {
            Some(why) => Err(PartitionError::Fenced(why)),
            None => Err(PartitionError::NotLeader { leader: self.shared.leader() }),
        }
    }

    /// Where the log stands.
    pub fn offsets(&self) -> Offsets {
        self.shared.offsets()
    }

    /// Wakes whenever [`PartitionHandle::offsets`] changes.
    pub fn offsets_changed(&self) -> watch::Receiver<Offsets> {
        self.shared.offsets_changed()
    }

    /// The first record that the reader may see whose time is `timestamp_ms` or later, as far as
    /// this replica knows. Reads from the disk.
    ///
    /// # Errors
    /// The disk's.
    pub fn list_offset(
        &self,
        timestamp_ms: i64,
        isolation: Isolation,
    ) -> Result<Option<TimestampedOffset>, PartitionError> {
        let offsets = self.offsets();
        let (from, upto) = (offsets.log_start, readable_end(&offsets, isolation));
        let found = self.shared.reader.offset_for_timestamp(timestamp_ms, from, upto);
        found.map_err(|e| PartitionError::Storage(e.to_string()))
    }

    /// The committed record with the largest time, the first of those, as far as this replica
    /// knows. Reads from the disk.
    ///
    /// # Errors
    /// The disk's.
    pub fn max_timestamp(&self) -> Result<Option<TimestampedOffset>, PartitionError> {
        let Offsets { log_start, high_watermark, .. } = self.offsets();
        let found = self.shared.reader.max_timestamp(log_start, high_watermark);
        found.map_err(|e| PartitionError::Storage(e.to_string()))
    }

    /// The epoch of the log's first record, or of what was deleted last; -1 when nothing was ever
    /// written.
    pub fn log_start_epoch(&self) -> i32 {
        self.shared.reader.epoch_at(self.offsets().log_start)
    }

    /// The largest epoch up to `epoch` that has records, and where the next one begins; see
    /// [`headrace_log::LogReader::epoch_end_offset`] for an epoch that has none any more or never
    /// had (KIP-101).
    pub fn epoch_end_offset(&self, epoch: i32) -> (i32, i64) {
        self.shared.reader.epoch_end_offset(epoch, self.offsets().log_start)
    }

    /// The idempotent producers that the replica remembers.
    pub fn producers(
        &self,
    ) -> impl Future<Output = Result<Vec<ProducerInfo>, PartitionError>> + Send + 'static {
        let (reply, answer) = oneshot::channel();
        let queued = self.shard.try_send(Input::Producers { group: self.shared.group, reply });
        async move {
            queued?;
            answer.await.unwrap_or(Err(PartitionError::ShuttingDown))
        }
    }

    /// For a coordinator that is about to append records of a transaction: the guard under which
    /// to have the transaction verified, or none if it has begun here. Leader only.
    ///
    /// # Errors
    /// `NotLeader`, `Overloaded` or `ShuttingDown`.
    pub fn verify(
        &self,
        producer_id: i64,
        producer_epoch: i16,
    ) -> impl Future<Output = Result<Option<u64>, PartitionError>> + Send + 'static {
        let (reply, answer) = oneshot::channel();
        let group = self.shared.group;
        let input = Input::Verify { group, producer_id, producer_epoch, reply };
        let queued = self.shard.try_send(input);
        async move {
            queued?;
            answer.await.unwrap_or(Err(PartitionError::ShuttingDown))
        }
    }

    /// Deletes the records below `before_offset` (-1: all committed ones). Answers with the log's
    /// first offset once a majority has it on disk, all replicas in sync have it, and whoever leads
    /// next will start there too; that offset is larger if the log starts later already. There is
    /// no timeout. Leader only.
    ///
    /// The answer is `OutOfRange` for an offset above the high watermark, else as
    /// [`PartitionHandle::append`].
    pub fn delete_records(
        &self,
        before_offset: i64,
    ) -> impl Future<Output = Result<i64, PartitionError>> + Send + 'static {
        let (reply, answer) = oneshot::channel();
        let group = self.shared.group;
        let queued = self.shard.try_send(Input::DeleteRecords { group, before_offset, reply });
        async move {
            queued?;
            answer.await.unwrap_or(Err(PartitionError::ShuttingDown))
        }
    }

    /// The log's size in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.shared.reader.size_bytes()
    }
}

fn readable_end(offsets: &Offsets, isolation: Isolation) -> i64 {
    match isolation {
        Isolation::ReadUncommitted => offsets.high_watermark,
        Isolation::ReadCommitted => offsets.last_stable,
    }
}

fn read_error(error: ReadError) -> PartitionError {
    match error {
        ReadError::OutOfRange { start, end } => PartitionError::OutOfRange { start, end },
        other => PartitionError::Storage(other.to_string()),
    }
}
