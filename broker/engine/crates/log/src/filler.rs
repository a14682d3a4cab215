//! Batches that hold the offsets of permanently lost records, so that they are never reused.

use std::collections::BTreeMap;
use std::ops::Range;

use headrace_wire::batch;
use headrace_wire::marker::Marker;

/// The transaction markers that a filler must restore, by offset. A consumer that misses an abort
/// marker also discards the producer's later, committed records.
pub type Markers = BTreeMap<i64, Marker>;

/// More lost entries than this are padded with one batch. They may have been a range.
const SINGLE_ENTRIES_MAX: u64 = 1024;

/// Returns batches for at least `indexes`, each with the offset after it. The caller stamps them.
pub(crate) fn batches(
    indexes: Range<u64>,
    offsets: Range<i64>,
    markers: &Markers,
    allows_ranges: bool,
) -> Vec<(Vec<u8>, i64)> {
    let padding = |offset| (batch::raft_only(offset, 0, -1, batch::NO_CHANGE), offset);
    let (mut batches, mut next) = (Vec::new(), offsets.start);
    // A log's first entry has no offsets, so the log can start after it without deleting any.
    batches.extend((indexes.start == 1 && indexes.end > 1).then(|| padding(next)));
    while next < offsets.end {
        let (batch, count) = match markers.range(next..offsets.end).next() {
            Some((&offset, marker)) if offset == next => (marker.batch(-1).to_vec(), 1),
            marker => {
                let upto = marker.map_or(offsets.end, |(&offset, _)| offset);
                let count = i32::try_from(upto - next).unwrap_or(i32::MAX);
                (batch::filler(next, count), count)
            }
        };
        next += i64::from(count);
        batches.push((batch, next));
    }
    let missing = indexes.end.saturating_sub(indexes.start + batches.len() as u64);
    match allows_ranges && missing > SINGLE_ENTRIES_MAX {
        true => batches.push((batch::padding(next, missing), next)),
        false => batches.extend((0..missing).map(|_| padding(next))),
    }
    batches
}
