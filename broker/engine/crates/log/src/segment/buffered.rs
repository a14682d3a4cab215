//! A segment file whose newest batches may still be in memory.
//!
//! Reads see those batches, and any other operation that depends on them writes them first. So only
//! code that opens the file by its path can tell the difference.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use headrace_env::{Descriptor, DiskFile, FileTimes};

/// Writeback is started each time this many bytes have been written.
const WRITEBACK_BYTES: u64 = 1 << 20;
const EMPTY: u64 = u64::MAX;

pub(crate) struct BufferedFile {
    file: Arc<dyn DiskFile>,
    /// The position of the buffer, or `EMPTY`. Changed only while `buffer` is locked.
    start: AtomicU64,
    buffer: Mutex<Vec<Bytes>>,
}

fn size_bytes(parts: &[Bytes]) -> u64 {
    parts.iter().map(|part| part.len() as u64).sum()
}

impl BufferedFile {
    pub(crate) fn new(file: Arc<dyn DiskFile>) -> BufferedFile {
        BufferedFile { file, start: EMPTY.into(), buffer: Mutex::default() }
    }

    fn buffer(&self) -> MutexGuard<'_, Vec<Bytes>> {
        self.buffer.lock().expect("lock poisoned")
    }

    /// Returns the position below which all bytes are in the file.
    pub(crate) fn written_before(&self) -> u64 {
        self.start.load(Ordering::Acquire)
    }

    /// Buffers `parts`. `position` must follow any that are buffered already.
    pub(crate) fn push(&self, parts: impl Iterator<Item = Bytes>, position: u64) {
        let mut buffer = self.buffer();
        let was_empty = buffer.is_empty();
        buffer.extend(parts);
        if was_empty && !buffer.is_empty() {
            self.start.store(position, Ordering::Release);
        }
    }

    /// Writes the buffer to the file. After a failure, the buffer is unchanged.
    pub(crate) fn write_buffer(&self) -> io::Result<()> {
        if self.written_before() == EMPTY {
            return Ok(());
        }
        let mut buffer = self.buffer();
        if buffer.is_empty() {
            return Ok(());
        }
        let start = self.written_before();
        self.file.write_vectored_all_at(&buffer, start)?;
        self.start.store(EMPTY, Ordering::Release);
        let end = start + size_bytes(&std::mem::take(&mut *buffer));
        drop(buffer);
        let (from, to) = (start / WRITEBACK_BYTES, end / WRITEBACK_BYTES);
        if to > from {
            self.file.start_writeback(from * WRITEBACK_BYTES, (to - from) * WRITEBACK_BYTES);
        }
        Ok(())
    }

    fn written(&self) -> io::Result<&dyn DiskFile> {
        self.write_buffer().map(|()| &*self.file)
    }

    /// Returns the position and contents of the buffer, if it begins before `end`.
    fn buffer_before(&self, end: u64) -> Option<(u64, Vec<Bytes>)> {
        let buffer = (self.written_before() < end).then(|| self.buffer())?;
        let start = self.written_before();
        (start < end).then(|| (start, buffer.clone()))
    }
}

impl DiskFile for BufferedFile {
    fn len(&self) -> io::Result<u64> {
        self.written()?.len()
    }

    fn times(&self) -> io::Result<FileTimes> {
        self.written()?.times()
    }

    fn set_modified(&self, time_ms: i64) -> io::Result<()> {
        self.written()?.set_modified(time_ms)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.written()?.set_len(len)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let Some((start, parts)) = self.buffer_before(position + buf.len() as u64) else {
            return self.file.read_at(buf, position);
        };
        let stored = start.saturating_sub(position) as usize;
        let mut filled =
            if stored > 0 { self.file.read_at(&mut buf[..stored], position)? } else { 0 };
        if filled < stored {
            return Ok(filled);
        }
        let mut skipped = position.saturating_sub(start) as usize;
        for part in &parts {
            let from = skipped.min(part.len());
            let len = (part.len() - from).min(buf.len() - filled);
            buf[filled..filled + len].copy_from_slice(&part[from..from + len]);
            (skipped, filled) = (skipped - from, filled + len);
        }
        Ok(filled)
    }

    fn read_vec_at(&self, len: usize, position: u64) -> io::Result<Vec<u8>> {
        if position + len as u64 <= self.written_before() {
            return self.file.read_vec_at(len, position);
        }
        // Unlike `vec![0; len]`, this does not make the allocator release the pages.
        let mut data = Vec::with_capacity(len);
        data.extend(std::iter::repeat_n(0, len));
        self.read_exact_at(&mut data, position).map(|()| data)
    }

    fn write_all_at(&self, data: &[u8], position: u64) -> io::Result<()> {
        self.written()?.write_all_at(data, position)
    }

    fn write_vectored_all_at(&self, parts: &[Bytes], position: u64) -> io::Result<()> {
        self.written()?.write_vectored_all_at(parts, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.written()?.sync_data()
    }

    fn start_writeback(&self, position: u64, len: u64) {
        self.file.start_writeback(position, len);
    }

    fn prefetch(&self, position: u64, len: u64) {
        self.file.prefetch(position, len.min(self.written_before().saturating_sub(position)));
    }

    fn expect_read_ahead(&self, position: u64, len: u64) {
        self.file.expect_read_ahead(position, len);
    }

    fn evict(&self, range: Range<u64>) {
        self.file.evict(range);
    }

    fn is_cached(&self, range: Range<u64>) -> bool {
        range.end <= self.written_before() && self.file.is_cached(range)
    }

    fn cache_epoch(&self) -> u64 {
        self.file.cache_epoch()
    }

    fn share_descriptor(&self, path: &Path) {
        self.file.share_descriptor(path);
    }

    fn descriptor(&self) -> Option<io::Result<Arc<Descriptor>>> {
        self.file.descriptor()
    }
}

#[cfg(test)]
mod tests {
    use headrace_env::sim::SimEnv;
    use headrace_env::{Disk, OpenMode};

    use super::*;

    #[test]
    fn every_range_reads_the_same_before_and_after_the_buffer_is_written() {
        let sim = SimEnv::new(1);
        let stored = sim.disk.open(Path::new("/f"), OpenMode::Create).unwrap();
        let file = BufferedFile::new(stored.clone());
        file.write_all_at(b"abc", 0).unwrap();
        file.push(["de", "f"].into_iter().map(Bytes::from), 3);
        file.push(["ghi"].into_iter().map(Bytes::from), 6);
        for stored_len in [3, 9] {
            for (from, to) in (0..=9).flat_map(|from| (from..=11).map(move |to| (from, to))) {
                let read = file.read_vec_at(to - from, from as u64).ok();
                assert_eq!(read.as_deref(), b"abcdefghi".get(from..to), "{from}..{to}");
            }
            assert_eq!(stored.len().unwrap(), stored_len);
            assert!(stored_len == 9 || !file.is_cached(0..4));
            file.sync_data().unwrap();
        }
    }
}
