//! Durable storage: a write-ahead journal and segmented logs. README.md describes the invariants
//! and crash recovery.
//!
//! One thread per shard writes through [`Store`]; any thread reads through [`LogReader`].

mod codec;
mod error;
mod filler;
mod frame;
mod io_budget;
mod journal;
mod log;
mod pack;
mod reader;
mod recovery;
mod segment;
mod slice;
mod space;
mod store;
mod sync_cost;
mod types;

pub use error::{ReadError, StoreError};
pub use filler::Markers;
pub use io_budget::IoBudget;
pub use journal::Round;
pub use log::Log;
pub use reader::LogReader;
pub use segment::FileRange;
pub use space::SpaceBudget;
pub use store::{
    CheckpointJob, CleanJob, FileJob, Gap, InspectJob, RepairJob, RepairStatus, Resumable, Store,
    Unreadable,
};
pub use types::{
    Cleanable, Compaction, Damage, HardState, LogConfig, LogEnd, LogEntry, LogId, LogMeta,
    LogSlice, LogStart, LostEntries, RecoveryReport, Removable, RetentionCheck, SalvagePreview,
    StoreConfig, TimestampedOffset, UNKNOWN_TERM,
};
