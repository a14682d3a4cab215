//! Durable storage: a write-ahead journal and segmented logs. README.md describes the invariants
//! and crash recovery.
//!
//! One thread per shard writes through [`Store`]; any thread reads through [`LogReader`].

mod checkpoint;
mod clean;
mod codec;
mod damage;
mod error;
mod files;
mod frame;
mod journal;
mod log;
mod lost;
mod maintain;
mod pack;
mod reader;
mod recovery;
mod repair;
mod salvage;
mod segment;
mod store;
mod sync_cost;
mod types;
mod walk;

pub use checkpoint::CheckpointJob;
pub use clean::CleanJob;
pub use error::{ReadError, StoreError};
pub use files::{FileJob, Resumable};
pub use journal::Round;
pub use log::Log;
pub use reader::LogReader;
pub use repair::{RepairJob, RepairStatus};
pub use salvage::InspectJob;
pub use store::Store;
pub use types::{
    Cleanable, Compaction, Damage, HardState, LogConfig, LogEnd, LogEntry, LogId, LogMeta,
    LogSlice, LogStart, RecoveryReport, Removable, RetentionCheck, SalvagePreview, StoreConfig,
    TimestampedOffset,
};
