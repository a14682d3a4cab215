//! Statistics of an offset range, which let a search skip blocks, objects and pages.

use std::ops::Range;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub start: i64,
    /// Exclusive.
    pub end: i64,
    /// The size of the batches.
    pub bytes: u64,
    /// The largest timestamp of a client's record, or -1.
    pub newest_ms: i64,
    /// The time from which retention counts: `newest_ms` if that is plausible, else the upload.
    pub dated_ms: i64,
    /// The smallest and the largest timestamp of a commit marker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commits_ms: Option<(i64, i64)>,
}

impl Span {
    pub fn empty(offset: i64) -> Span {
        Span { start: offset, end: offset, bytes: 0, newest_ms: -1, dated_ms: -1, commits_ms: None }
    }

    /// Appends the span that follows this one.
    #[must_use]
    pub fn join(self, next: &Span) -> Span {
        let commits = self.commits_ms.into_iter().chain(next.commits_ms);
        Span {
            start: self.start,
            end: next.end,
            bytes: self.bytes.saturating_add(next.bytes),
            newest_ms: self.newest_ms.max(next.newest_ms),
            dated_ms: self.dated_ms.max(next.dated_ms),
            commits_ms: commits.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))),
        }
    }

    pub(crate) fn of<'a>(start: i64, parts: impl IntoIterator<Item = &'a Span>) -> Span {
        parts.into_iter().fold(Span::empty(start), Span::join)
    }

    /// Returns the age for retention. A timestamp that looked implausible to a clock which was
    /// behind counts once it has passed.
    pub fn age_ms(&self, now_ms: i64) -> i64 {
        let passed_ms = if self.newest_ms <= now_ms { self.newest_ms } else { -1 };
        now_ms.saturating_sub(self.dated_ms.max(passed_ms))
    }

    /// Returns whether retention removes this span from the front of a log of `log_bytes`.
    pub fn is_expired(&self, limits: Retention, log_bytes: u64) -> bool {
        let Retention { now_ms, keep_ms, keep_bytes } = limits;
        let remaining = log_bytes.saturating_sub(self.bytes);
        now_ms.is_some_and(|now_ms| keep_ms >= 0 && self.age_ms(now_ms) > keep_ms)
            || u64::try_from(keep_bytes).is_ok_and(|keep| remaining >= keep)
    }
}

/// Limits for the records in the bucket. Negative ones are off.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// `None` while the clock is unconfirmed.
    pub now_ms: Option<i64>,
    pub keep_ms: i64,
    pub keep_bytes: i64,
}

/// An aborted transaction: its producer ID, first offset and marker offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Aborted(pub i64, pub i64, pub i64);

impl Aborted {
    pub fn overlaps(&self, offsets: &Range<i64>) -> bool {
        self.1 < offsets.end && self.2 >= offsets.start
    }
}
