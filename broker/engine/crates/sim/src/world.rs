//! The simulation driver: nodes, network, clients and fault injection.

mod asymmetric;
mod logs;

use std::collections::BTreeSet;

use headrace_cluster::recovery::Health;
use headrace_cluster::shard::{FreeSpace, Input, Shard};
use headrace_cluster::{NodeId, PartitionError, ReplicaGroupId};
use headrace_env::sim::SimRandom;
use headrace_raft::{PeerId, Role};
use headrace_wire::CollectOrdered;

use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::checks::Checks;
use crate::client::Client;
use crate::machine::{take_violation, Chain};
use crate::network::{Network, NetworkFaults};
use crate::node::{NodeSpec, SimNode, MACHINE_GROUP, START_MS};
use crate::reassignments::Reassignments;
use logs::{check_log, client_id, tail_of};

/// How often nodes exchange wall-clock times.
const GOSSIP_INTERVAL_MS: i64 = 50;

/// The size and fault rates of a run. Each `*_interval_ms` is the mean time between events, and 0
/// disables the event.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub nodes: i32,
    /// Number of groups, including the state machine's.
    pub groups: u64,
    /// Duration of the fault injection phase.
    pub fault_phase_ms: i64,
    /// Time allowed for convergence after the faults stop.
    pub converge_timeout_ms: i64,
    /// Idle time at the end of the run.
    pub idle_ms: i64,
    pub crash_interval_ms: u64,
    /// Creates or heals a network partition.
    pub partition_interval_ms: u64,
    /// Blocks a node's inbound traffic only.
    pub inbound_block_interval_ms: u64,
    /// Pauses a producer for up to a second, which lets its group quiesce.
    pub pause_interval_ms: u64,
    /// Lost messages per thousand.
    pub loss: u64,
    /// Duplicated messages per thousand.
    pub duplicates: u64,
    /// Maximum message delay.
    pub delay_ms: u64,
    /// Maximum sync latency.
    pub sync_ms: u64,
    /// -1 is unlimited. With a limit, lagging followers need a snapshot.
    pub retention_bytes: i64,
    /// -1 is unlimited.
    pub retention_ms: i64,
    /// How far the clock of one node is ahead.
    pub clock_ahead_ms: i64,
    /// Stops a node and truncates a segment. Affects one node at a time, so that a majority stays
    /// intact.
    pub damage_interval_ms: u64,
    pub reassign_interval_ms: u64,
    /// Deletes a partition's oldest records.
    pub delete_interval_ms: u64,
    /// Changes one node's free-space level.
    pub free_space_interval_ms: u64,
    /// Records have keys, and partitions are compacted.
    pub compact: bool,
    /// Enables write caching. Power losses are then limited to a minority, and cluster-wide crashes
    /// kill only the processes.
    pub write_caching: bool,
    /// With write caching, the percentage of crashes that kill only the process.
    pub kill_percent: u64,
    /// Whether a leader may report the loss of a cached record whose last copy was truncated, after
    /// a power loss had dropped the other. The faults are the same without it.
    pub may_lose_last_copy: bool,
    /// Whether all nodes lose power after the fault phase, after which the producers continue.
    pub blackout: bool,
    /// Per-node replication throttle in bytes per second, in each direction.
    pub throttle_rate: Option<u64>,
}

