//! A segment file and its sparse index.
//!
//! The file holds a [`Header`] followed by contiguous batches. They have consecutive Raft
//! indexes from `base_index`, and a range has several. The index file (`.idx`) covers a synced
//! prefix; if it is missing or corrupt, the segment is scanned.

mod buffered;
mod index;
mod lenient;
mod merge;
mod merged;
mod on_demand;
mod rewrite;
mod truncate;
mod verified;
mod walk;

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};

use bytes::{BufMut, Bytes, BytesMut};
use headrace_env::{Disk, DiskFile, OpenMode};
use headrace_wire::batch::BatchHeader;

use crate::codec::{self, Decoded, Malformed};
use crate::pack::StoredBatches;
use crate::{LogMeta, StoreError};
use buffered::BufferedFile;
pub(crate) use index::{IndexEntry, SegmentState, TermStart};
pub(crate) use lenient::LenientReader;
pub(crate) use merge::{base_index, complete_merges};
pub(crate) use merged::{term_of, MergedReader};
pub(crate) use rewrite::{remove_leftovers, Purpose, Replacement, Rewrite};
pub(crate) use verified::Boundary;
pub use verified::FileRange;
pub(crate) use walk::{end_offset_within, Frame, LocatedBatch, LogCursor, Next, Walker};

const MAGIC: &[u8; 8] = b"HRSEGMNT";
const VERSION: u16 = 1;
/// Bytes before the first batch.
pub(crate) const HEADER_BYTES: u64 = 64;
/// No timestamp (Raft-only batches, or none yet).
pub(crate) const NO_TIMESTAMP_MS: i64 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) meta: LogMeta,
    pub(crate) base_offset: i64,
    pub(crate) base_index: u64,
    pub(crate) base_term: u64,
    /// When the segment was first fully compacted, in Unix milliseconds, or 0.
    pub(crate) cleaned_ms: u64,
}

/// A timestamp has six bytes in the header: enough for 8,900 years.
const CLEANED_MS_MAX: u64 = (1 << 48) - 1;

impl Header {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(HEADER_BYTES as usize);
        out.put_slice(MAGIC);
        out.put_u16(VERSION);
        codec::put_meta(&mut out, self.meta);
        out.put_i64(self.base_offset);
        out.put_u64(self.base_index);
        out.put_u64(self.base_term);
        out.put_uint(self.cleaned_ms.min(CLEANED_MS_MAX), 6);
        assert_eq!(out.len(), HEADER_BYTES as usize - 4, "the checksum takes the last 4 bytes");
        codec::with_checksum(out)
    }

    /// Returns `None` if the header is corrupt or incomplete.
    fn read(file: &dyn DiskFile, path: &Path) -> Result<Option<Header>, StoreError> {
        match file.read_vec_at(HEADER_BYTES as usize, 0) {
            Ok(head) => Ok(Header::decode(Bytes::from(head)).ok()),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(StoreError::io("read", path)(error)),
        }
    }

    fn decode(data: Bytes) -> Decoded<Header> {
        let mut data = codec::verify_checksum(data)?;
        if data.len() < 8 || data.split_to(8) != MAGIC[..] || codec::u16(&mut data)? != VERSION {
            return Err(Malformed);
        }
        Ok(Header {
            meta: codec::meta(&mut data)?,
            base_offset: codec::i64(&mut data)?,
            base_index: codec::counter(&mut data)?,
            base_term: codec::u64(&mut data)?,
            cleaned_ms: u64::from(codec::u16(&mut data)?) << 32 | u64::from(codec::u32(&mut data)?),
        })
    }
}

