//! Determines what a replica's stored log and state prove, before it opens.

use bytes::Bytes;
use headrace_log::{HardState, LogEntry, LogReader, LogStart, StoreError, UNKNOWN_TERM};
use headrace_raft::{ConfState, Membership, PeerId};
use headrace_recovery::{decide, Action, Health, Observation, Peers};
use headrace_wire::batch::BatchHeader;

use super::{stored_health, Failure};
use crate::image::ReplicaGroupId;
use crate::partition::in_sync::peer_of;
use crate::partition::snapshot;
use crate::shard::input::NewReplica;
use crate::shard::replica::scan_after;
use crate::shard::state::GroupState;
use crate::shard::{Shard, ShardEvent};

/// Read size when checking that entries are readable.
const CHECK_BYTES: u64 = 4 << 20;

/// The state from which a replica starts.
pub(in crate::shard) struct StoredState {
    /// It is committed, and so remains valid ahead of the log until a forced recovery.
    pub state: GroupState,
    /// The index after which Raft delivers entries.
    pub applied: u64,
    /// False if every state is older than the log start or the last range. `state` then has no
    /// producers, and only this replica as a member.
    pub is_complete: bool,
}

/// Returns the index that a state must have reached for the rest of the log to bring it up to date.
fn replayable_after(log: &LogReader) -> u64 {
    log.ranges_end().index.max(log.first_index() - 1)
}

impl Shard {
    /// Prepares a log for opening, and returns its health.
    pub(in crate::shard) fn check_stored(&mut self, new: &NewReplica) -> Result<Health, Failure> {
        let (group, partition) = (new.group, &*new.name);
        let stored = self.stored_state(group, &new.members)?;
        // A state machine has a snapshot at its log start, and fails to open without it.
        let has_state = stored.is_complete || new.machine.is_some();
        if has_state || new.peers == Peers::None {
            let now_ms = self.now.monotonic_ms;
            let for_ms = now_ms - *self.unreadable_since_ms.entry(group).or_insert(now_ms);
            let reads_fail = Observation::ReadsFail { peers: new.peers, for_ms };
            let retries = decide(self.health(group), reads_fail) == Action::RetryEntries;
            self.check_unapplied(group, partition, stored.applied, retries)?;
            self.unreadable_since_ms.remove(&group);
            self.check_fillers(new, stored.applied)?;
        }
        if self.health(group) != Health::Lost {
            // Only a snapshot is ahead of a whole log. Any other state is evidence of lost entries.
            let snapshot = GroupState::decode(self.store.borrow().start(group).app);
            let is_saved = self.saved.get(&group) == Some(&stored.state);
            if is_saved && snapshot.map_or(0, |snapshot| snapshot.index) < stored.state.index {
                self.expect_entries_of(group, &stored.state)?;
            }
            self.expect_committed_entries(group)?;
        }
        let retry = |reason: &str| Err(Failure::Retry(reason.into()));
        let peers = self.peers_at_open(new)?;
        match self.decide(group, Observation::Opening { peers, has_state }) {
            Action::WaitForAssignment => {
                return retry("it is damaged; waiting for the current replica assignment");
            }
            Action::FetchState => {
                self.events.push(ShardEvent::StateNeeded { group });
                return retry("its saved state is lost; waiting for another replica to supply it");
            }
            Action::RefetchLog => {
                let end = self.store.borrow().damage(group);
                tracing::warn!(partition, ?end, "the log is damaged; refetching from the leader");
            }
            Action::Salvage => self.salvage_only_replica(new)?,
            _ if has_state => {}
            _ => tracing::error!(partition, "the saved state is lost; replaying the remaining log"),
        }
        if new.machine.is_some() && !self.stored_state(group, &new.members)?.is_complete {
            self.discard_if_replicated(new)?;
            return retry("the snapshot at the log start and its backup are both lost");
        }
        Ok(stored_health(&self.store.borrow(), group))
    }

