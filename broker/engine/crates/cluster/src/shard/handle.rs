//! The handle to a local replica. Appends go through its shard; reads go directly to its log.

use std::future::Future;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use headrace_log::{FileRange, LogEntry, LogSlice, ReadError, TimestampedOffset};
use headrace_raft::ConfState;
use headrace_wire::batch::BatchHeader;
use tokio::sync::{oneshot, watch};

use super::{Input, ShardSender};
use crate::error::PartitionError;
use crate::image::{NodeId, ReplicaGroupId};
use crate::partition::in_sync::node_of;
use crate::partition::reply::AppendReplies;
use crate::partition::shared::PartitionShared;
use crate::partition::{AbortedTxn, AppendOptions, Appended, Isolation, Offsets, ProducerInfo};
use crate::queue::Wakeup;

/// Batches read from a partition.
#[derive(Clone, Debug, Default)]
pub struct ReadResult {
    /// Buffers of complete batches. The first batch may start before the requested offset.
    pub batches: Vec<Bytes>,
    /// The offset after the last batch.
    pub next_offset: i64,
    /// The high watermark at the time of the read.
    pub high_watermark: i64,
    /// The last stable offset at the time of the read.
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    /// Aborted transactions that a read_committed consumer must skip, sorted by first offset.
    pub aborted: Vec<AbortedTxn>,
}

/// Queues several appends, and wakes each of their shards once when it is dropped. Drop it soon,
/// because an idle shard serves no other caller until then.
pub struct AppendSubmission<'a> {
    replies: &'a AppendReplies,
    wakeups: Vec<Wakeup<Input>>,
}

impl<'a> AppendSubmission<'a> {
    pub fn new(replies: &'a AppendReplies) -> Self {
        AppendSubmission { replies, wakeups: Vec::new() }
    }

    /// Like [`PartitionHandle::append`], but returns the position for [`AppendReplies::take`].
    /// [`AppendReplies::admitted`] waits for the batch if it `may_need_verification`.
    pub fn append(
        &mut self,
        handle: &PartitionHandle,
        batch: Bytes,
        options: AppendOptions,
        may_need_verification: bool,
    ) -> usize {
        let (position, reply) = self.replies.add(may_need_verification);
        match handle.shard.enqueue(Input::Append { group: handle.group(), batch, options, reply }) {
            Ok(wakeup) => self.wakeups.extend(wakeup),
            Err((error, input)) => {
                if let Input::Append { reply, .. } = *input {
                    reply.send(Err(error));
                }
            }
        }
        position
    }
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

    pub fn group(&self) -> ReplicaGroupId {
        self.shared.group
    }

    /// Returns false if the replica was reopened between the creation of the two handles.
    pub fn is_same_replica(&self, other: &PartitionHandle) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    pub(crate) fn shared(&self) -> &PartitionShared {
        &self.shared
    }

    /// Returns the display name, such as `kafka/flights/0`.
    pub fn name(&self) -> &Arc<str> {
        &self.shared.name
    }

    /// Returns why the replica is out of service on this node, if it is.
    pub fn fenced(&self) -> Option<String> {
        self.shared.fenced()
    }

    /// Returns the leader known to this replica.
    pub fn leader(&self) -> Option<NodeId> {
        self.shared.view().leader
    }

    /// Returns the group's members as of the last applied entry.
    pub(crate) fn members(&self) -> ConfState {
        self.shared.view().members.clone()
    }

    /// Returns the sorted voters as of the last applied entry.
    pub fn voters(&self) -> Vec<NodeId> {
        let mut voters: Vec<NodeId> = self.members().voters.into_iter().map(node_of).collect();
        voters.sort_unstable();
        voters
    }

    /// Returns the membership goal version that the group has reached. Set only on the leader.
    pub(crate) fn reached_goal(&self) -> Option<u64> {
        self.shared.view().reached_goal
    }

    /// Returns the voters and learners as of the last applied entry.
    pub(crate) fn member_nodes(&self) -> Vec<NodeId> {
        let ConfState { voters, learners } = self.members();
        voters.into_iter().chain(learners).map(node_of).collect()
    }

    /// Returns the offset up to which this replica is compacted.
    pub fn compacted_offset(&self) -> i64 {
        self.shared.reader.compacted_offset()
    }

