//! Checkpoints sync the segments so that full journal files can be recycled.

use std::io::ErrorKind;
use std::mem::take;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use headrace_env::Disk;

use crate::disk_model::DiskModel;
use crate::journal::JournalFile;
use crate::log::MetadataFile;
use crate::parallel::try_for_each;
use crate::segment::{Segment, SegmentState};
use crate::shared_journal::Upkeep;
use crate::{Store, StoreError};

/// Which changed segments get a new index file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Indexes {
    All,
    /// Closed segments, and active ones that have outgrown their index.
    Outgrown,
    None,
}

/// Ignores the error if the log directory was removed, or is being emptied for its removal.
fn ignore_if_removed(
    disk: &dyn Disk,
    dir: &Path,
    result: Result<(), StoreError>,
) -> Result<(), StoreError> {
    match result {
        Err(StoreError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(()),
        Err(_) if !disk.exists(dir) => Ok(()),
        result => result,
    }
}

/// A checkpoint in progress. [`CheckpointJob::run`] blocks and may run on any thread.
pub struct CheckpointJob {
    disk: Arc<dyn Disk>,
    model: Arc<DiskModel>,
    segments: Vec<Arc<Segment>>,
    /// Segments to index, with their state and generation when the job was created.
    indexes: Vec<(Arc<Segment>, SegmentState, u64)>,
    starts: Vec<Vec<MetadataFile>>,
    dirs: Vec<PathBuf>,
    retired: Vec<JournalFile>,
    /// How many of the retired files are reused. The others are removed.
    reused: usize,
    /// The next journal file, to be preallocated.
    spare: Option<JournalFile>,
    /// The size to preallocate.
    journal_bytes: u64,
    /// The reused files will hold only baselines.
    shrinks: bool,
    upkeep: Option<Upkeep>,
    poisoned: Arc<AtomicBool>,
    result: Option<Result<(), StoreError>>,
}

impl std::fmt::Debug for CheckpointJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "CheckpointJob({} segments)", self.segments.len())
    }
}

impl CheckpointJob {
    pub(super) fn new(store: &mut Store, retired: Vec<JournalFile>, indexes: Indexes) -> Self {
        let mut job = Self::preallocate_only(store, None);
        job.retired = retired;
        // One spare is enough. Recovery may have found more.
        job.reused = usize::from(store.spare.is_empty());
        job.retired.extend(store.spare.split_off(1 - job.reused));
        job.dirs.push(store.dir.join("groups"));
        // Sync segments pending removal too: a crash could still lose the new log start.
        for segment in store.segments_pending_removal() {
            if segment.take_dirty() {
                let (body, generation) = (segment.body(), segment.generation());
                job.segments.push(segment.clone());
                job.indexes.push((segment, body, generation));
            }
        }
        for (_, log) in &store.removed {
            if log.start_dirty {
                job.starts.push(log.start_files());
            }
            job.dirs.push(log.dir.clone());
            let segments = log.with(|state| state.segments.clone());
            job.segments.extend(segments.into_iter().filter(|segment| segment.is_dirty()));
        }
        for id in store.log_ids() {
            let log = store.logs.get_mut(&id).expect("the ID came from log_ids");
            if take(&mut log.start_dirty) {
                job.starts.push(log.start_files());
                log.dirty = true;
            }
            if take(&mut log.dirty) {
                job.dirs.push(log.dir.clone());
            }
            // An index must not describe a segment whose truncation or removal is in progress.
            let generation = |segment: &Segment| match log.truncating_to {
                Some(_) => u64::MAX,
                None => segment.generation(),
            };
            log.with(|state| {
                for (segment, count) in state.segments.iter().zip(1..).filter(|(s, _)| s.is_dirty())
                {
                    let is_due = match indexes {
                        Indexes::All => true,
                        Indexes::Outgrown => {
                            count < state.segments.len() || segment.has_outgrown_index()
                        }
                        Indexes::None => false,
                    };
                    if is_due && segment.take_dirty() {
                        job.indexes.push((segment.clone(), segment.body(), generation(segment)));
                    }
                    job.segments.push(segment.clone());
                }
            });
        }
        job
    }

    /// Creates a job that only preallocates a spare file.
    pub(crate) fn preallocate_only(store: &Store, spare: Option<JournalFile>) -> CheckpointJob {
        CheckpointJob {
            disk: store.disk.clone(),
            model: store.origin.model.clone(),
            segments: Vec::new(),
            indexes: Vec::new(),
            starts: Vec::new(),
            dirs: Vec::new(),
            retired: Vec::new(),
            reused: 0,
            spare,
            journal_bytes: store.journal_bytes(),
            shrinks: store.prefers_shared_journal(),
            upkeep: None,
            poisoned: store.poisoned.clone(),
            result: None,
        }
    }

    /// Creates a job that only works on a file of the shared journal.
    pub(super) fn upkeep_only(store: &Store, upkeep: Upkeep) -> CheckpointJob {
        CheckpointJob { upkeep: Some(upkeep), ..Self::preallocate_only(store, None) }
    }

    /// Syncs everything. The result is kept for `Store::checkpoint_done`.
    pub fn run(&mut self) {
        let result = self.model.clone().checkpoint(|| self.sync());
        if result.is_err() {
            self.poisoned.store(true, Ordering::Release);
        }
        self.result = Some(result);
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        try_for_each(&*self.disk, take(&mut self.segments), |segment| segment.sync())?;
        // A start file and its copy are never rewritten at the same time.
        let disk = self.disk.clone();
        try_for_each(&*self.disk, take(&mut self.starts), move |files| {
            files.iter().try_for_each(|f| ignore_if_removed(&*disk, f.dir(), f.write(&*disk)))
        })?;
        let disk = self.disk.clone();
        try_for_each(&*self.disk, take(&mut self.dirs), move |dir| {
            ignore_if_removed(&*disk, dir, disk.sync_dir(dir).map_err(StoreError::io("sync", dir)))
        })?;
        // Journal files may be retired only after everything above is durable.
        self.retired.iter_mut().try_for_each(JournalFile::retire)?;
        for file in self.retired.drain(self.reused.min(self.retired.len())..) {
            self.disk.remove_file(&file.path).map_err(StoreError::io("remove", &file.path))?;
        }
        self.retired.iter_mut().filter(|_| self.shrinks).try_for_each(JournalFile::shrink)?;
        self.upkeep.take().map_or(Ok(()), Upkeep::run)?;
        for (segment, body, generation) in &self.indexes {
            segment.write_index(&*self.disk, body, *generation)?;
        }
        self.spare.as_mut().map_or(Ok(()), |file| file.preallocate(self.journal_bytes))
    }

    /// Returns the journal files that can be reused.
    pub(crate) fn finish(self) -> Result<Vec<JournalFile>, StoreError> {
        self.result.unwrap_or(Err(StoreError::Poisoned))?;
        Ok(self.spare.into_iter().chain(self.retired).collect())
    }
}
