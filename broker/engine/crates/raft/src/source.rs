//! [`EntrySource`], the read interface to a group's log, and its raft-rs adapter.

use std::cell::Cell;

use bytes::Bytes;
use headrace_log::{HardState, LogEntry};
use raft::eraftpb::{self, Entry};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use crate::entry;
use crate::PeerId;

/// A group's members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfState {
    /// Sorted.
    pub voters: Vec<PeerId>,
    /// Non-voting members, sorted.
    pub learners: Vec<PeerId>,
}

impl ConfState {
    pub(crate) fn from_raft(state: &eraftpb::ConfState) -> Self {
        let mut voters = state.voters.clone();
        let mut learners = state.learners.clone();
        voters.sort_unstable();
        learners.sort_unstable();
        ConfState { voters, learners }
    }

    pub(crate) fn to_raft(&self) -> eraftpb::ConfState {
        eraftpb::ConfState {
            voters: self.voters.clone(),
            learners: self.learners.clone(),
            ..eraftpb::ConfState::default()
        }
    }

    /// Whether `peer` is a voter or learner.
    pub fn contains(&self, peer: PeerId) -> bool {
        self.voters.contains(&peer) || self.learners.contains(&peer)
    }
}

/// The state at the start of a log, for a follower that is behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The last index that the snapshot covers.
    pub index: u64,
    /// That entry's term.
    pub term: u64,
    /// The serialized application state.
    pub data: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    #[error("the requested entries precede the log start")]
    Compacted,
    #[error("{0}")]
    Corrupt(String),
    /// An I/O error.
    #[error("{0}")]
    Failed(String),
}

impl SourceError {
    pub fn corrupt(reason: &str) -> Self {
        SourceError::Corrupt(reason.to_string())
    }
}

/// Read-only access to a group's log, including staged entries that are not yet durable.
pub trait EntrySource {
    /// The oldest retained index, or [`EntrySource::last_index`] + 1 if the log is empty.
    fn first_index(&self) -> u64;
    fn last_index(&self) -> u64;
    /// Must be defined for exactly `first_index - 1 ..= last_index`.
    fn term(&self, index: u64) -> Option<u64>;
    /// Returns entries in `low..high`: at least one, then as many as fit in `max_bytes`. The last
    /// range may extend beyond `high`.
    ///
    /// # Errors
    /// Replication and apply retry unreadable entries. Elsewhere, any error other than `Compacted`
    /// fences the group.
    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, SourceError>;
    /// Like [`EntrySource::entries`], but may omit records that the application does not read.
    ///
    /// # Errors
    /// See [`EntrySource::entries`].
    fn entries_to_apply(
        &self,
        low: u64,
        high: u64,
        max_bytes: u64,
    ) -> Result<Vec<LogEntry>, SourceError> {
        self.entries(low, high, max_bytes)
    }

    /// Whether reading from `index` is fast. Otherwise, replication requests the entries through
    /// [`crate::AppendSink::read`].
    fn is_cached(&self, _index: u64) -> bool {
        true
    }

    /// Returns the application's tombstone horizon, which every append carries.
    fn horizon(&self) -> i64 {
        0
    }

    /// Returns a batch's end offset. `None` means that the batch is unreadable, which is not
    /// allowed for `last_index`.
    fn end_offset_at(&self, index: u64) -> Option<i64>;
    /// Builds a snapshot of the state just before `first_index`. Failures are retried later.
    /// `members` are those as of the last applied entry.
    fn snapshot(&self, members: &ConfState) -> Result<Snapshot, SourceError>;
}

/// Implements raft-rs's `Storage` for an [`EntrySource`].
pub(crate) struct Adapter {
    pub(crate) source: Box<dyn EntrySource>,
    pub(crate) initial: HardState,
    /// The members as of the last applied entry.
    pub(crate) members: ConfState,
    /// Set while committed entries are being read for applying.
    pub(crate) applying: Cell<bool>,
    /// Whether the last such read failed.
    pub(crate) unreadable: Cell<bool>,
    /// Set while raft-rs may search the unapplied entries for a membership change, as it does
    /// before a campaign. It panics if that read fails.
    pub(crate) stepping: Cell<bool>,
}

impl Adapter {
    pub(crate) fn new(
        source: Box<dyn EntrySource>,
        initial: HardState,
        members: ConfState,
    ) -> Adapter {
        let (applying, stepping, unreadable) = Default::default();
        Adapter { source, initial, members, applying, stepping, unreadable }
    }
}

fn storage_error(error: SourceError) -> raft::Error {
    match error {
        SourceError::Compacted => raft::Error::Store(StorageError::Compacted),
        other => raft::Error::Store(StorageError::Other(Box::new(other))),
    }
}

impl Storage for Adapter {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let hard = eraftpb::HardState {
            term: self.initial.term,
            vote: self.initial.vote,
            commit: self.initial.commit,
            ..eraftpb::HardState::default()
        };
        Ok(RaftState::new(hard, self.members.to_raft()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let max_bytes = max_size.into().unwrap_or(u64::MAX);
        if context.can_async() {
            // raft-rs is building a probe, which needs no entries.
            return Ok(Vec::new());
        }
        let read = if self.applying.get() {
            self.source.entries_to_apply(low, high, max_bytes)
        } else {
            self.source.entries(low, high, max_bytes)
        };
        if read.is_err() && self.applying.get() {
            // Apply them after they are repaired.
            self.unreadable.set(true);
            return Ok(Vec::new());
        }
        if read.is_err() && self.stepping.get() {
            // It may be a membership change, which postpones the campaign until it is applied.
            let entry_type = eraftpb::EntryType::EntryConfChange;
            return Ok(vec![Entry { entry_type, index: low, ..Entry::default() }]);
        }
        let stored = read.map_err(storage_error)?;
        stored.iter().map(|e| entry::from_stored(e, high).map_err(storage_error)).collect()
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.source.term(index).ok_or_else(|| match index + 1 < self.source.first_index() {
            true => raft::Error::Store(StorageError::Compacted),
            false => raft::Error::Store(StorageError::Unavailable),
        })
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.source.first_index())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.source.last_index())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<eraftpb::Snapshot> {
        let unavailable = || raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable);
        let snapshot = self.source.snapshot(&self.members).map_err(|_| unavailable())?;
        if snapshot.index < request_index || snapshot.index == 0 {
            return Err(unavailable());
        }
        // The receiver rejects a snapshot that does not list it, which happens until the entry that
        // adds it has been applied.
        let mut members = self.members.clone();
        if !members.contains(to) {
            members.learners.push(to);
            members.learners.sort_unstable();
        }
        let mut out = eraftpb::Snapshot { data: snapshot.data, ..eraftpb::Snapshot::default() };
        let meta = out.mut_metadata();
        meta.index = snapshot.index;
        meta.term = snapshot.term;
        meta.set_conf_state(members.to_raft());
        Ok(out)
    }
}
