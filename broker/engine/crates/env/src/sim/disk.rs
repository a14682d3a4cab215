//! An in-memory file system that can lose power, fill up and fail.
//!
//! Directory entries and file contents each have a current and a durable state. [`SimDisk::crash`]
//! keeps the durable state, a random prefix of each directory's unsynced changes, and a random
//! subset of each file's unsynced sectors. These guarantees are weaker than those of any Linux file
//! system.
//!
//! [`SimDisk::kill`] simulates a process crash, which preserves all writes. Both invalidate open
//! handles.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::file::FileData;
use super::{below, SimClock};
use crate::{Clock, Disk, DiskFile, FileTimes, OpenMode, Random, Space, DIRECT_BLOCK_BYTES};

type FileId = u64;

#[derive(Clone, Debug, PartialEq)]
enum Node {
    Dir,
    File(FileId),
}

#[derive(Clone, Debug)]
enum NameChange {
    Put(PathBuf, Node),
    Remove(PathBuf),
    Rename(PathBuf, PathBuf, FileId),
}

/// I/O counters of a [`SimDisk`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SimDiskStats {
    /// Successful `sync_data` calls.
    pub syncs: u64,
    /// Successful `sync_dir` calls.
    pub dir_syncs: u64,
    /// Successful write calls (a vectored write counts once).
    pub writes: u64,
    pub written_bytes: u64,
    pub read_bytes: u64,
}

#[derive(Default)]
struct State {
    names: BTreeMap<PathBuf, Node>,
    durable_names: BTreeMap<PathBuf, Node>,
    unsynced_names: HashMap<PathBuf, Vec<NameChange>>,
    files: HashMap<FileId, FileData>,
    locked: BTreeSet<PathBuf>,
    next_file: FileId,
    generation: u64,
    boots: u64,
    capacity_bytes: Option<u64>,
    fail_sync_in: Option<u64>,
    fail_one_sync_in: Option<u64>,
    fail_write_in: Option<u64>,
    failing_dirs: BTreeMap<PathBuf, io::ErrorKind>,
    unreadable: Option<PathBuf>,
    power_off_in: Option<u64>,
    failure_seed: u64,
    stats: SimDiskStats,
    /// Source of file timestamps, which are 0 without it.
    clock: Option<Arc<SimClock>>,
}

/// An in-memory disk. Clones share its state.
#[derive(Clone, Default)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
    hang: Arc<ReadGate>,
}

/// Blocks readers while the flag is set.
#[derive(Default)]
struct ReadGate(Mutex<bool>, Condvar);

impl ReadGate {
    fn wait(&self) {
        let blocked = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        drop(
            self.1.wait_while(blocked, |blocked| *blocked).unwrap_or_else(PoisonError::into_inner),
        );
    }
}

impl std::fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimDisk")
    }
}

impl SimDisk {
    /// Creates an empty disk with unlimited capacity.
    pub fn new() -> Self {
        Self::default()
    }

    pub(super) fn with_clock(clock: Arc<SimClock>) -> Self {
        let disk = Self::default();
        disk.state().clock = Some(clock);
        disk
    }

    /// Simulates a power loss and reboot. Invalidates handles, randomly drops or tears unsynced
    /// changes, and clears scheduled faults.
    pub fn crash(&self, random: &dyn Random) {
        let mut state = self.state();
        state.end_process();
        state.boots += 1;
        let mut dirs: Vec<_> = std::mem::take(&mut state.unsynced_names).into_iter().collect();
        dirs.sort_by(|a, b| a.0.cmp(&b.0));
        for (_, changes) in dirs {
            let kept = below(random, changes.len() as u64 + 1) as usize;
            for change in changes.into_iter().take(kept) {
                apply(&mut state.durable_names, change);
            }
        }
        drop_orphans(&mut state.durable_names);
        state.names = state.durable_names.clone();
        let mut kept = BTreeSet::new();
        for node in state.names.values() {
            if let Node::File(id) = node {
                kept.insert(*id);
            }
        }
        state.files.retain(|id, _| kept.contains(id));
        for id in kept {
            if let Some(file) = state.files.get_mut(&id) {
                file.crash(random);
            }
        }
    }

