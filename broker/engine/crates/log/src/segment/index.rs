//! A segment's extent and sparse index, and their encoding in the index file.
//!
//! The file ends with a summary, the summary's length and the file's checksum. The summary is
//! encoded like a file without index entries. Releases before 0.4.0 ignore it.

use bytes::{BufMut, Bytes, BytesMut};
use headrace_wire::batch::BatchHeader;

use super::{Header, HEADER_BYTES, NO_TIMESTAMP_MS, VERSION};
use crate::codec::{self, Decoded, Malformed};
use crate::types::RangesEnd;

/// The version of a file whose segment has ranges.
const WITH_RANGES: u16 = 2;
const INDEX_MAGIC: &[u8; 8] = b"HRSGINDX";
/// At this many index entries, every other one is dropped and the interval doubles.
const MARKS_MAX: usize = 8192;

/// A sparse index entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexEntry {
    pub(crate) index: u64,
    pub(crate) offset: i64,
    pub(crate) position: u64,
    /// The largest timestamp before this batch in the segment.
    pub(crate) max_before_ms: i64,
}

/// The first entry of a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TermStart {
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) offset: i64,
}

/// The extent and index of a segment's valid data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentState {
    pub(crate) len: u64,
    pub(crate) next_index: u64,
    pub(crate) next_offset: i64,
    pub(crate) max_timestamp_ms: i64,
    /// Used for time-based rolling.
    pub(crate) first_timestamp_ms: i64,
    pub(crate) marks: Vec<IndexEntry>,
    /// `marks` is empty because it is not loaded.
    pub(super) is_summary: bool,
    pub(crate) terms: Vec<TermStart>,
    pub(crate) ranges_end: RangesEnd,
    /// How many more entries than batches there are, because of ranges.
    pub(crate) folded: u64,
    pub(super) interval_bytes: u64,
    next_mark_at: u64,
}

impl SegmentState {
    pub(super) fn empty(header: &Header, interval_bytes: u32) -> SegmentState {
        SegmentState {
            len: HEADER_BYTES,
            next_index: header.base_index,
            next_offset: header.base_offset,
            max_timestamp_ms: NO_TIMESTAMP_MS,
            first_timestamp_ms: NO_TIMESTAMP_MS,
            marks: Vec::new(),
            is_summary: false,
            terms: Vec::new(),
            ranges_end: RangesEnd::default(),
            folded: 0,
            interval_bytes: u64::from(interval_bytes.max(1)),
            next_mark_at: 0,
        }
    }

    /// Records an appended batch.
    pub(crate) fn record_batch(&mut self, header: &BatchHeader) {
        self.record_stored(header.size_bytes, std::slice::from_ref(header));
    }

    /// Records appended batches of one term that together occupy `bytes`.
    pub(super) fn record_stored(&mut self, bytes: usize, headers: &[BatchHeader]) {
        let Some(first) = headers.first() else { return };
        let term = first.leader_epoch as u64;
        if self.terms.last().is_none_or(|last| last.term != term) {
            let (index, offset) = (self.next_index, self.next_offset);
            self.terms.push(TermStart { term, index, offset });
        }
        if self.len >= self.next_mark_at {
            self.mark();
        }
        self.len += bytes as u64;
        for header in headers {
            self.next_index += header.entry_count();
            self.folded += header.entry_count() - 1;
            self.ranges_end.record(self.next_index - 1, header);
        }
        self.next_offset = headers[headers.len() - 1].next_offset();
        for header in headers.iter().filter(|header| !header.is_raft_only()) {
            self.max_timestamp_ms = self.max_timestamp_ms.max(header.max_timestamp_ms);
            if self.first_timestamp_ms == NO_TIMESTAMP_MS {
                self.first_timestamp_ms = header.max_timestamp_ms;
            }
        }
    }

    fn mark(&mut self) {
        self.marks.push(IndexEntry {
            index: self.next_index,
            offset: self.next_offset,
            position: self.len,
            max_before_ms: self.max_timestamp_ms,
        });
        if self.marks.len() >= MARKS_MAX {
            let mut keep = false;
            self.marks.retain(|_| {
                keep = !keep;
                keep
            });
            self.interval_bytes *= 2;
        }
        self.next_mark_at = self.len + self.interval_bytes;
    }

