//! Loads a closed segment's index entries when they are needed, and drops them when they are not.

use std::path::Path;
use std::sync::atomic::Ordering;

use headrace_env::{Disk, OpenMode};

use super::{LogCursor, Segment, SegmentState, Walker, HEADER_BYTES};
use crate::StoreError;

/// The end of an index file that is searched for its summary. Smaller indexes cost so little that
/// they are always read and written whole.
pub(super) const SMALL_INDEX_BYTES: u64 = 4096;

impl Segment {
    /// Returns the state without its index entries, if the index file is large and valid.
    pub(super) fn read_summary(disk: &dyn Disk, index_file: &Path) -> Option<SegmentState> {
        let file = disk.open(index_file, OpenMode::Read).ok()?;
        let position = file.len().ok()?.checked_sub(SMALL_INDEX_BYTES)?;
        let end = file.read_vec_at(SMALL_INDEX_BYTES as usize, position).ok()?;
        // Releases before 0.4.0 write no summary.
        SegmentState::decode_summary(end.into())
            .or_else(|| Some(Self::read_index(disk, index_file).ok()??.summary()))
    }

    /// Like [`Segment::with`], but with the index entries. May block on the disk.
    pub(crate) fn with_index<T>(&self, read: impl Fn(&SegmentState) -> T) -> Result<T, StoreError> {
        loop {
            match self.with_loaded_index(&read) {
                Some(result) => return Ok(result),
                None => self.load_index()?,
            }
        }
    }

    /// Returns `None` instead of loading the index entries.
    pub(crate) fn with_loaded_index<T>(&self, read: impl FnOnce(&SegmentState) -> T) -> Option<T> {
        self.index_is_used.store(true, Ordering::Relaxed);
        self.with(|body| (!body.is_summary).then(|| read(body)))
    }

    fn load_index(&self) -> Result<(), StoreError> {
        let _loading = self.loading.lock().expect("lock poisoned");
        let Some(summary) = self.with(|body| body.is_summary.then(|| body.clone())) else {
            return Ok(());
        };
        let stored = Self::read_index(&*self.disk, &Self::index_path(&self.path));
        let loaded = match stored {
            Ok(Some(stored)) if stored.summary() == summary => stored,
            Ok(_) => self.rebuild_index(summary, None)?,
            Err(error) => self.rebuild_index(summary, Some(error))?,
        };
        *self.body.write().expect("lock poisoned") = loaded;
        Ok(())
    }

    /// Indexes the batches up to the first corrupt one. The log's next checkpoint saves the result.
    fn rebuild_index(
        &self,
        mut state: SegmentState,
        index_error: Option<StoreError>,
    ) -> Result<SegmentState, StoreError> {
        let interval = u32::try_from(state.interval_bytes).unwrap_or(u32::MAX);
        let mut scanned = SegmentState::empty(&self.header, interval);
        let (index, offset) = (scanned.next_index, Some(scanned.next_offset));
        let mut walker =
            Walker::new(&self.path, self.file.clone(), HEADER_BYTES, state.len, 1 << 20)
                .with_cursor(LogCursor { index, offset, terms: state.terms.clone() });
        loop {
            match walker.next_stored() {
                Ok(Some(stored)) => scanned.record_stored(stored.bytes.len(), &stored.headers),
                Ok(None) => break,
                Err(error @ StoreError::Io { .. }) => return Err(error),
                // An index that is only unreadable may still lead past the corruption.
                Err(_) => break index_error.map_or(Ok(()), Err)?,
            }
        }
        tracing::warn!(path = %self.path.display(), "rebuilt a missing or unreadable index");
        self.indexed_len.store(0, Ordering::Release);
        self.dirty.store(true, Ordering::Release);
        (state.marks, state.is_summary) = (scanned.marks, false);
        Ok(state)
    }

    /// Drops the index entries if they are saved, and were not used since the last call.
    pub(crate) fn unload_idle_index(&self) {
        let mut body = self.body.write().expect("lock poisoned");
        let is_saved = !self.is_dirty() && self.indexed_len.load(Ordering::Acquire) == body.len;
        if !self.index_is_used.swap(false, Ordering::Relaxed) && is_saved && !body.is_summary {
            *body = body.summary();
        }
    }

    /// Whether the segment has grown by several times the size of its index file. Recovery scans
    /// what that file does not cover.
    pub(crate) fn has_outgrown_index(&self) -> bool {
        let (len, index_bytes) = self.with(|body| (body.len, size_of_val(&*body.marks) as u64));
        let grown = len.saturating_sub(self.indexed_len.load(Ordering::Acquire));
        index_bytes < SMALL_INDEX_BYTES || grown >= 4 * index_bytes
    }
}
