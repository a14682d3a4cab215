//! Which replicas go elsewhere by themselves: off nodes that leave, over racks, and from nodes that
//! have much to those that have little.
//!
//! A pure function of what the controller's leader knows; what it returns are ordinary
//! reassignments. In this order: a node that leaves is emptied; replicas of a partition that share
//! a rack part; then one replica after the other moves, whichever brings the nodes closest together
//! in number of replicas, bytes on disk, bytes written a second and leaderships. Small differences,
//! and clusters with little in them, are left alone, so that the result is stable. Nobody moves
//! what a person has placed, unless its node leaves.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use serde::Deserialize;

use super::command::Reassignment;
use super::internal_topics;
use crate::image::{Image, NodeId, NodeInfo, RaftGroupId};

/// What a partition costs each node that holds it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Size {
    /// Bytes on disk.
    pub bytes: u64,
    /// Bytes that are written to it a second.
    pub bytes_per_second: u64,
}

/// What the controller's leader knows.
pub struct Facts<'a> {
    /// The metadata.
    pub image: &'a Image,
    /// Partitions without an entry count as empty.
    pub sizes: &'a HashMap<RaftGroupId, Size>,
    /// The sizes of the nodes' disks, as far as they are known.
    pub disks: &'a BTreeMap<NodeId, u64>,
    /// Whether a node can get replicas now.
    pub may_take: &'a dyn Fn(NodeId) -> bool,
    /// Whether a partition has a leader: nothing moves without.
    pub is_led: &'a dyn Fn(RaftGroupId) -> bool,
    /// Whether partitions stay where people have placed them.
    pub heeds_hands: bool,
}

/// What a person wants of the partitions' places.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aim {
    /// Each node has its share, and copies lie in different racks.
    Even,
    /// A node holds nothing.
    Empty(NodeId),
    /// Each partition of a topic has so many copies.
    Copies(String, usize),
}

/// What is to be spread evenly.
const KINDS: usize = 4;
const LEADERS: usize = 3;
/// Replicas, bytes on disk, bytes written a second, leaderships.
type Amounts = [f64; KINDS];
/// How far a node may be from its share, as a part of that.
const TOLERANCE: Amounts = [0.1, 0.2, 0.3, 0.1];
/// Nodes must have so much on average before it is worth moving something for it.
const WORTH_IT: Amounts = [10.0, 1e9, 1e6, 10.0];
/// The topic's property that says in which racks its leaders shall be.
const LEADERS_PREFERENCE: &str = "redpanda.leaders.preference";
/// A change that brings less is not made.
const LEAST_GAIN: f64 = 1e-6;

/// No node has this id.
const NOBODY: NodeId = -1;
/// More than evenness can be worth.
const ASKED_FOR: f64 = 1e12;

struct Side {
    id: NodeId,
    rack: Option<String>,
    may_take: bool,
    /// Its part of all that there is.
    share: Amounts,
    has: Amounts,
}

/// A partition that may be moved.
struct Movable<'a> {
    topic: &'a str,
    partition: i32,
    replicas: Vec<NodeId>,
    size: Size,
    by_hand: bool,
    /// The racks that its leader shall be in; empty: any.
    leader_racks: Vec<&'a str>,
}

struct Plan<'a> {
    sides: Vec<Side>,
    total: Amounts,
    movable: Vec<Movable<'a>>,
    moves: BTreeMap<(&'a str, i32), Vec<NodeId>>,
    room: usize,
}

/// The next moves, at most `room` of them, and as many changes of preferred leaders. Only off nodes
/// that leave unless `even`.
pub fn plan(facts: &Facts<'_>, room: usize, even: bool) -> Vec<Reassignment> {
    let mut plan = Plan::new(facts, room);
    let leaving: BTreeSet<NodeId> =
        facts.image.nodes().filter(|node| node.leaving).map(|node| node.id).collect();
    plan.empty(&leaving);
    if even && leaving.is_empty() {
        plan.part_racks();
        plan.even_out();
        plan.even_leaders();
    }
    plan.changes()
}