    /// Quarantines and empties the log of a state machine that has lost its snapshot, so that the
    /// next attempt to open it gets one from the leader. A possible only replica is left as it is.
    fn discard_if_replicated(&self, new: &NewReplica) -> Result<(), StoreError> {
        let is_founder = new.members.voters == [peer_of(self.config.node)];
        let peers = if is_founder { new.peers } else { Peers::Some };
        if self.decide(new.group, Observation::SnapshotLost { peers }) != Action::StartOver {
            return Ok(());
        }
        tracing::warn!(partition = &*new.name, "the snapshot is lost; copying the log again");
        let mut store = self.store.borrow_mut();
        store.quarantine_from(new.group, 0)?;
        store.begin_discard(new.group)
    }

    /// The controller has no assignment: only its log shows that the cluster has grown.
    fn peers_at_open(&self, new: &NewReplica) -> Result<Peers, Failure> {
        if new.peers != Peers::None || new.machine.is_none() {
            return Ok(new.peers);
        }
        let has_grown = self.other_peers(new.group, &new.members)?.into_values().any(|is| is);
        Ok(if has_grown { Peers::Some } else { Peers::None })
    }

    pub(super) fn log(&self, group: ReplicaGroupId) -> Result<LogReader, StoreError> {
        Ok(self.store.borrow().log(group).ok_or(StoreError::UnknownLog(group))?.reader())
    }

    fn salvage_only_replica(&mut self, new: &NewReplica) -> Result<(), Failure> {
        let (group, partition) = (new.group, &*new.name);
        let end = self.store.borrow().damage(group);
        self.salvage(group, &new.members)?;
        // Without the journal, nothing shows where the log had ended.
        if end.is_some_and(|end| end.term == UNKNOWN_TERM) {
            let offset = self.log(group)?.end_offset();
            self.store.borrow_mut().record_overruled(group, (offset, offset))?;
        }
        if !self.other_peers(group, &new.members)?.is_empty() {
            // The entries that removed the former members, or their commit index, were lost.
            self.salvage_as_single_member(group, &new.members, 0)?;
        }
        let offsets = self.store.borrow().missing(group);
        if offsets.is_empty() {
            tracing::error!(partition, "salvaged the only replica; its newest records may be lost");
        } else {
            tracing::error!(partition, ?offsets, "salvaged the only replica; offsets were lost");
        }
        Ok(())
    }

    /// Restores what is readable of a damaged log, so that it covers its saved state.
    pub(in crate::shard) fn salvage(
        &mut self,
        group: ReplicaGroupId,
        initial_members: &ConfState,
    ) -> Result<(), Failure> {
        let state = self.stored_state(group, initial_members)?.state;
        self.expect_entries_of(group, &state)?;
        let saved = snapshot::decode(&state.payload).unwrap_or_default();
        let markers = saved.producers.abort_markers(&saved.aborted);
        let mut store = self.store.borrow_mut();
        let hard = store.hard_state(group);
        // Without the journal and the last segments, only the state knows the latest epoch.
        if state.term > hard.term {
            let hard = HardState { term: state.term, vote: 0, ..hard };
            store.stage(group, Vec::new(), Some(hard))?;
        }
        let salvaged = store.salvage(group, &markers, saved.unneeded_before());
        salvaged.map_err(Failure::from)
    }

    /// Marks a log as damaged if it ends before `state`, and is not known to have reached it.
    fn expect_entries_of(&self, group: ReplicaGroupId, state: &GroupState) -> Result<(), Failure> {
        let mut store = self.store.borrow_mut();
        let last_index = store.log(group).ok_or(StoreError::UnknownLog(group))?.last_index();
        if state.index <= last_index.max(store.damage(group).map_or(0, |end| end.index)) {
            return Ok(());
        }
        tracing::error!(group, last_index, state.index, "the log ends before its saved state");
        let offset = snapshot::decode(&state.payload).map_or(0, |saved| saved.end_offset());
        store.mark_incomplete(group, state.index, offset).map_err(Failure::from)
    }

