//! Reports a log's damage and losses, and quarantines what cannot be read.

use crate::log::damage::DamagedSuffix;
use crate::log::Log;
use crate::types::{LogEnd, UNKNOWN_TERM};
use crate::{LogId, Store, StoreError};

impl Store {
    /// Returns the previous end of a log that is damaged and not yet repaired.
    pub fn damage(&self, id: LogId) -> Option<LogEnd> {
        self.logs.get(&id)?.damage
    }

    /// Returns the permanently lost offset ranges that end after the log start.
    pub fn missing(&self, id: LogId) -> Vec<(i64, i64)> {
        let Some(log) = self.logs.get(&id) else { return Vec::new() };
        let start = log.start_offset();
        log.missing.iter().flatten().copied().filter(|&(_, upto)| upto > start).collect()
    }

    /// Returns all lost offset ranges, including those that retention has passed since.
    pub fn unacknowledged_losses(&self, id: LogId) -> Vec<(i64, i64)> {
        let Some(log) = self.logs.get(&id) else { return Vec::new() };
        log.missing.iter().flatten().chain(&log.overruled).copied().collect()
    }

    /// Durably reports that the records in `range` were given up, although their offsets are used
    /// again. An empty range stands for any records from its offset onward.
    pub fn record_overruled(&mut self, id: LogId, range: (i64, i64)) -> Result<(), StoreError> {
        self.check_usable()?;
        let log = self.logs.get_mut(&id).ok_or(StoreError::UnknownLog(id))?;
        if log.overruled.contains(&range) {
            return Ok(());
        }
        let written = log.set_overruled(&*self.disk, [&log.overruled[..], &[range]].concat());
        self.poison_on_io_error(written)
    }

    /// Keeps the segments with the entries from `index` onward, before a log is discarded.
    pub fn set_aside(&mut self, id: LogId, index: u64) -> Result<(), StoreError> {
        self.mark_lost(id)?;
        let log = self.logs.get_mut(&id).ok_or(StoreError::UnknownLog(id))?;
        let moved = log.set_aside(&*self.disk, index);
        self.poison_on_io_error(moved)
    }

    /// Durably forgets a log's lost offset ranges.
    pub fn acknowledge_losses(&mut self, id: LogId) -> Result<(), StoreError> {
        self.check_usable()?;
        if let Some(log) = self.logs.get_mut(&id).filter(|log| !log.overruled.is_empty()) {
            let removed = log.set_overruled(&*self.disk, Vec::new());
            self.poison_on_io_error(removed)?;
        }
        let Some(log) = self.logs.get_mut(&id) else { return Ok(()) };
        let Some(missing) = &mut log.missing else { return Ok(()) };
        missing.clear();
        let sync =
            |log: &Log| self.disk.sync_dir(&log.dir).map_err(StoreError::io("sync", &log.dir));
        let written = log.record_missing(&*self.disk, []).and_then(|()| sync(log));
        self.poison_on_io_error(written)
    }

    /// Returns whether a log was ever salvaged, which changes the terms of its entries.
    pub fn was_salvaged(&self, id: LogId) -> bool {
        self.logs.get(&id).is_some_and(|log| log.missing.is_some())
    }

    /// Marks a log as damaged because it once reached at least `index` and `offset`.
    pub fn mark_incomplete(
        &mut self,
        id: LogId,
        index: u64,
        offset: i64,
    ) -> Result<(), StoreError> {
        self.check_usable()?;
        let disk = self.disk.clone();
        let log = self.logs.get_mut(&id).ok_or(StoreError::UnknownLog(id))?;
        let offset = offset.max(log.damage.map_or(0, |end| end.offset));
        let end = LogEnd { index, term: UNKNOWN_TERM, offset };
        let marked = log.quarantine(&*disk, end, DamagedSuffix::default());
        self.poison_on_io_error(marked).map(drop)
    }

    /// Marks a log as damaged and quarantines its entries from `index` onward.
    pub fn quarantine_from(&mut self, id: LogId, index: u64) -> Result<(), StoreError> {
        self.check_usable()?;
        let disk = self.disk.clone();
        let log = self.logs.get_mut(&id).ok_or(StoreError::UnknownLog(id))?;
        let result = log.quarantine_from(&*disk, index, log.end());
        self.poison_on_io_error(result)
    }
}