impl Plan {
    /// Generates a random plan.
    pub fn from_seed(seed: u64) -> Plan {
        let random = SimRandom::new(seed ^ 0x706c_616e);
        Plan {
            nodes: if random.below(4) == 0 { 5 } else { 3 },
            groups: 2 + random.below(3),
            fault_phase_ms: 6_000,
            converge_timeout_ms: 20_000,
            idle_ms: 0,
            crash_interval_ms: [0, 400, 1_500][random.below(3) as usize],
            partition_interval_ms: [0, 500, 1_500][random.below(3) as usize],
            inbound_block_interval_ms: 0,
            pause_interval_ms: [0, 300, 1_500][random.below(3) as usize],
            loss: [0, 5, 50][random.below(3) as usize],
            duplicates: [0, 20][random.below(2) as usize],
            delay_ms: [1, 10, 40][random.below(3) as usize],
            sync_ms: [0, 5, 30][random.below(3) as usize],
            retention_bytes: if random.below(3) == 0 { 48 << 10 } else { -1 },
            retention_ms: -1,
            clock_ahead_ms: 0,
            damage_interval_ms: if random.below(4) == 0 { 1_500 } else { 0 },
            reassign_interval_ms: 0,
            delete_interval_ms: if random.below(2) == 0 { 400 } else { 0 },
            free_space_interval_ms: 0,
            compact: random.below(3) == 0,
            write_caching: false,
            kill_percent: 0,
            may_lose_last_copy: false,
            blackout: false,
            throttle_rate: None,
        }
    }
}

/// A pending deletion: its group and a receiver for the new log start offset.
type Deletion = (ReplicaGroupId, oneshot::Receiver<Result<i64, PartitionError>>);

/// One simulated cluster.
pub struct World {
    seed: u64,
    plan: Plan,
    random: SimRandom,
    now_ms: i64,
    nodes: Vec<SimNode>,
    network: Network,
    clients: Vec<Client>,
    checks: Checks,
    crashes: u64,
    quiescent_ms: u64,
    reassignments: Option<Reassignments>,
    lost: u64,
    cache_losses: u64,
    deletions: Vec<Deletion>,
}

/// Statistics of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Leaders seen.
    pub elections: usize,
    /// Entries committed.
    pub commits: usize,
    pub crashes: u64,
    /// Batches acknowledged.
    pub acknowledged: usize,
    /// Total time that replicas spent quiescent.
    pub quiescent_ms: u64,
    /// Reassignments completed.
    pub reassignments: u64,
    /// Batches that compaction has emptied, on all nodes.
    pub emptied: usize,
    /// Cached records that were acknowledged, reported as lost and produced again.
    pub lost: u64,
    /// Reports that cached records may be lost.
    pub cache_losses: u64,
    /// Sum of the final log start offsets.
    pub deleted: i64,
    /// Bytes sent under the replication throttle.
    pub throttled: u64,
    /// Whether a partition has ended offline, which [`Plan::may_lose_last_copy`] allows.
    pub needs_operator: bool,
}

impl World {
    pub fn new(seed: u64, plan: Plan) -> World {
        let groups: Vec<ReplicaGroupId> = (0..plan.groups).collect();
        let chain = Chain::default();
        let reassignments = (plan.reassign_interval_ms > 0).then(|| {
            Reassignments::new(plan.nodes, plan.groups, plan.reassign_interval_ms)
                .expect("valid setup commands")
        });
        let skewed = i32::try_from(seed % plan.nodes.unsigned_abs() as u64).unwrap_or(0);
        let node = |id: NodeId| {
            SimNode::new(NodeSpec {
                id,
                nodes: plan.nodes,
                groups: groups.clone(),
                retention_bytes: plan.retention_bytes,
                retention_ms: plan.retention_ms,
                ahead_ms: if id == skewed { plan.clock_ahead_ms } else { 0 },
                compact: plan.compact,
                chain: chain.clone(),
                seed,
                write_caching: plan.write_caching,
                throttle_rate: plan.throttle_rate,
                image: reassignments.as_ref().map(Reassignments::image),
            })
        };
        let by_age_alone = plan.retention_bytes < 0 && plan.delete_interval_ms == 0;
        let keep_ms = (plan.retention_ms >= 0 && by_age_alone).then_some(plan.retention_ms);
        World {
            seed,
            plan,
            random: SimRandom::new(seed),
            now_ms: START_MS,
            nodes: (0..plan.nodes).map(node).collect(),
            network: Network::default(),
            clients: groups
                .iter()
                .map(|&g| Client::new(client_id(g), g, g != MACHINE_GROUP, plan.compact))
                .collect(),
            checks: Checks::new(plan.compact, keep_ms),
            crashes: 0,
            quiescent_ms: 0,
            reassignments,
            lost: 0,
            cache_losses: 0,
            deletions: Vec::new(),
        }
    }