/// Reassignments that adapt internal topics to the size of the cluster, at most `room` of them.
/// Partitions that an operator has assigned never grow.
pub fn plan_internal_topics(facts: &Facts<'_>, room: usize) -> Vec<Reassignment> {
    let image = facts.image;
    let remaining = internal_topics::remaining_nodes(image);
    let mut plan = Plan::new(facts, room);
    let available = plan.sides.iter().filter(|side| side.may_take).count();
    let mut movable = std::mem::take(&mut plan.movable);
    for (topic, target) in internal_topics::targets(image) {
        (plan.movable, movable) = movable.into_iter().partition(|p| *p.topic == *topic.name);
        let too_wide = plan.movable.iter().filter(|p| p.replicas.len() > remaining);
        for partition in too_wide.take(plan.room) {
            let mut replicas = partition.replicas.clone();
            replicas.sort_by_key(|&id| image.node(id).is_none_or(|node| node.leaving));
            replicas.truncate(remaining);
            plan.moves.insert((partition.topic, partition.partition), replicas);
            plan.room -= 1;
        }
        // Stopping at two replicas out of three would only add a node that must not fail.
        if available >= target {
            plan.movable.retain(|p| !p.by_hand && p.replicas.len() < target);
            plan.copy(&topic.name, target);
        }
    }
    plan.changes()
}

/// The moves that bring about what somebody wants, at most `room` of them.
pub fn plan_for(facts: &Facts<'_>, aim: &Aim, room: usize) -> Vec<Reassignment> {
    let mut plan = Plan::new(facts, room);
    match aim {
        Aim::Even => {
            plan.part_racks();
            plan.even_out();
            plan.even_leaders();
        }
        Aim::Empty(node) => plan.empty(&BTreeSet::from([*node])),
        Aim::Copies(topic, copies) => plan.copy(topic, *copies),
    }
    plan.changes()
}

fn amounts(size: Size, leads: bool) -> Amounts {
    [1.0, size.bytes as f64, size.bytes_per_second as f64, f64::from(u8::from(leads))]
}

