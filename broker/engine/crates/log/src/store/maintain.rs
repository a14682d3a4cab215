//! Periodic segment rolling and removal. Retention is only computed here; the caller applies the
//! result consistently across replicas.

use bytes::Bytes;
use headrace_env::DiskFile;

use crate::frame::Change;
use crate::log::Log;
use crate::segment::{Segment, NO_TIMESTAMP_MS};
use crate::types::{LogStart, Removable, RetentionCheck};
use crate::{LogId, Store, StoreError};

/// A `segment.ms` or `retention.ms` below this is evaluated on every check.
const SHORT_AGE_MS: i64 = 300_000;
/// Unused indexes and verified ranges are checked once in this many runs.
const SWEEP_INTERVAL: u64 = 30;

impl Store {
    /// Rolls segments by age and removes those that contain only deleted records. Called about once
    /// per second. `bounds` returns each log's removable range.
    pub fn maintain(
        &mut self,
        now_ms: i64,
        bounds: &dyn Fn(LogId) -> Removable,
    ) -> Result<(), StoreError> {
        self.check_usable()?;
        let disk = self.disk.clone();
        self.maintenance_runs += 1;
        self.switch_journal_for_compaction();
        self.buffers.expire();
        for id in self.log_ids() {
            let removable = bounds(id);
            let log = self.logs.get_mut(&id).expect("the ID came from log_ids");
            if log.truncating_to.is_some() {
                continue;
            }
            if id.wrapping_add(self.maintenance_runs).is_multiple_of(SWEEP_INTERVAL) {
                log.with(|state| {
                    state.segments.iter().for_each(|segment| segment.age_verified());
                    state
                        .segments
                        .iter()
                        .rev()
                        .skip(1)
                        .for_each(|closed| closed.unload_idle_index());
                });
            }
            if log.should_roll(now_ms, &removable) {
                let rolled = log.roll(&*disk);
                self.poison_on_io_error(rolled)?;
            }
            let log = &self.logs[&id];
            if let Some(start) = log.removable_start(&removable) {
                let position = LogStart { app: Bytes::new(), ..start.clone() };
                self.move_start(id, start, Change::Retain(position));
            }
        }
        Ok(())
    }
}

/// How far a timestamp may be ahead and still date its segment: the default of
/// `message.timestamp.after.max.ms`. A later one would block retention and compaction.
const MAX_AHEAD_MS: i64 = 3_600_000;

fn is_plausible(timestamp_ms: i64, now_ms: i64) -> bool {
    timestamp_ms != NO_TIMESTAMP_MS && timestamp_ms <= now_ms.saturating_add(MAX_AHEAD_MS)
}

/// Age is based on record timestamps, falling back to file times. If neither is available, the
/// segment is treated as new.
impl Segment {
    /// Returns the time from which an age limit counts.
    ///
    /// File times come from one unconfirmed clock, so a timestamp is preferred even if it is up to
    /// `limit_ms` further ahead. Otherwise, slow clocks could expire recent records.
    pub(crate) fn newest_ms(&self, now_ms: i64, limit_ms: i64) -> i64 {
        let is_usable = |ms: &i64| is_plausible(*ms, now_ms.saturating_add(limit_ms));
        let (first, newest) = self.with(|body| (body.first_timestamp_ms, body.max_timestamp_ms));
        if is_usable(&newest) {
            return newest;
        }
        let modified_ms = self.file.times().map_or(i64::MAX, |times| times.modified_ms);
        Some(first).filter(is_usable).map_or(modified_ms, |first| first.max(modified_ms))
    }

    pub(crate) fn first_timestamp_ms(&self, now_ms: i64) -> i64 {
        match self.with(|body| body.first_timestamp_ms) {
            first if is_plausible(first, now_ms) => first,
            _ => self.file.times().map_or(i64::MAX, |times| times.created_ms),
        }
    }

