//! Makes a replica start over if its committed entries contradict the leader's, or if it belongs to
//! a compacted partition and has missed its own removal.
//!
//! The other replicas keep tombstones only for current members. A former member that continued its
//! old log would keep the values whose tombstones they have dropped in the meantime.

use headrace_log::UNKNOWN_TERM;
use headrace_raft::{Body, Membership, Payload, RaftMessage};

use super::{Shard, ShardEvent};
use crate::image::ReplicaGroupId;
use crate::partition::in_sync::peer_of;
use crate::policy::{self, LogHealth, Peers};

impl Shard {
    /// Returns whether `message` shows that the log cannot be continued. The message must then be
    /// dropped, and the leader sends the log from its start.
    pub(super) fn restarts_copy(&mut self, group: ReplicaGroupId, message: &RaftMessage) -> bool {
        if let Some(index) = self.replicas.get(&group).and_then(|r| r.raft.divergence(message)) {
            self.quarantine_diverged(group, index);
            return true;
        }
        let Body::Append { index, commit, entries, .. } = &message.body else { return false };
        let Some(replica) = self.replicas.get_mut(&group) else { return false };
        if replica.settings.log.compaction.is_none() {
            return false;
        }
        let log = &replica.log;
        if log.last_index() < log.first_index() {
            replica.copied_after = *commit;
            return false;
        }
        let peer = peer_of(self.config.node);
        // A replica that is still joining expects the entry that added it.
        let is_evidence = |change| match self.store.borrow().is_marked_lost(group) {
            true => change == Membership::Remove(peer),
            false => change == Membership::AddLearner(peer),
        };
        // A damaged replica has not missed the entries that it is fetching again.
        let damage = self.store.borrow().damage(group).filter(|end| end.term != UNKNOWN_TERM);
        let has_evidence = (index + 1..).zip(entries).any(|(index, entry)| {
            matches!(entry.payload, Payload::Membership { change, .. } if is_evidence(change))
                && index > replica.copied_after.max(log.first_index() - 1)
                && log.term_at(index) != Some(entry.term)
                && damage.is_none_or(|end| index > end.index || entry.term > end.term)
        });
        let has_missed_removal = has_evidence && message.term >= replica.raft.status().term;
        if has_missed_removal {
            self.restart_copy(group);
        }
        has_missed_removal
    }

    /// Does nothing while the replica is busy, because the leader repeats its message.
    fn restart_copy(&mut self, group: ReplicaGroupId) {
        let Some(replica) = self.idle_follower(group) else { return };
        let partition = &*replica.name;
        tracing::warn!(partition, "this replica missed its removal; copying the log again");
        self.discard(group);
    }

    /// The log may hold acknowledged records that exist nowhere else, so its files are kept.
    fn quarantine_diverged(&mut self, group: ReplicaGroupId, index: u64) {
        let Some(replica) = self.idle_follower(group) else { return };
        tracing::error!(
            partition = &*replica.name,
            offset = replica.log.end_offset_at(index.saturating_sub(1)),
            "committed entries differ from the leader's; quarantining the log and copying it again"
        );
        self.count(group, policy::at_open(Peers::Some, LogHealth::Damaged, true));
        let quarantined = self.store.borrow_mut().quarantine_from(group, 0);
        match quarantined {
            Ok(()) => self.discard(group),
            Err(error) => self.poison(error.to_string()),
        }
    }

    fn discard(&mut self, group: ReplicaGroupId) {
        match self.remove(group, true) {
            Ok(()) => self.events.push(ShardEvent::Discarded { group }),
            Err(error) => self.poison(error.to_string()),
        }
    }
}
