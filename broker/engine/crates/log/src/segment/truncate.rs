//! Shortens a segment. A range that a truncation would split is removed as a whole.

use std::sync::atomic::Ordering;

use headrace_env::{Disk, DiskFile, OpenMode};

use super::{
    Frame, LenientReader, LocatedBatch, LogCursor, Next, Segment, SegmentState, Walker,
    HEADER_BYTES, REWRITE_BYTES,
};
use crate::StoreError;

/// What a truncation keeps of a segment.
pub(crate) struct Prefix {
    kept: SegmentState,
    /// If the truncation splits a pack, `kept` ends before it, and these are its earlier batches.
    rest: Vec<LocatedBatch>,
}

impl Segment {
    /// Copies the entries before `index` of a quarantined segment back to its original path.
    pub(crate) fn copy_prefix(&self, disk: &dyn Disk, index: u64) -> Result<Segment, StoreError> {
        let Prefix { kept: body, rest } = self.prefix(index)?;
        let copy = || {
            let file = disk.open(&self.path, OpenMode::Create)?;
            file.set_len(0)?;
            file.write_all_at(&self.header.encode(), 0)?;
            let mut position = HEADER_BYTES;
            while position < body.len {
                let part = (body.len - position).min(REWRITE_BYTES as u64);
                file.write_all_at(&self.file.read_vec_at(part as usize, position)?, position)?;
                position += part;
            }
            Ok(file)
        };
        let file = copy().map_err(StoreError::io("write", &self.path))?;
        let segment = Segment::new(disk, self.path.clone(), file, self.header, body);
        segment.append_located(rest)?;
        segment.file.sync_data().map_err(StoreError::io("sync", &self.path))?;
        segment.with_mtime_of(self)
    }

    /// Finds what a truncation at `index` keeps. The index file is removed first, so that it never
    /// covers overwritten bytes, and so that the next start detects any corruption met here.
    pub(crate) fn prepare_truncation(
        &self,
        disk: &dyn Disk,
        index: u64,
    ) -> Result<Prefix, StoreError> {
        self.dirty.store(true, Ordering::Release);
        self.remove_index(disk)?;
        self.prefix(index)
    }

    /// Removes the entries after a prefix.
    pub(crate) fn truncate(
        &self,
        disk: &dyn Disk,
        Prefix { kept, rest }: Prefix,
    ) -> Result<(), StoreError> {
        // A checkpoint may have written the index file again.
        self.remove_index(disk)?;
        // Sync now. Recovery keeps valid batches beyond the journal, so a power loss could
        // otherwise restore truncated batches after their replacements.
        self.set_len(kept.len)?;
        self.sync()?;
        *self.body.write().expect("lock poisoned") = kept;
        self.append_located(rest)
    }

    /// Extends a torn tail backward until the last index interval is intact. A bad sector does not
    /// stop where the index file ends, and readers could not find what recovery appends behind it.
    pub(super) fn forget_corrupt_end(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        loop {
            let end = self.next_index();
            let mut reader = LenientReader::for_segment(self).exact_from(end);
            let gap = reader.first_gap();
            reader.check_io()?;
            if gap >= end {
                return Ok(());
            }
            let Prefix { kept, .. } = self.prepare_truncation(disk, gap)?;
            *self.body.write().expect("lock poisoned") = kept;
        }
    }

    fn append_located(&self, batches: Vec<LocatedBatch>) -> Result<(), StoreError> {
        let (parts, headers): (Vec<_>, Vec<_>) =
            batches.into_iter().map(|entry| (entry.batch, entry.header)).unzip();
        self.append_buffered(parts.into_iter(), &headers).and_then(|()| self.write_buffer())
    }

    /// Returns the part of the file before `index`.
    fn prefix(&self, index: u64) -> Result<Prefix, StoreError> {
        let body = self.with_index(SegmentState::clone)?;
        if index >= body.next_index {
            // Nothing is read, so corruption here cannot prevent the removal of later segments.
            return Ok(Prefix { kept: body, rest: Vec::new() });
        }
        let entry = body.seek(|mark| mark.index <= index);
        let mut kept = SegmentState::empty(&self.header, 1);
        kept.interval_bytes = body.interval_bytes;
        if let Some(mark) = entry {
            kept.len = mark.position;
            kept.next_index = mark.index;
            kept.next_offset = mark.offset;
            kept.max_timestamp_ms = mark.max_before_ms;
            kept.first_timestamp_ms = body.first_timestamp_ms;
            kept.marks = body.marks.iter().filter(|m| m.index < mark.index).copied().collect();
            kept.terms = body.terms.iter().filter(|t| t.index < mark.index).copied().collect();
        }
        let walk = |kept: &SegmentState| {
            let (index, offset) = (kept.next_index, Some(kept.next_offset));
            let cursor = LogCursor { index, offset, ..LogCursor::default() };
            Walker::new(&self.path, self.file.clone(), kept.len, body.len, 256 << 10)
                .with_cursor(cursor)
        };
        let (mut walker, mut rest) = (walk(&kept), Vec::new());
        while kept.next_index < index {
            let next = match walker.next_frame(usize::MAX) {
                Ok(next) => next,
                Err(error) => {
                    self.keep_damaged(&mut kept, &body).ok_or(error)?;
                    walker = walk(&kept);
                    continue;
                }
            };
            match next {
                Next::Batch(frame) if walker.index() > index => {
                    if let Frame::Pack(_, batches) = frame {
                        rest.extend(batches.into_iter().filter(|b| b.next_index() <= index));
                    }
                    break;
                }
                Next::Batch(frame) => {
                    let stored = frame.stored();
                    kept.record_stored(stored.bytes.len(), &stored.headers);
                }
                Next::TooLarge | Next::End => {
                    let (path, reason) = (self.path.clone(), format!("entry {index} is missing"));
                    return Err(StoreError::Corrupt { path, position: kept.len, reason });
                }
            }
        }
        // Keep the in-memory terms, because the epochs just read are not covered by a CRC.
        kept.terms = body.terms.iter().filter(|t| t.index < kept.next_index).copied().collect();
        // The walk has missed the ranges before its start, so these are upper bounds.
        kept.ranges_end = body.ranges_end;
        kept.ranges_end.limit(kept.next_index - 1, kept.next_offset);
        kept.folded = body.folded.min(kept.next_index - self.header.base_index);
        Ok(Prefix { kept, rest })
    }

    /// Counts a corrupt batch as one entry and flags it for repair. Returns `None` if the batch
    /// cannot be skipped safely.
    fn keep_damaged(&self, kept: &mut SegmentState, original: &SegmentState) -> Option<()> {
        if self.header.cleaned_ms > 0 {
            return None; // It may be a pack with any number of entries.
        }
        let reader = LenientReader::for_segment(self);
        reader.is_one_entry(kept.len).then_some(())?;
        let (next, offset) = reader.batch_after(kept.len, kept.next_index, kept.next_offset)?;
        self.flag_suspect();
        (kept.len, kept.next_index, kept.next_offset) = (next, kept.next_index + 1, offset);
        // The batch's timestamps are unknown. Use the segment's so that retention is not early.
        kept.max_timestamp_ms = original.max_timestamp_ms;
        kept.first_timestamp_ms = original.first_timestamp_ms;
        Some(())
    }
}
