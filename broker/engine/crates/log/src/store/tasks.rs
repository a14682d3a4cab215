//! The file operations that wait for a journal round and then run on another thread.

use std::path::PathBuf;
use std::sync::{Arc, RwLock};

use headrace_wire::batch::BatchHeader;

use crate::log::{Renamed, TruncationMarker};
use crate::segment::Segment;
use crate::types::{HardState, LogEntry, LogStart};
use crate::LogId;

/// Work for a `FileJob`.
pub(crate) enum Task {
    Truncate(Truncation),
    Reset(Reset),
    RemoveSegment(Arc<Segment>),
    /// The segments stay open, so that removing them does not wait for their blocks to be freed.
    RemoveDirectory(PathBuf, #[allow(dead_code)] Vec<Arc<Segment>>),
    SyncReplacement(Renamed),
    /// Holds the log's directory.
    ClearDamage(PathBuf),
    AbandonDamage(PathBuf),
    /// These three hold the path of a marker (`lost.rs`).
    WriteMarker(PathBuf),
    RemoveMarker(PathBuf),
    FinishDiscard(PathBuf),
}

pub(crate) struct Reset {
    pub(crate) dir: PathBuf,
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) start: LogStart,
    pub(crate) hard: HardState,
    pub(crate) is_discard: bool,
}

pub(crate) struct Truncation {
    pub(crate) dir: PathBuf,
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) marker: TruncationMarker,
    pub(crate) lock: Arc<RwLock<()>>,
    pub(crate) replacement: (LogEntry, BatchHeader),
}

pub(crate) struct QueuedTask {
    pub(crate) log_id: LogId,
    /// The task may run once this round is durable.
    pub(crate) round: u64,
    pub(crate) task: Task,
}

/// A store's unfinished tasks, in the order in which they run.
#[derive(Default)]
pub(crate) struct FileTasks {
    pub(crate) running: Vec<Arc<QueuedTask>>,
    pub(crate) waiting: Vec<QueuedTask>,
}

impl FileTasks {
    pub(crate) fn push(&mut self, log_id: LogId, round: u64, task: Task) {
        self.waiting.push(QueuedTask { log_id, round, task });
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &QueuedTask> {
        self.running.iter().map(|task| &**task).chain(&self.waiting)
    }
}