    /// Runs the plan. Panics with the seed if an invariant is violated.
    pub fn run(mut self) -> Summary {
        if let Err(reason) = self.try_run() {
            let state = self.state();
            let elapsed_ms = self.now_ms - START_MS;
            panic!("seed {}, at {elapsed_ms} ms: {reason}\n{:?}{state}", self.seed, self.plan);
        }
        Summary {
            needs_operator: self.needs_operator(),
            elections: self.checks.elections(),
            commits: self.checks.commits(),
            crashes: self.crashes,
            acknowledged: self.clients.iter().map(|c| c.acknowledged.len()).sum(),
            quiescent_ms: self.quiescent_ms,
            reassignments: self.reassignments.as_ref().map_or(0, |moves| moves.finished),
            emptied: self.nodes.iter().map(|node| node.emptied()).sum(),
            lost: self.lost,
            cache_losses: self.cache_losses,
            throttled: self.nodes.iter().map(|node| node.throttle.sent_bytes()).sum(),
            deleted: (1..self.plan.groups).filter_map(|g| self.starts(g).into_iter().max()).sum(),
        }
    }

    fn try_run(&mut self) -> Result<(), String> {
        for node in &mut self.nodes {
            node.start(self.now_ms)?;
        }
        let end_ms = self.now_ms + self.plan.fault_phase_ms;
        while self.now_ms < end_ms {
            self.inject_faults()?;
            self.step(true)?;
        }
        if self.plan.blackout {
            self.black_out()?;
        }
        if !self.converge()? {
            let timeout_ms = self.plan.converge_timeout_ms;
            let reason = || format!("not converged after {timeout_ms} ms");
            return self.is_beyond_promise().then_some(()).ok_or_else(reason);
        }
        let end_ms = self.now_ms + self.plan.idle_ms;
        while self.now_ms < end_ms {
            self.step(false)?;
        }
        self.final_checks()
    }

    /// Cuts power to all nodes. Each partition may lose a suffix, which it must report.
    fn black_out(&mut self) -> Result<(), String> {
        for node in &mut self.nodes {
            node.crash(&self.random);
            self.checks.restarted(node.id);
            node.restart_ms = self.now_ms + 20 + self.random.below(1_000) as i64;
        }
        self.crashes += self.nodes.len() as u64;
        (1..self.plan.groups).for_each(|group| self.checks.expose(group, 0));
        let end_ms = self.now_ms + self.plan.fault_phase_ms;
        while self.now_ms < end_ms {
            self.restart_due_nodes(false)?;
            self.step(true)?;
        }
        // Convergence then proves that every group accepts writes again.
        self.clients.iter_mut().for_each(|client| client.queue_batch(self.now_ms, &self.random));
        Ok(())
    }

    /// Stops all faults and runs until clients finish and replicas catch up. Returns false if that
    /// times out, and fails if an invariant is violated.
    fn converge(&mut self) -> Result<bool, String> {
        self.network.heal();
        self.nodes.iter_mut().for_each(|node| node.set_free_space(FreeSpace::Sufficient));
        (self.plan.loss, self.plan.duplicates) = (0, 0);
        let end_ms = self.now_ms + self.plan.converge_timeout_ms;
        while !self.has_converged() {
            if self.now_ms >= end_ms {
                return Ok(false);
            }
            self.restart_due_nodes(true)?;
            self.step(false)?;
        }
        Ok(true)
    }