impl<'a> Plan<'a> {
    fn new(facts: &Facts<'a>, room: usize) -> Plan<'a> {
        let nodes: Vec<_> = facts.image.nodes().collect();
        let disks: Vec<f64> = nodes
            .iter()
            .map(|node| facts.disks.get(&node.id).copied().unwrap_or_default() as f64)
            .collect();
        let (equal, all) = (1.0 / nodes.len().max(1) as f64, disks.iter().sum::<f64>());
        let known = disks.iter().all(|&disk| disk > 0.0);
        let side = |(node, disk): (&&Arc<NodeInfo>, &f64)| Side {
            id: node.id,
            rack: node.rack.clone(),
            may_take: !node.leaving && (facts.may_take)(node.id),
            share: [equal, if known { disk / all } else { equal }, equal, equal],
            has: Amounts::default(),
        };
        let sides = nodes.iter().zip(&disks).map(side).collect();
        let (total, movable, moves) = Default::default();
        let mut plan = Plan { sides, total, movable, moves, room };
        for topic in facts.image.topics() {
            let racks =
                topic.overrides.get(LEADERS_PREFERENCE).and_then(|v| v.strip_prefix("racks:"));
            let leader_racks: Vec<&str> = racks.map_or(Vec::new(), |v| v.split(',').collect());
            for (partition, p) in (0..).zip(&topic.partitions) {
                let size = facts.sizes.get(&p.group).copied().unwrap_or_default();
                plan.count(&p.target(), size);
                // What moves already is left to come to its end.
                if !p.is_moving() && (facts.is_led)(p.group) {
                    let (topic, replicas) = (&*topic.name, p.replicas.clone());
                    let by_hand = p.by_hand && facts.heeds_hands;
                    let leader_racks = leader_racks.clone();
                    let movable =
                        Movable { topic, partition, replicas, size, by_hand, leader_racks };
                    plan.movable.push(movable);
                }
            }
        }
        plan
    }

    fn changes(self) -> Vec<Reassignment> {
        let change = |((topic, partition), replicas): ((&str, i32), Vec<NodeId>)| Reassignment {
            topic: topic.to_string(),
            partition,
            replicas: Some(replicas),
        };
        self.moves.into_iter().map(change).collect()
    }

    fn count(&mut self, replicas: &[NodeId], size: Size) {
        for (place, node) in replicas.iter().enumerate() {
            let amounts = amounts(size, place == 0);
            (0..KINDS).for_each(|kind| self.total[kind] += amounts[kind]);
            if let Some(side) = self.sides.iter_mut().find(|side| side.id == *node) {
                (0..KINDS).for_each(|kind| side.has[kind] += amounts[kind]);
            }
        }
    }

    fn at(&self, node: NodeId) -> Option<usize> {
        self.sides.iter().position(|side| side.id == node)
    }

    /// How far a node is from its share, with something added: 0 is near enough.
    fn cost(&self, at: usize, added: &Amounts, sign: f64) -> f64 {
        let side = &self.sides[at];
        let nodes = self.sides.len() as f64;
        let cost = |kind: usize| {
            if self.total[kind] < WORTH_IT[kind] * nodes {
                return 0.0;
            }
            let fair = self.total[kind] * side.share[kind];
            let off = ((side.has[kind] + sign * added[kind]) / fair - 1.0).abs();
            (off - TOLERANCE[kind]).max(0.0).powi(2)
        };
        (0..KINDS).map(cost).sum()
    }

    /// What is won when `amounts` go from one node to another.
    fn gain(&self, from: usize, to: usize, amounts: &Amounts) -> f64 {
        let none = Amounts::default();
        let before = self.cost(from, &none, 0.0) + self.cost(to, &none, 0.0);
        before - self.cost(from, amounts, -1.0) - self.cost(to, amounts, 1.0)
    }

    /// Replicas of a partition in the rack of `at`, without the one on `leaving`.
    fn in_rack(&self, replicas: &[NodeId], leaving: NodeId, at: usize) -> usize {
        let rack = &self.sides[at].rack;
        let shares = |node: &&NodeId| {
            **node != leaving
                && self.at(**node).is_some_and(|other| self.sides[other].rack == *rack)
        };
        if rack.is_none() {
            0
        } else {
            replicas.iter().filter(shares).count()
        }
    }

    /// Nodes that could take a replica from `from`.
    fn takers(&self, replicas: &[NodeId]) -> impl Iterator<Item = usize> + use<'_, 'a> {
        let held: Vec<NodeId> = replicas.to_vec();
        (0..self.sides.len())
            .filter(move |&at| self.sides[at].may_take && !held.contains(&self.sides[at].id))
    }

    /// Moves one replica, in its place in the list.
    fn take(&mut self, movable: usize, from: NodeId, to: usize) {
        let id = self.sides[to].id;
        let moved = &mut self.movable[movable];
        let Some(place) = moved.replicas.iter().position(|node| *node == from) else { return };
        moved.replicas[place] = id;
        let (amounts, from) = (amounts(moved.size, place == 0), self.at(from));
        for (kind, amount) in amounts.into_iter().enumerate() {
            self.sides[to].has[kind] += amount;
            if let Some(from) = from {
                self.sides[from].has[kind] -= amount;
            }
        }
        let moved = &self.movable[movable];
        let key = (moved.topic, moved.partition);
        if self.moves.insert(key, moved.replicas.clone()).is_none() {
            self.room = self.room.saturating_sub(1);
        }
    }

    /// Replicas on nodes that leave go to where there is least, over racks first.
    fn empty(&mut self, leaving: &BTreeSet<NodeId>) {
        for movable in 0..self.movable.len() {
            let held: Vec<NodeId> = self.movable[movable]
                .replicas
                .iter()
                .copied()
                .filter(|n| leaving.contains(n))
                .collect();
            for from in held {
                if self.room == 0 {
                    return;
                }
                if let Some(to) = self.emptiest(&self.movable[movable].replicas, from) {
                    self.take(movable, from, to);
                }
            }
        }
    }

    /// Who has least, over racks first; `without` one that leaves.
    fn emptiest(&self, replicas: &[NodeId], without: NodeId) -> Option<usize> {
        let rank = |&at: &usize| (self.in_rack(replicas, without, at), self.fullness(at));
        self.takers(replicas).min_by(|a, b| {
            let ((a_rack, a), (b_rack, b)) = (rank(a), rank(b));
            a_rack.cmp(&b_rack).then(a.total_cmp(&b))
        })
    }

    fn fullness(&self, at: usize) -> f64 {
        let side = &self.sides[at];
        let part = |kind: usize| side.has[kind] / (side.share[kind] * self.total[kind]);
        (0..KINDS).filter(|&kind| self.total[kind] > 0.0).map(part).sum()
    }

    /// More copies of a topic's partitions, or fewer: then the fullest nodes lose theirs, but not
    /// who leads.
    fn copy(&mut self, topic: &str, copies: usize) {
        for index in 0..self.movable.len() {
            if self.movable[index].topic != topic || self.room == 0 {
                continue;
            }
            let before = self.movable[index].replicas.clone();
            let mut replicas = before.clone();
            while replicas.len() < copies {
                let Some(to) = self.emptiest(&replicas, NOBODY) else { break };
                replicas.push(self.sides[to].id);
            }
            while replicas.len() > copies.max(1) {
                let rank = |node: NodeId| {
                    let at = self.at(node);
                    let crowd = at.map_or(usize::MAX, |at| self.in_rack(&replicas, node, at));
                    (crowd, at.map_or(0.0, |at| self.fullness(at)))
                };
                let most = (1..replicas.len()).max_by(|&a, &b| {
                    let ((a_rack, a), (b_rack, b)) = (rank(replicas[a]), rank(replicas[b]));
                    a_rack.cmp(&b_rack).then(a.total_cmp(&b))
                });
                let Some(most) = most else { break };
                replicas.remove(most);
            }
            if replicas != before {
                let moved = &self.movable[index];
                let (key, size) = ((moved.topic, moved.partition), moved.size);
                let amounts = amounts(size, false);
                for side in &mut self.sides {
                    if replicas.contains(&side.id) && !before.contains(&side.id) {
                        (0..KINDS).for_each(|kind| side.has[kind] += amounts[kind]);
                    }
                }
                self.moves.insert(key, replicas);
                self.room -= 1;
            }
        }
    }

    /// Replicas of one partition that share a rack part, where another rack has none.
    fn part_racks(&mut self) {
        for movable in 0..self.movable.len() {
            let moved = &self.movable[movable];
            if self.room == 0 || moved.by_hand {
                continue;
            }
            let crowded = moved.replicas.iter().rev().copied().find(|&node| {
                self.at(node).is_some_and(|at| self.in_rack(&moved.replicas, node, at) > 0)
            });
            let Some(from) = crowded else { continue };
            let free = |at: &usize| self.in_rack(&moved.replicas, from, *at) == 0;
            let amounts = amounts(moved.size, false);
            let least = self.takers(&moved.replicas).filter(free).min_by(|&a, &b| {
                self.cost(a, &amounts, 1.0).total_cmp(&self.cost(b, &amounts, 1.0))
            });
            if let Some(to) = least {
                self.take(movable, from, to);
            }
        }
    }

    /// Moves what helps most, again and again.
    fn even_out(&mut self) {
        while self.room > 0 {
            let Some((movable, from, to)) = self.best_move() else { return };
            self.take(movable, from, to);
        }
    }

    fn best_move(&self) -> Option<(usize, NodeId, usize)> {
        let none = Amounts::default();
        let cost = |at: &usize| self.cost(*at, &none, 0.0);
        let worst = (0..self.sides.len()).max_by(|a, b| cost(a).total_cmp(&cost(b)))?;
        if cost(&worst) <= 0.0 {
            return None;
        }
        let mut best: Option<(f64, (usize, NodeId, usize))> = None;
        for (index, moved) in self.movable.iter().enumerate() {
            if moved.by_hand || self.moves.contains_key(&(moved.topic, moved.partition)) {
                continue;
            }
            for (place, &from) in moved.replicas.iter().enumerate() {
                let Some(giver) = self.at(from) else { continue };
                let amounts = amounts(moved.size, place == 0);
                for to in self.takers(&moved.replicas).filter(|&to| giver == worst || to == worst) {
                    let crowds = self.in_rack(&moved.replicas, from, to)
                        > self.in_rack(&moved.replicas, from, giver);
                    let gain = self.gain(giver, to, &amounts);
                    let is_best = best.is_none_or(|(most, _)| gain > most);
                    if !crowds && gain > LEAST_GAIN && is_best {
                        best = Some((gain, (index, from, to)));
                    }
                }
            }
        }
        best.map(|(_, step)| step)
    }

    /// Other preferred leaders among the replicas that there are: nothing is copied for it.
    fn even_leaders(&mut self) {
        let mut leadership = Amounts::default();
        leadership[LEADERS] = 1.0;
        for index in 0..self.movable.len() {
            let moved = &self.movable[index];
            let wanted = |at: usize| {
                let rack = self.sides[at].rack.as_deref();
                rack.is_some_and(|rack| moved.leader_racks.contains(&rack))
            };
            if self.moves.contains_key(&(moved.topic, moved.partition)) {
                continue;
            }
            let Some(first) = moved.replicas.first().and_then(|&node| self.at(node)) else {
                continue;
            };
            let others = moved.replicas.iter().enumerate().skip(1);
            let gains = others.filter_map(|(place, &node)| {
                let at = self.at(node).filter(|&at| self.sides[at].may_take)?;
                let gain = self.gain(first, at, &leadership);
                match (wanted(first), wanted(at)) {
                    // Somebody asked for it: however even the rest becomes.
                    (false, true) => Some((gain + ASKED_FOR, place, at)),
                    (true, false) => None,
                    _ => Some((gain, place, at)).filter(|_| !moved.by_hand),
                }
            });
            let best = gains.max_by(|a, b| a.0.total_cmp(&b.0)).filter(|best| best.0 > LEAST_GAIN);
            if let Some((_, place, at)) = best {
                self.sides[first].has[LEADERS] -= 1.0;
                self.sides[at].has[LEADERS] += 1.0;
                let moved = &mut self.movable[index];
                moved.replicas.swap(0, place);
                self.moves.insert((moved.topic, moved.partition), moved.replicas.clone());
            }
        }
    }
}