    /// Whether the first record is `age_ms` old. Records can be that old on arrival, so either the
    /// file must be too, or its timestamps must span that long, which is Apache Kafka's rule.
    fn has_aged(&self, age_ms: i64, now_ms: i64) -> bool {
        let first_ms = self.first_timestamp_ms(now_ms);
        let is_new = |created_ms: i64| now_ms.abs_diff(created_ms) < age_ms.unsigned_abs();
        now_ms.saturating_sub(first_ms) >= age_ms
            && (self.newest_ms(now_ms, 0).saturating_sub(first_ms) >= age_ms
                || !self.file.times().is_ok_and(|times| is_new(times.created_ms)))
    }
}

impl Log {
    /// Returns the first offset that retention keeps. Retention removes whole segments, and the
    /// active segment only by age.
    ///
    /// A record's timestamp can already be expired on arrival. Limits of five minutes or more
    /// therefore apply only when [`RetentionCheck::by_age`] is set, which gives consumers until the
    /// next such check, as in Apache Kafka.
    pub fn retention_start(&self, check: &RetentionCheck) -> i64 {
        self.start_within(check, self.config.retention_ms, self.config.retention_bytes)
    }

    /// Like [`Log::retention_start`], with other limits. Negative ones are off.
    pub fn start_within(&self, check: &RetentionCheck, keep_ms: i64, keep_bytes: i64) -> i64 {
        let mut start = check.deleted_before.max(self.start_offset());
        let check_age = keep_ms >= 0 && (check.by_age || keep_ms < SHORT_AGE_MS);
        let now_ms = check.now_ms.filter(|_| check_age);
        let keep_bytes = u64::try_from(keep_bytes).ok();
        if now_ms.is_none() && keep_bytes.is_none() {
            return start;
        }
        let segments = self.with(|state| state.segments.clone());
        let ends = |segment: &Segment| segment.with(|body| (body.next_offset, body.len));
        let retained = segments.iter().map(|segment| ends(segment)).filter(|(end, _)| *end > start);
        let mut size_bytes: u64 = retained.map(|(_, len)| len).sum();
        for (position, segment) in segments.iter().enumerate() {
            let (next_offset, len) = ends(segment);
            if next_offset <= start {
                continue;
            }
            let closed = position + 1 < segments.len();
            let too_large = closed && keep_bytes.is_some_and(|keep| size_bytes - len >= keep);
            let too_old = || {
                now_ms.is_some_and(|now| {
                    now.saturating_sub(segment.newest_ms(now, keep_ms)) > keep_ms
                })
            };
            if next_offset > check.upto_offset || !(too_large || too_old()) {
                break;
            }
            size_bytes -= len;
            start = next_offset;
        }
        start
    }

    /// Whether the active segment is too old or fully deleted. A long `segment.ms` applies only
    /// with `by_age`.
    fn should_roll(&self, now_ms: i64, removable: &Removable) -> bool {
        let Some(active) = self.with(|state| state.segments.last().cloned()) else {
            return false;
        };
        let next_offset = active.with(|body| body.next_offset);
        if next_offset == active.header.base_offset {
            return false;
        }
        let segment_ms = self.config.segment_ms;
        let check_age = removable.by_age || segment_ms < SHORT_AGE_MS;
        let aged = || check_age && active.has_aged(segment_ms, now_ms);
        next_offset <= removable.deleted_before || aged()
    }

    /// Returns the new log start if any fully deleted segments can be removed.
    fn removable_start(&self, removable: &Removable) -> Option<LogStart> {
        let segments = self.with(|state| state.segments.clone());
        let closed = &segments[..segments.len().saturating_sub(1)];
        let ends = closed.iter().map(|segment| segment.with(|b| (b.next_index - 1, b.next_offset)));
        let deleted = ends.take_while(|&(index, next_offset)| {
            next_offset <= removable.deleted_before && index <= removable.upto_index
        });
        let (index, offset) = deleted.last().filter(|&(index, _)| index > self.start().index)?;
        let term = self.term_at(index)?;
        Some(LogStart { index, term, offset, app: self.start().app })
    }
}