    /// Returns the part of that which no replay of the journal can undo.
    pub(crate) fn durably_compacted_offset(&self) -> i64 {
        self.shared.reader.durably_compacted_offset()
    }

    /// Returns the replicated offset up to which all members have compacted.
    pub(crate) fn horizon(&self) -> i64 {
        self.shared.horizon.load(Ordering::Acquire)
    }

    /// Returns the offset below which this replica may drop tombstones.
    pub(crate) fn tombstones_from(&self) -> i64 {
        self.shared.tombstones_from.load(Ordering::Acquire)
    }

    pub(crate) fn set_tombstones_from(&self, offset: i64) {
        self.shared.tombstones_from.store(offset, Ordering::Release);
    }

    /// Returns the number of records appended as leader since the previous call.
    pub(crate) fn take_appended_records(&self) -> u64 {
        self.shared.appended_records.swap(0, Ordering::Relaxed)
    }

    /// Queues a request for the shard immediately, and returns a future of its reply.
    pub(super) fn call<T: Send + 'static>(
        &self,
        input: impl FnOnce(ReplicaGroupId, oneshot::Sender<Result<T, PartitionError>>) -> Input,
    ) -> impl Future<Output = Result<T, PartitionError>> + Send + 'static {
        let (reply, response) = oneshot::channel();
        let queued = self.shard.try_send(input(self.shared.group, reply));
        async move {
            queued?;
            response.await.unwrap_or(Err(PartitionError::ShuttingDown))
        }
    }

    /// Appends one v2 batch whose CRC the caller has verified.
    ///
    /// The append is queued before this returns, so sequential calls keep their order. The future
    /// resolves to the result and has no timeout. Dropping it does not cancel the append.
    pub fn append(
        &self,
        batch: Bytes,
        options: AppendOptions,
    ) -> impl Future<Output = Result<Appended, PartitionError>> + Send + 'static {
        self.call(move |group, reply| Input::Append { group, batch, options, reply: reply.into() })
    }

    /// Reads up to `max_bytes` of committed batches on the leader, and always at least one if
    /// available. The caller must filter out Raft-only batches. May block on disk I/O.
    ///
    /// # Errors
    /// `NotLeader`, `OutOfRange`, `Evicted`, `Fenced` or `Storage`.
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        isolation: Isolation,
    ) -> Result<ReadResult, PartitionError> {
        self.check_leader()?;
        self.read_replica(offset, max_bytes, isolation)
    }

    /// Like [`Self::read`], but also works on a follower, up to its own high watermark.
    ///
    /// # Errors
    /// `OutOfRange`, `Evicted`, `Fenced` or `Storage`.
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

    /// Like [`Self::read_replica`], but returns `None` instead of blocking on disk I/O.
    ///
    /// # Errors
    /// `OutOfRange`, `Evicted`, `Fenced` or `Storage`.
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

    /// Like [`Self::read_cached`], but returns the location of at least `min_bytes` of verified
    /// batches in the page cache instead of the batches themselves.
    pub fn file_range(
        &self,
        offset: i64,
        min_bytes: usize,
        max_bytes: usize,
        isolation: Isolation,
    ) -> Option<(ReadResult, FileRange)> {
        let reader = &self.shared.reader;
        self.locate(offset, isolation, |offsets| reader.file_range(offsets, min_bytes, max_bytes))
    }

    /// Like [`Self::file_range`], but first loads and verifies the batches. Blocks on disk I/O.
    pub fn verify_range(
        &self,
        offset: i64,
        max_bytes: usize,
        isolation: Isolation,
    ) -> Option<(ReadResult, FileRange)> {
        self.locate(offset, isolation, |offsets| {
            self.shared.reader.verify_range(offsets, max_bytes)
        })
    }

    fn locate(
        &self,
        offset: i64,
        isolation: Isolation,
        find: impl FnOnce(Range<i64>) -> Option<FileRange>,
    ) -> Option<(ReadResult, FileRange)> {
        let mut range = None;
        let read = self.read_with(offset, isolation, |upto| {
            range = find(offset..upto);
            Ok(range
                .as_ref()
                .map(|r| LogSlice { next_offset: r.next_offset, ..LogSlice::default() }))
        });
        read.ok()?.zip(range)
    }

    /// See [`headrace_log::LogReader::uncached_bytes`].
    pub fn uncached_bytes(&self, offset: i64) -> u64 {
        self.shared.reader.uncached_bytes(offset)
    }

    /// Returns the size of the batches in a range, unless that needs a disk read.
    pub fn recent_bytes(&self, offsets: Range<i64>) -> Option<usize> {
        self.shared.reader.recent_bytes(offsets)
    }

    /// Calls `read` with the end of the readable range.
    fn read_with(
        &self,
        offset: i64,
        isolation: Isolation,
        read: impl FnOnce(i64) -> Result<Option<LogSlice>, ReadError>,
    ) -> Result<Option<ReadResult>, PartitionError> {
        let (offsets, mut result) = self.begin_read(offset)?;
        let upto = readable_end(&offsets, isolation);
        if offset < upto {
            let slice = (offset >= offsets.local_start).then(|| read(upto));
            if let Some(Ok(Some(slice))) = &slice {
                if isolation == Isolation::ReadCommitted {
                    // Complete up to the last stable offset that was read above.
                    result.aborted = self.shared.aborted_within(offset, slice.next_offset);
                }
            }
            // An eviction during the read removes segments and aborted transactions.
            let is_doubtful =
                isolation == Isolation::ReadCommitted || !matches!(slice, Some(Ok(_)));
            let is_evicted = |now: Offsets| (now.log_start..now.local_start).contains(&offset);
            if is_doubtful && is_evicted(self.offsets()) {
                return Err(PartitionError::Evicted);
            }
            let slice = slice.ok_or(PartitionError::Evicted)?;
            let Some(slice) = slice.map_err(read_error)? else { return Ok(None) };
            (result.batches, result.next_offset) = (slice.batches, slice.next_offset);
        }
        Ok(Some(result))
    }

    /// Checks a read's offset, and returns the result without batches.
    pub(super) fn begin_read(&self, offset: i64) -> Result<(Offsets, ReadResult), PartitionError> {
        if let Some(reason) = self.shared.fenced() {
            return Err(PartitionError::Fenced(reason));
        }
        let offsets = self.offsets();
        if offset > offsets.log_end || offset < offsets.log_start {
            let (start, end) = (offsets.log_start, offsets.log_end);
            return Err(PartitionError::OutOfRange { start, end });
        }
        let result = ReadResult {
            batches: Vec::new(),
            next_offset: offset,
            high_watermark: offsets.high_watermark,
            last_stable_offset: offsets.last_stable,
            log_start_offset: offsets.log_start,
            aborted: Vec::new(),
        };
        Ok((offsets, result))
    }

    /// Returns the readable, committed prefix of `range`, up to `max_bytes`. If the log starts
    /// after the range, returns its first entry. May block on disk I/O.
    pub(crate) fn committed_entries(&self, range: Range<u64>, max_bytes: u64) -> Vec<LogEntry> {
        let upto = self.offsets().high_watermark;
        let first = self.shared.reader.first_index().max(range.start);
        let read = self.shared.reader.entries(first, range.end.max(first + 1), max_bytes);
        let committed = |entry: &LogEntry| {
            BatchHeader::parse(&entry.batch).is_ok_and(|header| header.next_offset() <= upto)
        };
        read.unwrap_or_default().into_iter().take_while(committed).collect()
    }

    /// Checks that this replica is serving as leader.
    ///
    /// # Errors
    /// `NotLeader` or `Fenced`.
    pub fn check_leader(&self) -> Result<(), PartitionError> {
        if self.offsets().is_leader {
            return Ok(());
        }
        match self.shared.fenced() {
            Some(reason) => Err(PartitionError::Fenced(reason)),
            None => Err(PartitionError::NotLeader { leader: self.shared.view().leader }),
        }
    }

    pub fn offsets(&self) -> Offsets {
        self.shared.offsets()
    }

    /// Subscribes to changes of [`Self::offsets`].
    pub fn offsets_changed(&self) -> watch::Receiver<Offsets> {
        self.shared.offsets_changed()
    }

    /// Finds the first visible local record with a timestamp of at least `timestamp_ms`.
    pub fn list_offset(
        &self,
        timestamp_ms: i64,
        isolation: Isolation,
    ) -> Result<Option<TimestampedOffset>, PartitionError> {
        let offsets = self.offsets();
        let (from, upto) = (offsets.local_start, readable_end(&offsets, isolation));
        let lookup = self.shared.reader.offset_for_timestamp(timestamp_ms, from, upto);
        lookup.map_err(|e| PartitionError::Storage(e.to_string()))
    }

    /// Finds the first committed local record with the largest timestamp.
    pub fn max_timestamp(&self) -> Result<Option<TimestampedOffset>, PartitionError> {
        let Offsets { local_start, high_watermark, .. } = self.offsets();
        let lookup = self.shared.reader.max_timestamp(local_start, high_watermark);
        lookup.map_err(|e| PartitionError::Storage(e.to_string()))
    }

    /// Returns the leader epoch of the first record, or of the last deleted record if the log is
    /// empty. Returns -1 if nothing was ever written.
    pub fn log_start_epoch(&self) -> i32 {
        self.epoch_at(self.offsets().log_start)
    }

    /// Returns the leader epoch of the last record at or before `offset`, or -1 if it is unknown.
    pub fn epoch_at(&self, offset: i64) -> i32 {
        let Offsets { log_start, local_start, .. } = self.offsets();
        match self.shared.uploaded().filter(|_| (log_start..local_start).contains(&offset)) {
            Some(uploaded) => uploaded.head.epoch_at(offset),
            None => self.shared.reader.epoch_at(offset),
        }
    }

    /// Returns the largest leader epoch up to `epoch` that has records, and its end offset
    /// (KIP-101). See [`headrace_log::LogReader::epoch_end_offset`] for epochs without records.
    pub fn epoch_end_offset(&self, epoch: i32) -> (i32, i64) {
        let Offsets { log_start, local_start, .. } = self.offsets();
        let local = self.shared.reader.epoch_end_offset(epoch, local_start);
        let is_latest = u64::try_from(epoch) == Ok(self.shared.reader.last_term());
        if log_start == local_start || is_latest || !(0..=local_start).contains(&local.1) {
            return local;
        }
        // The epoch has no local records.
        let Some(uploaded) = self.shared.uploaded() else { return local };
        let last_epoch = uploaded.head.epoch_at(local_start - 1);
        let remote =
            uploaded.head.epoch_end(epoch, log_start).filter(|(_, end)| *end < local_start);
        remote.unwrap_or((if last_epoch < 0 { epoch } else { last_epoch.min(epoch) }, local.1))
    }

    /// Returns the partition's active idempotent producers.
    pub fn producers(
        &self,
    ) -> impl Future<Output = Result<Vec<ProducerInfo>, PartitionError>> + Send + 'static {
        self.call(move |group, reply| Input::Producers { group, reply })
    }

    /// Starts verification for a coordinator's transactional append. Returns the guard, or `None`
    /// if the transaction is already open. Leader only.
    ///
    /// # Errors
    /// `NotLeader`, `Overloaded` or `ShuttingDown`.
    pub fn verify(
        &self,
        producer_id: i64,
        producer_epoch: i16,
    ) -> impl Future<Output = Result<Option<u64>, PartitionError>> + Send + 'static {
        self.call(move |group, reply| Input::Verify { group, producer_id, producer_epoch, reply })
    }

    /// Succeeds if a majority confirms that no leader after `epoch` had committed anything at this
    /// call. Costs one replicated write, which concurrent calls share.
    pub fn confirm_leadership(
        &self,
        epoch: i32,
    ) -> impl Future<Output = Result<(), PartitionError>> + Send + 'static {
        self.call(move |group, reply| Input::Confirm { group, epoch, reply })
    }

    /// Deletes the records below `before_offset`, or all committed records for -1. Leader only.
    ///
    /// Resolves to the log start offset, which may be higher than requested, once the change is
    /// committed and replicated to the whole ISR. There is no timeout. Fails with `OutOfRange`
    /// above the high watermark, and otherwise like [`Self::append`].
    pub fn delete_records(
        &self,
        before_offset: i64,
    ) -> impl Future<Output = Result<i64, PartitionError>> + Send + 'static {
        self.call(move |group, reply| Input::DeleteRecords { group, before_offset, reply })
    }

    /// Returns the offset at which the closed segments end.
    pub fn active_segment_offset(&self) -> i64 {
        self.shared.reader.active_start().1
    }

    /// Returns the log's size in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.shared.reader.size_bytes()
    }
}

pub(super) fn readable_end(offsets: &Offsets, isolation: Isolation) -> i64 {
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
