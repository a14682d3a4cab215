//! Decides whether the leader epoch of a log's last entries can be trusted.
//!
//! No checksum covers a batch's epoch, and no later batch bounds the last one. A corrupt epoch
//! could win an election, or become the term of the whole group. It therefore needs a witness:
//!
//! | Witness | Why it suffices |
//! |---|---|
//! | The journal | Its frames have checksums. It also overrules the witnesses below |
//! | The previous entry | Corruption would have to give two entries the same epoch |
//! | The last salvage | Its term is stored separately, in the `missing` file |
//! | The entry itself | From 0.5.0, a term's first entry has its epoch under its checksum |
//!
//! A checksum over every epoch would replace no row, because released logs do not have it.

use headrace_wire::batch::BatchHeader;

use super::ReplayedLog;
use crate::types::{LogEnd, UNKNOWN_TERM};
use crate::StoreError;

impl ReplayedLog {
    /// Returns the first of the last entries, unless their epoch has a witness.
    pub(super) fn first_doubtful_epoch(&self) -> Result<Option<u64>, StoreError> {
        let Some(first) = self.first_of_last_entries() else { return Ok(None) };
        // During a truncation, the segments can be newer than every witness.
        if self.opened.truncation.is_some() {
            return Ok(None);
        }
        let term = Some(self.log.end().term);
        let is_confirmed = match self.journal_confirms_epoch() {
            Some(is_confirmed) => is_confirmed,
            None => {
                self.log.term_at(first - 1) == term
                    || self.log.salvage_term == term
                    || self.records_its_epoch(first)?
            }
        };
        Ok((!is_confirmed).then_some(first))
    }

    /// Returns the last entry's index, or the first one that shares its stored epoch. The entries
    /// of a pack or range do, so they cannot confirm each other.
    fn first_of_last_entries(&self) -> Option<u64> {
        let index = Some(self.log.end().index).filter(|&last| last >= self.log.first_index())?;
        let segments = self.log.with(|state| state.segments.clone());
        let segment = segments.iter().rfind(|segment| segment.header.base_index <= index)?;
        let is_shared = segment.header.cleaned_ms > 0 || segment.with(|body| body.folded > 0);
        let term_start = segment.with(|body| body.terms.last().map(|start| start.index));
        Some(term_start.filter(|_| is_shared).unwrap_or(index).max(self.log.first_index()))
    }

    /// Returns `None` if the journal says nothing about the last entry's epoch.
    fn journal_confirms_epoch(&self) -> Option<bool> {
        let LogEnd { index, term, .. } = self.log.end();
        match self.end.term {
            // The baselines of 0.1.0 have no term.
            UNKNOWN_TERM => (!self.journal_damaged && index <= self.end.index).then_some(true),
            journaled if index == self.end.index => Some(term == journaled),
            journaled => (index > self.end.index && term == journaled).then_some(true),
        }
    }

    fn records_its_epoch(&self, index: u64) -> Result<bool, StoreError> {
        let entries = match self.log.reader().entries(index, index + 1, 1) {
            Err(error @ StoreError::Io { .. }) => return Err(error),
            read => read.unwrap_or_default(),
        };
        let header = entries.first().and_then(|entry| BatchHeader::parse(&entry.batch).ok());
        Ok(header.is_some_and(|header| header.previous_epoch().is_some()))
    }
}
