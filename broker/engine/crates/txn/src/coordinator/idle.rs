//! Estimates how long the transactional IDs in a log have been idle.
//!
//! The age of a record's timestamp would include every step of the wall clock since then. A step
//! lies between two consecutive records, so limiting each interval also limits its effect.

/// The most that the interval between two records adds to an ID's idle time.
const MAX_INTERVAL_MS: i64 = 24 * 60 * 60 * 1000;

/// The sum of the limited intervals between the records replayed so far.
#[derive(Debug, Default)]
pub(super) struct LogClock {
    elapsed_ms: i64,
    last_timestamp_ms: Option<i64>,
}

impl LogClock {
    /// Advances to the next record and returns the clock's reading.
    pub fn advance(&mut self, timestamp_ms: i64) -> i64 {
        let previous_ms = self.last_timestamp_ms.replace(timestamp_ms).unwrap_or(timestamp_ms);
        self.elapsed_ms += timestamp_ms.saturating_sub(previous_ms).clamp(0, MAX_INTERVAL_MS);
        self.elapsed_ms
    }

    /// Returns the time since an earlier reading, less one interval that may have been a step.
    pub fn elapsed_since_ms(&self, reading_ms: i64) -> i64 {
        (self.elapsed_ms - reading_ms - MAX_INTERVAL_MS).max(0)
    }
}