    /// Marks a log as damaged if it ends before its commit index, because it has lost that marker.
    fn expect_committed_entries(&self, group: ReplicaGroupId) -> Result<(), Failure> {
        let mut store = self.store.borrow_mut();
        let log = store.log(group).ok_or(StoreError::UnknownLog(group))?;
        let (last_index, commit) = (log.last_index(), log.hard_state().commit);
        if commit <= last_index || store.damage(group).is_some() {
            return Ok(());
        }
        tracing::error!(group, last_index, commit, "the log ends before its commit index");
        let offset = log.end_offset();
        store.mark_incomplete(group, commit, offset).map_err(Failure::from)
    }

    /// Returns the newest state that is consistent with the log.
    pub(in crate::shard) fn stored_state(
        &self,
        group: ReplicaGroupId,
        initial_members: &ConfState,
    ) -> Result<StoredState, Failure> {
        let store = self.store.borrow();
        let log = store.log(group).ok_or(StoreError::UnknownLog(group))?;
        let (start, last_index) = (log.start(), log.last_index());
        let at_start = match start.app.is_empty() {
            true => GroupState { members: initial_members.clone(), ..GroupState::default() },
            false => GroupState::decode(start.app.clone()).map_err(|e| {
                Failure::Fence(format!("the snapshot at the log start is corrupt: {e}"))
            })?,
        };
        let in_log = |state: &GroupState| log.term_at(state.index) == Some(state.term);
        // A replica that a forced recovery has overruled can leave a state of another history.
        let is_possible = |state: &GroupState| {
            let is_contradicted = log.term_at(state.index.min(last_index)) > Some(state.term);
            !store.is_marked_lost(group) && (store.was_salvaged(group) || !is_contradicted)
        };
        let saved = self.saved.get(&group).filter(|saved| in_log(saved) || is_possible(saved));
        let mut state = saved.filter(|s| s.index >= at_start.index).cloned().unwrap_or(at_start);
        let index = replayable_after(log);
        let is_complete = state.index >= index;
        if !is_complete {
            let members = ConfState { voters: vec![peer_of(self.config.node)], learners: vec![] };
            let term = log.term_at(index).unwrap_or(start.term);
            state = GroupState { index, term, members, ..GroupState::default() };
        }
        let applied = match in_log(&state) {
            true => state.index,
            // Entries after the commit index may be of an earlier leader.
            false => state.index.min(log.hard_state().commit).min(last_index).max(start.index),
        };
        Ok(StoredState { state, applied, is_complete })
    }

    /// Returns the state of a partition's open replica, for [`Shard::receive_state`].
    pub(in crate::shard) fn encoded_state(&self, group: ReplicaGroupId) -> Option<Bytes> {
        let replica = self.replicas.get(&group).filter(|replica| replica.machine.is_none())?;
        Some(replica.state().encode())
    }

    /// Stores another replica's state at the log start of one that has none. Ignores a state that
    /// is not needed, or too old.
    pub(in crate::shard) fn receive_state(&mut self, group: ReplicaGroupId, state: Bytes) {
        let is_closed = !self.replicas.contains_key(&group) && !self.fenced.contains_key(&group);
        let stored = self.stored_state(group, &ConfState::default());
        let start = self.store.borrow().start(group);
        let required = self.log(group).map_or(u64::MAX, |log| replayable_after(&log));
        let is_usable = GroupState::decode(state.clone()).is_ok_and(|state| {
            state.index >= required && snapshot::decode(&state.payload).is_some()
        });
        if is_closed && is_usable && stored.is_ok_and(|stored| !stored.is_complete) {
            let stored =
                self.store.borrow_mut().truncate_prefix(group, LogStart { app: state, ..start });
            stored.unwrap_or_else(|error| self.poison(error.to_string()));
        }
    }

