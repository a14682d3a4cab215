//! Tracks how much of a log's compaction the journal can no longer undo.
//!
//! The journal holds batches as they were produced. If a compacted segment is damaged, recovery
//! restores them, including values whose tombstones are in no journal. Those tombstones must not
//! expire until a checkpoint has freed the journal files with the values.

use headrace_wire::batch::BatchHeader;

use crate::frame::Change;
use crate::{LogId, Store};

/// The runs of [`Store::maintain`] between two journal switches for the sake of compaction.
const SWITCH_INTERVAL: u64 = 5;

impl Store {
    /// Makes the next round switch journal files if a compaction waits for that.
    pub(super) fn switch_journal_for_compaction(&mut self) {
        let waits = |log: &crate::Log| {
            log.with(|state| {
                state.compacted_offset > state.undoable.switched.max(state.start.offset)
            })
        };
        if self.maintenance_runs >= self.next_switch_run && self.logs.values().any(waits) {
            self.next_switch_run = self.maintenance_runs + SWITCH_INTERVAL;
            self.must_switch = true;
        }
    }

    /// Records that a new journal file begins with `staged`.
    pub(super) fn record_switch(&mut self, staged: &[(LogId, Change)]) {
        self.must_switch = false;
        for log in self.logs.values_mut() {
            log.update_undoable(|undoable, compacted| undoable.switched = compacted);
        }
        for (id, change) in staged {
            if let (Some(log), Change::Append(entry)) = (self.logs.get_mut(id), change) {
                let offset = BatchHeader::parse(&entry.batch).map_or(0, |h| h.base_offset);
                log.update_undoable(|undoable, _| undoable.limit(offset));
            }
        }
    }

    /// Records the start of a checkpoint that frees all journal files but the active one.
    pub(super) fn record_freeing(&mut self) {
        for log in self.logs.values_mut() {
            log.update_undoable(|undoable, _| undoable.checkpointing = undoable.switched);
        }
    }

    pub(super) fn record_freed(&mut self) {
        for log in self.logs.values_mut() {
            log.update_undoable(|undoable, _| undoable.freed = undoable.checkpointing);
        }
    }
}