    /// Whether a partition without a leader has two incomplete replicas. See `sim-nodes`.
    fn needs_operator(&mut self) -> bool {
        (1..self.plan.groups).any(|group| {
            let status = |node: &SimNode| node.shard.as_ref()?.status(group);
            let has_leader = self.nodes.iter().filter_map(status).any(|s| s.role == Role::Leader);
            let logs = self.nodes.iter_mut().filter_map(|node| node.log_position(group));
            !has_leader
                && logs.filter(|log| log.in_doubt || log.health != Health::Whole).count() > 1
        })
    }

    /// Whether the faults allow the partitions that have not converged to wait for an operator.
    fn is_beyond_promise(&mut self) -> bool {
        let groups = 0..self.plan.groups;
        let busy = groups.filter(|&group| !self.clients[group as usize].is_idle());
        let (busy, mut all) = (Vec::from_iter(busy), 1..self.plan.groups);
        (self.plan.may_lose_last_copy && self.needs_operator())
            || (all.any(|group| self.lacks_second_voter(group))
                && busy.into_iter().all(|group| self.lacks_second_voter(group)))
    }

    /// Whether a power loss has taken the cached entries of one of two voters during a
    /// reassignment. The other voter must have every acknowledged record.
    fn lacks_second_voter(&mut self, group: ReplicaGroupId) -> bool {
        let batches = self.clients[group as usize].acknowledged.values();
        let end = batches.map(|&(offset, count)| offset + i64::from(count)).max().unwrap_or(0);
        let (mut is_in_doubt, mut has_all) = (false, false);
        for node in &mut self.nodes {
            let Some(log) = node.log_position(group) else { continue };
            let shared = node.shard.as_ref().and_then(|shard| shard.shared(group));
            let Some(offsets) = shared.map(|shared| shared.offsets()) else { continue };
            if offsets.is_leader {
                return false;
            }
            is_in_doubt |= log.in_doubt;
            has_all |= (log.health, log.in_doubt, log.voters.len()) == (Health::Whole, false, 2)
                && log.completed_version != log.assigned_version
                && offsets.log_end >= end;
        }
        is_in_doubt && has_all
    }

    /// Returns the distinct log start offsets of a group's replicas.
    fn starts(&self, group: ReplicaGroupId) -> BTreeSet<i64> {
        let holders = self.nodes.iter().filter(|node| self.holds(node.id, group));
        let shared = holders.filter_map(|node| node.shard.as_ref()?.shared(group));
        shared.map(|shared| shared.offsets().log_start).collect_set()
    }

    fn holds(&self, node: NodeId, group: ReplicaGroupId) -> bool {
        self.reassignments.as_ref().is_none_or(|moves| moves.holds(node, group))
    }

    fn has_converged(&mut self) -> bool {
        self.nodes.iter_mut().for_each(SimNode::check_repaired);
        !self.nodes.iter().any(SimNode::is_damaged) && self.is_idle()
    }

    fn is_idle(&self) -> bool {
        self.reassignments.as_ref().is_none_or(|moves| moves.has_converged(&self.nodes))
            && self.clients.iter().all(Client::is_idle)
            && self.nodes.iter().all(|n| n.shard.is_some())
            && (0..self.plan.groups).all(|group| {
                let status = |n: &SimNode| n.shard.as_ref().and_then(|s| s.status(group));
                let holders = self.nodes.iter().filter(|node| self.holds(node.id, group));
                let Some(statuses) = holders.map(status).collect::<Option<Vec<_>>>() else {
                    return false;
                };
                let last = statuses[0].last_index;
                let shards = self.nodes.iter().filter_map(|node| node.shard.as_ref());
                let isr_sizes = shards.filter_map(|shard| shard.published_isr(group));
                isr_sizes.max().is_some_and(|(_, in_sync)| in_sync == statuses.len())
                    && statuses.iter().all(|s| s.applied == last && s.last_index == last)
            })
    }

