//! A plan in progress, and the steps that restore or change redundancy.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use headrace_wire::CollectOrdered;

use crate::command::Reassignment;
use crate::image::{Image, NodeId, Partition, ReplicaGroupId, Topic};
use crate::layout::{Item, Layout, PartitionLoad, FILL_MAX};
use crate::names;

/// The controller leader's view of the cluster.
pub struct BalanceInputs<'a> {
    pub image: &'a Image,
    /// Partitions without an entry are treated as empty.
    pub sizes: &'a HashMap<ReplicaGroupId, PartitionLoad>,
    /// The bytes that each node's replicas may take in total, where known.
    pub disks: &'a BTreeMap<NodeId, u64>,
    /// Whether a node can currently receive replicas.
    pub can_receive: &'a dyn Fn(NodeId) -> bool,
    /// Whether a partition has a leader, which reassignment requires.
    pub has_leader: &'a dyn Fn(ReplicaGroupId) -> bool,
    /// Whether manual assignments are preserved.
    pub preserve_manual: bool,
}

/// Why a replica cannot leave its node, from the most to the least urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    NoSpace,
    NoLeader,
    NoNode,
}

pub(super) struct Planned<'a> {
    pub item: Item,
    pub current: &'a Partition,
    /// The target replicas, preferred leader first.
    pub replicas: Vec<usize>,
    has_leader: bool,
    is_pinned: bool,
}

impl Planned<'_> {
    /// Reassignments in progress are left to finish.
    pub fn is_idle(&self) -> bool {
        self.has_leader && !self.current.is_reassigning()
    }

    pub fn is_movable(&self) -> bool {
        self.is_idle() && !self.is_pinned
    }
}

pub(super) struct Plan<'a> {
    pub image: &'a Image,
    pub layout: Layout,
    /// Each topic's range of `partitions`.
    pub topics: Vec<(&'a Topic, Range<usize>)>,
    pub partitions: Vec<Planned<'a>>,
    /// The partitions whose replicas may differ from their current target.
    pub changed: BTreeSet<usize>,
    /// How many more partitions may start to copy data.
    pub budget: usize,
}

