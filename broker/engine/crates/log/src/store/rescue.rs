//! Exchanges entries between damaged replicas, each of which may have the last copy of some.

use super::InspectJob;
use crate::log::damage;
use crate::segment::{term_of, LenientReader, MergedReader};
use crate::types::{LogEnd, LogEntry, LostEntries};
use crate::{LogId, LogReader, Store, StoreError};

/// Collects entries until it is known whether they belong to the other replica's log.
struct Collector<'a> {
    lost: &'a LostEntries,
    remaining_bytes: u64,
    entries: Vec<LogEntry>,
    /// How many of `entries` belong to it.
    proven: usize,
}

impl Collector<'_> {
    /// Reads the entries after `end`. Returns whether later segments can change the result.
    fn scan(
        &mut self,
        segments: impl Iterator<Item = Result<LenientReader, StoreError>>,
        mut end: LogEnd,
        commit: u64,
    ) -> Result<bool, StoreError> {
        let LostEntries { indexes, terms } = self.lost;
        let segments = segments.map(|segment| Ok(segment?.exact_from(indexes.start)));
        let mut reader = MergedReader::new(segments, Some(end.term));
        while let Some((index, header, batch)) = reader.next_after(end)? {
            let (last, term) = (index + header.entry_count() - 1, term_of(&header));
            let is_wanted = last > end.index
                && (index < indexes.end && last >= indexes.start)
                && !(header.is_filler() || header.is_padding());
            end = LogEnd { index: last.max(end.index), term, offset: header.next_offset() };
            if is_wanted {
                // Only the first entry may exceed the limit.
                let bytes = batch.len() as u64;
                if self.entries.is_empty() || bytes <= self.remaining_bytes {
                    self.entries.push(LogEntry { index, term, batch });
                }
                self.remaining_bytes = self.remaining_bytes.saturating_sub(bytes);
            }
            // Two logs with entries of one term are equal up to the earlier of those entries.
            if index <= commit || terms.contains(&term) {
                // An earlier entry with a higher term is corrupt.
                let unproven = self.entries.split_off(self.proven);
                self.entries.extend(unproven.into_iter().filter(|entry| entry.term <= term));
                self.proven = self.entries.len();
            }
            let has_all = last + 1 >= indexes.end || self.remaining_bytes == 0;
            if has_all && self.proven == self.entries.len() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl InspectJob {
    /// Returns the term of an entry of the log, even if the entry is unreadable.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.log.term_at(index)
    }

    /// Flags the newest segment that starts before `index` for repair if it is corrupt. Returns its
    /// first index.
    pub fn scrub_before(&self, index: u64) -> Option<u64> {
        let segment = self
            .log
            .with(|state| state.segments.iter().rfind(|s| s.header.base_index < index).cloned())?;
        if segment.next_index() > LenientReader::for_segment(&segment).first_gap() {
            self.log.flag_suspect(&segment);
        }
        Some(segment.header.base_index)
    }

    pub fn reader(&self) -> &LogReader {
        &self.log
    }

    pub fn awaits_repair(&self) -> bool {
        self.log.with(|state| state.segments.iter().any(|segment| segment.is_suspect()))
    }

    /// Returns the first unreadable index of the segments that await repair.
    pub fn first_unrepaired(&self) -> Option<u64> {
        let segments = self.log.with(|state| state.segments.clone());
        segments.iter().filter(|segment| segment.is_suspect()).find_map(|segment| {
            let (end, gap) =
                (segment.next_index(), LenientReader::for_segment(segment).first_gap());
            (gap < end).then_some(gap)
        })
    }

    /// Returns the first of another replica's lost entries that this log or its quarantined files
    /// have. They are in order, and may have gaps. A range may extend beyond the lost entries.
    pub fn rescue(&self, lost: &LostEntries, max_bytes: u64) -> Result<Vec<LogEntry>, StoreError> {
        let mut collector =
            Collector { lost, remaining_bytes: max_bytes, entries: Vec::new(), proven: 0 };
        let mut segments = self.log.with(|state| state.segments.clone());
        segments.retain(|segment| segment.next_index() > lost.indexes.start);
        let live = segments.iter().map(|segment| Ok(LenientReader::for_segment(segment)));
        let start = LogEnd { index: self.log.first_index() - 1, term: 0, offset: 0 };
        if collector.scan(live, start, self.commit)? && self.damage.is_some() {
            let end = LogEnd { term: self.confirmed_term, ..self.log.end() };
            collector.scan(damage::quarantined(&*self.disk, &self.dir)?, end, 0)?;
        }
        collector.entries.truncate(collector.proven);
        Ok(collector.entries)
    }
}

impl Store {
    /// Adds rescued entries to the quarantined files of a damaged log, for [`Store::salvage`].
    pub fn add_rescued(&mut self, id: LogId, entries: &[LogEntry]) -> Result<(), StoreError> {
        self.check_usable()?;
        let log = self.logs.get(&id).ok_or(StoreError::UnknownLog(id))?;
        if log.damage.is_none() {
            return Ok(());
        }
        let bytes = entries.iter().map(|entry| entry.batch.len() as u64).sum();
        let _reservation = self.space.reserve(&*self.disk, &log.dir, bytes)?;
        log.quarantine_entries(&*self.disk, entries)
    }
}
