//! Plans partition reassignments with the placement model of `layout`.
//!
//! Each planner is a pure function of the controller leader's view. Manually assigned partitions
//! move only when their node is decommissioned or lost.

mod band;
mod leaders;
mod plan;
mod replicas;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use super::command::Reassignment;
use super::internal_topics;
use crate::image::NodeId;
pub use crate::layout::PartitionLoad;
use crate::layout::{FILL_AVOID, FILL_SHED};
use plan::Plan;
pub use plan::{BalanceInputs, Obstacle};

/// The goal of an operator-requested plan.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BalanceGoal {
    /// Balances load across nodes and spreads replicas across racks.
    Rebalance,
    /// Moves all replicas off a node.
    Drain(NodeId),
    /// Sets a topic's replication factor.
    ReplicationFactor(String, usize),
}

/// Plans up to `budget` reassignments, plus preferred leader changes. Unless `rebalance` is set,
/// only drains decommissioning nodes.
pub fn plan(inputs: &BalanceInputs<'_>, budget: usize, rebalance: bool) -> Vec<Reassignment> {
    let mut plan = Plan::new(inputs, budget);
    let leaving: Vec<NodeId> =
        inputs.image.nodes().filter(|node| node.decommissioning).map(|node| node.id).collect();
    plan.drain(&leaving, true);
    if rebalance && plan.changed.is_empty() {
        balance(&mut plan);
    }
    plan.changes()
}

fn balance(plan: &mut Plan<'_>) {
    plan.spread_across_racks(0..plan.partitions.len());
    replicas::balance(plan);
    leaders::balance(plan);
}

/// Plans up to `budget` reassignments away from `lost` nodes. Also returns, by node, why some
/// replicas have to stay.
pub fn plan_healing(
    inputs: &BalanceInputs<'_>,
    lost: &[NodeId],
    budget: usize,
) -> (Vec<Reassignment>, BTreeMap<NodeId, Obstacle>) {
    let mut plan = Plan::new(inputs, budget);
    let obstacles = plan.drain(lost, false);
    (plan.changes(), obstacles)
}

/// Plans up to `budget` reassignments that adapt internal topics to the cluster size. Manually
/// assigned partitions never grow.
pub fn plan_internal_topics(inputs: &BalanceInputs<'_>, budget: usize) -> Vec<Reassignment> {
    let image = inputs.image;
    let remaining = internal_topics::remaining_nodes(image);
    let is_leaving: Vec<bool> = image.nodes().map(|node| node.decommissioning).collect();
    let mut plan = Plan::new(inputs, budget);
    let available = plan.layout.receivers().count();
    for (topic, target) in internal_topics::targets(image) {
        for index in plan.partitions_of(&topic.name) {
            let partition = &plan.partitions[index];
            let factor = partition.replicas.len();
            if factor > remaining && partition.is_idle() && plan.budget > 0 {
                plan.edit(index, |replicas| {
                    replicas.sort_by_key(|&node| is_leaving[node]);
                    replicas.truncate(remaining);
                });
                plan.commit(index);
            // Stopping at two replicas out of three would only add a node that must not fail.
            } else if factor < target && available >= target && partition.is_movable() {
                plan.resize(index, target);
            }
        }
    }
    plan.changes()
}

/// Plans up to `budget` reassignments that spread internal topics across racks.
pub fn plan_internal_racks(inputs: &BalanceInputs<'_>, budget: usize) -> Vec<Reassignment> {
    let mut plan = Plan::new(inputs, budget);
    for (topic, _) in internal_topics::targets(inputs.image) {
        plan.spread_across_racks(plan.partitions_of(&topic.name));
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
        BalanceGoal::Rebalance => balance(&mut plan),
        BalanceGoal::Drain(node) => drop(plan.drain(&[*node], true)),
        BalanceGoal::ReplicationFactor(topic, factor) => {
            plan.partitions_of(topic).for_each(|index| plan.resize(index, *factor));
        }
    }
    plan.changes()
}

/// Returns whether new partitions should avoid a node whose replicas take `bytes` of `capacity`.
pub fn is_low_on_space(bytes: u64, capacity: u64, was_low: bool) -> bool {
    let hysteresis = if was_low { FILL_SHED - FILL_AVOID } else { 0.0 };
    bytes as f64 >= (FILL_AVOID - hysteresis) * capacity as f64
}
