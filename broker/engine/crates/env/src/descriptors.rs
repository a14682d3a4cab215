//! Shares the process's file descriptors among files that are rarely used.
//!
//! A shared file is closed when others need its descriptor, and opened again by its path. Renames
//! and removals therefore pass through here. A file with unsynced writes is synced before it is
//! closed, because the kernel may otherwise forget a failed writeback.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{File, OpenOptions};
use std::io;
use std::mem::{ManuallyDrop, MaybeUninit};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};

/// Shared files use this part of the descriptors that other files and the reserve leave.
const SHARED_DIVISOR: u64 = 4;
const SHARED_MIN: u64 = 8;
const SHARED_MAX: u64 = 16_384;

static OPEN_FILES: AtomicU64 = AtomicU64::new(0);

static SHARED: Mutex<Shared> = Mutex::new(Shared { open: VecDeque::new(), paths: BTreeMap::new() });

/// No slot may be locked or dropped while this is locked.
struct Shared {
    /// In the order in which they are considered for closing.
    open: VecDeque<Weak<Slot>>,
    paths: BTreeMap<PathBuf, Weak<Slot>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the process's limit of open files.
pub(crate) fn limit() -> Option<u64> {
    let mut limit = MaybeUninit::<libc::rlimit>::uninit();
    // SAFETY: the buffer has the correct size, and a successful call has filled it.
    unsafe {
        (libc::getrlimit(libc::RLIMIT_NOFILE, limit.as_mut_ptr()) == 0)
            .then(|| limit.assume_init().rlim_cur)
    }
}

/// Returns the part of `limit` that neither connections nor shared files may use.
pub(crate) fn reserve(limit: u64) -> u64 {
    (limit / 20).max(64)
}

/// Returns how many descriptors the shared files hold.
pub(crate) fn shared_count() -> u64 {
    lock(&SHARED).open.iter().filter(|slot| slot.strong_count() > 0).count() as u64
}

/// Closes shared files if they hold more than their part.
fn trim() {
    let shared = lock(&SHARED).open.len() as u64;
    let others = OPEN_FILES.load(SeqCst).saturating_sub(shared);
    let free = |limit: u64| limit.saturating_sub(reserve(limit) + others);
    let capacity = limit().map_or(SHARED_MAX, |limit| free(limit) / SHARED_DIVISOR);
    let capacity = capacity.clamp(SHARED_MIN, SHARED_MAX);
    let excess = shared.saturating_sub(capacity);
    // Files with unsynced writes must not take the descriptors that connections need.
    let urgency = if excess > capacity / 2 { Urgency::Exhausted } else { Urgency::Routine };
    // Closing two lets the cache shrink again.
    for _ in 0..excess.min(2) {
        close_one(urgency);
    }
}

/// An open file.
#[derive(Debug)]
pub struct Descriptor(ManuallyDrop<File>);

impl Descriptor {
    fn new(file: File) -> Arc<Descriptor> {
        OPEN_FILES.fetch_add(1, SeqCst);
        Arc::new(Descriptor(ManuallyDrop::new(file)))
    }
}

impl Deref for Descriptor {
    type Target = File;

    fn deref(&self) -> &File {
        &self.0
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        OPEN_FILES.fetch_sub(1, SeqCst);
        // SAFETY: the file is not used again.
        crate::closer::close(unsafe { ManuallyDrop::take(&mut self.0) });
    }
}

/// Holds a file's descriptor while it has one.
pub(crate) struct Slot {
    state: Mutex<State>,
    is_used: AtomicBool,
    /// The number of completed changes, and how many of them are durable.
    changes: AtomicU64,
    synced_changes: AtomicU64,
    /// Whether the sync before a close has failed. That sync runs alone, because the kernel reports
    /// a failure to only one caller.
    has_failed: RwLock<bool>,
}

struct State {
    descriptor: Option<Arc<Descriptor>>,
    /// `None` unless the file is shared and still exists. It is then neither closed nor opened.
    path: Option<PathBuf>,
}

impl Slot {
    pub(crate) fn new(file: File) -> Arc<Slot> {
        trim();
        let state = Mutex::new(State { descriptor: Some(Descriptor::new(file)), path: None });
        let (is_used, changes, synced_changes, has_failed) = Default::default();
        Arc::new(Slot { state, is_used, changes, synced_changes, has_failed })
    }

