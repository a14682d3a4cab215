//! File system traits with positioned I/O and explicit durability.
//!
//! A file's contents and length are durable only after [`DiskFile::sync_data`], and its directory
//! entry only after [`Disk::sync_dir`]. Callers must not rely on the stronger guarantees of ext4 or
//! XFS.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::Descriptor;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Read an existing file.
    Read,
    /// Read and write an existing file.
    ReadWrite,
    /// Read and write, creating the file if it is missing. Never truncates.
    Create,
    /// Like `Create`, but bypasses the page cache where supported. For files that are rarely read.
    /// Writes must be aligned to [`DIRECT_BLOCK_BYTES`].
    Direct,
}

/// Required alignment of the position and length of [`OpenMode::Direct`] writes.
pub const DIRECT_BLOCK_BYTES: u64 = 4096;

/// The size of a volume, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub total: u64,
    /// Free space available to this process.
    pub usable: u64,
}

/// The argument of [`Disk::for_each`].
pub type Operation = Box<dyn Fn(usize) + Send + Sync>;

/// A file system.
pub trait Disk: Send + Sync {
    /// Returns an owned handle to this file system.
    fn handle(&self) -> Arc<dyn Disk>;

    /// Calls the blocking `operation` for each number below `count`, in parallel on a real disk.
    fn for_each(&self, count: usize, operation: Operation) {
        (0..count).for_each(operation);
    }

    /// Fails with `NotFound` for a missing file unless `mode` is `Create` or `Direct`.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens or creates `path` and locks it until the handle is dropped. Fails with `WouldBlock` if
    /// another handle holds the lock.
    fn lock_exclusive(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Returns the sorted entry names, without `.` and `..`. Fails with `InvalidData` if a name is
    /// not UTF-8.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Removes a file. Open handles remain valid.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Renames a file, atomically replacing the target.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Makes creations, renames and removals in `dir` durable. A failure must not be retried.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    fn exists(&self, path: &Path) -> bool;

    /// Returns the size of the volume that contains `path`.
    fn space_bytes(&self, path: &Path) -> io::Result<Space>;

    /// Returns the process's open files, without those that share descriptors, and its limit.
    fn open_files(&self) -> Option<(u64, u64)> {
        None
    }

    /// Identifies the current boot of the host. If it is unchanged since an earlier start, the page
    /// cache has preserved all unsynced writes, however the process exited.
    fn boot_id(&self) -> String;
}

/// File timestamps in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileTimes {
    /// Falls back to the modification time if the file system has no creation time.
    pub created_ms: i64,
    pub modified_ms: i64,
}

/// An open file. Positioned calls may run concurrently on several threads.
pub trait DiskFile: Send + Sync {
    fn len(&self) -> io::Result<u64>;

    fn times(&self) -> io::Result<FileTimes>;

    fn set_modified(&self, time_ms: i64) -> io::Result<()>;

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates the file or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Reads up to `buf.len()` bytes. Reads are short only at the end of the file.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;

    /// Fills `buf`, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        let mut filled = 0;
        while filled < buf.len() {
            let n = self.read_at(&mut buf[filled..], position + filled as u64)?;
            if n == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            filled += n;
        }
        Ok(())
    }

    /// Reads exactly `len` bytes into a new buffer.
    fn read_vec_at(&self, len: usize, position: u64) -> io::Result<Vec<u8>> {
        let mut data = vec![0; len];
        self.read_exact_at(&mut data, position)?;
        Ok(data)
    }

    /// Writes all of `data`. A failed write may have been partially applied.
    fn write_all_at(&self, data: &[u8], position: u64) -> io::Result<()>;

    /// Writes `parts` contiguously, with as few system calls as possible.
    fn write_vectored_all_at(&self, parts: &[Bytes], position: u64) -> io::Result<()>;

    /// Makes the contents and length durable (fdatasync).
    ///
    /// # Errors
    /// After a failure, writes since the last successful sync may be lost even though reads still
    /// return them. A successful retry proves nothing.
    fn sync_data(&self) -> io::Result<()>;

    /// Starts asynchronous writeback of a range, or of the rest of the file if `len` is 0. Does not
    /// guarantee durability.
    fn start_writeback(&self, position: u64, len: u64);

    /// Hints that a range will be read soon.
    fn prefetch(&self, _position: u64, _len: u64) {}

    /// Starts a new cache epoch unless the range is cached, because the kernel's read-ahead is
    /// about to load it.
    fn expect_read_ahead(&self, _position: u64, _len: u64) {}

    /// Hints that a range need not stay in the page cache.
    fn evict(&self, _range: Range<u64>) {}

    /// Whether a range can be read without waiting for the disk. May start a new cache epoch.
    fn is_cached(&self, _range: Range<u64>) -> bool {
        false
    }

    /// Changes when cached bytes may differ from those that were written or read before: after a
    /// read from the disk, a truncation or another writer. Reads by other processes go unnoticed.
    fn cache_epoch(&self) -> u64 {
        0
    }

    /// Lets the descriptor be closed while other files need one. `path` is the file's current one.
    /// Once the file is removed or replaced, this handle may fail with `NotFound`.
    fn share_descriptor(&self, _path: &Path) {}

    /// Returns the descriptor, unless the file is simulated.
    fn descriptor(&self) -> Option<io::Result<Arc<Descriptor>>> {
        None
    }
}
