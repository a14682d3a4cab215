//! Places the replicas of new partitions with the model of `layout`.

use std::collections::BTreeMap;

use super::error::{reject, ControllerError, ErrorCode};
use crate::image::{Image, NodeId, ReplicaGroupId};
use crate::layout::{Counts, Item, Layout};

/// Places the replicas of one request's partitions.
pub struct Placer {
    /// Its only topic is the one being placed.
    layout: Layout,
}

impl Placer {
    /// Creates a placer for the registered nodes, using those in `avoid` only as a last resort.
    pub fn new(image: &Image, avoid: &[NodeId]) -> Placer {
        let mut layout = Layout::new(image);
        for (node, info) in layout.nodes.iter_mut().zip(image.nodes()) {
            node.is_last_resort = info.maintenance || avoid.contains(&info.id);
        }
        let mut replicas = Vec::new();
        for partition in image.partitions() {
            let item = Item { group: partition.group, ..Item::default() };
            replicas.extend(layout.indexes(&partition.replicas));
            for (position, node) in replicas.drain(..).enumerate() {
                layout.nodes[node].add(&item, 1, position == 0);
            }
        }
        Placer { layout }
    }

    /// Resets the per-topic counters from the topic's `existing` assignments.
    pub fn begin_topic<'a>(&mut self, existing: impl Iterator<Item = &'a Vec<NodeId>>) {
        let mut counts: BTreeMap<usize, Counts> = BTreeMap::new();
        for (position, node) in existing.flat_map(|ids| self.layout.indexes(ids).enumerate()) {
            counts.entry(node).or_default().add(1, position == 0);
        }
        self.layout.topics = vec![counts];
    }

    /// Rejects a replication factor that the cluster cannot satisfy.
    ///
    /// # Errors
    /// `INVALID_REPLICATION_FACTOR`.
    pub fn check_factor(&self, factor: i16) -> Result<usize, ControllerError> {
        let nodes = self.layout.receivers().count();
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
        let item = Item { partition, group, ..Item::default() };
        let mut replicas = Vec::from_iter(self.layout.best_leader(&item));
        for _ in 1..factor {
            replicas.extend(self.layout.best_replica(&item, &replicas));
        }
        self.layout.add(&item, &replicas, 1);
        self.layout.ids(&replicas)
    }
}

/// The feature level from which a new replication factor must fit on the nodes that stay.
const GROWTH_SINCE_LEVEL: i32 = 5;

/// Checks an explicit list of replicas for a topic that has `factor` of them so far.
///
/// # Errors
/// `INVALID_REPLICA_ASSIGNMENT` or `INVALID_REPLICATION_FACTOR`.
pub fn check_replicas(
    image: &Image,
    replicas: &[NodeId],
    factor: usize,
) -> Result<(), ControllerError> {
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
    // A decommission could never finish if a partition needed that node too.
    let (count, nodes) = (replicas.len(), image.nodes().filter(|n| !n.decommissioning).count());
    if image.feature_level() >= GROWTH_SINCE_LEVEL && count > factor.max(nodes) {
        let reason =
            format!("only {nodes} nodes remain for {count} replicas after decommissioning");
        return reject(ErrorCode::INVALID_REPLICATION_FACTOR, reason);
    }
    Ok(())
}
