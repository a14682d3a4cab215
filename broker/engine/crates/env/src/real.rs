//! Linux implementations of the environment traits.

use std::ffi::CString;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::mem::MaybeUninit;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use rustix::buffer::spare_capacity;
use rustix::fs::Advice;

use super::direct::DirectFile;
use crate::descriptors::{self, with_descriptor, Descriptor, Slot};
use crate::page_cache::CacheTracker;
use crate::{Clock, Disk, DiskFile, FileTimes, OpenMode, Random, Space};

/// Maximum number of buffers per `pwritev` (Linux's `UIO_MAXIOV`).
const MAX_PARTS: usize = 1024;
const MAX_REMOVAL_RETRIES: usize = 8;

/// The host's clocks.
#[derive(Debug)]
pub struct RealClock {
    start: Instant,
}

impl RealClock {
    /// Creates a clock whose monotonic time starts at zero.
    pub fn new() -> Self {
        RealClock { start: Instant::now() }
    }
}

impl Default for RealClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for RealClock {
    fn now_ms(&self) -> i64 {
        unix_ms(SystemTime::now())
    }

    fn monotonic_ns(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

fn unix_ms(time: SystemTime) -> i64 {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

/// The thread-local generator, seeded by the operating system.
#[derive(Debug)]
pub struct RealRandom;

impl Random for RealRandom {
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}

/// The host's file system.
#[derive(Debug)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn handle(&self) -> Arc<dyn Disk> {
        Arc::new(RealDisk)
    }

    fn for_each(&self, count: usize, operation: crate::disk::Operation) {
        crate::parallel::for_each(count, operation);
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = RealFile::new(open(path, mode)?);
        if mode != OpenMode::Direct {
            return Ok(Arc::new(file));
        }
        Ok(DirectFile::open(path, file))
    }

    fn lock_exclusive(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = open(path, OpenMode::Create)?;
        // SAFETY: flock accepts any descriptor, and `file` stays open during the call.
        let status = unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_EX | libc::LOCK_NB) };
        if status != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(Arc::new(RealFile::new(file)))
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in with_descriptor(|| fs::read_dir(dir))? {
            let name = entry?.file_name().into_string().map_err(|name| {
                let message = format!("{}: the name {name:?} is not UTF-8", dir.display());
                io::Error::new(io::ErrorKind::InvalidData, message)
            })?;
            names.push(name);
        }
        names.sort_unstable();
        Ok(names)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        descriptors::detach(path);
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        descriptors::detach(dir);
        let remove = || with_descriptor(|| fs::remove_dir_all(dir));
        // A checkpoint may be adding its last few files to the directory.
        for _ in 0..MAX_REMOVAL_RETRIES {
            match remove() {
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
                result => return result,
            }
        }
        remove()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        descriptors::rename(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        with_descriptor(|| File::open(dir))?.sync_all()
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn space_bytes(&self, path: &Path) -> io::Result<Space> {
        let path = CString::new(path.as_os_str().as_bytes())?;
        let mut stat = MaybeUninit::<libc::statvfs>::uninit();
        // SAFETY: the path is NUL-terminated and the buffer has the correct size.
        if unsafe { libc::statvfs(path.as_ptr(), stat.as_mut_ptr()) } != 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the call succeeded, so it has filled the buffer.
        let stat = unsafe { stat.assume_init() };
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Ok(Space { total: bytes(stat.f_blocks), usable: bytes(stat.f_bavail) })
    }

    fn open_files(&self) -> Option<(u64, u64)> {
        let open = with_descriptor(|| fs::read_dir("/proc/self/fd")).ok()?.count();
        Some(((open as u64).saturating_sub(descriptors::shared_count()), descriptors::limit()?))
    }

    fn boot_id(&self) -> String {
        match fs::read_to_string("/proc/sys/kernel/random/boot_id") {
            Ok(id) => id.trim().to_string(),
            // A unique ID makes callers assume that the host rebooted.
            Err(_) => format!("unknown-{:016x}", rand::random::<u64>()),
        }
    }
}

fn open(path: &Path, mode: OpenMode) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true);
    if mode != OpenMode::Read {
        options.write(true);
    }
    if matches!(mode, OpenMode::Create | OpenMode::Direct) {
        options.create(true).truncate(false);
    }
    with_descriptor(|| options.open(path))
}