/// An open segment, shared by one writer and many readers.
pub(crate) struct Segment {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<BufferedFile>,
    pub(crate) header: Header,
    pub(crate) body: RwLock<SegmentState>,
    /// Whether it was modified since the last checkpoint.
    dirty: AtomicBool,
    /// The number of completed changes to the file, and how many of them are durable.
    changes: AtomicU64,
    synced_changes: AtomicU64,
    /// Held during a sync, and true once one has failed. The kernel reports a failure to only one
    /// of several concurrent callers.
    sync_failed: Mutex<bool>,
    /// Held while the index file is written or invalidated.
    index_lock: Mutex<()>,
    /// Incremented on truncation, replacement and removal to invalidate jobs in flight.
    generation: AtomicU64,
    /// Whether a read failed.
    suspect: AtomicBool,
    pub(crate) failed_repairs: AtomicU64,
    pub(crate) disk: Arc<dyn Disk>,
    /// The length that the index file covers.
    indexed_len: AtomicU64,
    index_is_used: AtomicBool,
    /// Held while the index entries are loaded.
    loading: Mutex<()>,
    verified: Mutex<verified::Verified>,
    /// Whether the files that this one replaces still exist (`merge.rs`).
    is_merging: Mutex<bool>,
}

/// Writes data back in place, so that the next sync covers it.
struct InPlaceWriter<'a> {
    segment: &'a Segment,
    parts: Vec<Bytes>,
    bytes: usize,
    position: u64,
}

impl<'a> InPlaceWriter<'a> {
    /// Starts after the synced prefix, or at the header if there is none.
    fn new(segment: &'a Segment, synced: &SegmentState) -> InPlaceWriter<'a> {
        let mut writer =
            InPlaceWriter { segment, parts: Vec::new(), bytes: 0, position: synced.len };
        if synced.len == HEADER_BYTES {
            writer.position = 0;
            writer.bytes = HEADER_BYTES as usize;
            writer.parts.push(segment.header.encode());
        }
        writer
    }

    fn put(&mut self, batch: Bytes) -> Result<(), StoreError> {
        self.bytes += batch.len();
        self.parts.push(batch);
        if self.bytes >= REWRITE_BYTES {
            self.write()?;
        }
        Ok(())
    }

    fn write(&mut self) -> Result<(), StoreError> {
        let Segment { file, path, .. } = self.segment;
        let written = file.write_vectored_all_at(&self.parts, self.position);
        written.map_err(StoreError::io("write", path))?;
        self.position += self.bytes as u64;
        (self.parts, self.bytes) = (Vec::new(), 0);
        Ok(())
    }
}

/// Write buffer size.
const REWRITE_BYTES: usize = 1 << 20;

/// Returns the contents of a small file, or `None` if it does not exist.
pub(crate) fn read_file(disk: &dyn Disk, path: &Path) -> Result<Option<Bytes>, StoreError> {
    let read = |file: Arc<dyn DiskFile>| file.read_vec_at(file.len()? as usize, 0);
    match disk.open(path, OpenMode::Read).and_then(read) {
        Ok(data) => Ok(Some(data.into())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StoreError::io("read", path)(error)),
    }
}

/// The result of scanning a segment.
#[derive(Debug, Default)]
pub(crate) struct ScanResult {
    /// Bytes after the last valid batch.
    pub(crate) torn_bytes: u64,
    /// Why the scan stopped before the end of the file.
    pub(crate) reason: Option<String>,
}

impl Segment {
    pub(crate) fn name(base_offset: i64, base_index: u64) -> String {
        format!("{base_offset:020}-{base_index:020}.log")
    }

    pub(crate) fn index_path(path: &Path) -> PathBuf {
        path.with_extension("idx")
    }

    pub(crate) fn create(
        disk: &dyn Disk,
        dir: &Path,
        header: Header,
        interval_bytes: u32,
    ) -> Result<Segment, StoreError> {
        let path = dir.join(Self::name(header.base_offset, header.base_index));
        let file = disk.open(&path, OpenMode::Create).map_err(StoreError::io("create", &path))?;
        let write = || {
            // A crash may have restored a truncated segment with the same name.
            file.set_len(0)?;
            file.write_all_at(&header.encode(), 0)
        };
        write().map_err(StoreError::io("write", &path))?;
        let index_file = Self::index_path(&path);
        if disk.exists(&index_file) {
            disk.remove_file(&index_file).map_err(StoreError::io("remove", &index_file))?;
            disk.sync_dir(dir).map_err(StoreError::io("sync", dir))?;
        }
        Ok(Segment::new(disk, path, file, header, SegmentState::empty(&header, interval_bytes)))
    }

