//! Plans automatic partition reassignments.
//!
//! The planner is a pure function of the controller leader's view. It first drains decommissioning
//! nodes, then separates replicas that share a rack, then greedily moves the replica that best
//! evens out replica count, disk usage, write rate and leader count. Small imbalances and lightly
//! loaded clusters are ignored, which keeps the result stable. Manually assigned partitions move
//! only when their node is decommissioned.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use serde::Deserialize;

use super::command::Reassignment;
use super::internal_topics;
use crate::image::{Image, NodeId, NodeInfo, ReplicaGroupId};

/// The load that a partition puts on each of its replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct PartitionLoad {
    /// Bytes on disk.
    pub bytes: u64,
    /// Write rate.
    pub bytes_per_second: u64,
}

/// The controller leader's view of the cluster.
pub struct BalanceInputs<'a> {
    pub image: &'a Image,
    /// Partitions without an entry are treated as empty.
    pub sizes: &'a HashMap<ReplicaGroupId, PartitionLoad>,
    /// Disk capacity in bytes, where known.
    pub disks: &'a BTreeMap<NodeId, u64>,
    /// Whether a node can currently receive replicas.
    pub can_receive: &'a dyn Fn(NodeId) -> bool,
    /// Whether a partition has a leader, which reassignment requires.
    pub has_leader: &'a dyn Fn(ReplicaGroupId) -> bool,
    /// Whether manual assignments are preserved.
    pub preserve_manual: bool,
}

/// The goal of an operator-requested plan.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BalanceGoal {
    /// Balances load across nodes and spreads replicas across racks.
    #[serde(rename = "even")]
    Rebalance,
    /// Moves all replicas off a node.
    #[serde(rename = "empty")]
    Drain(NodeId),
    /// Sets a topic's replication factor.
    #[serde(rename = "copies")]
    ReplicationFactor(String, usize),
}

/// The number of balanced dimensions.
const DIMENSIONS: usize = 4;
const LEADERS: usize = 3;
/// Replica count, bytes on disk, bytes written per second, leader count.
type Amounts = [f64; DIMENSIONS];
/// Allowed relative deviation from a node's fair share.
const TOLERANCE: Amounts = [0.1, 0.2, 0.3, 0.1];
/// A dimension is balanced only once the average load per node reaches this value.
const MIN_AVERAGE_LOAD: Amounts = [10.0, 1e9, 1e6, 10.0];
/// The topic property that lists preferred leader racks.
const LEADERS_PREFERENCE: &str = "redpanda.leaders.preference";
/// Moves with a smaller gain are skipped.
const MIN_GAIN: f64 = 1e-6;

/// No node has this ID.
const NO_NODE: NodeId = -1;
/// Outweighs any gain from balancing.
const PREFERRED_RACK_BONUS: f64 = 1e12;

struct NodeLoad {
    id: NodeId,
    rack: Option<String>,
    can_receive: bool,
    /// The node's fair fraction of the total load.
    share: Amounts,
    load: Amounts,
}

/// A partition that may be moved.
struct Movable<'a> {
    topic: &'a str,
    partition: i32,
    replicas: Vec<NodeId>,
    size: PartitionLoad,
    manually_assigned: bool,
    /// Preferred leader racks. Empty means any.
    leader_racks: Vec<&'a str>,
}

struct Plan<'a> {
    node_loads: Vec<NodeLoad>,
    total: Amounts,
    movable: Vec<Movable<'a>>,
    moves: BTreeMap<(&'a str, i32), Vec<NodeId>>,
    budget: usize,
}

/// Plans up to `budget` reassignments, plus preferred leader changes. Unless `rebalance` is set,
/// only drains decommissioning nodes.
pub fn plan(inputs: &BalanceInputs<'_>, budget: usize, rebalance: bool) -> Vec<Reassignment> {
    let mut plan = Plan::new(inputs, budget);
    let leaving: BTreeSet<NodeId> =
        inputs.image.nodes().filter(|node| node.decommissioning).map(|node| node.id).collect();
    plan.drain(&leaving);
    if rebalance && leaving.is_empty() {
        plan.rebalance();
    }
    plan.changes()
}