    fn state(&mut self) -> String {
        let mut text = String::new();
        for node in &mut self.nodes {
            text += &format!("\n node {}, damaged: {}", node.id, node.is_damaged());
            for group in 0..self.plan.groups {
                let status = node.shard.as_ref().and_then(|s| s.status(group));
                text += &format!("\n node {}, group {group}: {status:?}", node.id);
                text += &format!("\n  {:?}", node.log_position(group));
                let tail = node.shard.as_ref().and_then(|s| s.with_log(group, tail_of));
                text += &tail.unwrap_or_default();
            }
        }
        for client in &self.clients {
            text += &format!(
                "\n client of {}: idle={} records={}",
                client.group(),
                client.is_idle(),
                client.record_count()
            );
        }
        text
    }

    fn chance(&self, interval_ms: u64) -> bool {
        interval_ms > 0 && self.random.below(interval_ms) == 0
    }

    fn any_node(&self) -> NodeId {
        NodeId::try_from(self.random.below(self.nodes.len() as u64)).unwrap_or(0)
    }

    fn inject_faults(&mut self) -> Result<(), String> {
        if self.chance(self.plan.crash_interval_ms) {
            // Occasionally crash all nodes at once. Acknowledged records must survive that too.
            let all = self.random.below(8) == 0;
            let victim = self.any_node();
            let kill = self.plan.write_caching
                && (self.random.below(100) < self.plan.kill_percent
                    || all
                    || !self.can_lose_entries(victim));
            for node in &mut self.nodes {
                if (all || node.id == victim) && node.shard.is_some() {
                    match kill {
                        true => node.kill(&self.random),
                        false => node.crash(&self.random),
                    }
                    self.checks.restarted(node.id);
                    self.crashes += 1;
                    node.restart_ms = self.now_ms + 20 + self.random.below(1_000) as i64;
                }
            }
        }
        if self.chance(self.plan.damage_interval_ms) {
            self.damage()?;
        }
        self.restart_due_nodes(false)?;
        if self.chance(self.plan.free_space_interval_ms) {
            let node = self.any_node() as usize;
            self.nodes[node].randomize_free_space(&self.random);
        }
        if self.chance(self.plan.partition_interval_ms) {
            if self.network.has_cuts() && self.random.below(2) == 0 {
                self.network.heal();
            } else {
                let (a, b) = (self.any_node(), self.any_node());
                if self.random.below(2) == 0 {
                    self.network.cut(a, b);
                } else {
                    (0..self.plan.nodes).for_each(|n| self.network.cut(a, n));
                }
            }
        }
        if self.chance(self.plan.inbound_block_interval_ms) {
            if self.network.has_cuts() {
                self.network.heal();
            } else {
                let node = self.any_node();
                self.block_inbound(node);
            }
        }
        Ok(())
    }

    /// Whether `victim` can lose acknowledged entries while a majority stays intact.
    fn can_lose_entries(&mut self, victim: NodeId) -> bool {
        self.nodes.iter_mut().for_each(SimNode::check_repaired);
        let lacks = |n: &mut SimNode| (n.id == victim || n.lacks_entries()).then(|| n.peer());
        let lacking: Vec<PeerId> = self.nodes.iter_mut().filter_map(lacks).collect();
        // After a reassignment, a minority of the nodes can be a majority of a partition's voters.
        let is_majority = |voters: &Vec<PeerId>| {
            2 * voters.iter().filter(|voter| lacking.contains(voter)).count() > voters.len()
        };
        2 * lacking.len() < self.nodes.len()
            && !self.nodes[victim as usize].unsynced_voters.iter().any(is_majority)
    }

    /// Returns the offset from which only `victim` may still have acknowledged records, because
    /// another node lost power before syncing them.
    fn last_copies_from(&self, victim: NodeId, group: ReplicaGroupId) -> Option<i64> {
        let others = || self.nodes.iter().filter(|node| node.id != victim);
        let kept = others().filter_map(|node| node.end_offset(group)).max().unwrap_or(0);
        let dropped_more = |node: &SimNode| node.dropped_ends.get(&group) > Some(&kept);
        let may_have_more =
            |node: &SimNode| node.end_offset(group) > Some(kept) || dropped_more(node);
        let has_last_copy = kept < self.checks.acknowledged_end(group)
            && self.nodes.get(victim as usize).is_some_and(may_have_more)
            && others().any(dropped_more);
        has_last_copy.then_some(kept)
    }

