//! Adapts a replica's log to Raft's storage interface.

use std::cell::RefCell;
use std::rc::Rc;

use headrace_log::LogReader;
use headrace_raft::{ConfState, EntrySource, Snapshot, SourceError};

use super::replica::AppState;
use super::state::{encode_snapshot, GroupState};

/// Supplies Raft with log entries and snapshots.
pub(crate) struct LogSource {
    pub log: LogReader,
    pub app: Rc<RefCell<AppState>>,
}

impl EntrySource for LogSource {
    fn first_index(&self) -> u64 {
        self.log.first_index()
    }

    fn last_index(&self) -> u64 {
        self.log.last_index()
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.log.term_at(index)
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_bytes: u64,
    ) -> Result<Vec<headrace_log::LogEntry>, SourceError> {
        if low < self.log.first_index() {
            return Err(SourceError::Compacted);
        }
        self.log.entries(low, high, max_bytes).map_err(|e| SourceError::Failed(e.to_string()))
    }

    fn entries_to_apply(
        &self,
        low: u64,
        high: u64,
        max_bytes: u64,
    ) -> Result<Vec<headrace_log::LogEntry>, SourceError> {
        // Only a state machine reads records. Producer state needs just the headers and markers.
        if !self.log.is_cached(low) && self.app.borrow().producers().is_some() {
            let headers = self.log.evicted_headers(low, high);
            if !headers.is_empty() {
                return Ok(headers);
            }
        }
        self.entries(low, high, max_bytes)
    }

    fn is_cached(&self, index: u64) -> bool {
        self.log.is_cached(index)
    }

    fn horizon(&self) -> i64 {
        self.app.borrow().horizon
    }

    fn end_offset_at(&self, index: u64) -> Option<i64> {
        self.log.try_end_offset_at(index)
    }

    fn snapshot(&self, members: &ConfState) -> Result<Snapshot, SourceError> {
        let start = self.log.start();
        let app = self.app.borrow();
        let state = match app.payload() {
            // The state may be ahead of the log start. The receiver skips entries up to its index.
            Some(payload) => app.state(members, payload),
            None => GroupState::decode(start.app.clone())
                .map_err(|_| SourceError::corrupt("the snapshot at the log start is corrupt"))?,
        };
        let data = encode_snapshot(start.offset, &state);
        Ok(Snapshot { index: start.index, term: start.term, data })
    }
}
