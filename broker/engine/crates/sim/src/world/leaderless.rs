//! Does for a leaderless partition what its nodes would: compares the logs, and backfills a damaged
//! one. Only reassignments lead to so few voters that an election needs this.

use headrace_cluster::shard::Input;
use headrace_cluster::ReplicaGroupId;
use headrace_raft::Role;
use tokio::sync::oneshot;

use super::World;
use crate::node::SimNode;

impl World {
    pub(super) fn assist_leaderless(&mut self, group: ReplicaGroupId) {
        let status = |node: &SimNode| node.shard.as_ref()?.status(group);
        let has_leader = self.nodes.iter().filter_map(status).any(|s| s.role == Role::Leader);
        if has_leader || self.reassignments.is_none() {
            return;
        }
        let holders = (0..self.plan.nodes).filter(|&node| self.holds(node, group));
        let holders: Vec<usize> = holders.map(|node| node as usize).collect();
        for &node in &holders {
            let others = || holders.iter().copied().filter(|&other| other != node);
            if let Some(positions) = others().map(|n| self.nodes[n].log_position(group)).collect() {
                self.nodes[node].compare_logs(group, positions);
            }
            if self.nodes[node].truncated == Some(group) {
                others().for_each(|other| self.backfill(group, other, node));
            }
        }
    }

    fn backfill(&mut self, group: ReplicaGroupId, from: usize, to: usize) {
        let committed = self.nodes[from].shard.as_ref().and_then(|shard| {
            let end = shard.status(group)?.commit + 1;
            shard.with_log(group, |log| log.entries(log.first_index(), end, u64::MAX))?.ok()
        });
        if let Some(entries) = committed {
            self.nodes[to].handle(Input::Backfill { group, entries, reply: oneshot::channel().0 });
        }
    }
}
