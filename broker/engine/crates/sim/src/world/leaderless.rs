//! Does for a leaderless partition what its nodes would: compares the logs, and backfills or
//! rescues a damaged one. Only reassignments lead to so few voters that an election needs this.

use headrace_cluster::shard::Input;
use headrace_cluster::{ForElection, ReplicaGroupId};
use headrace_log::InspectJob;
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
            let others: Vec<_> = holders.iter().copied().filter(|&other| other != node).collect();
            let decision = self.compare_logs(group, node, &others, None);
            if self.nodes[node].truncated == Some(group) {
                for &other in &others {
                    self.backfill(group, other, node, false);
                }
            }
            let is_rescue = decision.is_some_and(ForElection::is_rescue);
            let source = decision.and_then(ForElection::source).map(|(peer, _)| peer as usize - 1);
            let has_grown = source.is_some_and(|source| self.backfill(group, source, node, true));
            if is_rescue && !has_grown {
                let salvage_end = self.rescue(group, node, &others);
                self.compare_logs(group, node, &others, salvage_end);
            }
        }
    }

    fn compare_logs(
        &mut self,
        group: ReplicaGroupId,
        node: usize,
        others: &[usize],
        salvage_end: Option<(u64, u64)>,
    ) -> Option<ForElection> {
        let positions = others.iter().map(|&other| self.nodes[other].log_position(group));
        let positions = positions.collect::<Option<_>>()?;
        let missing = self.inspect(group, node)?.run().ok()?.missing;
        let decision = self.nodes[node].compare_logs(group, positions, salvage_end)?;
        if decision == ForElection::Salvage {
            let client = self.clients.iter_mut().find(|client| client.group() == group)?;
            client.filled_offsets += missing.iter().map(|(from, upto)| upto - from).sum::<i64>();
        }
        Some(decision)
    }

    /// Collects the entries that `node` has lost, and returns where its salvage would end.
    fn rescue(
        &mut self,
        group: ReplicaGroupId,
        node: usize,
        others: &[usize],
    ) -> Option<(u64, u64)> {
        for &other in others {
            for lost in self.inspect(group, node)?.run().ok()?.lost {
                let entries = self.inspect(group, other)?.rescue(&lost, u64::MAX).ok()?;
                let input = Input::Rescued { group, entries, reply: oneshot::channel().0 };
                // Like a salvage, this blocks the shard.
                let now = self.nodes[node].now();
                self.nodes[node].shard.as_mut()?.handle(input, now);
            }
        }
        Some(self.inspect(group, node)?.run().ok()?.readable_end())
    }

    fn inspect(&mut self, group: ReplicaGroupId, node: usize) -> Option<InspectJob> {
        let (reply, mut response) = oneshot::channel();
        self.nodes[node].handle(Input::InspectLog { group, reply });
        response.try_recv().ok()?
    }

    /// Returns whether the log of `to` has grown.
    fn backfill(
        &mut self,
        group: ReplicaGroupId,
        from: usize,
        to: usize,
        copies_all: bool,
    ) -> bool {
        let (reply, mut response) = oneshot::channel();
        let input = self.nodes[from].shard.as_ref().and_then(|shard| {
            let committed = shard.status(group)?.commit;
            let entries = shard.with_log(group, |log| {
                let last = if copies_all { log.last_index() } else { committed };
                log.entries(log.first_index(), last + 1, u64::MAX)
            });
            Some(Input::Backfill { group, entries: entries?.ok()?, committed, reply })
        });
        if let Some(input) = input {
            self.nodes[to].handle(input);
        }
        response.try_recv() == Ok(true)
    }
}
