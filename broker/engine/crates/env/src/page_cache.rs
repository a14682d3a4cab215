//! Tracks whether a file's cached pages are still those that this process has written or read.

use std::fs::File;
use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::mapping::Mapping;

/// A file that was written this recently is not checked for other writers before a write.
const BUSY_NS: u64 = 10_000_000;
/// The last page of a file that was written this recently is assumed to be cached.
const RESIDENT_NS: u64 = 250_000_000;

pub(crate) struct CacheTracker {
    epoch: AtomicU64,
    /// No write by this process has a later modification time, in Unix nanoseconds.
    written_ns: AtomicU64,
}

fn unix_ns(time: SystemTime) -> u64 {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX)
}

impl CacheTracker {
    pub fn new() -> CacheTracker {
        CacheTracker { epoch: 0.into(), written_ns: unix_ns(SystemTime::now()).into() }
    }

    pub fn epoch(&self) -> u64 {
        self.epoch.load(SeqCst)
    }

    pub fn invalidate(&self) {
        self.epoch.fetch_add(1, SeqCst);
    }

    pub fn is_cached(&self, file: &File, range: Range<u64>) -> bool {
        self.detect_other_writers(file);
        is_resident(file, range)
    }

    /// Returns whether the read goes to the disk. Read-ahead can then load any part of the file.
    pub fn before_read(&self, file: &File, position: u64, len: u64) -> bool {
        let misses = !is_resident(file, position..position.saturating_add(len));
        if misses {
            self.invalidate();
        }
        misses
    }

    pub fn write<T>(&self, file: &File, position: u64, write: impl FnOnce() -> T) -> T {
        let idle_ns = unix_ns(SystemTime::now()).saturating_sub(self.written_ns.load(SeqCst));
        if idle_ns > BUSY_NS {
            self.detect_other_writers(file);
        }
        if idle_ns > RESIDENT_NS {
            // The kernel reloads an evicted page before it changes a part of it.
            let head_bytes = position % rustix::param::page_size() as u64;
            self.before_read(file, position - head_bytes, head_bytes);
        }
        self.written_ns.store(u64::MAX, SeqCst);
        let result = write();
        self.written_ns.store(unix_ns(SystemTime::now()), SeqCst);
        result
    }

    fn detect_other_writers(&self, file: &File) {
        match file.metadata().and_then(|metadata| metadata.modified()).map(unix_ns) {
            Ok(modified_ns) if modified_ns <= self.written_ns.load(SeqCst) => {}
            modified_ns => {
                self.invalidate();
                self.written_ns.fetch_max(modified_ns.unwrap_or(0), SeqCst);
            }
        }
    }
}

fn is_resident(file: &File, range: Range<u64>) -> bool {
    range.is_empty() || Mapping::new(file, range).is_ok_and(|mapping| mapping.is_resident())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Disk, OpenMode, RealDisk};

    #[test]
    fn loading_uncached_pages_and_another_writer_each_start_an_epoch() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        let file = RealDisk.open(&path, OpenMode::Create).unwrap();
        // Nothing has loaded the hole before these bytes.
        let written = 64 << 20..(64 << 20) + 5_000;
        file.write_all_at(&[7; 5_000], written.start).unwrap();
        file.read_vec_at(5_000, written.start).unwrap();
        assert!(file.is_cached(written.clone()) && !file.is_cached(0..written.end));
        assert_eq!(file.cache_epoch(), 0);
        file.read_vec_at(1, 0).unwrap();
        assert_eq!(file.cache_epoch(), 1);
        std::thread::sleep(Duration::from_nanos(RESIDENT_NS + 1));
        file.write_all_at(&[7], (48 << 20) + 1).unwrap();
        assert_eq!(file.cache_epoch(), 2);
        let later = SystemTime::now() + Duration::from_secs(1);
        File::open(&path).unwrap().set_modified(later).unwrap();
        assert!(file.is_cached(written));
        assert_eq!(file.cache_epoch(), 3);
        file.expect_read_ahead(64 << 20, 5_000);
        assert_eq!(file.cache_epoch(), 3);
        file.expect_read_ahead(32 << 20, 5_000);
        assert_eq!(file.cache_epoch(), 4);
    }
}
