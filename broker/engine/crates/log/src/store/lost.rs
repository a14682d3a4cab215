//! The marker of a lost log: one that may lack entries which its node once acknowledged, although
//! recovery found no damage. It is an empty file in the store's directory.

use std::path::{Path, PathBuf};

use headrace_env::{Disk, OpenMode};

use super::Task;
use crate::{HardState, LogId, LogStart, Store, StoreError};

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
        self.dir.join(format!("lost-log-{id}"))
    }

    /// Whether a log is marked as lost. The result is durable unless the log has file tasks.
    pub fn is_marked_lost(&self, id: LogId) -> bool {
        self.disk.exists(&self.lost_marker(id))
    }

    /// Queues a task that marks a log as lost. The log need not exist yet.
    pub fn begin_mark_lost(&mut self, id: LogId) {
        self.files.push(id, self.done_round, Task::MarkLost(self.lost_marker(id)));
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
        self.files.push(id, round, Task::UnmarkLost(self.lost_marker(id)));
        Ok(())
    }

    /// Marks a log as lost, and then resets it to nothing but its term and vote. See
    /// [`Store::begin_reset`].
    pub fn begin_discard(&mut self, id: LogId) -> Result<(), StoreError> {
        if !self.is_marked_lost(id) {
            self.begin_mark_lost(id);
        }
        self.begin_clear_damage(id, self.done_round, Task::AbandonDamage)?;
        let hard = HardState { commit: 0, ..self.hard_state(id) };
        self.begin_reset(id, LogStart::default(), hard)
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