    /// A stopped node loses half of a segment.
    fn damage(&mut self) -> Result<(), String> {
        self.nodes.iter_mut().for_each(SimNode::check_repaired);
        if self.nodes.iter().any(SimNode::is_damaged) {
            return Ok(());
        }
        let victim = self.any_node();
        if self.plan.write_caching && !self.can_lose_entries(victim) {
            return Ok(());
        }
        let last_copies: Vec<_> =
            (0..self.plan.groups).map(|group| self.last_copies_from(victim, group)).collect();
        // Smaller groups may need an operator, whom `sim-nodes` simulates.
        let group = self.random.below(self.plan.groups);
        let is_large = |moves: &Reassignments| moves.has_three_voters(group, &self.nodes);
        let may_damage = self.reassignments.as_ref().is_none_or(is_large);
        let Some(node) = self.nodes.get_mut(victim as usize) else { return Ok(()) };
        // Cut the power too: the journal cannot reveal the loss of entries that were only cached.
        if node.shard.is_some() || self.plan.write_caching {
            node.crash(&self.random);
            self.crashes += 1;
            node.restart_ms = self.now_ms + 50;
        }
        self.checks.restarted(node.id);
        if may_damage {
            node.damage(group)?;
        }
        let exposed = |&group: &_| self.plan.may_lose_last_copy && group != MACHINE_GROUP;
        if let Some(group) = node.truncated.filter(exposed) {
            last_copies[group as usize].inspect(|&kept| self.checks.expose(group, kept));
        }
        Ok(())
    }

    fn restart_due_nodes(&mut self, all: bool) -> Result<(), String> {
        for node in &mut self.nodes {
            if node.shard.is_none() && (all || node.restart_ms <= self.now_ms) {
                node.start(self.now_ms)?;
            }
        }
        Ok(())
    }

    /// Simulates one millisecond.
    fn step(&mut self, produce: bool) -> Result<(), String> {
        self.now_ms += 1;
        for node in &mut self.nodes {
            node.env.clock.advance_ms(1);
            node.run_timers(self.now_ms)?;
        }
        if self.now_ms % GOSSIP_INTERVAL_MS == 0 {
            self.gossip_clocks();
        }
        while let Some((from, to, frame)) = self.network.next(self.now_ms) {
            if let Some(node) = self.nodes.get_mut(to as usize) {
                node.receive(from, frame)?;
            }
        }
        if let Some(moves) = &mut self.reassignments {
            moves.step(&mut self.nodes, produce, &self.random)?;
        }
        self.step_clients(produce)?;
        let faults = NetworkFaults {
            loss: self.plan.loss,
            duplicates: self.plan.duplicates,
            delay_ms: self.plan.delay_ms,
        };
        for node in &mut self.nodes {
            let frames = node.run_iteration(self.now_ms, self.plan.sync_ms, &self.random)?;
            for (to, frame) in frames {
                self.network.send(self.now_ms, node.id, to, frame, faults, &self.random);
            }
            for (group, offset) in node.cache_losses.drain(..) {
                let status = node.shard.as_ref().and_then(|shard| shard.status(group));
                self.checks.reported(group, status.map_or(0, |status| status.term), offset);
                self.cache_losses += 1;
            }
            if let Some(shard) = &node.shard {
                self.checks.check_node(node.id, shard, self.now_ms)?;
                let quiescent = (0..self.plan.groups).filter(|&group| shard.is_quiescent(group));
                self.quiescent_ms += quiescent.count() as u64;
            }
        }
        for (group, offset) in self.checks.losses.drain(..) {
            self.lost += self.clients[group as usize].replay_from(offset, self.now_ms);
        }
        take_violation().map_or(Ok(()), Err)
    }

