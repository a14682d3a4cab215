//! The parts of a segment that can go from the page cache to a consumer without being read.
//!
//! They hold only batches that consumers receive, and were written or verified in the file's
//! current cache epoch. They expire, because another process can reload evicted pages unnoticed.

use std::ops::Range;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use headrace_env::DiskFile;
use headrace_wire::batch::BatchHeader;

use super::{IndexEntry, LogCursor, Segment};
use crate::StoreError;

/// A run expires after this many calls of [`Segment::age_verified`], or ten minutes.
const MAX_AGE: u8 = 20;
const MAX_RUNS: usize = 64;
/// A fetch that starts further than this behind an index entry reads its batches instead.
const MAX_SEEK_BYTES: u64 = 512 << 10;
/// Bounds how long one verification delays a truncation.
const MAX_VERIFIED_BYTES: u64 = 16 << 20;

/// The start or end of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Boundary {
    pub(crate) position: u64,
    pub(crate) offset: i64,
}

impl From<IndexEntry> for Boundary {
    fn from(IndexEntry { position, offset, .. }: IndexEntry) -> Boundary {
        Boundary { position, offset }
    }
}

struct Run {
    start: u64,
    end: Boundary,
    age: u8,
}

#[derive(Default)]
pub(super) struct Verified {
    epoch: u64,
    /// Oldest first. They may overlap.
    runs: Vec<Run>,
}

impl Verified {
    fn insert(&mut self, start: u64, end: Boundary) {
        let touches = |run: &&mut Run| (run.start..=run.end.position).contains(&start);
        if let Some(run) = self.runs.iter_mut().rev().take_while(|run| run.age == 0).find(touches) {
            run.end = run.end.max(end);
            return;
        }
        if self.runs.len() == MAX_RUNS {
            self.runs.remove(0);
        }
        self.runs.push(Run { start, end, age: 0 });
    }

    /// Returns where the verified bytes that include `position` end.
    fn end_after(&self, position: u64) -> Option<Boundary> {
        let end_of = |position| {
            let contains = |run: &&Run| (run.start..run.end.position).contains(&position);
            self.runs.iter().filter(contains).map(|run| run.end).max()
        };
        std::iter::successors(end_of(position), |end| end_of(end.position)).last()
    }
}

/// Whole, verified batches in the page cache.
#[derive(Clone)]
pub struct FileRange {
    segment: Arc<Segment>,
    epoch: u64,
    pub positions: Range<u64>,
    /// The offset after the last batch.
    pub next_offset: i64,
}

impl std::fmt::Debug for FileRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FileRange({}, {:?})", self.segment.path.display(), self.positions)
    }
}

impl FileRange {
    pub fn file(&self) -> &dyn DiskFile {
        &*self.segment.file
    }

    pub fn size_bytes(&self) -> usize {
        (self.positions.end - self.positions.start) as usize
    }

    /// Whether the cached bytes are still the verified ones. They may have been evicted since.
    pub fn is_current(&self) -> bool {
        self.file().cache_epoch() == self.epoch
    }

    /// Reads and verifies the batches, for a range that is no longer current or cached. Blocks.
    pub fn read(&self) -> Result<Bytes, StoreError> {
        let Range { start, end } = self.positions;
        let mut walker = self.segment.walk(|mark| mark.position <= start, self.size_bytes());
        let mut data = Vec::with_capacity(self.size_bytes());
        while walker.position() < end {
            let is_wanted = walker.position() >= start;
            let Some(stored) = walker.next_stored()? else { break };
            data.extend_from_slice(if is_wanted { &stored.bytes } else { &[] });
        }
        if (data.len(), walker.offset()) != (self.size_bytes(), Some(self.next_offset)) {
            let (path, reason) = (self.segment.path.clone(), "the segment was truncated".into());
            return Err(StoreError::Corrupt { path, position: start, reason });
        }
        Ok(data.into())
    }
}