    /// Returns the last index entry that satisfies `before`.
    pub(crate) fn seek(&self, before: impl Fn(&IndexEntry) -> bool) -> Option<IndexEntry> {
        let at = self.marks.partition_point(before);
        at.checked_sub(1).map(|at| self.marks[at])
    }

    /// Returns the state without its index entries.
    pub(super) fn summary(&self) -> SegmentState {
        SegmentState { marks: Vec::new(), is_summary: true, terms: self.terms.clone(), ..*self }
    }

    /// Decodes the summary from the last bytes of an index file.
    pub(super) fn decode_summary(mut end: Bytes) -> Option<SegmentState> {
        let len = codec::u32(&mut end.split_off(end.len().checked_sub(8)?)).ok()?;
        let summary = end.split_off(end.len().checked_sub(len as usize)?);
        Some(Self::decode(summary).ok()?.summary())
    }

    pub(super) fn encode(&self) -> Bytes {
        let (mut out, summary) = (self.fields(), codec::with_checksum(self.summary().fields()));
        out.put_slice(&summary);
        out.put_u32(u32::try_from(summary.len()).expect("a summary is far below 4 GiB"));
        codec::with_checksum(out)
    }

    fn fields(&self) -> BytesMut {
        let mut out = BytesMut::new();
        out.put_slice(INDEX_MAGIC);
        if self.ranges_end == RangesEnd::default() && self.folded == 0 {
            out.put_u16(VERSION);
        } else {
            out.put_u16(WITH_RANGES);
            out.put_u64(self.ranges_end.index);
            out.put_i64(self.ranges_end.offset);
            out.put_u64(self.folded);
        }
        for number in [self.len, self.next_index, self.interval_bytes, self.next_mark_at] {
            out.put_u64(number);
        }
        for number in [self.next_offset, self.max_timestamp_ms, self.first_timestamp_ms] {
            out.put_i64(number);
        }
        out.put_u32(u32::try_from(self.marks.len()).expect("below MARKS_MAX"));
        for mark in &self.marks {
            out.put_u64(mark.index);
            out.put_i64(mark.offset);
            out.put_u64(mark.position);
            out.put_i64(mark.max_before_ms);
        }
        out.put_u32(u32::try_from(self.terms.len()).expect("the term count fits in u32"));
        for term in &self.terms {
            out.put_u64(term.term);
            out.put_u64(term.index);
            out.put_i64(term.offset);
        }
        out
    }

    pub(super) fn decode(data: Bytes) -> Decoded<SegmentState> {
        let from = &mut codec::verify_checksum(data)?;
        if from.len() < 8 || from.split_to(8) != INDEX_MAGIC[..] {
            return Err(Malformed);
        }
        let (ranges_end, folded) = match codec::u16(from)? {
            VERSION => (RangesEnd::default(), 0),
            WITH_RANGES => {
                let end = RangesEnd { index: codec::counter(from)?, offset: codec::i64(from)? };
                (end, codec::counter(from)?)
            }
            _ => return Err(Malformed),
        };
        let (len, next_index) = (codec::counter(from)?, codec::counter(from)?);
        let (interval_bytes, next_mark_at) = (codec::counter(from)?, codec::counter(from)?);
        let next_offset = codec::i64(from)?;
        let (max_timestamp_ms, first_timestamp_ms) = (codec::i64(from)?, codec::i64(from)?);
        let marks = (0..codec::u32(from)?)
            .map(|_| {
                Ok(IndexEntry {
                    index: codec::counter(from)?,
                    offset: codec::i64(from)?,
                    position: codec::counter(from)?,
                    max_before_ms: codec::i64(from)?,
                })
            })
            .collect::<Decoded<Vec<_>>>()?;
        let fits = |position| (HEADER_BYTES..=len).contains(&position);
        if !fits(len) || marks.iter().any(|mark| !fits(mark.position) || mark.index > next_index) {
            return Err(Malformed);
        }
        let terms = (0..codec::u32(from)?)
            .map(|_| {
                Ok(TermStart {
                    term: codec::u64(from)?,
                    index: codec::counter(from)?,
                    offset: codec::i64(from)?,
                })
            })
            .collect::<Decoded<Vec<_>>>()?;
        Ok(SegmentState {
            len,
            next_index,
            next_offset,
            max_timestamp_ms,
            first_timestamp_ms,
            marks,
            is_summary: false,
            terms,
            ranges_end,
            folded,
            interval_bytes,
            next_mark_at,
        })
    }
}