/// Plans up to `budget` reassignments that adapt internal topics to the cluster size. Manually
/// assigned partitions never grow.
pub fn plan_internal_topics(inputs: &BalanceInputs<'_>, budget: usize) -> Vec<Reassignment> {
    let image = inputs.image;
    let remaining = internal_topics::remaining_nodes(image);
    let mut plan = Plan::new(inputs, budget);
    let available = plan.node_loads.iter().filter(|node_load| node_load.can_receive).count();
    let mut movable = std::mem::take(&mut plan.movable);
    for (topic, target) in internal_topics::targets(image) {
        (plan.movable, movable) = movable.into_iter().partition(|p| *p.topic == *topic.name);
        let too_wide = plan.movable.iter().filter(|p| p.replicas.len() > remaining);
        for partition in too_wide.take(plan.budget) {
            let mut replicas = partition.replicas.clone();
            replicas.sort_by_key(|&id| image.node(id).is_none_or(|node| node.decommissioning));
            replicas.truncate(remaining);
            plan.moves.insert((partition.topic, partition.partition), replicas);
            plan.budget -= 1;
        }
        // Stopping at two replicas out of three would only add a node that must not fail.
        if available >= target {
            plan.movable.retain(|p| !p.manually_assigned && p.replicas.len() < target);
            plan.set_replication_factor(&topic.name, target);
        }
    }
    plan.changes()
}

/// Plans up to `budget` reassignments toward `goal`.
pub fn plan_for(
    inputs: &BalanceInputs<'_>,
    goal: &BalanceGoal,
    budget: usize,
) -> Vec<Reassignment> {
    let mut plan = Plan::new(inputs, budget);
    match goal {
        BalanceGoal::Rebalance => plan.rebalance(),
        BalanceGoal::Drain(node) => plan.drain(&BTreeSet::from([*node])),
        BalanceGoal::ReplicationFactor(topic, factor) => {
            plan.set_replication_factor(topic, *factor)
        }
    }
    plan.changes()
}

fn amounts(size: PartitionLoad, leads: bool) -> Amounts {
    [1.0, size.bytes as f64, size.bytes_per_second as f64, f64::from(u8::from(leads))]
}

fn compare_ranks(a: (usize, f64), b: (usize, f64)) -> Ordering {
    a.0.cmp(&b.0).then(a.1.total_cmp(&b.1))
}

