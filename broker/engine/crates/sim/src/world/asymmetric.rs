//! An asymmetric partition in which a leader can send but not receive.
//!
//! Its heartbeats suppress elections although it cannot commit, so it must step down on its own.

use headrace_cluster::{NodeId, ReplicaGroupId};
use headrace_raft::Role;

use super::World;
use crate::node::ELECTION_MS;

/// Failover deadline, in election timeouts.
const FAILOVER_TIMEOUTS: i64 = 100;

impl World {
    /// Drops all traffic to `node`.
    pub(super) fn block_inbound(&mut self, node: NodeId) {
        (0..self.plan.nodes).for_each(|other| self.network.cut_one_way(other, node));
    }

    fn leader(&self, group: ReplicaGroupId) -> Option<(NodeId, u64)> {
        let leads = |node: &crate::node::SimNode| {
            let status = node.shard.as_ref()?.status(group)?;
            (status.role == Role::Leader).then_some((node.id, status.term))
        };
        self.nodes.iter().filter_map(leads).max_by_key(|&(_, term)| term)
    }

    /// After a warm-up, blocks inbound traffic to the last group's leader and steps all wall
    /// clocks. Returns the time until it stepped down and the time until all its groups failed
    /// over, in election timeouts.
    pub fn isolate_leader(
        mut self,
        quiescent: bool,
        clock_step_ms: i64,
    ) -> Result<(f64, f64), String> {
        for node in &mut self.nodes {
            node.start(self.now_ms)?;
        }
        let groups: Vec<ReplicaGroupId> = (0..self.plan.groups).collect();
        let end_ms = self.now_ms + self.plan.fault_phase_ms;
        while self.now_ms < end_ms {
            self.step(!quiescent || self.now_ms < end_ms - self.plan.fault_phase_ms / 2)?;
        }
        let isolated = self.leader(self.plan.groups - 1).ok_or("no leader")?.0;
        let led: Vec<ReplicaGroupId> = groups
            .into_iter()
            .filter(|&g| self.leader(g).is_some_and(|l| l.0 == isolated))
            .collect();
        self.block_inbound(isolated);
        self.nodes.iter_mut().for_each(|node| node.set_clock(clock_step_ms));
        let (since_ms, mut led_until_ms) = (self.now_ms, self.now_ms);
        let limit_ms = since_ms + FAILOVER_TIMEOUTS * ELECTION_MS;
        let served = |world: &World, group: ReplicaGroupId| {
            let mut nodes = world.nodes.iter().filter(|node| node.id != isolated);
            nodes.any(|n| {
                let status = n.shard.as_ref().and_then(|shard| shard.status(group));
                status.is_some_and(|status| status.established)
            })
        };
        while !led.iter().all(|&group| served(&self, group)) {
            if self.now_ms > limit_ms {
                return Err(format!("seed {}: no failover from node {isolated}", self.seed));
            }
            self.step(!quiescent)?;
            let shard =
                self.nodes[isolated as usize].shard.as_ref().ok_or("the isolated node is down")?;
            let leads = |group: &ReplicaGroupId| {
                shard.status(*group).is_some_and(|s| s.role == Role::Leader)
            };
            if led.iter().any(leads) {
                led_until_ms = self.now_ms;
            }
        }
        let times = (led_until_ms - since_ms, self.now_ms - since_ms);
        self.converge()?.then_some(()).ok_or("not converged")?;
        self.final_checks()?;
        Ok((times.0 as f64 / ELECTION_MS as f64, times.1 as f64 / ELECTION_MS as f64))
    }
}
