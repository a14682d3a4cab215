//! Collects the batches of a consumer's read.

use bytes::Bytes;
use headrace_env::DiskFile;
use headrace_wire::batch::{self, BatchHeader};

use crate::segment::{Boundary, Next, Segment, Walker};
use crate::types::LogSlice;
use crate::StoreError;

/// Maximum bytes of empty batches that a read skips once it has a record.
pub(crate) const SKIPPED_BYTES_MAX: usize = 4 << 20;

pub(crate) struct SliceBuilder {
    out: LogSlice,
    pub(crate) max_bytes: usize,
    upto_offset: i64,
    min_one: bool,
    /// The last batch, if compaction emptied it. Only a trailing empty batch is returned.
    emptied: Option<Bytes>,
    /// Bytes of empty batches skipped so far.
    skipped_bytes: usize,
}

/// Adjacent batches in one read buffer.
struct Run {
    buffer: Bytes,
    buffer_position: u64,
    start: u64,
    end: Boundary,
}

enum Admission {
    Taken,
    Skipped,
    /// The size or offset limit is reached.
    Full,
}

impl SliceBuilder {
    pub(crate) fn new(offset: i64, max_bytes: usize, upto_offset: i64, min_one: bool) -> Self {
        let out = LogSlice { next_offset: offset, ..LogSlice::default() };
        SliceBuilder { out, max_bytes, upto_offset, min_one, emptied: None, skipped_bytes: 0 }
    }

    pub(crate) fn next_offset(&self) -> i64 {
        self.out.next_offset
    }

    /// Whether it has no record or marker yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.out.size_bytes == 0
    }

    /// Returns the remaining byte budget, which is unlimited for the first batch.
    fn remaining_bytes(&self) -> usize {
        match self.out.size_bytes {
            0 => usize::MAX,
            taken => self.max_bytes.saturating_sub(taken),
        }
    }

    fn admit(&mut self, header: &BatchHeader, batch: &Bytes) -> Admission {
        if header.is_raft_only() || header.next_offset() <= self.out.next_offset {
            return Admission::Skipped;
        }
        if header.is_emptied() {
            let has_skipped_enough = self.skipped_bytes >= SKIPPED_BYTES_MAX && !self.is_empty();
            if header.next_offset() > self.upto_offset || has_skipped_enough {
                return Admission::Full;
            }
            self.skipped_bytes += batch.len();
            let from = std::mem::replace(&mut self.out.next_offset, header.next_offset());
            self.emptied = Some(match header.is_range() {
                true => {
                    let from = from.max(header.base_offset);
                    let offsets = (header.next_offset() - from) as i32;
                    batch::emptied(from, header.leader_epoch, offsets).into()
                }
                false => batch.clone(),
            });
            return Admission::Skipped;
        }
        let first = self.out.size_bytes == 0 && self.min_one;
        let fits = self.out.size_bytes + batch.len() <= self.max_bytes;
        if header.next_offset() > self.upto_offset || !(fits || first) {
            return Admission::Full;
        }
        self.emptied = None;
        self.out.size_bytes += batch.len();
        self.out.next_offset = header.next_offset();
        Admission::Taken
    }

    /// Adds a batch. Returns false once the size or offset limit is reached.
    pub(crate) fn take(&mut self, header: &BatchHeader, batch: &Bytes) -> bool {
        match self.admit(header, batch) {
            Admission::Taken => self.out.batches.push(batch.clone()),
            Admission::Skipped => {}
            Admission::Full => return false,
        }
        true
    }

    /// Adds the walker's batches, adjacent ones as one slice. Returns whether it reached its end.
    pub(crate) fn take_from(
        &mut self,
        segment: &Segment,
        walker: &mut Walker,
    ) -> Result<bool, StoreError> {
        let (epoch, mut run) = (segment.file.cache_epoch(), None::<Run>);
        let end_run = |run: Option<Run>, batches: &mut Vec<Bytes>| {
            let Some(Run { buffer, buffer_position, start, end }) = run else { return };
            let relative = |position| (position - buffer_position) as usize;
            batches.push(buffer.slice(relative(start)..relative(end.position)));
            segment.record_verified(epoch, start, end);
        };
        let reached_end = loop {
            let entry = match walker.next_within(self.remaining_bytes())? {
                Next::Batch(entry) => entry,
                Next::TooLarge => break false,
                Next::End => break true,
            };
            match self.admit(&entry.header, &entry.batch) {
                Admission::Taken => {}
                Admission::Skipped => continue,
                Admission::Full => break false,
            }
            let ((buffer_position, buffer), start) = (walker.buffer(), entry.position);
            let end = Boundary { position: walker.position(), offset: entry.header.next_offset() };
            match &mut run {
                _ if entry.is_packed => {
                    end_run(run.take(), &mut self.out.batches);
                    self.out.batches.push(entry.batch);
                }
                Some(run)
                    if (run.buffer_position, run.end.position) == (buffer_position, start) =>
                {
                    run.end = end;
                }
                _ => {
                    let next = Run { buffer: buffer.clone(), buffer_position, start, end };
                    end_run(run.replace(next), &mut self.out.batches);
                }
            }
        };
        end_run(run, &mut self.out.batches);
        Ok(reached_end)
    }

    pub(crate) fn finish(mut self) -> LogSlice {
        if let Some(batch) = self.emptied {
            // The empty batch lets the consumer advance past its offsets.
            self.out.size_bytes += batch.len();
            self.out.batches.push(batch);
        }
        self.out
    }
}
