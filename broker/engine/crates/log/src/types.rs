//! What callers say to a store and get from it.

use std::sync::Arc;

use bytes::Bytes;
use headrace_wire::batch::BatchHeader;
use uuid::Uuid;

/// A Raft log; 0 is the controller, every partition has one of its own.
pub type LogId = u64;

/// A shard's store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    /// Size of one journal file in bytes. Two to four of them exist; a checkpoint frees them.
    pub journal_bytes: u64,
    /// Memory for the newest batches of all logs together, in bytes.
    pub tail_cache_bytes: usize,
}

impl Default for StoreConfig {
    fn default() -> Self {
        StoreConfig { journal_bytes: 64 << 20, tail_cache_bytes: 8 << 20 }
    }
}

/// How one log is kept. Names and defaults are Kafka's topic settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// A segment is closed before it would grow beyond this.
    pub segment_bytes: u64,
    /// A segment is closed when its first batch is older than this.
    pub segment_ms: i64,
    /// Closed segments whose newest record is older are deleted; -1 never.
    pub retention_ms: i64,
    /// The oldest segments are deleted while the log is larger; -1 never.
    pub retention_bytes: i64,
    /// Bytes between two marks of the sparse index (it gets sparser in large segments).
    pub index_interval_bytes: u32,
    /// Of the records of a key only the newest stays.
    pub compaction: Option<Compaction>,
}

/// How a log is compacted. Names are Kafka's topic settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// Share of bytes not compacted yet that starts a pass, in millionths
    /// (`min.cleanable.dirty.ratio`).
    pub min_dirty_ppm: u32,
    /// Segments with younger records are left alone (`min.compaction.lag.ms`).
    pub min_lag_ms: i64,
    /// A pass begins when a record has waited for so long (`max.compaction.lag.ms`).
    pub max_lag_ms: i64,
    /// How long a record without a value stays once those before it are gone
    /// (`delete.retention.ms`).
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
        }
    }
}

/// Whose log it is; written into every segment, so that a stray file is noticed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogMeta {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
}

/// Raft's state that must survive beside the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The highest term seen.
    pub term: u64,
    /// Who got the vote in that term; 0 nobody.
    pub vote: u64,
    /// The highest index known to be committed.
    pub commit: u64,
}

/// One entry: a whole record batch, stamped by its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Its place in the log, from 1, without gaps.
    pub index: u64,
    /// The leader's term; equals the batch's leader epoch.
    pub term: u64,
    /// The batch.
    pub batch: Bytes,
}

/// Where a log begins: just after `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogStart {
    /// The last index that is not in the log any more; 0 for a whole log.
    pub index: u64,
    /// That entry's term.
    pub term: u64,
    /// The offset of the first record after it.
    pub offset: i64,
    /// The owner's state (a controller's snapshot, producers); opaque here.
    pub app: Bytes,
}

/// A look at what a log's retention gives up; see [`crate::Log::retained_from`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionLook {
    /// Unix ms; `None` when nobody can say: then only the log's size counts.
    pub now_ms: Option<i64>,
    /// Whether long ages count in this look.
    pub by_age: bool,
    /// Records below are deleted already.
    pub deleted_before: i64,
    /// What reaches beyond this offset stays: it may not be committed.
    pub upto_offset: i64,
}

/// What of a log may be removed from its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removable {
    /// No entry behind this index is touched.
    pub upto_index: u64,
    /// Records below this offset are deleted; segments with nothing else go.
    pub deleted_before: i64,
    /// Whether a long `segment.ms` counts in this round.
    pub by_age: bool,
}

/// What of a log may be compacted.
#[derive(Clone)]
pub struct Cleanable {
    /// No entry behind this index: committed, and in the owner's saved state.
    pub upto_index: u64,
    /// No record at or behind this offset: what lies before is no part of an open transaction.
    pub upto_offset: i64,
    /// Every replica has the records below this offset. Tombstones from here on are kept.
    pub replicated_offset: i64,
    /// Whether a transactional batch before that was aborted.
    pub is_aborted: Arc<dyn Fn(&BatchHeader) -> bool + Send + Sync>,
}

/// A log's last entry, and the offset after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// The last entry's index.
    pub index: u64,
    /// Its term; the largest number there is when it is not known.
    pub term: u64,
    /// The offset after its last record; -1 when it is not known.
    pub offset: i64,
}

/// A log that lacks entries which were durable once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Whose log it is.
    pub log_id: LogId,
    /// What is wrong, and which entries are missing.
    pub reason: String,
    /// Where the log ended before.
    pub end: LogEnd,
}

/// What a log would keep if nobody else had any of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remaining {
    /// Where it begins.
    pub start_offset: i64,
    /// Where it would go on.
    pub end_offset: i64,
    /// The index of its last entry; 0: it never had one.
    pub end_index: u64,
    /// The highest term that its replica has seen.
    pub term: u64,
    /// Ranges of offsets between the two whose records are gone.
    pub missing: Vec<(i64, i64)>,
    /// The largest timestamp of its records, Unix ms; -1: none.
    pub newest_ms: i64,
}

/// Batches read from a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogSlice {
    /// Runs of whole batches, in order; Raft-only ones are left out.
    pub batches: Vec<Bytes>,
    /// The offset after the last of them; the one asked for when there is none.
    pub next_offset: i64,
    /// Bytes in all.
    pub size_bytes: usize,
}

/// A record found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampedOffset {
    /// The record's offset.
    pub offset: i64,
    /// Its timestamp, Unix ms.
    pub timestamp_ms: i64,
    /// The epoch of the leader that appended it.
    pub epoch: i32,
}

/// What opening a store found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Journal rounds that were applied.
    pub rounds_replayed: u64,
    /// Entries among them.
    pub entries_replayed: u64,
    /// Entries that the segments hold and the journal does not know: they were written and not
    /// synced when the process ended.
    pub entries_kept: u64,
    /// Bytes behind the last whole batch that were cut off (never acknowledged).
    pub torn_bytes: u64,
    /// What is wrong with the journal, if anything is: all logs are damaged then, since nobody
    /// knows what else they had.
    pub journal: Option<String>,
    /// Logs of which only a first part is left; see [`crate::Store::damage`].
    pub damaged: Vec<Damage>,
}
