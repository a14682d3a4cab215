//! Decides whether a log needs a compaction pass, and which segments each of its steps covers.

use std::collections::VecDeque;
use std::sync::Arc;

use headrace_wire::batch::HEADER_BYTES;

use crate::log::Log;
use crate::segment::Segment;
use crate::types::{Cleanable, Compaction, Foldable};

/// Segments merge only if their ages fall into the same one of this many parts of
/// `delete.retention.ms` and of `retention.ms`, because the result has the age of the newest.
const TOMBSTONE_PERIODS: i64 = 4;
const RETENTION_PERIODS: i64 = 8;
/// A log without new records gets a pass if that saves this many segments or packed entries.
const SAVED_SEGMENTS_MIN: usize = 4;
const SAVED_ENTRIES_MIN: u64 = 1024;

/// Adjacent segments that one step replaces, with their generations at the start of the pass.
pub(super) type Inputs = Vec<(Arc<Segment>, u64)>;

pub(super) struct Plan {
    /// In parts per million. It is `None` if the pass only shrinks compacted segments.
    pub(super) dirty_ratio: Option<u64>,
    /// Oldest first.
    pub(super) steps: VecDeque<Inputs>,
    pub(super) foldable: Foldable,
}

impl Compaction {
    /// Whether the tombstones and markers of a segment have been kept for long enough.
    pub(super) fn has_expired(&self, segment: &Segment, now_ms: i64) -> bool {
        let cleaned_ms = i64::try_from(segment.header.cleaned_ms).unwrap_or(i64::MAX);
        cleaned_ms > 0 && cleaned_ms.saturating_add(self.delete_retention_ms) <= now_ms
    }
}

impl Log {
    /// Returns the next pass, if one is due.
    pub(super) fn plan_pass(&self, cleanable: &Cleanable, now_ms: i64) -> Option<Plan> {
        let config = self.config.compaction?;
        let mut segments = self.cleanable_segments(&config, cleanable, now_ms);
        let dirty_ratio = self.due_dirty_ratio(&config, &segments, cleanable, now_ms);
        let foldable = Foldable {
            before_offset: if self.config.removes_history { cleanable.tombstones_from } else { 0 },
            includes_transactions: (self.transactions_folded_at)
                .is_some_and(|offset| offset <= cleanable.tombstones_from),
        };
        if dirty_ratio.is_none() {
            segments.truncate(segments.iter().take_while(|s| s.header.cleaned_ms > 0).count());
        }
        let steps = self.group(&config, &segments, now_ms);
        let is_due = dirty_ratio.is_some()
            || segments.len() - steps.len() >= SAVED_SEGMENTS_MIN
            || (foldable != self.folded && has_packed_history(&segments, foldable.before_offset));
        is_due.then_some(Plan { dirty_ratio, steps, foldable })
    }

    fn cleanable_segments(
        &self,
        config: &Compaction,
        cleanable: &Cleanable,
        now_ms: i64,
    ) -> Vec<Arc<Segment>> {
        let is_cleanable = |segment: &Arc<Segment>| {
            let (next_index, next_offset) = segment.with(|b| (b.next_index, b.next_offset));
            let lag_ms = config.min_lag_ms;
            next_index <= cleanable.upto_index + 1
                && next_offset <= cleanable.upto_offset
                && (lag_ms <= 0
                    || segment.newest_ms(now_ms, lag_ms) < now_ms.saturating_sub(lag_ms))
        };
        let mut closed = self.with(|state| state.segments.clone());
        closed.pop();
        closed.into_iter().take_while(is_cleanable).collect()
    }

    /// Returns the dirty ratio, if it or the age of the dirty records calls for a pass.
    fn due_dirty_ratio(
        &self,
        config: &Compaction,
        segments: &[Arc<Segment>],
        cleanable: &Cleanable,
        now_ms: i64,
    ) -> Option<u64> {
        let is_dirty = |segment: &&Arc<Segment>| {
            let next_offset = segment.with(|body| body.next_offset);
            segment.header.cleaned_ms == 0
                && next_offset > self.cleaned_before.max(segment.header.base_offset)
        };
        let total: u64 = segments.iter().map(|segment| segment.len()).sum();
        let dirty: u64 = segments.iter().filter(is_dirty).map(|segment| segment.len()).sum();
        let ratio = dirty.saturating_mul(1_000_000) / total.max(1);
        let is_overdue = |segment: &Arc<Segment>| {
            now_ms.saturating_sub(segment.first_timestamp_ms(now_ms)) >= config.max_lag_ms
        };
        // The journal or a copy has brought back records whose tombstones other replicas may lack.
        let is_behind =
            (self.compacted_offset() + 1..=self.end_offset()).contains(&cleanable.tombstones_from);
        let is_due = is_behind
            || ratio >= u64::from(config.min_dirty_ppm)
            || segments.iter().filter(is_dirty).any(is_overdue);
        (dirty > 0 && is_due).then_some(ratio)
    }

    /// Groups the segments that can be merged.
    fn group(&self, config: &Compaction, all: &[Arc<Segment>], now_ms: i64) -> VecDeque<Inputs> {
        let period = |time_ms: i64, length_ms: i64| time_ms.div_euclid(length_ms.max(1));
        let ages = |segment: &Segment| {
            let cleaned_ms = i64::try_from(segment.header.cleaned_ms).ok()?;
            let (waits, keep_ms) = (!config.has_expired(segment, now_ms), self.config.retention_ms);
            let newest_ms = (keep_ms >= 0).then(|| segment.newest_ms(now_ms, keep_ms));
            (self.config.removes_history && cleaned_ms > 0).then_some((
                waits.then(|| period(cleaned_ms, config.delete_retention_ms / TOMBSTONE_PERIODS)),
                newest_ms.map(|newest_ms| period(newest_ms, keep_ms / RETENTION_PERIODS)),
            ))
        };
        let (mut steps, mut last_ages, mut bytes) = (VecDeque::<Inputs>::new(), None, 0);
        for segment in all {
            let previous = std::mem::replace(&mut last_ages, ages(segment));
            bytes += segment.len();
            if previous.is_none() || previous != last_ages || bytes > self.config.segment_bytes {
                steps.push_back(Inputs::new());
                bytes = segment.len();
            }
            let step = steps.back_mut().expect("the first segment begins a step");
            step.push((segment.clone(), segment.generation()));
        }
        steps
    }
}

/// Whether the packs below `offset` are worth reading all of `segments` for.
fn has_packed_history(segments: &[Arc<Segment>], offset: i64) -> bool {
    let below = segments.iter().filter(|segment| segment.with(|body| body.next_offset) <= offset);
    // Outside a pack, a batch takes at least a header.
    let packed = below.map(|s| s.stored_batches().saturating_sub(s.len() / HEADER_BYTES as u64));
    let (packed, total) = (packed.sum::<u64>(), segments.iter().map(|s| s.len()).sum::<u64>());
    packed >= SAVED_ENTRIES_MIN.max(total / 8 / HEADER_BYTES as u64)
}