    fn new(
        disk: &dyn Disk,
        path: PathBuf,
        file: Arc<dyn DiskFile>,
        header: Header,
        body: SegmentState,
    ) -> Segment {
        Segment {
            path,
            file: Arc::new(BufferedFile::new(file)),
            header,
            body: RwLock::new(body),
            dirty: AtomicBool::new(true),
            changes: AtomicU64::new(1),
            synced_changes: AtomicU64::new(0),
            sync_failed: Mutex::new(false),
            index_lock: Mutex::new(()),
            generation: AtomicU64::new(0),
            suspect: AtomicBool::new(false),
            failed_repairs: AtomicU64::new(0),
            disk: disk.handle(),
            indexed_len: AtomicU64::new(0),
            index_is_used: AtomicBool::new(false),
            loading: Mutex::new(()),
            verified: Mutex::default(),
            is_merging: Mutex::new(false),
        }
    }

    /// Lets a closed segment give up its descriptor while it is not used.
    pub(crate) fn share_descriptor(&self) {
        self.file.share_descriptor(&self.path);
    }

    /// Whether some changes to the file may not be durable.
    pub(crate) fn needs_sync(&self) -> bool {
        self.changes.load(Ordering::Acquire) > self.synced_changes.load(Ordering::Acquire)
    }

    /// Makes all earlier changes durable. After one failure, every call fails.
    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        let mut failed = self.sync_failed.lock().expect("lock poisoned");
        if *failed {
            return Err(StoreError::io("sync", &self.path)(io::Error::other("it failed before")));
        }
        let changes = self.changes.load(Ordering::Acquire);
        if changes > self.synced_changes.load(Ordering::Acquire) {
            let synced = self.file.sync_data().inspect_err(|_| *failed = true);
            synced.map_err(StoreError::io("sync", &self.path))?;
            self.synced_changes.store(changes, Ordering::Release);
        }
        Ok(())
    }

    /// Shortens the file to `len` bytes.
    fn set_len(&self, len: u64) -> Result<(), StoreError> {
        let truncated = self.file.set_len(len);
        self.changes.fetch_add(1, Ordering::AcqRel);
        truncated.map_err(StoreError::io("truncate", &self.path))
    }

