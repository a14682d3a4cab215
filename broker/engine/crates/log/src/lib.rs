//! Durable storage: a write-ahead journal and segmented logs. README.md describes the invariants
//! and crash recovery.
//!
//! One thread per shard writes through [`Store`]; any thread reads through [`LogReader`].

mod bounds;
mod codec;
mod disk_model;
mod error;
mod filler;
mod fold;
mod frame;
mod io_budget;
mod journal;
mod journal_blocks;
mod log;
mod pack;
mod parallel;
mod reader;
mod recovery;
mod round;
mod segment;
mod shared_journal;
mod slice;
mod space;
mod state;
mod store;
mod types;

pub use error::{ReadError, StoreError};
pub use filler::Markers;
pub use io_budget::IoBudget;
pub use log::Log;
pub use pack::{pack_batches, unpack_batches};
pub use reader::LogReader;
pub use round::Round;
pub use segment::FileRange;
pub use shared_journal::{JournalProgress, JournalWrite, SharedJournal, MAX_JOURNAL_WRITES};
pub use space::SpaceBudget;
pub use store::{
    CheckpointJob, CleanJob, FileJob, Gap, InspectJob, RepairJob, RepairStatus, Resumable, Store,
    Unreadable,
};
pub use types::{
    Cleanable, Compaction, Damage, HardState, LogConfig, LogEnd, LogEntry, LogId, LogMeta,
    LogSlice, LogStart, LostEntries, RangesEnd, RecoveryReport, Removable, RetentionCheck,
    SalvagePreview, StoreConfig, TimestampedOffset, UNKNOWN_TERM,
};