    /// Exchanges wall-clock times between running nodes.
    fn gossip_clocks(&mut self) {
        let up = self.nodes.iter().filter(|node| node.shard.is_some());
        let times: Vec<(NodeId, i64)> = up.map(|node| (node.id, node.now().wall_ms)).collect();
        for node in &mut self.nodes {
            for &(from, wall_ms) in &times {
                node.record_peer_time(from, wall_ms);
            }
        }
    }

    /// Occasionally requests deletion of a partition's oldest records.
    fn delete(&mut self, client: usize) {
        let (group, target) = (self.clients[client].group(), self.clients[client].target());
        if group == MACHINE_GROUP || !self.chance(self.plan.delete_interval_ms) {
            return;
        }
        let Some(node) = target.and_then(|target| self.nodes.get_mut(target as usize)) else {
            return;
        };
        let Some(shard) = &node.shard else { return };
        let start = shard.shared(group).map_or(0, |shared| shared.offsets().log_start);
        let before_offset = start + self.random.below(40) as i64;
        let (reply, response) = oneshot::channel();
        node.handle(Input::DeleteRecords { group, before_offset, reply });
        self.deletions.push((group, response));
    }

    fn collect_deletions(&mut self) {
        let checks = &mut self.checks;
        self.deletions.retain_mut(|(group, response)| match response.try_recv() {
            Err(TryRecvError::Empty) => true,
            Ok(Ok(start)) => {
                checks.deleted(*group, start);
                false
            }
            Ok(Err(_)) | Err(TryRecvError::Closed) => false,
        });
    }

    fn step_clients(&mut self, produce: bool) -> Result<(), String> {
        self.collect_deletions();
        for client in 0..if produce { self.clients.len() } else { 0 } {
            self.delete(client);
        }
        for client in &mut self.clients {
            for (last, created_ms) in client.collect(self.now_ms)? {
                self.checks.acknowledged(client.group(), last, created_ms);
            }
            if self.plan.pause_interval_ms > 0
                && self.random.below(self.plan.pause_interval_ms) == 0
            {
                client.pause_until_ms = self.now_ms + self.random.below(1_000) as i64;
            }
            let produce = produce && client.pause_until_ms <= self.now_ms;
            if produce && self.random.below(10) == 0 {
                client.queue_batch(self.now_ms, &self.random);
            }
            let group = client.group();
            let leads = |shard: &Shard| shard.status(group).is_some_and(|s| s.role == Role::Leader);
            let leaders: Vec<NodeId> = self
                .nodes
                .iter()
                .filter(|n| n.shard.as_ref().is_some_and(leads))
                .map(|n| n.id)
                .collect();
            client.choose_target(&leaders, &self.random);
            let target = client.target().and_then(|t| self.nodes.get_mut(t as usize));
            if let Some(node) = target.filter(|node| node.shard.is_some()) {
                client.send(node, self.now_ms, &self.random);
            }
        }
        Ok(())
    }

    fn final_checks(&self) -> Result<(), String> {
        for group in (0..self.plan.groups).filter(|&group| group != MACHINE_GROUP) {
            let starts = self.starts(group);
            if starts.len() > 1 {
                return Err(format!("group {group}: log start offsets differ: {starts:?}"));
            }
        }
        for client in &self.clients {
            for node in &self.nodes {
                let shard = node.shard.as_ref().ok_or("a node is still down")?;
                if !self.holds(node.id, client.group()) {
                    continue;
                }
                check_log(client, shard, self.plan.compact).map_err(|reason| {
                    format!("node {}, group {}: {reason}", node.id, client.group())
                })?;
            }
            // A producer may have been paused for the entire run.
            if client.acknowledged.is_empty() && client.record_count() > 0 {
                return Err(format!("nothing was acknowledged in group {}", client.group()));
            }
        }
        Ok(())
    }
}
