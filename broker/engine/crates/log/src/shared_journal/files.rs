//! Creates, prepares and recycles the files of the shared journal.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use headrace_env::{Disk, DiskFile, OpenMode};

use super::format::{FileId, WriteHeader};
use super::{SharedJournal, MAX_JOURNAL_WRITES};
use crate::journal_blocks::zero_fill;
use crate::StoreError;

/// A file whose first block is durable.
pub(super) struct OpenFile {
    pub(super) id: FileId,
    pub(super) path: PathBuf,
    /// One for each write in flight, because the kernel reports a failed sync once per handle.
    pub(super) handles: Vec<Arc<dyn DiskFile>>,
}

enum Task {
    Quarantine(PathBuf),
    /// Makes a file the next one. This many of its bytes are allocated.
    Prepare(PathBuf, u64, FileId),
    Allocate(PathBuf),
    Remove(PathBuf),
}

/// All files but the active one.
#[derive(Default)]
pub(super) struct Files {
    pub(super) next: Option<Arc<OpenFile>>,
    /// Full files that a shard may still need, oldest first.
    pub(super) full: VecDeque<(u64, PathBuf)>,
    /// Paths and allocated lengths.
    pub(super) free: Vec<(PathBuf, u64)>,
    pub(super) damaged: Vec<PathBuf>,
    pub(super) last_name: u64,
    last_seq: u64,
    is_busy: bool,
    pub(super) has_failed: bool,
}

impl Files {
    fn count(&self) -> usize {
        // The active file and the next one.
        2 + self.full.len() + self.free.len()
    }

    pub(super) fn need_upkeep(&self, wanted: usize) -> bool {
        let has_surplus = self.count() > 2 * wanted && !self.free.is_empty();
        let has_task = self.next.is_none() || self.count() < wanted || has_surplus;
        !self.is_busy && !self.has_failed && (has_task || !self.damaged.is_empty())
    }

    fn new_path(&mut self, dir: &Path) -> PathBuf {
        self.last_name = self.last_name.saturating_add(1);
        dir.join(format!("{:06}.wal", self.last_name))
    }

    fn take_task(&mut self, dir: &Path, run: u64, wanted: usize) -> Option<Task> {
        self.is_busy = true;
        if let Some(path) = self.damaged.pop() {
            return Some(Task::Quarantine(path));
        }
        if self.next.is_none() {
            let (path, allocated) = self.free.pop().unwrap_or_else(|| (self.new_path(dir), 0));
            self.last_seq += 1;
            return Some(Task::Prepare(path, allocated, FileId { run, seq: self.last_seq }));
        }
        match self.count() < wanted {
            true => Some(Task::Allocate(self.new_path(dir))),
            false => self.free.pop().map(|(path, _)| Task::Remove(path)),
        }
    }
}

/// Slow work on one file. A shard runs it in place of a checkpoint.
pub(crate) struct Upkeep {
    journal: Arc<SharedJournal>,
    task: Task,
}

impl Upkeep {
    pub(crate) fn take(journal: &Arc<SharedJournal>) -> Option<Upkeep> {
        if !journal.needs_upkeep() {
            return None;
        }
        journal.update(|state| {
            let wanted = journal.wanted_files();
            state.files.need_upkeep(wanted).then_some(())?;
            let task = state.files.take_task(&journal.dir, journal.run, wanted)?;
            Some(Upkeep { journal: journal.clone(), task })
        })
    }

    /// After a failure, the shards return to their own journals.
    pub(crate) fn run(self) -> Result<(), StoreError> {
        let Upkeep { journal, task } = self;
        let (disk, bytes) = (&*journal.disk, journal.file_bytes);
        let (mut next, mut free) = (None, None);
        let result = match task {
            Task::Quarantine(path) => disk
                .rename(&path, &path.with_extension("damaged"))
                .map_err(StoreError::io("rename", &path)),
            Task::Remove(path) => disk.remove_file(&path).map_err(StoreError::io("remove", &path)),
            Task::Allocate(path) => {
                allocate(disk, &path, 0, bytes).map(|_| free = Some((path, bytes)))
            }
            Task::Prepare(path, allocated, id) => {
                prepare(&journal, path, allocated, id).map(|file| next = Some(Arc::new(file)))
            }
        };
        journal.update(|state| {
            (state.files.is_busy, state.files.has_failed) = (false, result.is_err());
            state.files.free.extend(free);
            state.files.next = state.files.next.take().or(next);
            if state.active.is_none() {
                state.switch_files();
            }
        });
        result
    }
}

/// Durably gives a file the length `bytes`, with all of its blocks written.
fn allocate(
    disk: &dyn Disk,
    path: &Path,
    allocated: u64,
    bytes: u64,
) -> Result<Arc<dyn DiskFile>, StoreError> {
    let file = disk.open(path, OpenMode::Direct).map_err(StoreError::io("create", path))?;
    let filled = zero_fill(&*file, allocated..bytes).and_then(|_| file.set_len(bytes));
    filled.and_then(|()| file.sync_data()).map_err(StoreError::io("write", path))?;
    Ok(file)
}

fn prepare(
    journal: &SharedJournal,
    path: PathBuf,
    allocated: u64,
    id: FileId,
) -> Result<OpenFile, StoreError> {
    let (disk, dir) = (&*journal.disk, &journal.dir);
    if id.seq == 1 {
        disk.create_dir_all(dir).map_err(StoreError::io("create", dir))?;
        let parent = dir.parent().expect("is in the data directory");
        disk.sync_dir(parent).map_err(StoreError::io("sync", parent))?;
    }
    let file = allocate(disk, &path, allocated, journal.file_bytes)?;
    let header = WriteHeader { file: id, number: 0, durable: journal.file_bytes, is_last: false };
    let written = file.write_vectored_all_at(&header.encode(std::iter::empty()), 0);
    written.and_then(|()| file.sync_data()).map_err(StoreError::io("write", &path))?;
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))?;
    let mut handles = vec![file];
    while handles.len() < MAX_JOURNAL_WRITES {
        handles.push(disk.open(&path, OpenMode::Direct).map_err(StoreError::io("open", &path))?);
    }
    Ok(OpenFile { id, path, handles })
}
