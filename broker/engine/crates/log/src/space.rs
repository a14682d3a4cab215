//! Reserves disk space for rewritten segments, so that background work never fills the disk.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use headrace_env::Disk;

use crate::StoreError;

/// The space that compaction and repair may use. All stores on one volume share it.
#[derive(Debug, Default)]
pub struct SpaceBudget {
    /// The free space that must remain.
    floor_bytes: AtomicU64,
    /// Promised to jobs, and not written yet.
    reserved_bytes: AtomicU64,
    /// Held while a job measures the volume, so that concurrent jobs see each other.
    granting: Mutex<()>,
}

impl SpaceBudget {
    /// Sets the free space that background work must leave untouched.
    pub fn set_floor(&self, bytes: u64) {
        self.floor_bytes.store(bytes, Ordering::Release);
    }

    /// Returns the space that running jobs are still going to use.
    pub fn reserved_bytes(&self) -> u64 {
        self.reserved_bytes.load(Ordering::Acquire)
    }

    /// Reserves `bytes` on the volume of the file `path`, or fails with `NoSpace`.
    pub(crate) fn reserve(
        self: &Arc<Self>,
        disk: &dyn Disk,
        path: &Path,
        bytes: u64,
    ) -> Result<Reservation, StoreError> {
        let _granting = self.granting.lock().expect("lock poisoned");
        let others = self.reserved_bytes();
        let space = disk.space_bytes(path).map_err(StoreError::io("measure the disk of", path))?;
        let taken = self.floor_bytes.load(Ordering::Acquire).saturating_add(others);
        match space.usable.saturating_sub(taken) {
            available if available >= bytes => {
                self.reserved_bytes.fetch_add(bytes, Ordering::AcqRel);
                Ok(Reservation { budget: self.clone(), bytes })
            }
            available => Err(StoreError::NoSpace { path: path.into(), needed: bytes, available }),
        }
    }
}

/// Space for one file. The unused rest is released when this is dropped.
pub(crate) struct Reservation {
    budget: Arc<SpaceBudget>,
    bytes: u64,
}

impl Reservation {
    /// Releases space that has been written, and that the volume therefore counts as used.
    pub(crate) fn consume(&mut self, bytes: u64) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.budget.reserved_bytes.fetch_sub(bytes, Ordering::AcqRel);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.consume(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use headrace_env::sim::SimDisk;

    use super::*;

    #[test]
    fn concurrent_jobs_share_the_space_above_the_floor() {
        let (disk, budget) = (SimDisk::new(), Arc::new(SpaceBudget::default()));
        disk.set_capacity_bytes(Some(1_000));
        budget.set_floor(400);
        let reserve = |bytes| budget.reserve(&disk, Path::new("/"), bytes);
        let first = reserve(350).unwrap();
        assert!(matches!(reserve(251), Err(StoreError::NoSpace { available: 250, .. })));
        drop((first, reserve(250).unwrap()));
        assert_eq!(budget.reserved_bytes(), 0);
    }
}
