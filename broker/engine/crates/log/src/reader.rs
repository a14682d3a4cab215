//! Thread-safe log reads, served from the tail cache or from segments.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, RwLock};

use bytes::Bytes;
use headrace_wire::batch::{self, BatchHeader};
use headrace_wire::scan::{RecordHead, Scan};

use crate::bounds::Bounds;
use crate::segment::{end_offset_within, FileRange, LenientReader, Segment, TermStart, Walker};
use crate::slice::{SliceBuilder, SKIPPED_BYTES_MAX};
use crate::state::{LogState, SharedState, TailBatch};
use crate::types::{LogEnd, LogSlice, LogStart, RangesEnd, TimestampedOffset};
use crate::{LogEntry, LogId, ReadError, StoreError};

/// Bounds on the size of one disk read.
const CHUNK_BYTES_MIN: usize = 64 << 10;
const CHUNK_BYTES_MAX: usize = 8 << 20;
/// Read size when searching for a single batch.
const SEEK_CHUNK_BYTES: usize = 64 << 10;

/// Returns the segments that a read of `bytes` can reach from anywhere in the first one.
fn within_reach(segments: &[Arc<Segment>], bytes: usize) -> Vec<Arc<Segment>> {
    let mut left = bytes.saturating_add(SKIPPED_BYTES_MAX) as u64;
    let passed = segments.iter().skip(1).take_while(|segment| {
        left = left.saturating_sub(segment.len());
        left > 0
    });
    segments[..segments.len().min(passed.count() + 2)].to_vec()
}

/// Estimates the size of a segment's batches from `offset` on.
fn bytes_from(segment: &Segment, offset: i64) -> u64 {
    let (end, len) = segment.with(|body| (body.next_offset, body.len));
    let total = (end - segment.header.base_offset).max(1);
    (u128::from(len) * (end - offset).clamp(0, total) as u128 / total as u128) as u64
}

/// Reads a log. Cheap to clone; stays valid until the log is removed, also across
/// truncation and reset.
#[derive(Clone)]
pub struct LogReader {
    pub(crate) log_id: LogId,
    pub(crate) state: Arc<SharedState>,
    /// Whether any segment was flagged as suspect.
    pub(crate) suspect: Arc<AtomicBool>,
    /// Write-locked during a truncation.
    pub(crate) truncating: Arc<RwLock<()>>,
}

impl std::fmt::Debug for LogReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LogReader({})", self.log_id)
    }
}

impl LogReader {
    pub(crate) fn with<T>(&self, read: impl FnOnce(&LogState) -> T) -> T {
        read(&self.state.read())
    }

    #[inline]
    fn bounds(&self) -> Bounds {
        self.state.bounds()
    }

    /// Flags an unreadable segment for verification and repair.
    pub(crate) fn flag_suspect(&self, segment: &Segment) {
        segment.flag_suspect();
        self.suspect.store(true, Ordering::Release);
    }

    pub(crate) fn has_suspect(&self) -> bool {
        self.suspect.load(Ordering::Relaxed)
    }

    /// Whether a segment was flagged since the last call.
    pub(crate) fn take_suspect(&self) -> bool {
        self.has_suspect() && self.suspect.swap(false, Ordering::AcqRel)
    }

    /// Reads take no lock, so a truncation can shorten or overwrite the file under them. A read
    /// that fails is therefore repeated while no truncation can run.
    fn despite_truncation<T, E>(&self, read: impl Fn() -> Result<T, E>) -> Result<T, E> {
        read().or_else(|_| {
            let _guard = self.truncating.read();
            read()
        })
    }

    fn flag_on_error<T>(
        &self,
        segment: &Segment,
        read: Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        read.inspect_err(|_| self.flag_suspect(segment))
    }

    /// The oldest index in the log; `last_index() + 1` when it is empty.
    #[inline]
    pub fn first_index(&self) -> u64 {
        self.bounds().start_index + 1
    }

    /// The newest index, or the start index if the log is empty.
    #[inline]
    pub fn last_index(&self) -> u64 {
        self.bounds().last_index
    }

    pub fn end(&self) -> LogEnd {
        self.with(|s| LogEnd { index: s.last_index, term: s.last_term(), offset: s.end_offset })
    }

