//! Files whose writes bypass the page cache (`O_DIRECT`).
//!
//! The kernel requires aligned memory, so writes are gathered in a per-thread aligned buffer that
//! stays warm in the CPU cache. The page cache would allocate cold pages for data that is never
//! read again.

use std::alloc::{self, Layout};
use std::cell::RefCell;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::ptr::NonNull;
use std::sync::Arc;

use bytes::Bytes;

use crate::disk::{DiskFile, FileTimes, DIRECT_BLOCK_BYTES};
use crate::real::RealFile;

/// Maximum size of one write call.
const BUFFER_BYTES: usize = 1 << 20;

thread_local! {
    static BUFFER: RefCell<AlignedBuffer> = RefCell::new(AlignedBuffer::new());
}

/// A block-aligned buffer.
struct AlignedBuffer(NonNull<u8>);

impl AlignedBuffer {
    const LAYOUT: Layout = match Layout::from_size_align(BUFFER_BYTES, DIRECT_BLOCK_BYTES as usize)
    {
        Ok(layout) => layout,
        Err(_) => panic!("the alignment must be a power of two"),
    };

    fn new() -> AlignedBuffer {
        // SAFETY: the layout is not empty.
        let start = unsafe { alloc::alloc_zeroed(Self::LAYOUT) };
        match NonNull::new(start) {
            Some(start) => AlignedBuffer(start),
            None => alloc::handle_alloc_error(Self::LAYOUT),
        }
    }

    fn bytes(&mut self) -> &mut [u8] {
        // SAFETY: `self` owns `BUFFER_BYTES` of initialized memory and is mutably borrowed.
        unsafe { std::slice::from_raw_parts_mut(self.0.as_ptr(), BUFFER_BYTES) }
    }
}

impl Drop for AlignedBuffer {
    fn drop(&mut self) {
        // SAFETY: allocated in `new` with this layout.
        unsafe { alloc::dealloc(self.0.as_ptr(), Self::LAYOUT) }
    }
}

/// Only writes use the direct handle; the kernel keeps the two handles coherent.
pub(crate) struct DirectFile {
    direct: File,
    /// Dropped last, because it closes a removed file in the background.
    file: RealFile,
}

impl DirectFile {
    /// Falls back to `file` if the file system lacks `O_DIRECT` (tmpfs on older kernels).
    pub(crate) fn open(path: &Path, file: RealFile) -> Arc<dyn DiskFile> {
        match OpenOptions::new().write(true).custom_flags(libc::O_DIRECT).open(path) {
            Ok(direct) => Arc::new(DirectFile { file, direct }),
            Err(_) => Arc::new(file),
        }
    }

    fn write(&self, data: &[u8], position: u64) -> io::Result<()> {
        match self.direct.write_all_at(data, position) {
            // The device has larger blocks. Fall back to a buffered write, which the sync also
            // covers.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                self.file.write_all_at(data, position)
            }
            result => result,
        }
    }
}

impl DiskFile for DirectFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn times(&self) -> io::Result<FileTimes> {
        self.file.times()
    }

    fn set_modified(&self, time_ms: i64) -> io::Result<()> {
        self.file.set_modified(time_ms)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buf, position)
    }

    fn write_all_at(&self, data: &[u8], position: u64) -> io::Result<()> {
        self.gather(std::iter::once(data), position)
    }

    fn write_vectored_all_at(&self, parts: &[Bytes], position: u64) -> io::Result<()> {
        self.gather(parts.iter().map(|part| &part[..]), position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn start_writeback(&self, _at: u64, _len: u64) {}
}

impl DirectFile {
    fn gather<'a>(
        &self,
        parts: impl Iterator<Item = &'a [u8]>,
        mut position: u64,
    ) -> io::Result<()> {
        BUFFER.with_borrow_mut(|buffer| {
            let buffer = buffer.bytes();
            let mut filled = 0;
            for mut part in parts {
                while !part.is_empty() {
                    let len = part.len().min(BUFFER_BYTES - filled);
                    buffer[filled..filled + len].copy_from_slice(&part[..len]);
                    (filled, part) = (filled + len, &part[len..]);
                    if filled == BUFFER_BYTES {
                        self.write(buffer, position)?;
                        (position, filled) = (position + BUFFER_BYTES as u64, 0);
                    }
                }
            }
            if filled > 0 {
                self.write(&buffer[..filled], position)?;
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OpenMode;

    #[test]
    fn direct_writes_can_be_read_back() {
        // Use the crate directory because the temporary directory may be a tmpfs.
        let dir = tempfile::tempdir_in(".").unwrap();
        let env = crate::real();
        let file = env.disk.open(&dir.path().join("f"), OpenMode::Direct).unwrap();
        let block = DIRECT_BLOCK_BYTES as usize;
        for (parts, position) in [
            (vec![block], 0),
            (vec![1, block - 1, 0, 2 * block], block),
            (vec![3 * BUFFER_BYTES / 2, block / 2, block / 2], 4 * block),
        ] {
            let parts: Vec<Bytes> =
                parts.iter().map(|&n| Bytes::from(vec![n as u8 ^ 0x5a; n])).collect();
            file.write_vectored_all_at(&parts, position as u64).unwrap();
            let mut contents = vec![0; parts.iter().map(Bytes::len).sum()];
            file.read_exact_at(&mut contents, position as u64).unwrap();
            assert_eq!(contents, parts.concat());
        }
        file.sync_data().unwrap();
        assert_eq!(file.len().unwrap(), (5 * block + 3 * BUFFER_BYTES / 2) as u64);
    }
}