pub(crate) struct RealFile {
    slot: Arc<Slot>,
    cache: CacheTracker,
}

impl RealFile {
    fn new(file: File) -> RealFile {
        RealFile { slot: Slot::new(file), cache: CacheTracker::new() }
    }

    /// Only a hint: the actual read reports any error.
    fn advise(&self, position: u64, len: u64, advice: Advice) {
        if let (len @ Some(_), Ok(file)) = (NonZeroU64::new(len), self.slot.get()) {
            let _ = rustix::fs::fadvise(&**file, position, len, advice);
        }
    }

    /// Returns whether a read goes to the disk.
    fn before_read(&self, position: u64, len: u64) -> bool {
        self.slot.get().is_ok_and(|file| self.cache.before_read(&file, position, len))
    }
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.slot.get()?.metadata()?.len())
    }

    fn times(&self) -> io::Result<FileTimes> {
        let metadata = self.slot.get()?.metadata()?;
        let modified = metadata.modified()?;
        let created = metadata.created().unwrap_or(modified);
        Ok(FileTimes { created_ms: unix_ms(created), modified_ms: unix_ms(modified) })
    }

    fn set_modified(&self, time_ms: i64) -> io::Result<()> {
        let since_epoch = Duration::from_millis(u64::try_from(time_ms).unwrap_or(0));
        self.slot.get()?.set_modified(UNIX_EPOCH + since_epoch)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.cache.invalidate();
        self.slot.change(|file| self.cache.write(file, 0, || file.set_len(len)))
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let file = self.slot.get()?;
        self.cache.before_read(&file, position, buf.len() as u64);
        let mut filled = 0;
        while filled < buf.len() {
            match file.read_at(&mut buf[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(n) => filled += n,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    // Avoids zeroing the buffer: the allocator zeroes large blocks by releasing their pages, and
    // each page would then fault again.
    fn read_vec_at(&self, len: usize, position: u64) -> io::Result<Vec<u8>> {
        let file = self.slot.get()?;
        self.cache.before_read(&file, position, len as u64);
        let mut data = Vec::with_capacity(len);
        while data.len() < len {
            let from = position + data.len() as u64;
            match rustix::io::pread(&**file, spare_capacity(&mut data), from) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        // The capacity may exceed `len`.
        data.truncate(len);
        Ok(data)
    }

    fn write_all_at(&self, data: &[u8], position: u64) -> io::Result<()> {
        self.slot
            .change(|file| self.cache.write(file, position, || file.write_all_at(data, position)))
    }

    fn write_vectored_all_at(&self, parts: &[Bytes], position: u64) -> io::Result<()> {
        let mut position = position;
        for parts in parts.chunks(MAX_PARTS) {
            let write = |file: &File| {
                self.cache.write(file, position, || write_parts(file, parts, position))
            };
            position = self.slot.change(write)?;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.slot.sync()
    }

    fn start_writeback(&self, position: u64, len: u64) {
        let (Ok(position), Ok(len)) = (i64::try_from(position), i64::try_from(len)) else { return };
        let Ok(file) = self.slot.get() else { return };
        // SAFETY: the descriptor is open and the call accesses no user memory. The result is
        // ignored because the next sync reports any error.
        unsafe {
            libc::sync_file_range(file.as_raw_fd(), position, len, libc::SYNC_FILE_RANGE_WRITE);
        }
    }

    fn prefetch(&self, position: u64, len: u64) {
        if self.before_read(position, len) {
            self.advise(position, len, Advice::WillNeed);
        }
    }

    fn expect_read_ahead(&self, position: u64, len: u64) {
        self.before_read(position, len);
    }

    fn evict(&self, range: Range<u64>) {
        self.cache.invalidate();
        self.advise(range.start, range.end.saturating_sub(range.start), Advice::DontNeed);
    }

    fn is_cached(&self, range: Range<u64>) -> bool {
        self.slot.get().is_ok_and(|file| self.cache.is_cached(&file, range))
    }

    fn cache_epoch(&self) -> u64 {
        self.cache.epoch()
    }

    fn share_descriptor(&self, path: &Path) {
        self.slot.share(path);
    }

    fn descriptor(&self) -> Option<io::Result<Arc<Descriptor>>> {
        Some(self.slot.get())
    }
}

/// Writes at most `MAX_PARTS` buffers, resuming after a short write. Returns the end position.
fn write_parts(file: &File, parts: &[Bytes], position: u64) -> io::Result<u64> {
    let iov: Vec<libc::iovec> = parts
        .iter()
        .map(|part| libc::iovec { iov_base: part.as_ptr() as *mut _, iov_len: part.len() })
        .collect();
    let total: usize = parts.iter().map(Bytes::len).sum();
    let offset = i64::try_from(position).map_err(|_| io::ErrorKind::InvalidInput)?;
    let count = i32::try_from(iov.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    // SAFETY: every iovec points into a `Bytes` that `parts` keeps alive for the call, and
    // pwritev only reads from it.
    let status = unsafe { libc::pwritev(file.as_raw_fd(), iov.as_ptr(), count, offset) };
    let mut written = match usize::try_from(status) {
        Ok(n) => n,
        Err(_) => {
            let error = io::Error::last_os_error();
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(error);
            }
            0
        }
    };
    if written < total {
        let mut part_start = 0;
        for part in parts {
            if written < part_start + part.len() {
                let rest = &part[written - part_start..];
                file.write_all_at(rest, position + written as u64)?;
                written = part_start + part.len();
            }
            part_start += part.len();
        }
    }
    Ok(position + total as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vectored_writes_of_many_parts_land_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let env = crate::real();
        let file = env.disk.open(&dir.path().join("f"), OpenMode::Create).unwrap();
        let parts: Vec<Bytes> =
            (0..3000u32).map(|n| Bytes::from(n.to_le_bytes().to_vec())).collect();
        file.write_vectored_all_at(&parts, 7).unwrap();
        file.sync_data().unwrap();
        assert_eq!(file.len().unwrap(), 7 + 12_000);
        let mut contents = vec![0; 12_000];
        file.read_exact_at(&mut contents, 7).unwrap();
        assert_eq!(contents, parts.concat());
        let mut buf = [0; 8];
        assert_eq!(file.read_at(&mut buf, 12_005).unwrap(), 2);
        assert!(file.read_exact_at(&mut buf, 12_005).is_err());
        assert_eq!(file.read_vec_at(5, 9).unwrap(), contents[2..7]);
        assert_eq!(file.read_vec_at(0, 9).unwrap(), []);
        let error = file.read_vec_at(8, 12_005).expect_err("only two bytes remain");
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn file_times_can_be_read_and_set() {
        let dir = tempfile::tempdir().unwrap();
        let before = RealClock::new().now_ms() - 2_000;
        let file = RealDisk.open(&dir.path().join("f"), OpenMode::Create).unwrap();
        let FileTimes { created_ms, modified_ms } = file.times().unwrap();
        assert!(created_ms >= before && modified_ms >= before);
        file.set_modified(1_234_000).unwrap();
        assert_eq!(file.times().unwrap().modified_ms, 1_234_000);
    }

    #[test]
    fn listing_is_sorted_and_locks_are_exclusive() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk;
        for name in ["b", "a", "c"] {
            disk.open(&dir.path().join(name), OpenMode::Create).unwrap();
        }
        disk.rename(&dir.path().join("c"), &dir.path().join("a")).unwrap();
        disk.sync_dir(dir.path()).unwrap();
        assert_eq!(disk.list(dir.path()).unwrap(), ["a", "b"]);
        let lock = disk.lock_exclusive(&dir.path().join("lock")).unwrap();
        let Err(error) = disk.lock_exclusive(&dir.path().join("lock")) else {
            panic!("the lock was acquired twice")
        };
        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
        drop(lock);
        disk.lock_exclusive(&dir.path().join("lock")).unwrap();
    }

    #[test]
    fn volume_size_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let space = RealDisk.space_bytes(dir.path()).unwrap();
        assert!(space.total > 0 && space.usable <= space.total, "{space:?}");
        assert!(RealDisk.space_bytes(&dir.path().join("absent")).is_err());
    }

    #[test]
    fn clocks_run_forward() {
        let clock = RealClock::new();
        let (wall, start) = (clock.now_ms(), clock.monotonic_ns());
        assert!(wall > 1_600_000_000_000);
        assert!(clock.monotonic_ns() >= start);
    }
}
