//! Reads what remains of a corrupt segment.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use headrace_env::{Disk, DiskFile, OpenMode};
use headrace_wire::batch::{self, BatchHeader};

use super::walk::end_offset_within;
use super::{IndexEntry, LogCursor, Segment, SegmentState, TermStart, Walker, HEADER_BYTES};
use crate::StoreError;

const CHUNK_BYTES: usize = 1 << 20;

/// Header fields of a batch that may be corrupt.
struct UncheckedHeader {
    base_offset: i64,
    /// The position of the next batch.
    next: u64,
    last_offset_delta: i32,
    record_count: i32,
}

/// Reads a segment's valid batches, skipping corrupt ones.
pub(crate) struct LenientReader {
    pub(crate) path: PathBuf,
    pub(crate) base_offset: i64,
    file: Arc<dyn DiskFile>,
    end: u64,
    marks: Vec<IndexEntry>,
    terms: Vec<TermStart>,
    walker: Walker,
    /// Whether nothing has been skipped so far.
    pub(crate) intact: bool,
    /// In a compacted segment, a corrupt batch may be a pack with any number of entries.
    pub(super) has_packs: bool,
    /// Whether the caller tolerates underestimated indexes.
    may_guess: bool,
    /// The first I/O error. What was skipped because of it may be intact.
    io_error: OnceCell<StoreError>,
}

impl LenientReader {
    /// Opens a quarantined segment.
    pub(crate) fn open(
        disk: &dyn Disk,
        path: PathBuf,
        index_path: &Path,
        base: (i64, u64),
    ) -> Result<LenientReader, StoreError> {
        let file = disk.open(&path, OpenMode::Read).map_err(StoreError::io("open", &path))?;
        let end = file.len().map_err(StoreError::io("read", &path))?;
        let body = Segment::read_index(disk, index_path)?;
        // The index may not know the last terms, and a salvage replaces all epochs anyway.
        let (marks, terms) = (body.map_or_else(Vec::new, |body| body.marks), Vec::new());
        let header = Segment::stored_header(disk, &path)?;
        let has_packs = header.is_none_or(|header| header.cleaned_ms > 0);
        let reader = Self::new(path, file, end, (marks, terms), base);
        Ok(LenientReader { has_packs, may_guess: true, ..reader })
    }

    /// Reads a live segment up to its current length.
    pub(crate) fn for_segment(segment: &Segment) -> LenientReader {
        let read = |body: &SegmentState| (body.len, (body.marks.clone(), body.terms.clone()));
        let ((len, index), io_error) = match segment.with_index(read) {
            Ok(loaded) => (loaded, OnceCell::new()),
            Err(error) => (segment.with(read), error.into()),
        };
        // The file may have been cut, and a read beyond its end would fail as a whole.
        let end = segment.file.len().map_or(len, |file_len| len.min(file_len));
        let base = (segment.header.base_offset, segment.header.base_index);
        let reader = Self::new(segment.path.clone(), segment.file.clone(), end, index, base);
        LenientReader { has_packs: segment.header.cleaned_ms > 0, io_error, ..reader }
    }

    fn new(
        path: PathBuf,
        file: Arc<dyn DiskFile>,
        end: u64,
        (marks, terms): (Vec<IndexEntry>, Vec<TermStart>),
        (offset, index): (i64, u64),
    ) -> LenientReader {
        let cursor = LogCursor { index, offset: Some(offset), terms: terms.clone() };
        let walker =
            Walker::new(&path, file.clone(), HEADER_BYTES, end, CHUNK_BYTES).with_cursor(cursor);
        LenientReader {
            path,
            base_offset: offset,
            file,
            end,
            marks,
            terms,
            walker,
            intact: true,
            has_packs: false,
            may_guess: false,
            io_error: OnceCell::new(),
        }
    }

    /// Moves to the last sparse index entry up to `index`, and never guesses an index afterward.
    pub(crate) fn exact_from(mut self, index: u64) -> LenientReader {
        let mark = self.marks.iter().rfind(|mark| mark.index <= index && mark.position < self.end);
        if let Some(mark) = mark {
            self.walker = self.walk(mark.position, mark.index, Some(mark.offset));
        }
        LenientReader { may_guess: false, ..self }
    }

    /// Fails if an I/O error has occurred. Skipped data must then not be treated as lost.
    pub(crate) fn check_io(&mut self) -> Result<(), StoreError> {
        self.io_error.take().map_or(Ok(()), Err)
    }

    /// Discards an error, but remembers it if it is an I/O error.
    fn tolerate<T>(&self, result: Result<T, StoreError>) -> Option<T> {
        match result {
            Err(error @ StoreError::Io { .. }) => drop(self.io_error.set(error)),
            Err(_) => {}
            Ok(value) => return Some(value),
        }
        None
    }