    /// Marks the log as damaged from the first unreadable entry after `applied`. Such entries
    /// cannot be repaired individually, because other replicas may have replaced them with a
    /// snapshot. If the caller `retries`, an I/O error is returned instead.
    pub(in crate::shard) fn check_unapplied(
        &self,
        group: ReplicaGroupId,
        partition: &str,
        applied: u64,
        retries: bool,
    ) -> Result<(), Failure> {
        let mut store = self.store.borrow_mut();
        let log = store.log(group).ok_or(StoreError::UnknownLog(group))?.reader();
        let (mut index, end) = (applied + 1, log.last_index() + 1);
        while index < end {
            // Fall back to single entries to find the first unreadable one.
            let read = log.entries(index, end, CHECK_BYTES);
            match read.or_else(|_| log.entries(index, index + 1, 1)).map(|mut read| read.pop()) {
                Ok(Some(last)) => index = last.last_index() + 1,
                Err(error @ StoreError::Io { .. }) if retries => {
                    return Err(Failure::Retry(error.to_string()));
                }
                _ => {
                    tracing::error!(partition, index, "an entry cannot be read");
                    return store.quarantine_from(group, index).map_err(Failure::from);
                }
            }
        }
        Ok(())
    }

    /// Marks a state machine's log as damaged from a filler that it would replay.
    ///
    /// A repair writes fillers for the entries that a new snapshot covers. If a crash or a lost
    /// journal then takes that snapshot, skipping them would make the replicas differ.
    fn check_fillers(&self, new: &NewReplica, applied: u64) -> Result<(), Failure> {
        let has_peers = new.machine.is_some() && self.peers_at_open(new)? == Peers::Some;
        if !has_peers || self.store.borrow().was_salvaged(new.group) {
            return Ok(());
        }
        let mut store = self.store.borrow_mut();
        let log = store.log(new.group).ok_or(StoreError::UnknownLog(new.group))?.reader();
        let (mut next, end) = (applied + 1, log.last_index() + 1);
        let is_filler = |e: &&LogEntry| BatchHeader::parse(&e.batch).is_ok_and(|h| h.is_filler());
        while next < end {
            let entries = log.entries(next, end, CHECK_BYTES)?;
            if let Some(&LogEntry { index, .. }) = entries.iter().find(is_filler) {
                tracing::error!(
                    partition = &*new.name,
                    index,
                    "an entry and its snapshot are lost"
                );
                return store.quarantine_from(new.group, index).map_err(Failure::from);
            }
            next = entries.last().map_or(next, LogEntry::last_index) + 1;
        }
        Ok(())
    }

    /// Starts marking the log of a replica that joins an existing group as lost. The replica must
    /// not be opened before the file task has finished.
    pub(in crate::shard) fn mark_if_joining(&mut self, new: &NewReplica) {
        let (group, mut store) = (new.group, self.store.borrow_mut());
        let is_new = store.log(group).is_none_or(|log| log.last_index() == 0)
            && store.hard_state(group) == HardState::default()
            && !self.replicas.contains_key(&group);
        // Damage can empty the log of a replica that has joined, and may be the only one by now.
        let is_marked = || store.is_marked_lost(group) || store.is_marked_damaged(group);
        if new.joining && is_new && !store.has_file_tasks(group) && !is_marked() {
            store.begin_mark_lost(group);
        }
    }

    /// Returns the other peers in the saved state and the subsequent log.
    pub(in crate::shard) fn other_peers(
        &self,
        group: ReplicaGroupId,
        initial_members: &ConfState,
    ) -> Result<OtherPeers, Failure> {
        let state = self.stored_state(group, initial_members)?.state;
        let members = [state.members.voters, state.members.learners].concat();
        let mut peers: OtherPeers = members.into_iter().map(|peer| (peer, true)).collect();
        let log = self.log(group)?;
        scan_after(&log, state.index, |batch| {
            if let Some(change) = Membership::from_batch(batch) {
                peers.insert(change.peer(), !matches!(change, Membership::Remove(_)));
            }
            Ok(())
        })
        .map_err(Failure::Retry)?;
        peers.remove(&peer_of(self.config.node));
        Ok(peers)
    }
}

/// Each peer, and whether it is still a member at the log end.
type OtherPeers = std::collections::BTreeMap<PeerId, bool>;
