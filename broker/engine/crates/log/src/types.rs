//! Configuration and data types of the store's public API.

use std::sync::Arc;

use bytes::Bytes;
use headrace_wire::batch::BatchHeader;
use uuid::Uuid;

/// Identifies a Raft log. The controller's is 0, and each partition has its own.
pub type LogId = u64;

/// The most rounds of one store that the shared journal can have in flight. Recovery relies on it.
pub(crate) const MAX_ROUNDS_IN_FLIGHT: u64 = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    /// Size of one journal file in bytes. Two to four of them exist; a checkpoint frees them.
    pub journal_bytes: u64,
    /// Size of the tail cache, which all logs share.
    pub tail_cache_bytes: usize,
    /// A log that appends this much in one round syncs its segments instead of journaling batches.
    /// The model of the disk may raise the threshold.
    pub write_once_bytes: u64,
    /// The budget for journaled batches that are not yet written to their segments. Unless it is 0,
    /// the caller must keep calling [`crate::Store::write_due_buffers`].
    pub write_buffer_bytes: u64,
}

impl Default for StoreConfig {
    fn default() -> Self {
        StoreConfig {
            journal_bytes: 64 << 20,
            tail_cache_bytes: 8 << 20,
            write_once_bytes: 96 << 10,
            write_buffer_bytes: 0,
        }
    }
}

/// Per-log settings. Names and defaults follow Kafka's topic configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// Approximate size at which a segment rolls. A multi-batch append can exceed it.
    pub segment_bytes: u64,
    /// A segment rolls when its first batch is older than this.
    pub segment_ms: i64,
    /// Segments whose newest record is older than this are deleted; -1 disables the limit.
    pub retention_ms: i64,
    /// The oldest segments are deleted while the log exceeds this size; -1 disables the limit.
    pub retention_bytes: i64,
    /// Initial spacing of sparse index entries. It grows in large segments.
    pub index_interval_bytes: u32,
    /// `None` disables compaction.
    pub compaction: Option<Compaction>,
    /// Whether large appends may bypass the journal. Release 0.2.0 cannot detect their loss.
    pub may_bypass_journal: bool,
    /// Whether ranges may be written and segments merged. Releases before 0.5.0 know neither.
    pub removes_history: bool,
}

/// Placeholder for an unknown last term. No candidate's log compares as more up to date.
pub const UNKNOWN_TERM: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// `min.cleanable.dirty.ratio`, in parts per million.
    pub min_dirty_ppm: u32,
    /// Segments with newer records are not compacted (`min.compaction.lag.ms`).
    pub min_lag_ms: i64,
    /// An uncompacted record this old forces a pass (`max.compaction.lag.ms`).
    pub max_lag_ms: i64,
    /// How long tombstones are kept after their first compaction (`delete.retention.ms`).
    pub delete_retention_ms: i64,
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            retention_ms: 7 * 24 * 3_600_000,
            retention_bytes: -1,
            index_interval_bytes: 4096,
            compaction: None,
            may_bypass_journal: true,
            removes_history: false,
        }
    }
}

/// The log's topic-partition, stored in every segment to detect misplaced files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogMeta {
    pub topic_id: Uuid,
    pub partition: i32,
}

/// Raft's persistent state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The highest term seen.
    pub term: u64,
    /// The peer voted for in that term, or 0.
    pub vote: u64,
    /// The highest index known to be committed.
    pub commit: u64,
}

/// One entry: a whole record batch, stamped by its leader. A range stands for several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Raft indexes are contiguous and start at 1.
    pub index: u64,
    /// The leader's term; equals the batch's leader epoch.
    pub term: u64,
    pub batch: Bytes,
}

impl LogEntry {
    /// Returns the last index of a range, or the index of any other entry.
    pub fn last_index(&self) -> u64 {
        self.index + BatchHeader::parse(&self.batch).map_or(0, |header| header.entry_count() - 1)
    }
}

/// How far compaction has replaced a log's entries with ranges. Both fields are 0 without any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RangesEnd {
    /// Replaying the log does not restore the application's state up to this index.
    pub index: u64,
    /// Transaction markers below this offset may be gone. Aborted records are.
    pub offset: i64,
}

impl RangesEnd {
    /// Records a batch whose last index is `index`.
    #[inline]
    pub(crate) fn record(&mut self, index: u64, header: &BatchHeader) {
        if header.is_range() && !header.is_padding() {
            // Another replica's padding arrives as a range without offsets.
            let offset = if header.is_raft_only() { 0 } else { header.next_offset() };
            self.extend(RangesEnd { index, offset });
        }
    }