    pub(crate) fn share(self: &Arc<Self>, path: &Path) {
        let mut state = lock(&self.state);
        if state.path.is_some() || state.descriptor.is_none() {
            return;
        }
        state.path = Some(path.to_path_buf());
        drop(state);
        lock(&SHARED).paths.insert(path.to_path_buf(), Arc::downgrade(self));
        self.opened();
    }

    /// Returns the descriptor, which stays open until it is dropped.
    pub(crate) fn get(self: &Arc<Self>) -> io::Result<Arc<Descriptor>> {
        self.is_used.store(true, SeqCst);
        if let Some(descriptor) = &lock(&self.state).descriptor {
            return Ok(descriptor.clone());
        }
        let descriptor = with_descriptor(|| {
            let state = &mut *lock(&self.state);
            if let Some(descriptor) = &state.descriptor {
                return Ok((descriptor.clone(), false));
            }
            let path = state.path.as_ref().ok_or(io::ErrorKind::NotFound)?;
            let file = OpenOptions::new().read(true).write(true).open(path)?;
            Ok((state.descriptor.insert(Descriptor::new(file)).clone(), true))
        });
        let (descriptor, is_new) = descriptor?;
        if is_new {
            self.opened();
        }
        Ok(descriptor)
    }

    /// Runs an operation that the next sync must cover.
    pub(crate) fn change<T>(
        self: &Arc<Self>,
        change: impl FnOnce(&File) -> io::Result<T>,
    ) -> io::Result<T> {
        let descriptor = self.get()?;
        let result = change(&descriptor);
        self.changes.fetch_add(1, SeqCst);
        result
    }

    pub(crate) fn sync(self: &Arc<Self>) -> io::Result<()> {
        let descriptor = match self.get() {
            // It was synced before it was closed, and has been removed since.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            descriptor => descriptor?,
        };
        match *self.has_failed.read().unwrap_or_else(PoisonError::into_inner) {
            true => Err(io::Error::other("an earlier sync has failed")),
            false => self.sync_changes(&descriptor),
        }
    }

    fn sync_changes(&self, file: &File) -> io::Result<()> {
        let changes = self.changes.load(SeqCst);
        file.sync_data()?;
        self.synced_changes.fetch_max(changes, SeqCst);
        Ok(())
    }

    fn opened(self: &Arc<Self>) {
        lock(&SHARED).open.push_back(Arc::downgrade(self));
        trim();
    }

    /// Returns whether the slot no longer holds a shared descriptor.
    fn try_close(&self, urgency: Urgency) -> bool {
        if urgency == Urgency::Exhausted && self.changes.load(SeqCst) > self.synced() {
            let descriptor = lock(&self.state).descriptor.clone();
            let mut has_failed = self.has_failed.write().unwrap_or_else(PoisonError::into_inner);
            *has_failed = *has_failed || descriptor.is_some_and(|d| self.sync_changes(&d).is_err());
        }
        let was_used = self.is_used.swap(false, SeqCst) && urgency == Urgency::Routine;
        let mut state = lock(&self.state);
        let is_idle = |descriptor: &mut Arc<Descriptor>| {
            !was_used
                && Arc::strong_count(descriptor) == 1
                && self.changes.load(SeqCst) == self.synced()
        };
        state.path.is_none() || state.descriptor.take_if(is_idle).is_some()
    }