impl Segment {
    fn verified(&self) -> MutexGuard<'_, Verified> {
        let mut verified = self.verified.lock().expect("lock poisoned");
        let epoch = self.file.cache_epoch();
        if verified.epoch != epoch {
            *verified = Verified { epoch, runs: Vec::new() };
        }
        verified
    }

    /// Records batches that were just written at `position`.
    pub(super) fn record_written(&self, mut position: u64, headers: &[BatchHeader]) {
        let mut verified = self.verified();
        for header in headers {
            let start = position;
            position += header.size_bytes as u64;
            if !header.is_raft_only() && !header.is_emptied() {
                verified.insert(start, Boundary { position, offset: header.next_offset() });
            }
        }
    }

    /// Records consumers' batches that a read has verified, which began in the cache epoch `epoch`.
    pub(crate) fn record_verified(&self, epoch: u64, start: u64, end: Boundary) {
        let mut verified = self.verified();
        if verified.epoch == epoch {
            verified.insert(start, end);
        }
    }

    pub(crate) fn age_verified(&self) {
        let runs = &mut self.verified().runs;
        runs.iter_mut().for_each(|run| run.age += 1);
        runs.retain(|run| run.age < MAX_AGE);
        runs.shrink_to_fit();
    }

    /// Returns cached, verified batches from the one that contains `offsets.start`, if they have
    /// at least `min_bytes`. The range ends at an index entry or where verification did.
    pub(crate) fn verified_range(
        self: &Arc<Self>,
        offsets: Range<i64>,
        min_bytes: u64,
        max_bytes: u64,
    ) -> Option<FileRange> {
        if self.is_suspect() || self.verified().runs.is_empty() {
            return None;
        }
        let start = self.cached_position_of(offsets.start, min_bytes)?;
        let (epoch, verified_end) = {
            let verified = self.verified();
            (verified.epoch, verified.end_after(start)?)
        };
        let limit = verified_end.position.min(start.saturating_add(max_bytes));
        let limit = limit.min(self.file.written_before());
        let fits = |end: Boundary| end.position <= limit && end.offset <= offsets.end;
        let end = match fits(verified_end) {
            true => verified_end,
            false => self.with(|body| body.seek(|&mark| fits(mark.into())))?.into(),
        };
        let (positions, next_offset) = (start..end.position, end.offset);
        let is_usable =
            end.position >= start + min_bytes.max(1) && self.file.is_cached(positions.clone());
        let range = FileRange { segment: self.clone(), epoch, positions, next_offset };
        (is_usable && range.is_current()).then_some(range)
    }

    /// Verifies the batches from the one that contains `offsets.start`, up to the
    /// first that a consumer must not get as it is. Blocks, and must not overlap a truncation.
    /// Errors are left for an ordinary read to meet.
    pub(crate) fn verify_range(
        self: &Arc<Self>,
        offsets: Range<i64>,
        max_bytes: u64,
    ) -> Option<FileRange> {
        let max_bytes = max_bytes.min(MAX_VERIFIED_BYTES);
        let seek = |body: &super::SegmentState| {
            let after = body.marks.partition_point(|mark| mark.offset <= offsets.start);
            let mark = body.marks[after.checked_sub(1)?];
            let next = body.marks.get(after).map_or(body.len, |next| next.position);
            let latest_start = if mark.offset == offsets.start { mark.position } else { next };
            Some((mark, latest_start, body.len, body.terms.clone()))
        };
        let (mark, latest_start, len, terms) = self.with_index(seek).ok()??;
        let len = len.min(self.file.written_before());
        let end = len.min(latest_start + max_bytes);
        if self.is_suspect() || end <= mark.position {
            return None;
        }
        let mut cursor = LogCursor { index: mark.index, offset: Some(mark.offset), terms };
        // The consumer's next fetch. `prefetch` would load it in small pages, at twice the cost.
        self.file.expect_read_ahead(end, (len - end).min(max_bytes));
        let data = self.file.read_vec_at((end - mark.position) as usize, mark.position).ok()?;
        let epoch = self.file.cache_epoch();
        let (run, next_offset) = verified_run(&data, &mut cursor, &offsets, max_bytes)?;
        let positions = mark.position + run.start..mark.position + run.end;
        let end = Boundary { position: positions.end, offset: next_offset };
        self.record_verified(epoch, positions.start, end);
        Some(FileRange { segment: self.clone(), epoch, positions, next_offset })
    }

    /// Finds the batch that contains `offset` without waiting for the disk, unless fewer than
    /// `min_bytes` can follow.
    fn cached_position_of(&self, offset: i64, min_bytes: u64) -> Option<u64> {
        let (mark, next, len) = self.with_loaded_index(|body| {
            let after = body.marks.partition_point(|mark| mark.offset <= offset);
            let next = body.marks.get(after).map_or(body.len, |mark| mark.position);
            Some((body.marks[after.checked_sub(1)?], next, body.len))
        })??;
        if mark.offset == offset && self.verified().end_after(mark.position).is_some() {
            return Some(mark.position);
        }
        let seek_bytes = next - mark.position;
        let is_worthwhile = seek_bytes <= MAX_SEEK_BYTES
            && len - mark.position >= min_bytes
            && self.verified().end_after(next - 1).is_some();
        if !is_worthwhile || !self.file.is_cached(mark.position..next) {
            return None;
        }
        let mut walker = self.walk(|mark| mark.offset <= offset, seek_bytes as usize);
        let mut batches = std::iter::from_fn(|| walker.next().ok().flatten());
        Some(batches.find(|batch| batch.header.next_offset() > offset)?.position)
    }
}

/// Returns where in `data` the valid batches for a consumer of `offsets` are, and their end offset.
fn verified_run(
    data: &[u8],
    cursor: &mut LogCursor,
    offsets: &Range<i64>,
    max_bytes: u64,
) -> Option<(Range<u64>, i64)> {
    let (mut position, mut run) = (0, None::<(Range<u64>, i64)>);
    while let Ok(header) = BatchHeader::parse(&data[position..]) {
        let end = (position + header.size_bytes) as u64;
        let start = run.as_ref().map_or(position as u64, |(run, _)| run.start);
        let is_wanted = header.next_offset() > offsets.start || run.is_some();
        let is_pack = header.is_raft_only() && header.record_count > 0;
        let is_sendable = !header.is_raft_only()
            && !header.is_emptied()
            && header.next_offset() <= offsets.end
            && end - start <= max_bytes;
        if is_pack
            || (is_wanted && !is_sendable)
            || header.verify_crc(&data[position..]).and_then(|()| cursor.check(&header)).is_err()
        {
            break;
        }
        run = is_wanted.then_some((start..end, header.next_offset()));
        position += header.size_bytes;
    }
    run
}