    /// Whether it was written to since the last call.
    pub(crate) fn take_dirty(&self) -> bool {
        self.dirty.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn is_dirty(&self) -> bool {
        self.dirty.load(Ordering::Acquire)
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.suspect.load(Ordering::Acquire)
    }

    pub(crate) fn flag_suspect(&self) {
        self.suspect.store(true, Ordering::Release);
    }

    pub(crate) fn clear_suspect(&self) {
        self.suspect.store(false, Ordering::Release);
        self.failed_repairs.store(0, Ordering::Relaxed);
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Opens a segment and validates every batch that its index file does not cover. `terms`
    /// returns the range allowed by the adjacent segments.
    pub(crate) fn open(
        disk: &dyn Disk,
        path: &Path,
        meta: LogMeta,
        interval_bytes: u32,
        is_closed: bool,
        terms: impl FnOnce() -> RangeInclusive<u64>,
    ) -> Result<(Segment, ScanResult), StoreError> {
        let file = disk.open(path, OpenMode::ReadWrite).map_err(StoreError::io("open", path))?;
        let file_len = file.len().map_err(StoreError::io("read", path))?;
        let header = Header::read(&*file, path)?;
        let corrupt = |reason: &str| StoreError::Corrupt {
            path: path.to_path_buf(),
            position: 0,
            reason: reason.into(),
        };
        let header = header.ok_or_else(|| corrupt("invalid segment header"))?;
        if header.meta != meta {
            return Err(corrupt("the segment belongs to another partition"));
        }
        let index_file = Self::index_path(path);
        let summary = is_closed.then(|| Self::read_summary(disk, &index_file)).flatten();
        let covered = (summary.filter(|summary| summary.len == file_len))
            .or_else(|| Self::read_index(disk, &index_file).ok().flatten());
        let covered = covered.filter(|body| body.len <= file_len);
        let synced = covered.as_ref().is_some_and(|body| body.len == file_len);
        let indexed_len = covered.as_ref().map_or(0, |body| body.len);
        let body = covered.unwrap_or_else(|| SegmentState::empty(&header, interval_bytes));
        let segment = Segment::new(disk, path.to_path_buf(), file, header, body);
        segment.indexed_len.store(indexed_len, Ordering::Release);
        segment.dirty.store(!synced, Ordering::Release);
        segment.synced_changes.store(synced.into(), Ordering::Release);
        let mut opened = match synced {
            true => ScanResult::default(),
            false => segment.scan(file_len, &terms())?,
        };
        if opened.reason.is_some() {
            segment.forget_corrupt_end(disk)?;
            opened.torn_bytes = file_len - segment.len();
        }
        if is_closed {
            segment.share_descriptor();
        }
        Ok((segment, opened))
    }

    pub(crate) fn stored_header(
        disk: &dyn Disk,
        path: &Path,
    ) -> Result<Option<Header>, StoreError> {
        let file = disk.open(path, OpenMode::Read).map_err(StoreError::io("open", path))?;
        Header::read(&*file, path)
    }

    /// Returns the highest term that can precede an uncompacted segment. The term in the header can
    /// be stale if a crash partly undid a truncation.
    pub(crate) fn max_term_before(disk: &dyn Disk, path: &Path) -> Option<u64> {
        Self::stored_header(disk, path).ok()?.filter(|header| header.cleaned_ms == 0)?;
        let file = disk.open(path, OpenMode::Read).ok()?;
        let end = file.len().ok()?;
        let first = Walker::new(path, file, HEADER_BYTES, end, 4 << 10).next().ok()??;
        u64::try_from(first.header.previous_epoch().unwrap_or(first.header.leader_epoch)).ok()
    }

    /// Returns `None` if the index file is missing or corrupt.
    pub(crate) fn read_index(
        disk: &dyn Disk,
        index_file: &Path,
    ) -> Result<Option<SegmentState>, StoreError> {
        Ok(read_file(disk, index_file)?.and_then(|data| SegmentState::decode(data).ok()))
    }

    /// Validates and rewrites the data after the synced prefix. After a failed sync the kernel
    /// marks unwritten pages clean, so the next sync would otherwise skip them.
    ///
    /// The CRC does not cover the leader epoch, so it must be nondecreasing, within `terms`, and no
    /// higher than the next term's first entry says. If two epochs conflict, neither is trusted.
    fn scan(&self, file_len: u64, terms: &RangeInclusive<u64>) -> Result<ScanResult, StoreError> {
        let mut body = self.body.write().expect("lock poisoned");
        let mut opened = ScanResult::default();
        let mut walker = Walker::new(&self.path, self.file.clone(), body.len, file_len, 1 << 20);
        let times = self.file.times().map_err(StoreError::io("read", &self.path))?;
        let mut writer = InPlaceWriter::new(self, &body);
        // The segment state just before each new term, for rolling back.
        let mut term_starts: Vec<(u64, SegmentState)> = Vec::new();
        loop {
            match walker.next_stored() {
                Ok(None) => break,
                Ok(Some(stored)) if stored.headers[0].base_offset == body.next_offset => {
                    let term = stored.headers[0].leader_epoch as u64;
                    let last = body.terms.last().map_or(0, |mark| mark.term);
                    let max_last = stored.headers[0].previous_epoch().map_or(term, |e| e as u64);
                    if max_last < last || !terms.contains(&term) {
                        let reason = format!("unexpected leader epoch at byte {}", body.len);
                        opened.reason = Some(reason);
                        let conflict =
                            term_starts.iter().position(|&(term_starts, _)| term_starts > max_last);
                        if let Some(slot) = conflict {
                            *body = term_starts.swap_remove(slot).1;
                        }
                        break;
                    }
                    if body.terms.last().is_none_or(|mark| mark.term < term) {
                        term_starts.push((term, body.clone()));
                    }
                    body.record_stored(stored.bytes.len(), &stored.headers);
                    writer.put(stored.bytes)?;
                }
                Ok(Some(_)) => {
                    opened.reason = Some(format!("unexpected base offset at byte {}", body.len));
                    break;
                }
                Err(error @ StoreError::Io { .. }) => return Err(error),
                Err(error) => {
                    opened.reason = Some(error.to_string());
                    break;
                }
            }
        }
        writer.write()?;
        // The file length may be unsynced too.
        let written = self.file.set_len(file_len);
        // Preserve the modification time, which dates records that have no timestamp.
        let written = written.and_then(|()| self.file.set_modified(times.modified_ms));
        written.map_err(StoreError::io("write", &self.path))?;
        opened.torn_bytes = file_len - body.len;
        Ok(opened)
    }

    /// Appends batches to the file's buffer, with one header for each.
    pub(crate) fn append_buffered(
        &self,
        batches: impl Iterator<Item = Bytes>,
        headers: &[BatchHeader],
    ) -> Result<(), StoreError> {
        let position =
            self.push(batches, |body| headers.iter().for_each(|h| body.record_batch(h)))?;
        self.record_written(position, headers);
        Ok(())
    }

    pub(crate) fn write_buffer(&self) -> Result<(), StoreError> {
        self.file.write_buffer().map_err(StoreError::io("write", &self.path))
    }

    fn append_stored(&self, stored: &[StoredBatches]) -> Result<(), StoreError> {
        self.push(stored.iter().map(|stored| stored.bytes.clone()), |body| {
            stored.iter().for_each(|unit| body.record_stored(unit.bytes.len(), &unit.headers));
        })?;
        self.write_buffer()
    }

    /// Returns the position of the first part.
    fn push(
        &self,
        parts: impl Iterator<Item = Bytes>,
        update: impl FnOnce(&mut SegmentState),
    ) -> Result<u64, StoreError> {
        self.dirty.store(true, Ordering::Release);
        let position = self.with_index(|body| body.len)?;
        self.file.push(parts, position);
        self.changes.fetch_add(1, Ordering::AcqRel);
        update(&mut self.body.write().expect("lock poisoned"));
        Ok(position)
    }

    /// Stops jobs in flight from writing the index file or replacing the segment.
    pub(crate) fn invalidate(&self) {
        let _guard = self.index_lock.lock().expect("lock poisoned");
        self.generation.fetch_add(1, Ordering::AcqRel);
    }

    /// Durably removes the index file and stops checkpoints in flight from recreating it.
    pub(crate) fn remove_index(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        self.complete_merge()?;
        self.invalidate();
        self.unlink_index(disk)
    }

    /// Durably removes the index file unless `generation` is outdated. A later
    /// [`Segment::remove_index`] then needs no sync, unless a checkpoint has recreated the file.
    pub(crate) fn remove_index_early(
        &self,
        disk: &dyn Disk,
        generation: u64,
    ) -> Result<(), StoreError> {
        // Held during the sync, so that a missing file always means a durable removal.
        let _guard = self.index_lock.lock().expect("lock poisoned");
        if generation != self.generation() {
            return Ok(());
        }
        self.unlink_index(disk)
    }

    fn unlink_index(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        let index_file = Self::index_path(&self.path);
        self.indexed_len.store(0, Ordering::Release);
        if disk.exists(&index_file) {
            // If this fails, the entries are rebuilt when they are needed.
            let _ = self.with_index(|_| ());
            disk.remove_file(&index_file).map_err(StoreError::io("remove", &index_file))?;
            let dir = self.path.parent().expect("a segment has a parent directory");
            disk.sync_dir(dir).map_err(StoreError::io("sync", dir))?;
        }
        Ok(())
    }

    /// Copies the modification time of `old`, so that records without timestamps keep their age.
    pub(crate) fn with_mtime_of(self, old: &Segment) -> Result<Segment, StoreError> {
        let kept = old.file.times().and_then(|times| self.file.set_modified(times.modified_ms));
        kept.map_err(StoreError::io("set the modification time of", &self.path))?;
        Ok(self)
    }

    /// Truncates the torn tail found by the scan.
    pub(crate) fn drop_torn(&self) -> Result<(), StoreError> {
        self.set_len(self.len())
    }

    /// Writes the index file for `body`, which must be synced, unless `generation` is outdated.
    /// The index itself is not synced, because its checksum detects a torn write.
    pub(crate) fn write_index(
        &self,
        disk: &dyn Disk,
        body: &SegmentState,
        generation: u64,
    ) -> Result<(), StoreError> {
        let _guard = self.index_lock.lock().expect("lock poisoned");
        if generation != self.generation() || body.is_summary || !disk.exists(&self.path) {
            return Ok(());
        }
        let index_file = Self::index_path(&self.path);
        let temporary = index_file.with_extension("idx.tmp");
        let write = || {
            // Do not overwrite a leftover file: after another crash, its stale but valid contents
            // could appear under the final name.
            if disk.exists(&temporary) {
                disk.remove_file(&temporary)?;
            }
            let file = disk.open(&temporary, OpenMode::Create)?;
            file.write_all_at(&body.encode(), 0)?;
            disk.rename(&temporary, &index_file)
        };
        write().map_err(StoreError::io("write", &index_file))?;
        self.indexed_len.store(body.len, Ordering::Release);
        Ok(())
    }

    /// Removes the files and stops checkpoints in flight from recreating the index.
    pub(crate) fn remove(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        self.complete_merge()?;
        let _guard = self.index_lock.lock().expect("lock poisoned");
        self.generation.fetch_add(1, Ordering::AcqRel);
        for path in [Self::index_path(&self.path), self.path.clone()] {
            match disk.remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(StoreError::io("remove", &path)(error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn body(&self) -> SegmentState {
        self.body.read().expect("lock poisoned").clone()
    }

    /// Runs `read` on the body without copying it.
    pub(crate) fn with<T>(&self, read: impl FnOnce(&SegmentState) -> T) -> T {
        read(&self.body.read().expect("lock poisoned"))
    }

    pub(crate) fn len(&self) -> u64 {
        self.with(|body| body.len)
    }

    pub(crate) fn next_index(&self) -> u64 {
        self.with(|body| body.next_index)
    }

    /// Returns the number of batches, including those in packs.
    pub(crate) fn stored_batches(&self) -> u64 {
        self.with(|body| (body.next_index - self.header.base_index).saturating_sub(body.folded))
    }

    /// Returns a walker that starts at the last index entry that satisfies `before`.
    pub(crate) fn walk(&self, before: impl Fn(&IndexEntry) -> bool, chunk_bytes: usize) -> Walker {
        let seek = |body: &SegmentState| (body.seek(&before), body.len, body.terms.clone());
        // Without the index, the walk starts at the first batch and meets the same error.
        let (mark, len, terms) = self.with_index(seek).unwrap_or_else(|_| self.with(seek));
        let first = (self.header.base_index, self.header.base_offset, HEADER_BYTES);
        let (index, offset, position) =
            mark.map_or(first, |mark| (mark.index, mark.offset, mark.position));
        let walker = Walker::new(&self.path, self.file.clone(), position, len, chunk_bytes);
        walker.with_cursor(LogCursor { index, offset: Some(offset), terms })
    }
}
