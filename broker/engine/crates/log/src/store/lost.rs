//! The marker of a lost log: one that may lack entries which its node once acknowledged, although
//! recovery found no damage. It is an empty file in the store's directory. A second one exists
//! while the log is being discarded. Neither needs a data block on a full disk.

use std::path::{Path, PathBuf};

use headrace_env::{Disk, OpenMode};

use super::Task;
use crate::log::{damage, log_dir, remove_log_files};
use crate::{HardState, LogId, LogStart, Store, StoreError};

const DISCARD_PREFIX: &str = "discarding-";

fn lost_marker(dir: &Path, id: LogId) -> PathBuf {
    dir.join(format!("lost-log-{id}"))
}

pub(super) fn discard_marker(dir: &Path, id: LogId) -> PathBuf {
    dir.join(format!("{DISCARD_PREFIX}{id}"))
}

/// Returns the logs whose discard a crash has interrupted, and removes their remaining segments,
/// which recovery would quarantine.
pub(super) fn resume_discards(disk: &dyn Disk, dir: &Path) -> Result<Vec<LogId>, StoreError> {
    let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
    let mut discarded = Vec::new();
    for id in names.iter().filter_map(|name| name.strip_prefix(DISCARD_PREFIX)?.parse().ok()) {
        // A release that ignores the second marker may have recovered the log since.
        if !disk.exists(&lost_marker(dir, id)) {
            remove_marker(disk, &discard_marker(dir, id))?;
            continue;
        }
        if disk.exists(&log_dir(dir, id)) {
            remove_log_files(disk, &log_dir(dir, id), &[])?;
        }
        discarded.push(id);
    }
    Ok(discarded)
}

/// Creates the marker durably.
pub(crate) fn write_marker(disk: &dyn Disk, path: &Path) -> Result<(), StoreError> {
    let created = disk.open(path, OpenMode::Create).and_then(|file| file.sync_data());
    created.map_err(StoreError::io("create", path))?;
    sync_parent(disk, path)
}

/// Removes the marker durably, if it exists.
pub(crate) fn remove_marker(disk: &dyn Disk, path: &Path) -> Result<(), StoreError> {
    if !disk.exists(path) {
        return Ok(());
    }
    disk.remove_file(path).map_err(StoreError::io("remove", path))?;
    sync_parent(disk, path)
}

fn sync_parent(disk: &dyn Disk, path: &Path) -> Result<(), StoreError> {
    let dir = path.parent().expect("a marker has a parent directory");
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))
}

impl Store {
    fn lost_marker(&self, id: LogId) -> PathBuf {
        lost_marker(&self.dir, id)
    }

    /// Whether a log is marked as lost. The result is durable unless the log has file tasks.
    pub fn is_marked_lost(&self, id: LogId) -> bool {
        self.disk.exists(&self.lost_marker(id))
    }

    /// Whether a log is marked as damaged, even if too little of it remains to be opened.
    pub fn is_marked_damaged(&self, id: LogId) -> bool {
        damage::is_marked(&*self.disk, &log_dir(&self.dir, id))
    }

    /// Queues a task that marks a log as lost. The log need not exist yet.
    pub fn begin_mark_lost(&mut self, id: LogId) {
        self.files.push(id, self.done_round, Task::WriteMarker(self.lost_marker(id)));
    }

    /// Marks a log as lost, blocking until that is durable.
    pub(super) fn mark_lost(&mut self, id: LogId) -> Result<(), StoreError> {
        self.check_usable()?;
        self.poison_on_io_error(write_marker(&*self.disk, &self.lost_marker(id)))
    }

    /// Removes the marker, blocking until that is durable.
    pub fn unmark_lost(&mut self, id: LogId) -> Result<(), StoreError> {
        self.poison_on_io_error(remove_marker(&*self.disk, &self.lost_marker(id)))
    }

    /// Starts removing the quarantined files and the markers of a log that is complete again.
    /// [`Store::files_done`] reports the log once that is durable.
    pub fn begin_mark_recovered(&mut self, id: LogId) -> Result<(), StoreError> {
        // A staged term must be durable first, because the markers are what prevents a second vote.
        let round = self.next_round - u64::from(self.staged.is_empty());
        self.begin_clear_damage(id, round, Task::ClearDamage)?;
        self.files.push(id, round, Task::RemoveMarker(self.lost_marker(id)));
        Ok(())
    }

    /// Marks a log as lost, and then resets it to nothing but its term and vote. A crash leaves it
    /// whole or empty. It must not be staged to while [`Store::has_file_tasks`] is true.
    pub fn begin_discard(&mut self, id: LogId) -> Result<(), StoreError> {
        if !self.is_marked_lost(id) {
            self.begin_mark_lost(id);
        }
        self.files.push(id, self.done_round, Task::WriteMarker(discard_marker(&self.dir, id)));
        self.begin_clear_damage(id, self.done_round, Task::AbandonDamage)?;
        let hard = HardState { commit: 0, ..self.hard_state(id) };
        self.queue_reset(id, LogStart::default(), hard, true)
    }

    /// Completes the discards of [`resume_discards`] after recovery.
    pub(super) fn finish_discards(&mut self, ids: &[LogId]) -> Result<(), StoreError> {
        if ids.is_empty() {
            return Ok(());
        }
        for &id in ids {
            match self.logs.contains_key(&id) {
                true => self.begin_discard(id)?,
                false => remove_marker(&*self.disk, &discard_marker(&self.dir, id))?,
            }
        }
        self.run_file_tasks()?;
        self.write_baseline_and_checkpoint()
    }

    fn begin_clear_damage(
        &mut self,
        id: LogId,
        round: u64,
        task: fn(PathBuf) -> Task,
    ) -> Result<(), StoreError> {
        self.check_usable()?;
        let log = self.logs.get_mut(&id).ok_or(StoreError::UnknownLog(id))?;
        if log.damage.take().is_some() {
            self.files.push(id, round, task(log.dir.clone()));
        }
        Ok(())
    }
}