    /// Simulates a process crash. Invalidates handles and clears scheduled faults. Unsynced changes
    /// are kept and remain unsynced.
    pub fn kill(&self) {
        self.state().end_process();
    }

    /// Fails every sync after the next `nth`.
    pub fn fail_sync_after(&self, nth: u64) {
        self.state().fail_sync_in = Some(nth);
    }

    /// Fails only the sync after the next `nth`. Linux reports a writeback error once.
    pub fn fail_one_sync_after(&self, nth: u64) {
        self.state().fail_one_sync_in = Some(nth);
    }

    /// Fails every sync of the directory `dir` with `kind`.
    pub fn fail_dir_sync(&self, dir: &Path, kind: io::ErrorKind) {
        self.state().failing_dirs.insert(dir.to_path_buf(), kind);
    }

    /// Fails every write after the next `nth`.
    pub fn fail_write_after(&self, nth: u64) {
        self.state().fail_write_in = Some(nth);
    }

    /// Fails reads of the file `path`, or of all files below it, even after a crash.
    pub fn set_unreadable(&self, path: Option<&Path>) {
        self.state().unreadable = path.map(Path::to_path_buf);
    }

    /// Changes both the cached and the durable contents of a file, if it exists.
    pub fn tamper(&self, path: &Path, change: impl Fn(&mut Vec<u8>)) {
        let mut state = self.state();
        if let Some(&Node::File(id)) = state.names.get(path) {
            state.files.get_mut(&id).into_iter().for_each(|file| file.tamper(&change));
        }
    }

    /// Returns the paths of all files below `dir`, in order.
    pub fn files(&self, dir: &Path) -> Vec<PathBuf> {
        let state = self.state();
        let files = state.below(dir).filter(|(_, node)| **node != Node::Dir);
        files.map(|(path, _)| path.clone()).collect()
    }

    /// Blocks or unblocks reads and free-space queries. Writes are unaffected.
    pub fn hang_reads(&self, hang: bool) {
        *self.hang.0.lock().unwrap_or_else(PoisonError::into_inner) = hang;
        self.hang.1.notify_all();
    }

    /// Fails every mutating call after the next `nth`. Follow it with [`SimDisk::crash`].
    pub fn cut_power_after(&self, nth: u64) {
        self.state().power_off_in = Some(nth);
    }

    /// Whether [`SimDisk::cut_power_after`] has triggered.
    pub fn power_is_off(&self) -> bool {
        self.state().power_off_in == Some(0)
    }

    /// Clears scheduled sync and write failures, but not a power loss.
    pub fn heal(&self) {
        self.state().heal();
    }

    /// Limits the total size of all files; `None` removes the limit.
    pub fn set_capacity_bytes(&self, capacity_bytes: Option<u64>) {
        self.state().capacity_bytes = capacity_bytes;
    }

    pub fn used_bytes(&self) -> u64 {
        self.state().used_bytes()
    }

    /// Counts the open files, and the clones of this disk.
    pub fn handles(&self) -> usize {
        Arc::strong_count(&self.state)
    }

    pub fn stats(&self) -> SimDiskStats {
        self.state().stats
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Ignore poisoning so that a second panic does not hide a test's original failure.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn fails_sync(&mut self) -> bool {
        let fails_once = self.fail_one_sync_in == Some(0);
        self.fail_one_sync_in = self.fail_one_sync_in.and_then(|nth| nth.checked_sub(1));
        due(&mut self.fail_sync_in) || fails_once
    }

    fn end_process(&mut self) {
        self.generation += 1;
        self.locked.clear();
        self.power_off_in = None;
        self.heal();
    }

    fn heal(&mut self) {
        self.fail_sync_in = None;
        self.fail_one_sync_in = None;
        self.fail_write_in = None;
        self.failing_dirs.clear();
    }

    /// Returns the entries at or below `path`.
    fn below<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = (&'a PathBuf, &'a Node)> {
        // Sorts directly after everything below `path`.
        let end = path.join(char::MAX.to_string());
        self.names.range(path.to_path_buf()..end)
    }

    fn used_bytes(&self) -> u64 {
        let live = self.names.values().filter_map(|node| match node {
            Node::File(id) => self.files.get(id).map(FileData::len),
            Node::Dir => None,
        });
        live.sum()
    }