impl<'a> Plan<'a> {
    fn new(inputs: &BalanceInputs<'a>, budget: usize) -> Plan<'a> {
        let nodes: Vec<_> = inputs.image.nodes().collect();
        let disks: Vec<f64> = nodes
            .iter()
            .map(|node| inputs.disks.get(&node.id).copied().unwrap_or_default() as f64)
            .collect();
        let (equal, total_capacity) = (1.0 / nodes.len().max(1) as f64, disks.iter().sum::<f64>());
        let capacities_known = disks.iter().all(|&disk| disk > 0.0);
        let node_load = |(node, disk): (&&Arc<NodeInfo>, &f64)| NodeLoad {
            id: node.id,
            rack: node.rack.clone(),
            can_receive: !node.decommissioning && (inputs.can_receive)(node.id),
            share: [
                equal,
                if capacities_known { disk / total_capacity } else { equal },
                equal,
                equal,
            ],
            load: Amounts::default(),
        };
        let node_loads = nodes.iter().zip(&disks).map(node_load).collect();
        let (total, movable, moves) = Default::default();
        let mut plan = Plan { node_loads, total, movable, moves, budget };
        for topic in inputs.image.topics() {
            let racks =
                topic.overrides.get(LEADERS_PREFERENCE).and_then(|v| v.strip_prefix("racks:"));
            let leader_racks: Vec<&str> = racks.map_or(Vec::new(), |v| v.split(',').collect());
            for (partition, p) in (0..).zip(&topic.partitions) {
                let size = inputs.sizes.get(&p.group).copied().unwrap_or_default();
                plan.count(&p.target(), size);
                // Reassignments in progress are left to finish.
                if !p.is_reassigning() && (inputs.has_leader)(p.group) {
                    plan.movable.push(Movable {
                        topic: &topic.name,
                        partition,
                        replicas: p.replicas.clone(),
                        size,
                        manually_assigned: p.manually_assigned && inputs.preserve_manual,
                        leader_racks: leader_racks.clone(),
                    });
                }
            }
        }
        plan
    }

    fn rebalance(&mut self) {
        self.spread_across_racks();
        self.balance_replicas();
        self.balance_leaders();
    }

    fn changes(self) -> Vec<Reassignment> {
        let change = |((topic, partition), replicas): ((&str, i32), Vec<NodeId>)| Reassignment {
            topic: topic.to_string(),
            partition,
            replicas: Some(replicas),
        };
        self.moves.into_iter().map(change).collect()
    }

    fn count(&mut self, replicas: &[NodeId], size: PartitionLoad) {
        for (position, node) in replicas.iter().enumerate() {
            let amounts = amounts(size, position == 0);
            (0..DIMENSIONS).for_each(|kind| self.total[kind] += amounts[kind]);
            if let Some(index) = self.node_index(*node) {
                (0..DIMENSIONS).for_each(|kind| self.node_loads[index].load[kind] += amounts[kind]);
            }
        }
    }

    fn node_index(&self, node: NodeId) -> Option<usize> {
        self.node_loads.iter().position(|node_load| node_load.id == node)
    }

    /// Returns a node's imbalance after adding `sign * added`. Zero is within tolerance.
    fn cost(&self, node_index: usize, added: &Amounts, sign: f64) -> f64 {
        let node_load = &self.node_loads[node_index];
        let nodes = self.node_loads.len() as f64;
        let cost = |kind: usize| {
            if self.total[kind] < MIN_AVERAGE_LOAD[kind] * nodes {
                return 0.0;
            }
            let fair = self.total[kind] * node_load.share[kind];
            let deviation = ((node_load.load[kind] + sign * added[kind]) / fair - 1.0).abs();
            (deviation - TOLERANCE[kind]).max(0.0).powi(2)
        };
        (0..DIMENSIONS).map(cost).sum()
    }

    /// Returns the cost reduction from moving `amounts` between two nodes.
    fn gain(&self, from: usize, to: usize, amounts: &Amounts) -> f64 {
        let zero = Amounts::default();
        let before = self.cost(from, &zero, 0.0) + self.cost(to, &zero, 0.0);
        before - self.cost(from, amounts, -1.0) - self.cost(to, amounts, 1.0)
    }

    /// Counts the replicas in the same rack as `node_index`, excluding the one on `leaving`.
    fn in_rack(&self, replicas: &[NodeId], leaving: NodeId, node_index: usize) -> usize {
        let rack = &self.node_loads[node_index].rack;
        let shares = |node: &&NodeId| {
            **node != leaving
                && self.node_index(**node).is_some_and(|other| self.node_loads[other].rack == *rack)
        };
        if rack.is_none() {
            0
        } else {
            replicas.iter().filter(shares).count()
        }
    }

    /// Returns the nodes that can receive another replica of the partition.
    fn destinations(&self, replicas: &[NodeId]) -> impl Iterator<Item = usize> + use<'_, 'a> {
        let held: Vec<NodeId> = replicas.to_vec();
        (0..self.node_loads.len()).filter(move |&node_index| {
            self.node_loads[node_index].can_receive
                && !held.contains(&self.node_loads[node_index].id)
        })
    }

    /// Moves one replica, keeping its position in the replica list.
    fn move_replica(&mut self, movable: usize, from: NodeId, to: usize) {
        let id = self.node_loads[to].id;
        let candidate = &mut self.movable[movable];
        let Some(position) = candidate.replicas.iter().position(|node| *node == from) else {
            return;
        };
        candidate.replicas[position] = id;
        let (amounts, from) = (amounts(candidate.size, position == 0), self.node_index(from));
        for (kind, amount) in amounts.into_iter().enumerate() {
            self.node_loads[to].load[kind] += amount;
            if let Some(from) = from {
                self.node_loads[from].load[kind] -= amount;
            }
        }
        let candidate = &self.movable[movable];
        let key = (candidate.topic, candidate.partition);
        if self.moves.insert(key, candidate.replicas.clone()).is_none() {
            self.budget = self.budget.saturating_sub(1);
        }
    }

    /// Moves all replicas off the `leaving` nodes.
    fn drain(&mut self, leaving: &BTreeSet<NodeId>) {
        for movable in 0..self.movable.len() {
            let held = self.movable[movable].replicas.clone();
            for from in held.into_iter().filter(|node| leaving.contains(node)) {
                if self.budget == 0 {
                    return;
                }
                if let Some(to) = self.least_loaded(&self.movable[movable].replicas, from) {
                    self.move_replica(movable, from, to);
                }
            }
        }
    }

    /// Returns the best destination, by rack diversity and then by load. Ignores the replica on
    /// `without`.
    fn least_loaded(&self, replicas: &[NodeId], without: NodeId) -> Option<usize> {
        let rank = |node_index| self.rank(replicas, without, node_index);
        self.destinations(replicas).min_by(|&a, &b| compare_ranks(rank(a), rank(b)))
    }

    /// Returns how crowded a node's rack is, ignoring the replica on `without`, and its load.
    fn rank(&self, replicas: &[NodeId], without: NodeId, node_index: usize) -> (usize, f64) {
        (self.in_rack(replicas, without, node_index), self.relative_load(node_index))
    }

    fn relative_load(&self, node_index: usize) -> f64 {
        let node_load = &self.node_loads[node_index];
        let part = |kind: usize| node_load.load[kind] / (node_load.share[kind] * self.total[kind]);
        (0..DIMENSIONS).filter(|&kind| self.total[kind] > 0.0).map(part).sum()
    }

    /// Sets a topic's replication factor. A decrease removes replicas from the most loaded nodes
    /// but keeps the preferred leader.
    fn set_replication_factor(&mut self, topic: &str, factor: usize) {
        for index in 0..self.movable.len() {
            if self.movable[index].topic != topic || self.budget == 0 {
                continue;
            }
            let before = self.movable[index].replicas.clone();
            let mut replicas = before.clone();
            while replicas.len() < factor {
                let Some(to) = self.least_loaded(&replicas, NO_NODE) else { break };
                replicas.push(self.node_loads[to].id);
            }
            while replicas.len() > factor.max(1) {
                let rank = |position: usize| match self.node_index(replicas[position]) {
                    Some(node_index) => self.rank(&replicas, replicas[position], node_index),
                    None => (usize::MAX, 0.0),
                };
                let followers = 1..replicas.len();
                let most_loaded = followers.max_by(|&a, &b| compare_ranks(rank(a), rank(b)));
                let Some(most_loaded) = most_loaded else { break };
                replicas.remove(most_loaded);
            }
            if replicas != before {
                let candidate = &self.movable[index];
                let (key, size) = ((candidate.topic, candidate.partition), candidate.size);
                let amounts = amounts(size, false);
                for node_load in &mut self.node_loads {
                    if replicas.contains(&node_load.id) && !before.contains(&node_load.id) {
                        (0..DIMENSIONS).for_each(|kind| node_load.load[kind] += amounts[kind]);
                    }
                }
                self.moves.insert(key, replicas);
                self.budget -= 1;
            }
        }
    }

    /// Moves a replica that shares its rack to a rack that has no replica of the partition.
    fn spread_across_racks(&mut self) {
        for movable in 0..self.movable.len() {
            let candidate = &self.movable[movable];
            if self.budget == 0 || candidate.manually_assigned {
                continue;
            }
            let crowded = candidate.replicas.iter().rev().copied().find(|&node| {
                self.node_index(node).is_some_and(|node_index| {
                    self.in_rack(&candidate.replicas, node, node_index) > 0
                })
            });
            let Some(from) = crowded else { continue };
            let free =
                |node_index: &usize| self.in_rack(&candidate.replicas, from, *node_index) == 0;
            let amounts = amounts(candidate.size, false);
            let cheapest = self.destinations(&candidate.replicas).filter(free).min_by(|&a, &b| {
                self.cost(a, &amounts, 1.0).total_cmp(&self.cost(b, &amounts, 1.0))
            });
            if let Some(to) = cheapest {
                self.move_replica(movable, from, to);
            }
        }
    }

    /// Repeatedly applies the move with the highest gain.
    fn balance_replicas(&mut self) {
        while self.budget > 0 {
            let Some((movable, from, to)) = self.best_move() else { return };
            self.move_replica(movable, from, to);
        }
    }

    fn best_move(&self) -> Option<(usize, NodeId, usize)> {
        let zero = Amounts::default();
        let cost = |node_index: &usize| self.cost(*node_index, &zero, 0.0);
        let worst = (0..self.node_loads.len()).max_by(|a, b| cost(a).total_cmp(&cost(b)))?;
        if cost(&worst) <= 0.0 {
            return None;
        }
        let mut best: Option<(f64, (usize, NodeId, usize))> = None;
        for (index, candidate) in self.movable.iter().enumerate() {
            if candidate.manually_assigned
                || self.moves.contains_key(&(candidate.topic, candidate.partition))
            {
                continue;
            }
            for (position, &from) in candidate.replicas.iter().enumerate() {
                let Some(source) = self.node_index(from) else { continue };
                let amounts = amounts(candidate.size, position == 0);
                for to in self
                    .destinations(&candidate.replicas)
                    .filter(|&to| source == worst || to == worst)
                {
                    let worsens_racks = self.in_rack(&candidate.replicas, from, to)
                        > self.in_rack(&candidate.replicas, from, source);
                    let gain = self.gain(source, to, &amounts);
                    let is_best = best.is_none_or(|(best_gain, _)| gain > best_gain);
                    if !worsens_racks && gain > MIN_GAIN && is_best {
                        best = Some((gain, (index, from, to)));
                    }
                }
            }
        }
        best.map(|(_, step)| step)
    }

    /// Balances preferred leaders by reordering replica lists, which copies no data.
    fn balance_leaders(&mut self) {
        let mut leadership = Amounts::default();
        leadership[LEADERS] = 1.0;
        for index in 0..self.movable.len() {
            let candidate = &self.movable[index];
            let is_preferred = |node_index: usize| {
                let rack = self.node_loads[node_index].rack.as_deref();
                rack.is_some_and(|rack| candidate.leader_racks.contains(&rack))
            };
            if self.moves.contains_key(&(candidate.topic, candidate.partition)) {
                continue;
            }
            let Some(first) = candidate.replicas.first().and_then(|&node| self.node_index(node))
            else {
                continue;
            };
            let others = candidate.replicas.iter().enumerate().skip(1);
            let gains = others.filter_map(|(position, &node)| {
                let node_index = self
                    .node_index(node)
                    .filter(|&node_index| self.node_loads[node_index].can_receive)?;
                let gain = self.gain(first, node_index, &leadership);
                match (is_preferred(first), is_preferred(node_index)) {
                    // An explicit rack preference takes priority over balance.
                    (false, true) => Some((gain + PREFERRED_RACK_BONUS, position, node_index)),
                    (true, false) => None,
                    _ => {
                        Some((gain, position, node_index)).filter(|_| !candidate.manually_assigned)
                    }
                }
            });
            let best = gains.max_by(|a, b| a.0.total_cmp(&b.0)).filter(|best| best.0 > MIN_GAIN);
            if let Some((_, position, node_index)) = best {
                self.node_loads[first].load[LEADERS] -= 1.0;
                self.node_loads[node_index].load[LEADERS] += 1.0;
                let candidate = &mut self.movable[index];
                candidate.replicas.swap(0, position);
                self.moves
                    .insert((candidate.topic, candidate.partition), candidate.replicas.clone());
            }
        }
    }
}
