//! Rack-aware placement of new replicas.
//!
//! The first replica, the preferred leader, goes to the node that leads the fewest partitions of
//! the topic. Each further replica goes to the node with the fewest replicas of the partition in
//! its rack, then the fewest of the topic, then the fewest overall. Given at least RF racks, a rack
//! failure leaves RF - 1 replicas, and each topic is spread evenly even in an unbalanced cluster.
//!
//! Ties go to the node whose shard for the partition is least loaded. The group ID determines the
//! shard, so plain round-robin would put all of a node's leaders on one shard whenever the node
//! count equals the shard count. Remaining ties rotate by partition index, which keeps the result
//! deterministic.

use std::collections::BTreeMap;

use super::error::{reject, ControllerError, ErrorCode};
use crate::image::ReplicaGroupId;
use crate::image::{Image, NodeId, NodeInfo};

/// Upper bound of the `shards` setting.
const SHARDS_MAX: usize = 256;

#[derive(Clone, Debug, Default)]
struct Load {
    topic_replicas: usize,
    topic_leaders: usize,
    replicas: usize,
    leaders: usize,
    /// Indexed by shard. Empty if the node has not reported its shard count.
    shard_replicas: Vec<usize>,
    shard_leaders: Vec<usize>,
}

impl Load {
    fn of(node: &NodeInfo) -> Load {
        let shards = usize::try_from(node.shards).unwrap_or(0).min(SHARDS_MAX);
        let (shard_replicas, shard_leaders) = (vec![0; shards], vec![0; shards]);
        Load { shard_replicas, shard_leaders, ..Load::default() }
    }

    fn shard(&self, group: ReplicaGroupId) -> Option<usize> {
        usize::try_from(group.checked_rem(self.shard_leaders.len() as u64)?).ok()
    }

    fn add(&mut self, group: ReplicaGroupId, is_leader: bool) {
        self.replicas += 1;
        self.leaders += usize::from(is_leader);
        if let Some(shard) = self.shard(group) {
            self.shard_replicas[shard] += 1;
            self.shard_leaders[shard] += usize::from(is_leader);
        }
    }
}

struct Candidate {
    id: NodeId,
    /// A node without a rack is treated as its own failure domain.
    rack: Option<String>,
    /// Down or in maintenance mode. Used only if the replication factor cannot be met otherwise.
    last_resort: bool,
    load: Load,
}

/// Places the replicas of one request's partitions.
pub struct Placer {
    candidates: Vec<Candidate>,
}

impl Placer {
    /// Creates a placer for the registered nodes, using those in `avoid` only as a last resort.
    pub fn new(image: &Image, avoid: &[NodeId]) -> Placer {
        let mut loads: BTreeMap<NodeId, Load> =
            image.nodes().map(|node| (node.id, Load::of(node))).collect();
        for partition in image.partitions() {
            for (position, node) in partition.replicas.iter().enumerate() {
                loads.entry(*node).or_default().add(partition.group, position == 0);
            }
        }
        let candidates = image
            .nodes()
            .filter(|node| !node.decommissioning)
            .map(|node| Candidate {
                id: node.id,
                rack: node.rack.clone(),
                last_resort: node.maintenance || avoid.contains(&node.id),
                load: loads.remove(&node.id).unwrap_or_default(),
            })
            .collect();
        Placer { candidates }
    }