impl<'a> Plan<'a> {
    pub fn new(inputs: &BalanceInputs<'a>, budget: usize) -> Plan<'a> {
        let image = inputs.image;
        let mut layout = Layout::new(image);
        for node in &mut layout.nodes {
            node.can_receive &= (inputs.can_receive)(node.id);
            node.capacity = inputs.disks.get(&node.id).map_or(node.capacity, |&bytes| bytes as f64);
        }
        let (mut topics, mut partitions) = (Vec::new(), Vec::with_capacity(image.groups().len()));
        for (index, topic) in image.topics().enumerate() {
            layout.topics.push(BTreeMap::new());
            topics.push((&**topic, partitions.len()..partitions.len() + topic.partitions.len()));
            for (partition, current) in topic.partitions.iter().enumerate() {
                let load = inputs.sizes.get(&current.group).copied().unwrap_or_default();
                let item = Item { topic: index, partition, group: current.group, load };
                let replicas: Vec<usize> = layout.indexes(&current.target()).collect();
                layout.add(&item, &replicas, 1);
                let has_leader = (inputs.has_leader)(current.group);
                let is_pinned = current.manually_assigned && inputs.preserve_manual;
                partitions.push(Planned { item, current, replicas, has_leader, is_pinned });
            }
        }
        Plan { image, layout, topics, partitions, changed: BTreeSet::new(), budget }
    }

    pub fn changes(self) -> Vec<Reassignment> {
        let change = |&index: &usize| {
            let Planned { item, current, replicas, .. } = &self.partitions[index];
            let replicas = self.layout.ids(replicas);
            (replicas != current.target()).then(|| Reassignment {
                topic: self.topics[item.topic].0.name.to_string(),
                partition: i32::try_from(item.partition).unwrap_or(i32::MAX),
                replicas: Some(replicas),
            })
        };
        self.changed.iter().filter_map(change).collect()
    }

    pub fn partitions_of(&self, name: &str) -> Range<usize> {
        let topic = self.topics.iter().find(|(topic, _)| *topic.name == *name);
        topic.map_or(0..0, |(_, range)| range.clone())
    }

    /// Changes a partition's replicas and keeps the layout in step.
    pub fn edit(&mut self, index: usize, change: impl FnOnce(&mut Vec<usize>)) {
        let partition = &mut self.partitions[index];
        self.layout.add(&partition.item, &partition.replicas, -1);
        change(&mut partition.replicas);
        self.layout.add(&partition.item, &partition.replicas, 1);
    }

    /// Moves one replica, keeping its position in the replica list.
    pub fn replace(&mut self, index: usize, from: usize, to: usize) {
        self.edit(index, |replicas| {
            replicas.iter_mut().filter(|node| **node == from).for_each(|node| *node = to);
        });
    }

    /// Includes a partition in the result and charges it to the budget.
    pub fn commit(&mut self, index: usize) {
        if self.changed.insert(index) {
            self.budget = self.budget.saturating_sub(1);
        }
    }

    /// Moves all replicas off the `leaving` nodes, and returns what keeps any from moving.
    /// Internal topics go first, then small partitions, which regain their redundancy soonest.
    pub fn drain(&mut self, leaving: &[NodeId], may_overfill: bool) -> BTreeMap<NodeId, Obstacle> {
        let leaving: BTreeSet<usize> = self.layout.indexes(leaving).collect_set();
        leaving.iter().for_each(|&node| self.layout.nodes[node].can_receive = false);
        let mut due = Vec::new();
        for (index, Planned { item, current, replicas, .. }) in self.partitions.iter().enumerate() {
            // A substitute whose disk has filled up cannot finish its copy.
            let is_stuck = |node: usize| {
                current.adding.contains(&self.layout.nodes[node].id)
                    && self.layout.nodes[node].is_full()
                    && self.layout.indexes(&current.removing).any(|old| leaving.contains(&old))
            };
            for &from in replicas.iter().filter(|&&node| leaving.contains(&node) || is_stuck(node))
            {
                let is_internal = names::is_system_topic(&self.topics[item.topic].0.name);
                due.push((!is_internal, item.load.bytes, index, from));
            }
        }
        due.sort_unstable();
        let mut obstacles = BTreeMap::new();
        for (.., index, from) in due {
            // A reassignment to a node that is gone never ends, so it must not wait for the budget.
            let is_started =
                self.partitions[index].current.is_reassigning() || self.changed.contains(&index);
            if self.budget == 0 && !is_started {
                continue;
            }
            match self.substitute((index, from), &leaving, may_overfill) {
                Ok(to) => {
                    self.replace(index, from, to);
                    self.commit(index);
                }
                Err(obstacle) => {
                    let holders = self.layout.indexes(&self.partitions[index].current.replicas);
                    for node in holders.filter(|node| leaving.contains(node)) {
                        let known = obstacles.entry(self.layout.nodes[node].id).or_insert(obstacle);
                        *known = obstacle.min(*known);
                    }
                }
            }
        }
        obstacles
    }

    fn substitute(
        &self,
        (index, from): (usize, usize),
        leaving: &BTreeSet<usize>,
        may_overfill: bool,
    ) -> Result<usize, Obstacle> {
        let (layout, Planned { item, current, replicas, has_leader, .. }) =
            (&self.layout, &self.partitions[index]);
        if !has_leader {
            return Err(Obstacle::NoLeader);
        }
        let stays = |node: &usize| *node != from && !leaving.contains(node);
        let others: Vec<_> = replicas.iter().copied().filter(stays).collect();
        let Some(best) = layout.best_replica(item, &others) else {
            let mut spare = (0..layout.nodes.len()).filter(|node| !others.contains(node));
            let is_full =
                spare.any(|node| !leaving.contains(&node) && layout.nodes[node].is_full());
            return Err(if is_full { Obstacle::NoSpace } else { Obstacle::NoNode });
        };
        // A replica that was about to be removed needs no copy.
        let existing = layout.indexes(&current.removing).find(|&node| {
            let is_free = layout.nodes[node].can_receive && !others.contains(&node);
            is_free && layout.in_rack(node, &others) <= layout.in_rack(best, &others)
        });
        let fits = may_overfill || !layout.nodes[best].exceeds(FILL_MAX, item);
        existing.or(fits.then_some(best)).ok_or(Obstacle::NoSpace)
    }

    /// Sets a partition's replication factor. A decrease removes the replicas of nodes that are out
    /// of service first, and otherwise keeps the preferred leader.
    pub fn resize(&mut self, index: usize, factor: usize) {
        if self.budget == 0 || !self.partitions[index].is_idle() {
            return;
        }
        loop {
            let Planned { item, replicas, .. } = &self.partitions[index];
            if replicas.len() < factor {
                let Some(node) = self.layout.best_replica(item, replicas) else { return };
                self.edit(index, |replicas| replicas.push(node));
            } else if replicas.len() > factor {
                let unfit = replicas.iter().rposition(|&node| !self.layout.nodes[node].can_receive);
                let worst = unfit.or_else(|| self.layout.worst_replica(item, replicas, 1));
                let Some(position) = worst else { return };
                self.edit(index, |replicas| _ = replicas.remove(position));
            } else {
                return;
            }
            self.commit(index);
        }
    }

    /// Moves replicas out of racks that hold more of a partition than they need to.
    pub fn spread_across_racks(&mut self, partitions: Range<usize>) {
        // The first node and the size of each failure domain.
        let mut domains: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
        for node in self.layout.receivers() {
            domains.entry(self.layout.nodes[node].rack.unwrap_or(node)).or_insert((node, 0)).1 += 1;
        }
        for index in partitions {
            while self.budget > 0 && self.partitions[index].is_movable() {
                let Some((from, to)) = self.safer_replica(index, &domains) else { break };
                self.replace(index, from, to);
                self.commit(index);
            }
        }
    }

    fn safer_replica(
        &self,
        index: usize,
        domains: &BTreeMap<usize, (usize, usize)>,
    ) -> Option<(usize, usize)> {
        let (layout, Planned { item, replicas, .. }) = (&self.layout, &self.partitions[index]);
        let crowding = replicas.iter().map(|&node| layout.in_rack(node, replicas)).max()?;
        // This avoids a search of all nodes when there are fewer racks than replicas.
        let has_room = |&(node, size): &(usize, usize)| {
            let held = layout.in_rack(node, replicas) + usize::from(replicas.contains(&node));
            held < crowding.min(size)
        };
        if crowding == 0 || !domains.values().any(has_room) {
            return None;
        }
        let from = replicas[layout.worst_replica(item, replicas, 0)?];
        let to = layout.best_replica(item, replicas)?;
        let fits = !layout.nodes[to].exceeds(FILL_MAX, item);
        (fits && layout.in_rack(to, replicas) < crowding).then_some((from, to))
    }
}