    fn synced(&self) -> u64 {
        self.synced_changes.load(SeqCst)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let Some(path) = lock(&self.state).path.take() {
            let mut shared = lock(&SHARED);
            if shared.paths.get(&path).is_some_and(|slot| slot.strong_count() == 0) {
                shared.paths.remove(&path);
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Urgency {
    /// Spares files that are in use or have unsynced writes, and gives up early.
    Routine,
    Exhausted,
}

/// Returns whether one shared file fewer is open.
fn close_one(urgency: Urgency) -> bool {
    let attempts = if urgency == Urgency::Routine { 64 } else { lock(&SHARED).open.len() };
    for _ in 0..attempts {
        let Some(next) = lock(&SHARED).open.pop_front() else { break };
        if next.upgrade().is_none_or(|slot| slot.try_close(urgency)) {
            return true;
        }
        lock(&SHARED).open.push_back(next);
    }
    false
}

/// Runs an operation that needs a descriptor, and closes shared files until it gets one.
pub(crate) fn with_descriptor<T>(mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        let error = match operation() {
            Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) => {
                error
            }
            result => return result,
        };
        if !close_one(Urgency::Routine) && !close_one(Urgency::Exhausted) {
            let limit = limit().unwrap_or_default();
            let reason = format!("{error}; the limit is {limit} (LimitNOFILE)");
            return Err(io::Error::new(error.kind(), reason));
        }
    }
}

/// Makes the shared files at or below `path` keep their descriptor, or fail if they have none.
/// Call it before they are removed or replaced.
pub(crate) fn detach(path: &Path) {
    let mut shared = lock(&SHARED);
    let below = shared.paths.range(path.to_path_buf()..).map(|(below, _)| below);
    let below: Vec<PathBuf> = below.take_while(|below| below.starts_with(path)).cloned().collect();
    let slots: Vec<_> = below.iter().filter_map(|path| shared.paths.remove(path)).collect();
    drop(shared);
    for slot in slots.iter().filter_map(Weak::upgrade) {
        lock(&slot.state).path = None;
    }
}

/// Renames a file, which may be a shared one.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    detach(to);
    let slot = lock(&SHARED).paths.get(from).cloned();
    let Some(slot) = slot.as_ref().and_then(Weak::upgrade) else {
        return std::fs::rename(from, to);
    };
    let mut state = lock(&slot.state);
    std::fs::rename(from, to)?;
    state.path = Some(to.to_path_buf());
    drop(state);
    let mut shared = lock(&SHARED);
    shared.paths.remove(from);
    shared.paths.insert(to.to_path_buf(), Arc::downgrade(&slot));
    drop(shared);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Disk, DiskFile, OpenMode, RealDisk};

    fn create(path: &Path, text: &[u8]) -> Arc<dyn DiskFile> {
        let file = RealDisk.open(path, OpenMode::Create).unwrap();
        file.write_all_at(text, 0).unwrap();
        file.share_descriptor(path);
        file
    }

    fn open_below(dir: &Path) -> usize {
        let links = std::fs::read_dir("/proc/self/fd").unwrap();
        let targets = links.filter_map(|link| std::fs::read_link(link.ok()?.path()).ok());
        targets.filter(|target| target.starts_with(dir)).count()
    }

    #[test]
    fn a_shared_file_is_closed_only_when_synced_and_never_becomes_another_file() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path().canonicalize().unwrap();
        let [moved, replaced, removed] =
            ["a", "b", "c"].map(|name| create(&dir.join(name), name.as_bytes()));
        let close_all = |urgency| (0..10).for_each(|_| _ = close_one(urgency));
        close_all(Urgency::Routine);
        assert_eq!(open_below(&dir), 3);
        moved.sync_data().unwrap();
        close_all(Urgency::Routine);
        assert_eq!(open_below(&dir), 2);
        close_all(Urgency::Exhausted);
        assert_eq!(open_below(&dir), 0);

        RealDisk.rename(&dir.join("a"), &dir.join("b")).unwrap();
        RealDisk.remove_file(&dir.join("c")).unwrap();
        let _others = ["a", "c"].map(|name| create(&dir.join(name), b"x"));
        assert_eq!(moved.read_vec_at(1, 0).unwrap(), b"a");
        assert!(replaced.read_vec_at(1, 0).is_err() && removed.read_vec_at(1, 0).is_err());

        RealDisk.remove_dir_all(&dir).unwrap();
        close_all(Urgency::Exhausted);
        assert_eq!(moved.read_vec_at(1, 0).unwrap(), b"a", "it was open during its removal");
    }
}
