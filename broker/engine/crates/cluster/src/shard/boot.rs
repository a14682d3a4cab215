//! Detects the possible loss of writes that were acknowledged from the page cache (write caching).
//!
//! The `boot` file holds the host's boot ID while the shard is open and is removed by a clean
//! shutdown. A different ID at startup means that the host went down with unsynced data. A disk
//! failure is treated the same way.

use std::io;
use std::path::{Path, PathBuf};

use headrace_env::{Disk, OpenMode};
use headrace_log::StoreError;

use super::Shard;

const BOOT_FILE: &str = "boot";
/// Written instead of a boot ID after a disk failure.
const FAILED: &str = "failed";
/// Longer than any boot ID.
const MAX_BOOT_ID_BYTES: u64 = 256;

#[derive(Debug)]
pub(super) struct BootMarker {
    path: PathBuf,
    /// Unsynced writes may have been lost: the file does not hold the current boot ID.
    pub cache_lost: bool,
}

impl BootMarker {
    /// Reads the previous run's marker, or creates one.
    pub fn open(disk: &dyn Disk, dir: &Path) -> Result<BootMarker, StoreError> {
        let path = dir.join(BOOT_FILE);
        if !disk.exists(&path) {
            write(disk, &path, &disk.boot_id(), Durability::Synced)?;
            return Ok(BootMarker { path, cache_lost: false });
        }
        let read = || {
            let file = disk.open(&path, OpenMode::Read)?;
            let mut boot_id = vec![0; file.len()?.min(MAX_BOOT_ID_BYTES) as usize];
            file.read_exact_at(&mut boot_id, 0).map(|()| boot_id)
        };
        let boot_id = read().map_err(io_error("read", &path))?;
        Ok(BootMarker { path, cache_lost: boot_id != disk.boot_id().as_bytes() })
    }

    /// Records a disk failure for the next startup, if the disk is still writable.
    pub fn mark_failed(&mut self, disk: &dyn Disk) {
        if !std::mem::replace(&mut self.cache_lost, true) {
            if let Err(error) = write(disk, &self.path, FAILED, Durability::Synced) {
                tracing::warn!(%error, "cannot record the disk failure");
            }
        }
    }

    /// Removes the marker after a clean shutdown, unless replicas are still in doubt.
    pub fn close(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        if self.cache_lost {
            return Ok(());
        }
        let removed =
            disk.remove_file(&self.path).and_then(|()| disk.sync_dir(parent_dir(&self.path)));
        removed.map_err(io_error("remove", &self.path))
    }
}

fn parent_dir(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new(""))
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    let path = path.to_path_buf();
    move |source| StoreError::Io { action, path, source }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Durability {
    Synced,
    PageCache,
}

/// Writes atomically, because a partial boot ID would be mistaken for a power loss.
fn write(
    disk: &dyn Disk,
    path: &Path,
    boot_id: &str,
    durability: Durability,
) -> Result<(), StoreError> {
    let temporary = path.with_extension("tmp");
    let write = || {
        let file = disk.open(&temporary, OpenMode::Create)?;
        file.set_len(0)?;
        file.write_all_at(boot_id.as_bytes(), 0)?;
        if durability == Durability::PageCache {
            return disk.rename(&temporary, path);
        }
        file.sync_data()?;
        disk.rename(&temporary, path)?;
        disk.sync_dir(parent_dir(path))
    };
    write().map_err(io_error("write", path))
}

impl Shard {
    /// Records the current boot ID once no replica is in doubt. Until then, each restart checks
    /// with the leaders again.
    pub(super) fn update_boot_marker(&mut self) -> Result<(), String> {
        if !self.boot.cache_lost || self.replicas.values().any(|replica| replica.raft.in_doubt()) {
            return Ok(());
        }
        let store = self.store.borrow();
        let is_open = |group| self.replicas.contains_key(group);
        let is_empty = |group| store.log(group).is_none_or(|log| log.last_index() == 0);
        if !store.log_ids().iter().all(|group| is_open(group) || is_empty(*group)) {
            return Ok(());
        }
        let boot_id = self.disk.boot_id();
        // No sync is needed: after a power loss, no contents match the next boot ID.
        let written = write(self.disk.as_ref(), &self.boot.path, &boot_id, Durability::PageCache);
        written.map_err(|error| error.to_string())?;
        self.boot.cache_lost = false;
        Ok(())
    }
}