    pub(crate) fn next(&mut self) -> Option<(u64, BatchHeader, Bytes)> {
        loop {
            match self.walker.next() {
                Ok(entry) => return entry.map(|entry| (entry.index, entry.header, entry.batch)),
                Err(error) => {
                    tracing::warn!(%error, "skipping unreadable log data");
                    self.intact = false;
                    self.tolerate::<()>(Err(error));
                    self.skip_corrupt()?;
                }
            }
        }
    }

    /// Returns the end offset of the batch at `index`, using the next batch if it is unreadable.
    pub(crate) fn end_offset_at(mut self, index: u64) -> Option<i64> {
        while let Some((entry_index, header, _)) = self.next() {
            if entry_index > index {
                return (entry_index == index + 1).then_some(header.base_offset);
            }
            if let Some(offset) = end_offset_within(entry_index, &header, index) {
                return Some(offset);
            }
        }
        None
    }

    /// Returns the first unreadable index, or the end index if there is none.
    pub(crate) fn first_gap(&mut self) -> u64 {
        let mut next = self.walker.index();
        while let Some((index, header, _)) = self.next() {
            if index != next {
                break;
            }
            next += header.entry_count();
        }
        next
    }

    /// Skips a corrupt batch by its length field, if that leads to a valid batch with a known
    /// index. Otherwise resumes at the next sparse index entry.
    fn skip_corrupt(&mut self) -> Option<()> {
        let exact = || (!self.has_packs).then(|| self.after_length(false)).flatten();
        let guessed = || self.may_guess.then(|| self.after_length(true)).flatten();
        self.walker = exact().or_else(|| self.at_next_mark()).or_else(guessed)?;
        Some(())
    }

    /// Whether a corrupt batch is too large for a range, which may stand for any number of entries.
    pub(crate) fn is_one_entry(&self, at: u64) -> bool {
        self.unchecked_header(at).is_some_and(|h| h.next > at + batch::HEADER_BYTES as u64)
    }

    fn after_length(&self, may_guess: bool) -> Option<Walker> {
        let (mut at, mut offset) = (self.walker.position(), self.walker.offset()?);
        for index in self.walker.index().. {
            (may_guess || self.is_one_entry(at)).then_some(())?;
            if let Some((next, offset)) = self.batch_after(at, index, offset) {
                return Some(self.walk(next, index + 1, Some(offset)));
            }
            // The next batch is corrupt too. It can be skipped if both headers agree.
            let header = self.unchecked_header(at)?;
            (at, offset) = (header.next, offset + i64::from(header.last_offset_delta) + 1);
            if self.unchecked_header(at)?.base_offset != offset {
                break;
            }
        }
        None
    }

    fn unchecked_header(&self, at: u64) -> Option<UncheckedHeader> {
        if at + batch::HEADER_BYTES as u64 > self.end {
            return None;
        }
        let header = self.file.read_vec_at(batch::HEADER_BYTES, at);
        let header = self.tolerate(header.map_err(StoreError::read(&self.path, at)))?;
        let field = |position: usize| (&header[position..]).get_i32();
        let size = batch::PREFIX_BYTES + usize::try_from(field(8)).ok()?;
        (size >= batch::HEADER_BYTES).then(|| UncheckedHeader {
            base_offset: (&header[..]).get_i64(),
            next: at + size as u64,
            last_offset_delta: field(23),
            record_count: field(57),
        })
    }

    /// Returns the position and offset of the batch after a corrupt one, if the length field leads
    /// to a valid batch. The CRC does not cover that batch's base offset, so either the corrupt
    /// batch's header or the following batch must confirm it.
    pub(crate) fn batch_after(&self, at: u64, index: u64, offset: i64) -> Option<(u64, i64)> {
        let UncheckedHeader { next, last_offset_delta, record_count, .. } =
            self.unchecked_header(at)?;
        let mut walker = self.walk(next, index + 1, None);
        let base_offset = self.tolerate(walker.next_stored())??.headers.first()?.base_offset;
        let span = i32::try_from(base_offset.checked_sub(offset)?).ok().filter(|&n| n >= 0)?;
        let is_confirmed = span - 1 == last_offset_delta
            || span == record_count
            || self.tolerate(walker.next_stored()).flatten().is_some();
        is_confirmed.then_some((next, base_offset))
    }

    fn at_next_mark(&self) -> Option<Walker> {
        let position = self.walker.position();
        let mark =
            self.marks.iter().find(|mark| mark.position > position && mark.position < self.end)?;
        Some(self.walk(mark.position, mark.index, Some(mark.offset)))
    }

    fn walk(&self, from: u64, index: u64, offset: Option<i64>) -> Walker {
        let cursor = LogCursor { index, offset, terms: self.terms.clone() };
        Walker::new(&self.path, self.file.clone(), from, self.end, CHUNK_BYTES).with_cursor(cursor)
    }
}
