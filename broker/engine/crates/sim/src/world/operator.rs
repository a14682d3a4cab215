//! Forces the recovery of a partition that has two voters, one of which is damaged.
//!
//! No leader can repair that voter. During a reassignment, a node's comparison of the logs may not
//! help either, because the lost entries could date from a time when it was the only voter.

use headrace_cluster::ReplicaGroupId;
use headrace_raft::{PeerId, Role};

use super::World;
use crate::node::SimNode;

impl World {
    /// Recovers from the intact voter. The checks still require every acknowledged record.
    pub(super) fn recover_damaged_pair(&mut self) {
        let damaged =
            self.nodes.iter().find_map(|n| Some((n.peer(), n.truncated?, n.truncated_end)));
        let Some((peer, group, end)) = damaged else { return };
        let status = |node: &SimNode| node.shard.as_ref()?.status(group);
        let statuses = || self.nodes.iter().filter_map(status);
        if statuses().any(|status| status.role == Role::Leader) {
            return;
        }
        let term = statuses().map(|status| status.term).max().unwrap_or(0);
        let partners = self.nodes.iter_mut().filter(|node| is_paired(node, peer, group));
        let partner = partners.max_by_key(|node| status(node).map(|status| status.commit));
        // A partner that has the lost entries must win an election without help.
        if let Some(node) = partner.filter(|n| status(n).is_some_and(|s| s.last_index < end)) {
            node.force_recovery(group, term);
            self.forced_recoveries += 1;
        }
    }
}

fn is_paired(node: &SimNode, peer: PeerId, group: ReplicaGroupId) -> bool {
    let members = node.shard.as_ref().and_then(|shard| shard.members(group));
    members.is_some_and(|m| m.voters == [peer, node.peer()] || m.voters == [node.peer(), peer])
}