    /// The newest entry's term, or the start term if the log is empty.
    pub fn last_term(&self) -> u64 {
        self.with(LogState::last_term)
    }

    /// The term at `index`, for `first_index() - 1 ..= last_index()`.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        match self.bounds() {
            bounds if (bounds.term_index..=bounds.last_index).contains(&index) => Some(bounds.term),
            _ => self.with(|s| s.term_at(index)),
        }
    }

    pub fn start(&self) -> LogStart {
        self.with(|s| s.start.clone())
    }

    #[inline]
    pub fn start_offset(&self) -> i64 {
        self.bounds().start_offset
    }

    /// The log end offset, which the next record will receive.
    #[inline]
    pub fn end_offset(&self) -> i64 {
        self.bounds().end_offset
    }

    /// No record below this offset has an older record with the same key before it.
    pub fn compacted_offset(&self) -> i64 {
        self.with(|state| state.compacted_offset.max(state.start.offset))
    }

    /// The part of [`LogReader::compacted_offset`] that no replay of the journal can undo.
    pub fn durably_compacted_offset(&self) -> i64 {
        self.with(|state| state.undoable.freed.max(state.start.offset))
    }

    pub fn ranges_end(&self) -> RangesEnd {
        self.with(|state| state.ranges_end)
    }

    /// Returns the first index and offset of the active segment, or zeros if there is none.
    pub fn active_start(&self) -> (u64, i64) {
        let start = |active: &Arc<Segment>| (active.header.base_index, active.header.base_offset);
        self.with(|state| state.segments.last().map_or((0, 0), start))
    }

    /// Returns the terms of the entries in `indexes`.
    pub fn terms_in(&self, indexes: Range<u64>) -> BTreeSet<u64> {
        self.with(|s| {
            let later = s.terms.iter().filter(|mark| indexes.contains(&mark.index));
            later.map(|mark| mark.term).chain(s.term_at(indexes.start)).collect()
        })
    }

    pub fn size_bytes(&self) -> u64 {
        self.with(|s| s.segments.iter().map(|segment| segment.len()).sum())
    }

    /// Estimates the size of the batches from `offset` on, without reading from disk.
    pub fn bytes_from(&self, offset: i64) -> u64 {
        self.with(|s| s.segments_from_offset(offset).iter().map(|s| bytes_from(s, offset)).sum())
    }

    /// Returns the size of the segments that begin at or after `offset`. Unlike
    /// [`LogReader::bytes_from`], it never counts an earlier record.
    pub fn segment_bytes_from(&self, offset: i64) -> u64 {
        self.with(|s| {
            let later = s.segments.iter().rev().take_while(|s| s.header.base_offset >= offset);
            later.map(|segment| segment.len()).sum()
        })
    }

    /// The offset after the batch at `index`, for `first_index() - 1 ..= last_index()`; clamped
    /// to what the log holds. An unreadable batch gives the log start, so use this only where a
    /// lower bound is safe.
    pub fn end_offset_at(&self, index: u64) -> i64 {
        self.try_end_offset_at(index).unwrap_or_else(|| self.start_offset())
    }

    /// Like [`LogReader::end_offset_at`], but returns `None` if the batch is unreadable.
    #[inline]
    pub fn try_end_offset_at(&self, index: u64) -> Option<i64> {
        match self.bounds() {
            bounds if index >= bounds.last_index => Some(bounds.end_offset),
            _ => self.find_end_offset(index),
        }
    }

    fn find_end_offset(&self, index: u64) -> Option<i64> {
        let (cached, segment) = self.with(|s| {
            let cached = if index >= s.last_index {
                Some(s.end_offset)
            } else if index <= s.start.index {
                Some(s.start.offset)
            } else {
                // The batch before a new one may have left the cache long ago.
                let next = s.tail_at(index + 1).map(|next| next.header.base_offset);
                next.or_else(|| Some(s.evicted_at(index)?.0.next_offset()))
            };
            let first = cached
                .is_none()
                .then(|| s.segments_from_index(index))
                .and_then(|segments| segments.first().cloned());
            (cached, first)
        });
        let Some(segment) = segment else { return cached };
        let mut walker = segment.walk(|mark| mark.index <= index, SEEK_CHUNK_BYTES);
        while let Ok(Some(entry)) = self.flag_on_error(&segment, walker.next()) {
            if let Some(offset) = end_offset_within(entry.index, &entry.header, index) {
                return Some(offset);
            }
        }
        // This batch or an earlier one is corrupt, so retry while skipping corrupt batches.
        let next = LenientReader::for_segment(&segment).end_offset_at(index);
        next.or_else(|| segment.with(|b| (b.next_index == index + 1).then_some(b.next_offset)))
    }

    /// Entries `low..high`: at least one, then as many as fit into `max_bytes`. The last range may
    /// extend beyond `high`. If `low` is within a range, its base offset is only a lower bound.
    ///
    /// # Errors
    /// `Compacted` below the start; `Corrupt` or `Io` when they cannot be read.
    pub fn entries(
        &self,
        low: u64,
        high: u64,
        max_bytes: u64,
    ) -> Result<Vec<LogEntry>, StoreError> {
        self.despite_truncation(|| self.try_entries(low, high, max_bytes))
    }

    /// Whether [`LogReader::entries`] can start at `index` without reading from disk.
    pub fn is_cached(&self, index: u64) -> bool {
        self.with(|s| s.tail_at(index).is_some())
    }

    /// Returns a prefix of `low..high` if those entries have recently left the tail cache, and
    /// otherwise nothing. Except for control batches, the entries have a header but no records.
    pub fn evicted_headers(&self, low: u64, high: u64) -> Vec<LogEntry> {
        self.with(|s| {
            let entry = |index| {
                let (header, batch) = s.evicted_at(index)?;
                let batch = match header.is_control() {
                    true => batch.clone(),
                    false => header.without_records().into(),
                };
                Some(LogEntry { index, term: header.leader_epoch as u64, batch })
            };
            (low..high).map_while(entry).collect()
        })
    }

    fn try_entries(
        &self,
        low: u64,
        high: u64,
        max_bytes: u64,
    ) -> Result<Vec<LogEntry>, StoreError> {
        let mut out: Vec<LogEntry> = Vec::new();
        let mut taken_bytes = 0u64;
        let mut take = |out: &mut Vec<LogEntry>, index, header: &BatchHeader, batch: Bytes| {
            let fits = out.is_empty() || taken_bytes + batch.len() as u64 <= max_bytes;
            if index < high && fits {
                taken_bytes += batch.len() as u64;
                out.push(LogEntry { index, term: header.leader_epoch as u64, batch });
                return true;
            }
            false
        };
        if low < self.first_index() {
            return Err(StoreError::Compacted(self.log_id));
        }
        let (tail, segments) = self.with(|s| {
            let tail = s.tail_at(low).is_some();
            let mut index = low;
            while let Some(entry) = s.tail_at(index).filter(|_| tail) {
                if !take(&mut out, index, &entry.header, entry.batch.clone()) {
                    break;
                }
                index += 1;
            }
            let cold = !tail && low <= s.last_index;
            let segments = if cold { s.segments_from_index(low) } else { &[] };
            (tail, within_reach(segments, max_bytes as usize))
        });
        if tail {
            return Ok(out);
        }
        let chunk = usize::try_from(max_bytes).unwrap_or(usize::MAX);
        let chunk = chunk.clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        for segment in segments {
            let mut walker = segment.walk(|mark| mark.index <= low, chunk);
            while let Some(entry) = self.flag_on_error(&segment, walker.next())? {
                let (header, next) = (entry.header, entry.next_index());
                let batch = match entry.index {
                    _ if next <= low => continue,
                    index if index >= low => entry.batch,
                    _ => self.end_of_range(&header, next - low),
                };
                // A corrupt batch after the last one must not fail the read.
                if !take(&mut out, entry.index.max(low), &header, batch) || next >= high {
                    return Ok(out);
                }
            }
        }
        Ok(out)
    }

    /// Returns the last `entries` entries of a range.
    fn end_of_range(&self, range: &BatchHeader, entries: u64) -> Bytes {
        let base_offset = self.start_offset().clamp(range.base_offset, range.next_offset());
        let offsets = (range.next_offset() - base_offset) as i32;
        batch::range(base_offset, range.leader_epoch, entries, offsets).into()
    }

    /// Like [`LogReader::read`], but returns `None` instead of reading from disk.
    pub fn read_cached(
        &self,
        offset: i64,
        max_bytes: usize,
        upto_offset: i64,
        min_one: bool,
    ) -> Result<Option<LogSlice>, ReadError> {
        let mut slice = SliceBuilder::new(offset, max_bytes, upto_offset, min_one);
        let segments = self.take_cached(offset, &mut slice)?;
        Ok(segments.is_empty().then(|| slice.finish()))
    }

    /// Locates the batches that [`LogReader::read`] would begin with, if at least `min_bytes` of
    /// them are verified and in the page cache. Never waits for the disk.
    pub fn file_range(
        &self,
        offsets: Range<i64>,
        min_bytes: usize,
        max_bytes: usize,
    ) -> Option<FileRange> {
        let segment = self.with(|s| {
            let is_stored = (s.start.offset..s.end_offset).contains(&offsets.start);
            // Copying small or few batches from the tail cache costs less than checking the file.
            let first = s.tail.partition_point(|t| t.header.next_offset() <= offsets.start);
            let is_cheap = |t: &TailBatch| {
                let estimated_bytes = t.batch.len().saturating_mul(s.tail.len() - first);
                let is_small = t.batch.len() < min_bytes || estimated_bytes / 8 < min_bytes;
                t.header.base_offset <= offsets.start && is_small
            };
            if s.tail.get(first).is_some_and(is_cheap) {
                return None;
            }
            s.segments_from_offset(offsets.start).first().filter(|_| is_stored).cloned()
        })?;
        segment.verified_range(offsets, min_bytes as u64, max_bytes as u64)
    }

    /// Estimates how much [`LogReader::verify_range`] could return for `offset`. Returns 0 if the
    /// tail cache has it.
    pub fn uncached_bytes(&self, offset: i64) -> u64 {
        self.with(|s| {
            let is_cached = s.tail.front().is_some_and(|t| t.header.base_offset <= offset);
            let segment = s.segments_from_offset(offset).first().filter(|_| !is_cached)?;
            let buffered = segment.len().saturating_sub(segment.file.written_before());
            Some(bytes_from(segment, offset).saturating_sub(buffered))
        })
        .unwrap_or(0)
    }

    /// Like [`LogReader::file_range`], but first loads and verifies the batches, which blocks.
    pub fn verify_range(&self, offsets: Range<i64>, max_bytes: usize) -> Option<FileRange> {
        let _guard = self.truncating.read();
        let segment = self.with(|s| {
            let is_stored = (s.start.offset..s.end_offset).contains(&offsets.start);
            s.segments_from_offset(offsets.start).first().filter(|_| is_stored).cloned()
        })?;
        segment.verify_range(offsets, max_bytes as u64)
    }

    /// Returns the size of the batches that end within `offsets`, if they are recent enough for
    /// their headers to be in memory.
    pub fn recent_bytes(&self, offsets: Range<i64>) -> Option<usize> {
        self.with(|s| {
            let (mut next, mut bytes) = (offsets.start, 0);
            for batches in [&s.evicted, &s.tail] {
                let first = batches.partition_point(|batch| batch.header.next_offset() <= next);
                for TailBatch { header, .. } in batches.range(first..) {
                    if next >= offsets.end || header.base_offset > next {
                        break;
                    }
                    next = header.next_offset();
                    bytes += if header.is_raft_only() { 0 } else { header.size_bytes };
                }
            }
            (next >= offsets.end).then_some(bytes)
        })
    }

    /// Fills `slice` from the tail cache. On a miss, returns the segments to read instead.
    fn take_cached(
        &self,
        offset: i64,
        slice: &mut SliceBuilder,
    ) -> Result<Vec<Arc<Segment>>, ReadError> {
        self.with(|s| {
            if offset < s.start.offset || offset > s.end_offset {
                return Err(ReadError::OutOfRange { start: s.start.offset, end: s.end_offset });
            }
            let hot = s.tail.front().is_some_and(|t| t.header.base_offset <= offset);
            if !hot {
                return Ok(if offset < s.end_offset {
                    within_reach(s.segments_from_offset(offset), slice.max_bytes)
                } else {
                    Vec::new()
                });
            }
            let position = s.tail.partition_point(|t| t.header.next_offset() <= offset);
            for entry in s.tail.range(position..) {
                if !slice.take(&entry.header, &entry.batch) {
                    break;
                }
            }
            Ok(Vec::new())
        })
    }

    /// Reads up to `max_bytes` of batches, starting with the one that contains `offset`. No batch
    /// extends past `upto_offset` (the high watermark or log end offset). With `min_one`, the first
    /// batch is returned regardless of size (KIP-74).
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        upto_offset: i64,
        min_one: bool,
    ) -> Result<LogSlice, ReadError> {
        self.despite_truncation(|| self.try_read(offset, max_bytes, upto_offset, min_one))
    }

    fn try_read(
        &self,
        offset: i64,
        max_bytes: usize,
        upto_offset: i64,
        min_one: bool,
    ) -> Result<LogSlice, ReadError> {
        let mut slice = SliceBuilder::new(offset, max_bytes, upto_offset, min_one);
        let chunk = max_bytes.clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        loop {
            let from = slice.next_offset();
            for segment in self.take_cached(from, &mut slice)? {
                let mut walker = segment.walk(|mark| mark.offset <= from, chunk);
                if !self.flag_on_error(&segment, slice.take_from(&segment, &mut walker))? {
                    walker.read_ahead();
                    return Ok(slice.finish());
                }
            }
            // Some clients advance only past a record, however many empty batches precede it.
            if !slice.is_empty() || slice.next_offset() == from {
                return Ok(slice.finish());
            }
        }
    }

    /// Finds the first record in `from_offset..upto_offset` at or after `timestamp_ms`.
    pub fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
        from_offset: i64,
        upto_offset: i64,
    ) -> Result<Option<TimestampedOffset>, StoreError> {
        self.despite_truncation(|| {
            self.try_offset_for_timestamp(timestamp_ms, from_offset, upto_offset)
        })
    }

    fn try_offset_for_timestamp(
        &self,
        timestamp_ms: i64,
        from_offset: i64,
        upto_offset: i64,
    ) -> Result<Option<TimestampedOffset>, StoreError> {
        let (segments, start) =
            self.with(|s| (s.segments.clone(), s.start.offset.max(from_offset)));
        for segment in segments {
            if segment.with(|body| body.max_timestamp_ms) < timestamp_ms {
                continue;
            }
            let mut walker =
                segment.walk(|mark| mark.max_before_ms < timestamp_ms, SEEK_CHUNK_BYTES);
            while let Some(entry) = self.flag_on_error(&segment, walker.next())? {
                let header = entry.header;
                let passed = header.base_offset >= upto_offset;
                if passed && !header.is_raft_only() {
                    return Ok(None);
                }
                let candidate = !header.is_control()
                    && header.max_timestamp_ms >= timestamp_ms
                    && header.last_offset() >= start;
                if candidate {
                    let hit = first_record(&header, &entry.batch, |record| {
                        record.timestamp_ms >= timestamp_ms && record.offset >= start
                    });
                    if hit.is_some() {
                        return Ok(hit.filter(|hit| hit.offset < upto_offset));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Finds the earliest record with the maximum timestamp in `from_offset..upto_offset`.
    pub fn max_timestamp(
        &self,
        from_offset: i64,
        upto_offset: i64,
    ) -> Result<Option<TimestampedOffset>, StoreError> {
        self.despite_truncation(|| self.try_max_timestamp(from_offset, upto_offset))
    }

    fn try_max_timestamp(
        &self,
        from_offset: i64,
        upto_offset: i64,
    ) -> Result<Option<TimestampedOffset>, StoreError> {
        let (mut segments, start) =
            self.with(|s| (s.segments.clone(), s.start.offset.max(from_offset)));
        let mut best: Option<TimestampedOffset> = None;
        segments.sort_by_key(|s| -s.with(|body| body.max_timestamp_ms));
        for segment in segments {
            let max_ms = segment.with(|body| body.max_timestamp_ms);
            if best.is_some_and(|best| best.timestamp_ms > max_ms) {
                break;
            }
            let newest =
                self.flag_on_error(&segment, max_timestamp_in(&segment, start, upto_offset))?;
            best = newer(best, newest);
        }
        Ok(best)
    }

    /// Returns the leader epoch of the last record at or before `offset`, even if it was deleted,
    /// or -1 if there never was one.
    pub fn epoch_at(&self, offset: i64) -> i32 {
        self.with(|s| {
            // An epoch that begins at the end has no records yet.
            let last = offset.min(s.end_offset - 1);
            let next = s.terms.partition_point(|t| t.offset <= last);
            let deleted = (s.start.offset > 0).then_some(s.start.term);
            let last_term = next.checked_sub(1).map(|position| s.terms[position].term).or(deleted);
            last_term.map_or(-1, |term| i32::try_from(term).unwrap_or(i32::MAX))
        })
    }

    /// Returns the largest epoch up to `epoch` with records at or after `from_offset`, and its end
    /// offset (KIP-320).
    ///
    /// The latest epoch ends at the log end. An epoch whose records were all deleted ends at the
    /// log start, where its consumers resume. A future epoch returns (-1, -1).
    pub fn epoch_end_offset(&self, epoch: i32, from_offset: i64) -> (i32, i64) {
        self.with(|s| {
            let Some(requested) =
                u64::try_from(epoch).ok().filter(|&requested| requested <= s.last_term())
            else {
                return (-1, -1);
            };
            let start = s.start.offset.max(from_offset);
            if requested == s.last_term() {
                return (epoch, s.end_offset.max(start));
            }
            let start_of = |mark: &TermStart| mark.offset.max(start);
            let next = s.terms.partition_point(|mark| mark.term <= requested);
            let end = s.terms.get(next).map_or(start, start_of);
            let has_records = |mark: &&TermStart| start_of(mark) < end;
            let latest = s.terms[..next].iter().rev().find(has_records);
            (latest.map_or(epoch, |mark| i32::try_from(mark.term).unwrap_or(i32::MAX)), end)
        })
    }
}

/// Returns the record with the larger timestamp, or the lower offset on a tie.
fn newer(
    left: Option<TimestampedOffset>,
    right: Option<TimestampedOffset>,
) -> Option<TimestampedOffset> {
    left.into_iter().chain(right).max_by_key(|record| (record.timestamp_ms, -record.offset))
}

/// Finds the record with the maximum timestamp in `start..upto` within a segment.
///
/// Scans backward one index interval at a time. Timestamps usually increase and each index entry
/// stores the maximum before it, so one interval is usually enough.
fn max_timestamp_in(
    segment: &Segment,
    start: i64,
    upto: i64,
) -> Result<Option<TimestampedOffset>, StoreError> {
    let (marks, mut end) = segment.with_index(|body| (body.marks.clone(), body.len))?;
    let mut best: Option<TimestampedOffset> = None;
    for mark in marks.iter().rev() {
        let (path, file) = (&segment.path, segment.file.clone());
        let scan_end = if mark.offset < upto { end } else { mark.position };
        let mut walker = Walker::new(path, file, mark.position, scan_end, SEEK_CHUNK_BYTES);
        let mut interval_best: Option<TimestampedOffset> = None;
        while let Some(entry) = walker.next()? {
            let header = entry.header;
            let inside = header.base_offset < upto && header.last_offset() >= start;
            let max_ms = header.max_timestamp_ms;
            if inside
                && interval_best.is_none_or(|interval_best| max_ms > interval_best.timestamp_ms)
                && !header.is_control()
            {
                interval_best = first_record(&header, &entry.batch, |r| r.timestamp_ms >= max_ms)
                    .or(interval_best);
            }
        }
        best = newer(best, interval_best);
        end = mark.position;
        let settled = best.is_some_and(|best| best.timestamp_ms > mark.max_before_ms);
        if settled || mark.offset <= start {
            break;
        }
    }
    Ok(best)
}

fn first_record(
    header: &BatchHeader,
    batch: &[u8],
    predicate: impl Fn(&RecordHead) -> bool,
) -> Option<TimestampedOffset> {
    let RecordHead { offset, timestamp_ms, .. } =
        Scan::new(*header, batch).ok()?.flatten().find(predicate)?;
    Some(TimestampedOffset { offset, timestamp_ms, epoch: header.leader_epoch })
}
