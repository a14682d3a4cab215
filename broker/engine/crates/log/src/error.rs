//! Storage errors.

use std::io;
use std::path::{Path, PathBuf};

use headrace_wire::batch::BatchError;

use crate::LogId;

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A file operation failed. On the write path, this poisons the store.
    #[error("cannot {action} {path}: {source}; check the disk, then restart the node")]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    /// An earlier write or fsync failed, so the on-disk state is unknown until a restart.
    #[error("writes are disabled after a failed write or fsync; check the disk and restart")]
    Poisoned,
    #[error("log {0} is not in this store")]
    UnknownLog(LogId),
    /// An entry is not a valid batch or is not contiguous with the log.
    #[error("log {log_id}, index {index}: {reason}")]
    BadEntry { log_id: LogId, index: u64, reason: String },
    /// The requested entries precede the log start.
    #[error("log {0}: the requested entries precede the log start")]
    Compacted(LogId),
    #[error("{0} was written by a newer version of Headrace; upgrade this node")]
    NewerFormat(PathBuf),
    /// A copy of a segment would cut into the disk's reserve.
    #[error(
        "rewriting {path} needs {needed} bytes, but {available} are available; free some space"
    )]
    NoSpace { path: PathBuf, needed: u64, available: u64 },
    /// Stored data failed validation.
    #[error("{path} is damaged at byte {position}: {reason}")]
    Corrupt { path: PathBuf, position: u64, reason: String },
}

impl StoreError {
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
        let path = path.to_path_buf();
        move |source| StoreError::Io { action, path, source }
    }

    /// Classifies a failed read. A file that ends early is corrupt. Any other failure says nothing
    /// about the stored bytes.
    pub(crate) fn read(path: &Path, position: u64) -> impl FnOnce(io::Error) -> StoreError + '_ {
        move |source| match source.kind() {
            io::ErrorKind::UnexpectedEof => {
                let reason = "the file ends early".into();
                StoreError::Corrupt { path: path.to_path_buf(), position, reason }
            }
            _ => StoreError::io("read", path)(source),
        }
    }

    pub(crate) fn batch(path: &Path, position: u64, error: &BatchError) -> StoreError {
        StoreError::Corrupt { path: path.to_path_buf(), position, reason: error.to_string() }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("offset out of range: the log holds offsets {start} to {end}")]
    OutOfRange {
        /// The log start offset.
        start: i64,
        /// The log end offset.
        end: i64,
    },
    /// The stored bytes are damaged or cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
}
