//! Makes a replica of a compacted partition start over if it has missed its own removal.
//!
//! The other replicas keep tombstones only for current members. A former member that continued its
//! old log would keep the values whose tombstones they have dropped in the meantime.

use headrace_raft::{Body, Membership, Payload, RaftMessage};

use super::{Shard, ShardEvent};
use crate::image::ReplicaGroupId;
use crate::partition::in_sync::peer_of;

impl Shard {
    /// Returns whether `message` shows that the log is a former member's. The message must then be
    /// dropped, and the leader sends the log from its start.
    pub(super) fn restarts_copy(&mut self, group: ReplicaGroupId, message: &RaftMessage) -> bool {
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
        let has_evidence = (index + 1..).zip(entries).any(|(index, entry)| {
            matches!(entry.payload, Payload::Membership { change, .. } if is_evidence(change))
                && index > replica.copied_after.max(log.first_index() - 1)
                && log.term_at(index) != Some(entry.term)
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
        match self.remove(group, true) {
            Ok(()) => self.events.push(ShardEvent::Discarded { group }),
            Err(error) => self.poison(error.to_string()),
        }
    }
}