    pub(crate) fn extend(&mut self, other: RangesEnd) {
        (self.index, self.offset) = (self.index.max(other.index), self.offset.max(other.offset));
    }

    /// Records that the log now ends with this index, at this offset.
    pub(crate) fn limit(&mut self, index: u64, offset: i64) {
        (self.index, self.offset) = (self.index.min(index), self.offset.min(offset));
    }
}

/// Where a log begins: just after `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogStart {
    /// The last index removed from the log, or 0.
    pub index: u64,
    /// That entry's term.
    pub term: u64,
    /// The offset of the first record after it.
    pub offset: i64,
    /// Opaque application state, such as a controller snapshot or producer state.
    pub app: Bytes,
}

/// Inputs to [`crate::Log::retention_start`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionCheck {
    /// Unix time. `None` if the clock is not trusted, in which case only size limits apply.
    pub now_ms: Option<i64>,
    /// Whether to also apply a `retention.ms` of five minutes or more.
    pub by_age: bool,
    /// Records below this offset are already deleted.
    pub deleted_before: i64,
    /// Segments that extend past this offset are kept, since they may be uncommitted.
    pub upto_offset: i64,
}

/// Bounds on removing a log's prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removable {
    /// Entries after this index are kept.
    pub upto_index: u64,
    /// Segments entirely below this offset are removed.
    pub deleted_before: i64,
    /// Whether to also apply a `segment.ms` of five minutes or more.
    pub by_age: bool,
}

/// Bounds on compacting a log.
#[derive(Clone)]
pub struct Cleanable {
    /// The last index that is both committed and covered by the saved application state.
    pub upto_index: u64,
    /// Exclusive offset limit. No open transaction has records below it.
    pub upto_offset: i64,
    /// Every replica has compacted its log up to this offset. Tombstones and history from here on
    /// are kept.
    pub tombstones_from: i64,
    /// Whether a transactional batch below `upto_offset` was aborted.
    pub is_aborted: Arc<dyn Fn(&BatchHeader) -> bool + Send + Sync>,
}

/// What a pass may replace with ranges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Foldable {
    /// Entries from this offset on are kept.
    pub(crate) before_offset: i64,
    /// Every replica has removed the records of the batches that the last such pass replaced.
    pub(crate) includes_transactions: bool,
}

/// A log's last entry, and the offset after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    pub index: u64,
    /// `u64::MAX` if unknown.
    pub term: u64,
    /// -1 if unknown.
    pub offset: i64,
}

/// A log that has lost durable entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub log_id: LogId,
    pub reason: String,
    /// The log end before the damage.
    pub end: LogEnd,
}

/// What a log would contain after a salvage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SalvagePreview {
    pub start_offset: i64,
    pub end_offset: i64,
    /// The last index, or 0 if the log never had entries.
    pub end_index: u64,
    /// The highest term that its replica has seen.
    pub term: u64,
    /// Offset ranges whose records are lost.
    pub missing: Vec<(i64, i64)>,
    /// The maximum record timestamp, or -1.
    pub newest_ms: i64,
    /// The term of the last readable entry.
    pub last_term: u64,
    pub is_damaged: bool,
    /// Whether the log is known to have never been longer.
    pub is_end_known: bool,
    /// What a salvage would replace with fillers.
    pub lost: Vec<LostEntries>,
}

/// Consecutive entries that a replica cannot read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostEntries {
    pub indexes: std::ops::Range<u64>,
    /// Terms whose leaders had these entries.
    pub terms: std::collections::BTreeSet<u64>,
}

/// Batches read from a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogSlice {
    /// Runs of complete batches, in order, excluding Raft-only batches.
    pub batches: Vec<Bytes>,
    /// The offset after the last batch, or the requested offset if there are none.
    pub next_offset: i64,
    pub size_bytes: usize,
}

/// A record found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampedOffset {
    pub offset: i64,
    pub timestamp_ms: i64,
    /// The epoch of the leader that appended it.
    pub epoch: i32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    pub rounds_replayed: u64,
    /// Entries rewritten from the journal.
    pub entries_replayed: u64,
    /// Unsynced entries recovered from segments that the journal did not contain.
    pub entries_kept: u64,
    /// Bytes of torn, unacknowledged writes that were truncated.
    pub torn_bytes: u64,
    /// Describes journal damage, if any. All logs are then considered damaged.
    pub journal: Option<String>,
    /// Logs with records that the journal does not list. They are kept, and marked as damaged.
    pub unlisted: Vec<LogId>,
    /// Logs reduced to a prefix; see [`crate::Store::damage`].
    pub damaged: Vec<Damage>,
}