    /// Counts down to the scheduled power loss and fails once it has triggered.
    fn check_power(&mut self) -> io::Result<()> {
        match &mut self.power_off_in {
            Some(0) => Err(io::Error::other("the simulated power is off")),
            Some(remaining) => {
                *remaining -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn now_ms(&self) -> i64 {
        self.clock.as_ref().map_or(0, |clock| clock.now_ms())
    }

    /// Updates a file's modification time and returns the file.
    fn touch(&mut self, id: FileId) -> io::Result<&mut FileData> {
        let now_ms = self.now_ms();
        let file = self.files.get_mut(&id).ok_or_else(file_missing)?;
        file.modified_ms = now_ms;
        Ok(file)
    }

    fn record_name_change(&mut self, change: NameChange) {
        let dir = match &change {
            NameChange::Put(path, _) | NameChange::Remove(path) => parent(path),
            NameChange::Rename(_, to, _) => parent(to),
        };
        apply(&mut self.names, change.clone());
        self.unsynced_names.entry(dir).or_default().push(change);
    }

    fn check_capacity(&self, id: FileId, end: u64) -> io::Result<()> {
        let Some(capacity) = self.capacity_bytes else { return Ok(()) };
        let len = self.files.get(&id).map_or(0, FileData::len);
        if end > len && self.used_bytes() + (end - len) > capacity {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

fn due(countdown: &mut Option<u64>) -> bool {
    match countdown {
        Some(0) => true,
        Some(remaining) => {
            *remaining -= 1;
            false
        }
        None => false,
    }
}

fn parent(path: &Path) -> PathBuf {
    path.parent().unwrap_or(Path::new("")).to_path_buf()
}

fn apply(names: &mut BTreeMap<PathBuf, Node>, change: NameChange) {
    match change {
        NameChange::Put(path, node) => {
            names.insert(path, node);
        }
        NameChange::Remove(path) => {
            names.retain(|name, _| !name.starts_with(&path));
        }
        NameChange::Rename(from, to, id) => {
            names.remove(&from);
            names.insert(to, Node::File(id));
        }
    }
}

/// Removes entries whose parent directory was lost.
fn drop_orphans(names: &mut BTreeMap<PathBuf, Node>) {
    let dirs: BTreeSet<PathBuf> = names
        .iter()
        .filter(|(_, node)| **node == Node::Dir)
        .map(|(path, _)| path.clone())
        .collect();
    names.retain(|path, _| {
        path.ancestors()
            .skip(1)
            .all(|ancestor| ancestor.parent().is_none() || dirs.contains(ancestor))
    });
}

fn not_found(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("{}: not found", path.display()))
}

impl Disk for SimDisk {
    fn handle(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state();
        let id = match state.names.get(path) {
            Some(Node::File(id)) => *id,
            Some(Node::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            None if matches!(mode, OpenMode::Read | OpenMode::ReadWrite) => {
                return Err(not_found(path));
            }
            None => {
                let dir = parent(path);
                if dir.parent().is_some() && state.names.get(&dir) != Some(&Node::Dir) {
                    return Err(not_found(&dir));
                }
                state.check_power()?;
                let id = state.next_file;
                state.next_file += 1;
                let now_ms = state.now_ms();
                state.files.insert(id, FileData::new(now_ms));
                state.record_name_change(NameChange::Put(path.to_path_buf(), Node::File(id)));
                id
            }
        };
        let generation = state.generation;
        let block = if mode == OpenMode::Direct { DIRECT_BLOCK_BYTES } else { 1 };
        Ok(Arc::new(SimFile { disk: self.clone(), id, generation, lock: None, block }))
    }

    fn lock_exclusive(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path, OpenMode::Create)?;
        let mut state = self.state();
        let Some(Node::File(id)) = state.names.get(path).cloned() else {
            return Err(not_found(path));
        };
        if !state.locked.insert(path.to_path_buf()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let generation = state.generation;
        let lock = Some(path.to_path_buf());
        Ok(Arc::new(SimFile { disk: self.clone(), id, generation, lock, block: 1 }))
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        let mut missing: Vec<&Path> =
            dir.ancestors().take_while(|ancestor| ancestor.parent().is_some()).collect();
        missing.reverse();
        for ancestor in missing {
            match state.names.get(ancestor) {
                Some(Node::Dir) => {}
                Some(Node::File(_)) => return Err(io::ErrorKind::NotADirectory.into()),
                None => {
                    state.check_power()?;
                    state.record_name_change(NameChange::Put(ancestor.to_path_buf(), Node::Dir));
                }
            }
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let state = self.state();
        if dir.parent().is_some() && state.names.get(dir) != Some(&Node::Dir) {
            return Err(not_found(dir));
        }
        let names = state.names.keys().filter(|path| path.parent() == Some(dir));
        Ok(names.filter_map(|p| p.file_name()?.to_str().map(String::from)).collect())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        if !matches!(state.names.get(path), Some(Node::File(_))) {
            return Err(not_found(path));
        }
        state.check_power()?;
        state.record_name_change(NameChange::Remove(path.to_path_buf()));
        Ok(())
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        if state.names.get(dir) != Some(&Node::Dir) {
            return Err(not_found(dir));
        }
        state.check_power()?;
        // Syncing a recreated directory must not restore entries of the removed one.
        state.unsynced_names.retain(|path, _| !path.starts_with(dir));
        state.record_name_change(NameChange::Remove(dir.to_path_buf()));
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state();
        let Some(Node::File(id)) = state.names.get(from).cloned() else {
            return Err(not_found(from));
        };
        if parent(from) != parent(to) {
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "the simulated disk cannot rename across directories",
            ));
        }
        state.check_power()?;
        state.record_name_change(NameChange::Rename(from.to_path_buf(), to.to_path_buf(), id));
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.check_power()?;
        if state.fails_sync() {
            return Err(io::Error::other("simulated sync failure"));
        }
        if let Some(&kind) = state.failing_dirs.get(dir) {
            return Err(kind.into());
        }
        for change in state.unsynced_names.remove(dir).unwrap_or_default() {
            apply(&mut state.durable_names, change);
        }
        state.stats.dir_syncs += 1;
        Ok(())
    }

    fn exists(&self, path: &Path) -> bool {
        self.state().names.contains_key(path)
    }

    fn space_bytes(&self, _path: &Path) -> io::Result<Space> {
        self.hang.wait();
        let state = self.state();
        let total = state.capacity_bytes.unwrap_or(u64::MAX);
        Ok(Space { total, usable: total.saturating_sub(state.used_bytes()) })
    }

    fn boot_id(&self) -> String {
        format!("boot-{}", self.state().boots)
    }
}

struct SimFile {
    disk: SimDisk,
    id: FileId,
    generation: u64,
    lock: Option<PathBuf>,
    /// Required write alignment.
    block: u64,
}

impl SimFile {
    fn with<T>(&self, run: impl FnOnce(&mut State, FileId) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.disk.state();
        if state.generation != self.generation {
            return Err(io::Error::other("stale handle: opened before the simulated crash"));
        }
        run(&mut state, self.id)
    }
}

fn file_missing() -> io::Error {
    io::Error::other("the simulated file no longer exists")
}

impl DiskFile for SimFile {
    fn len(&self) -> io::Result<u64> {
        self.with(|state, id| Ok(state.files.get(&id).ok_or_else(file_missing)?.len()))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.with(|state, id| {
            state.check_power()?;
            state.check_capacity(id, len)?;
            state.touch(id)?.set_len(len)
        })
    }

    fn times(&self) -> io::Result<FileTimes> {
        self.with(|state, id| {
            let file = state.files.get(&id).ok_or_else(file_missing)?;
            Ok(FileTimes { created_ms: file.created_ms, modified_ms: file.modified_ms })
        })
    }

    fn set_modified(&self, time_ms: i64) -> io::Result<()> {
        self.with(|state, id| {
            state.files.get_mut(&id).ok_or_else(file_missing)?.modified_ms = time_ms;
            Ok(())
        })
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.disk.hang.wait();
        self.with(|state, id| {
            let has_file = |path| state.below(path).any(|(_, node)| *node == Node::File(id));
            if state.unreadable.as_deref().is_some_and(has_file) {
                return Err(io::Error::other("simulated read failure"));
            }
            let read = state.files.get(&id).ok_or_else(file_missing)?.read_at(buf, position);
            state.stats.read_bytes += read as u64;
            Ok(read)
        })
    }

    fn write_all_at(&self, data: &[u8], position: u64) -> io::Result<()> {
        let len = data.len() as u64;
        let aligned = position.is_multiple_of(self.block) && len.is_multiple_of(self.block);
        assert!(aligned, "{len} bytes at {position} in blocks of {}", self.block);
        self.with(|state, id| {
            state.check_power()?;
            if due(&mut state.fail_write_in) {
                return Err(io::Error::other("simulated write failure"));
            }
            state.check_capacity(id, position + data.len() as u64)?;
            state.touch(id)?.write_at(data, position);
            state.stats.writes += 1;
            state.stats.written_bytes += data.len() as u64;
            Ok(())
        })
    }

    fn write_vectored_all_at(&self, parts: &[Bytes], position: u64) -> io::Result<()> {
        self.write_all_at(&parts.concat(), position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.with(|state, id| {
            state.check_power()?;
            if state.fails_sync() {
                state.failure_seed += 1;
                let random = super::SimRandom::new(state.failure_seed);
                state.files.get_mut(&id).ok_or_else(file_missing)?.fail_sync(&random);
                return Err(io::Error::other("simulated sync failure"));
            }
            state.files.get_mut(&id).ok_or_else(file_missing)?.sync();
            state.stats.syncs += 1;
            Ok(())
        })
    }

    fn start_writeback(&self, _at: u64, _len: u64) {}

    fn is_cached(&self, _range: std::ops::Range<u64>) -> bool {
        let hangs = *self.disk.hang.0.lock().unwrap_or_else(PoisonError::into_inner);
        !hangs && self.disk.state().unreadable.is_none()
    }

    fn cache_epoch(&self) -> u64 {
        self.disk.state().files.get(&self.id).map_or(u64::MAX, |file| file.cache_epoch)
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        if let Some(path) = self.lock.take() {
            let mut state = self.disk.state();
            if state.generation == self.generation {
                state.locked.remove(&path);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::SimRandom;
    use super::*;

    fn write(disk: &SimDisk, name: &str, data: &[u8]) -> Arc<dyn DiskFile> {
        let file = disk.open(Path::new(name), OpenMode::Create).unwrap();
        file.write_all_at(data, 0).unwrap();
        file
    }

    fn contents(disk: &SimDisk, name: &str) -> Option<Vec<u8>> {
        let file = disk.open(Path::new(name), OpenMode::Read).ok()?;
        let mut data = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(&mut data, 0).unwrap();
        Some(data)
    }

    #[test]
    fn synced_data_survives_crashes() {
        for seed in 0..200 {
            let disk = SimDisk::new();
            disk.create_dir_all(Path::new("/d")).unwrap();
            disk.sync_dir(Path::new("/")).unwrap();
            let file = write(&disk, "/d/f", &[1; 2000]);
            file.sync_data().unwrap();
            disk.sync_dir(Path::new("/d")).unwrap();
            file.write_all_at(&[2; 2000], 1000).unwrap();
            disk.crash(&SimRandom::new(seed));
            assert!(file.len().is_err(), "a handle outlived the crash");
            let recovered = contents(&disk, "/d/f").expect("the name was synced");
            assert!(recovered.len() >= 2000);
            assert_eq!(&recovered[..1000], &[1; 1000], "unmodified bytes changed");
            let torn = recovered[1000..].chunks(512).all(|c| c.iter().all(|b| *b <= 2));
            assert!(torn);
        }
    }

    #[test]
    fn unsynced_writes_are_lost_kept_and_torn() {
        let (mut lost, mut kept, mut torn) = (0, 0, 0);
        for seed in 0..400 {
            let disk = SimDisk::new();
            let file = write(&disk, "/f", &[1; 4096]);
            file.sync_data().unwrap();
            disk.sync_dir(Path::new("/")).unwrap();
            file.write_all_at(&[2; 4096], 0).unwrap();
            disk.crash(&SimRandom::new(seed));
            let recovered = contents(&disk, "/f").unwrap();
            match recovered.iter().filter(|b| **b == 2).count() {
                0 => lost += 1,
                4096 => kept += 1,
                n => {
                    assert_eq!(n % 512, 0, "a sector was split");
                    torn += 1;
                }
            }
        }
        assert!(lost > 20 && kept > 20 && torn > 20, "{lost} {kept} {torn}");
    }

    #[test]
    fn kill_keeps_writes_without_syncing_them() {
        let mut lost = 0;
        for seed in 0..50 {
            let disk = SimDisk::new();
            let file = write(&disk, "/f", b"written");
            let boot = disk.boot_id();
            disk.kill();
            assert!(file.len().is_err(), "a handle outlived its process");
            assert_eq!(contents(&disk, "/f").unwrap(), b"written");
            assert_eq!(disk.boot_id(), boot);
            disk.crash(&SimRandom::new(seed));
            assert_ne!(disk.boot_id(), boot);
            lost += usize::from(contents(&disk, "/f").is_none_or(|data| data != b"written"));
        }
        assert!(lost > 10, "{lost}");
    }

    #[test]
    fn new_file_is_not_durable_without_directory_sync() {
        let (mut lost, mut kept) = (0, 0);
        for seed in 0..100 {
            let disk = SimDisk::new();
            write(&disk, "/f", b"x").sync_data().unwrap();
            disk.crash(&SimRandom::new(seed));
            match contents(&disk, "/f") {
                None => lost += 1,
                Some(data) => {
                    assert_eq!(data, b"x");
                    kept += 1;
                }
            }
        }
        assert!(lost > 10 && kept > 10, "{lost} {kept}");
    }

    #[test]
    fn faults_trigger_as_scheduled() {
        let disk = SimDisk::new();
        let file = write(&disk, "/f", b"one");
        disk.fail_sync_after(1);
        file.sync_data().unwrap();
        assert!(file.sync_data().is_err());
        disk.heal();
        disk.fail_write_after(0);
        assert!(file.write_all_at(b"x", 0).is_err());
        disk.heal();
        disk.set_capacity_bytes(Some(10));
        let error = file.write_all_at(&[0; 11], 0).expect_err("full");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        file.write_all_at(&[0; 10], 0).unwrap();
        disk.cut_power_after(1);
        file.write_all_at(b"y", 0).unwrap();
        assert!(!disk.power_is_off() || file.sync_data().is_err());
        assert!(file.sync_data().is_err());
        assert!(disk.power_is_off());
    }

    #[test]
    fn a_failed_sync_loses_data_that_reads_still_show() {
        let disk = SimDisk::new();
        let mut seen_loss = false;
        for n in 0..50 {
            let name = format!("/f{n}");
            let file = write(&disk, &name, &[7; 512]);
            disk.sync_dir(Path::new("/")).unwrap();
            disk.fail_sync_after(0);
            assert!(file.sync_data().is_err());
            disk.heal();
            file.sync_data().expect("the retry claims success");
            assert_eq!(contents(&disk, &name).unwrap(), [7; 512]);
        }
        disk.crash(&SimRandom::new(3));
        for n in 0..50 {
            seen_loss |= contents(&disk, &format!("/f{n}")).unwrap() != [7; 512];
        }
        assert!(seen_loss, "retrying a failed sync must not look safe");
    }

    #[test]
    fn directories_support_lock_rename_and_remove() {
        let disk = SimDisk::new();
        disk.create_dir_all(Path::new("/a/b")).unwrap();
        write(&disk, "/a/b/x", b"1");
        write(&disk, "/a/b/y", b"2");
        disk.rename(Path::new("/a/b/x"), Path::new("/a/b/y")).unwrap();
        assert_eq!(disk.list(Path::new("/a/b")).unwrap(), ["y"]);
        assert_eq!(contents(&disk, "/a/b/y").unwrap(), b"1");
        let lock = disk.lock_exclusive(Path::new("/a/lock")).unwrap();
        assert!(disk.lock_exclusive(Path::new("/a/lock")).is_err());
        drop(lock);
        disk.lock_exclusive(Path::new("/a/lock")).unwrap();
        disk.remove_dir_all(Path::new("/a")).unwrap();
        assert!(!disk.exists(Path::new("/a/b/y")) && !disk.exists(Path::new("/a")));
        assert!(disk.list(Path::new("/a")).is_err());
    }
}
