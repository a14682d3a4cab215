//! The partition map: per-node load across consecutive ranges of partitions.

use std::collections::BTreeMap;

use headrace_wire::CollectOrdered;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::health::{in_sync, ClusterView};
use super::lists::PartitionUsage;
use crate::image::{NodeId, ReplicaGroupId};

/// The quantity reported for each node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    /// Leader count.
    #[default]
    Leaders,
    /// Replica count.
    Replicas,
    /// Bytes on disk.
    Size,
    /// Bytes written per second.
    #[serde(rename = "written")]
    WriteRate,
}

/// A range of consecutive partitions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
#[schemars(rename = "PartitionMapColumn")]
pub struct Column {
    /// The first partition's topic.
    pub topic: String,
    /// The first partition's index.
    pub partition: i32,
    /// The number of partitions in the range.
    pub partitions: usize,
    /// The number that are leaderless or under-replicated.
    #[serde(rename = "not_well")]
    pub unhealthy: usize,
    /// One value per node, in node ID order.
    pub amounts: Vec<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct PartitionMap {
    /// All nodes, by ID.
    pub nodes: Vec<NodeId>,
    /// Ordered by topic and partition.
    pub columns: Vec<Column>,
}

/// Groups the partitions of visible topics into at most `max_columns` columns.
pub fn partition_map(
    view: &impl ClusterView,
    measure: Measure,
    max_columns: usize,
    is_visible: impl Fn(&str) -> bool,
    usage_of: impl Fn(ReplicaGroupId) -> PartitionUsage,
) -> PartitionMap {
    let nodes: Vec<NodeId> = view.image().nodes().map(|node| node.id).collect();
    let positions: BTreeMap<NodeId, usize> =
        nodes.iter().enumerate().map(|(position, id)| (*id, position)).collect_map();
    let topics: Vec<_> = view.image().topics().filter(|topic| is_visible(&topic.name)).collect();
    let total: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    let per_column = total.div_ceil(max_columns.max(1)).max(1);
    let mut columns: Vec<Column> = Vec::new();
    for topic in topics {
        for (index, partition) in (0..).zip(&topic.partitions) {
            if columns.last().is_none_or(|column| column.partitions >= per_column) {
                let (topic, amounts) = (topic.name.to_string(), vec![0; nodes.len()]);
                columns.push(Column { topic, partition: index, amounts, ..Column::default() });
            }
            let Some(column) = columns.last_mut() else { continue };
            let (leadership, in_sync) = in_sync(view, partition.group, &partition.replicas);
            let leader = leadership.map(|leadership| leadership.leader);
            let is_healthy = leader.is_some() && in_sync.len() >= partition.replicas.len();
            column.partitions += 1;
            column.unhealthy += usize::from(!is_healthy);
            let usage = usage_of(partition.group);
            for node in &partition.replicas {
                let amount = match measure {
                    Measure::Leaders => u64::from(leader == Some(*node)),
                    Measure::Replicas => 1,
                    Measure::Size => usage.bytes,
                    Measure::WriteRate => usage.bytes_per_second,
                };
                if let Some(&position) = positions.get(node) {
                    column.amounts[position] += amount;
                }
            }
        }
    }
    PartitionMap { nodes, columns }
}