    /// Resets the per-topic counters from the topic's `existing` assignments.
    pub fn begin_topic<'a>(&mut self, existing: impl Iterator<Item = &'a Vec<NodeId>>) {
        for candidate in &mut self.candidates {
            candidate.load.topic_replicas = 0;
            candidate.load.topic_leaders = 0;
        }
        for replicas in existing {
            for (position, node) in replicas.iter().enumerate() {
                if let Some(candidate) =
                    self.candidates.iter_mut().find(|candidate| candidate.id == *node)
                {
                    candidate.load.topic_replicas += 1;
                    candidate.load.topic_leaders += usize::from(position == 0);
                }
            }
        }
    }

    /// Rejects a replication factor that the cluster cannot satisfy.
    ///
    /// # Errors
    /// `INVALID_REPLICATION_FACTOR`.
    pub fn check_factor(&self, factor: i16) -> Result<usize, ControllerError> {
        let nodes = self.candidates.len();
        match usize::try_from(factor) {
            Ok(n) if n >= 1 && n <= nodes => Ok(n),
            Ok(n) if n >= 1 => reject(
                ErrorCode::INVALID_REPLICATION_FACTOR,
                format!("replication factor {factor} is larger than the number of nodes, {nodes}"),
            ),
            _ => reject(
                ErrorCode::INVALID_REPLICATION_FACTOR,
                format!("replication factor {factor} must be at least 1"),
            ),
        }
    }

    /// Chooses a partition's replicas, preferred leader first. `factor` must already be validated.
    pub fn place(&mut self, partition: usize, group: ReplicaGroupId, factor: usize) -> Vec<NodeId> {
        let mut chosen: Vec<usize> = Vec::with_capacity(factor);
        while chosen.len() < factor {
            let free = (0..self.candidates.len()).filter(|index| !chosen.contains(index));
            let next = if chosen.is_empty() {
                free.min_by_key(|index| self.leader_rank(*index, partition, group))
            } else {
                free.min_by_key(|index| self.replica_rank(*index, &chosen, partition, group))
            };
            match next {
                Some(index) => chosen.push(index),
                None => break,
            }
        }
        for (position, index) in chosen.iter().enumerate() {
            let load = &mut self.candidates[*index].load;
            load.topic_replicas += 1;
            load.topic_leaders += usize::from(position == 0);
            load.add(group, position == 0);
        }
        chosen.into_iter().map(|index| self.candidates[index].id).collect()
    }

    fn replica_rank(
        &self,
        index: usize,
        chosen: &[usize],
        partition: usize,
        group: ReplicaGroupId,
    ) -> impl Ord {
        let candidate = &self.candidates[index];
        let in_shard =
            candidate.load.shard(group).map(|shard| candidate.load.shard_replicas[shard]);
        let same_rack = |other: &usize| {
            candidate.rack.is_some() && self.candidates[*other].rack == candidate.rack
        };
        let in_rack = chosen.iter().filter(|other| same_rack(other)).count();
        let rotation = self.rotation(index, partition);
        (
            candidate.last_resort,
            in_rack,
            candidate.load.topic_replicas,
            in_shard,
            candidate.load.replicas,
            rotation,
        )
    }

    fn leader_rank(&self, index: usize, partition: usize, group: ReplicaGroupId) -> impl Ord {
        let candidate = &self.candidates[index];
        let (load, rotation) = (&candidate.load, self.rotation(index, partition));
        let in_shard = load.shard(group).map(|shard| load.shard_leaders[shard]);
        let total = (load.leaders, load.replicas);
        (candidate.last_resort, load.topic_leaders, in_shard, load.topic_replicas, total, rotation)
    }

    /// Returns a round-robin rank, so that ties do not all go to the first node.
    fn rotation(&self, index: usize, partition: usize) -> usize {
        let n = self.candidates.len().max(1);
        (index + n - partition % n) % n
    }
}

/// Checks an explicit list of replicas.
///
/// # Errors
/// `INVALID_REPLICA_ASSIGNMENT`.
pub fn check_replicas(image: &Image, replicas: &[NodeId]) -> Result<(), ControllerError> {
    let invalid = |reason: String| reject(ErrorCode::INVALID_REPLICA_ASSIGNMENT, reason);
    if replicas.is_empty() {
        return invalid("a partition needs at least one replica".into());
    }
    for (index, node) in replicas.iter().enumerate() {
        if replicas[..index].contains(node) {
            return invalid(format!("node {node} is listed twice for one partition"));
        }
        if image.node(*node).is_none() {
            return invalid(format!("node {node} not found"));
        }
    }
    Ok(())
}
