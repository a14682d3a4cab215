//! Detects conflicts and snapshots before a ready is taken, so that the log can be truncated or
//! reset on another thread.

use headrace_log::LogEntry;

use crate::group::install;
use crate::{InstallSnapshot, RaftGroup, SourceError};

impl RaftGroup {
    /// Returns the snapshot of the next ready.
    ///
    /// The caller may postpone [`RaftGroup::ready`] while it resets the log, which Raft no longer
    /// reads. A newer snapshot can arrive in the meantime.
    pub fn pending_snapshot(&self) -> Option<InstallSnapshot> {
        self.raw.snap().and_then(install)
    }

    /// Returns the first entry of the next ready if staging it would truncate the log.
    ///
    /// The caller may postpone [`RaftGroup::ready`] while it replaces the log's suffix with that
    /// entry. Raft holds the new entries in memory and does not read the stored suffix.
    ///
    /// # Errors
    /// If the entry is invalid. The caller must fence the group.
    pub fn conflict(&self) -> Result<Option<LogEntry>, SourceError> {
        if self.conflict_index().is_none() {
            return Ok(None);
        }
        Ok(self.to_store(self.raw.raft.raft_log.unstable_entries()[..1].to_vec(), None)?.pop())
    }

    /// Returns the index of [`RaftGroup::conflict`] without reading the entry before it.
    pub fn conflict_index(&self) -> Option<u64> {
        let first = self.raw.raft.raft_log.unstable_entries().first()?;
        let source = &self.raw.store().source;
        let last = source.last_index();
        let is_stored = || first.index == last && source.term(last) == Some(first.term);
        (first.index <= last && self.raw.snap().is_none() && !is_stored()).then_some(first.index)
    }
}
