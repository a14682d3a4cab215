//! Decides when the replicas of a node that stays down are rebuilt on other nodes.

use std::collections::BTreeMap;

use headrace_wire::CollectOrdered;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::balance::Obstacle;
use crate::image::{Image, NodeId};
use crate::properties::HEALING_ENABLE;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HealingState {
    Disabled,
    Waiting,
    Paused,
    Rebuilding,
    Finished,
}

/// What happens to the replicas of a node that is down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeHealing {
    pub node_id: NodeId,
    pub state: HealingState,
    /// The replicas that are still assigned to the node.
    pub replicas: usize,
    /// The state, its reason and any remedy, for operators.
    pub message: String,
}

impl NodeHealing {
    /// Reports that none of the remaining replicas can be rebuilt.
    pub fn block(&mut self, obstacle: Obstacle) {
        self.state = HealingState::Paused;
        self.message = paused(match obstacle {
            Obstacle::NoSpace => "no other node has enough disk space; free some or add a node",
            Obstacle::NoNode => {
                "every healthy node already has a replica of these partitions; start the node or \
                 add another"
            }
            Obstacle::NoLeader => {
                "some partitions have no leader to copy from; start the node or see: \
                 headrace partition recover --help"
            }
        });
    }
}

fn paused(reason: &str) -> String {
    format!("healing is paused because {reason}")
}

/// Returns the nodes that the cluster no longer waits for. `down_ms` says how long each node that
/// is down has been down.
pub fn lost_nodes(image: &Image, down_ms: &BTreeMap<NodeId, i64>) -> Vec<NodeId> {
    let overdue = down_ms.iter().filter(|(_, &ms)| ms >= image.cluster().healing_delay_ms);
    let is_due = |_: &NodeId| image.is_healing_enabled() && planned_work(image).is_none();
    overdue.map(|(&id, _)| id).filter(is_due).collect()
}

fn planned_work(image: &Image) -> Option<String> {
    let restart = image.permit().map(|p| format!("{} holds the restart permit", p.holder));
    restart.or_else(|| {
        let id = image.nodes().find(|node| node.maintenance)?.id;
        let remedy = format!("headrace cluster maintenance {id} --exit");
        Some(format!("node {id} is in maintenance mode; to end it, run: {remedy}"))
    })
}

/// Returns the state of each node in `down_ms`, unless it is being decommissioned anyway.
pub fn assess(image: &Image, down_ms: &BTreeMap<NodeId, i64>) -> Vec<NodeHealing> {
    let is_member = |id: &&NodeId| image.node(**id).is_some_and(|node| !node.decommissioning);
    // All replicas of each node, and whether any has a majority elsewhere to rebuild it from.
    let mut held: BTreeMap<NodeId, (usize, bool)> =
        down_ms.keys().filter(is_member).map(|&id| (id, (0, false))).collect_map();
    if held.is_empty() {
        return Vec::new();
    }
    for partition in image.partitions() {
        for id in &partition.replicas {
            let Some((replicas, has_copies)) = held.get_mut(id) else { continue };
            (*replicas, *has_copies) = (*replicas + 1, *has_copies || partition.replicas.len() > 2);
        }
    }
    // Nodes that were healed earlier count neither as down nor as part of the cluster.
    let down = held.values().filter(|(_, has_copies)| *has_copies).count();
    let (nodes, config) = (image.nodes().len() - (held.len() - down), image.cluster());
    let is_outage = down > 1 && 100 * down > config.healing_max_down_percent * nodes;
    let pause = planned_work(image).or(is_outage.then(|| {
        format!(
            "{down} of {nodes} nodes are down; start them or raise \
             partition.healing.max.down.percent"
        )
    }));
    let status = |(node_id, (replicas, _)): (NodeId, (usize, bool))| {
        let wait_ms = config.healing_delay_ms.saturating_sub(down_ms[&node_id]);
        let (state, message) = if replicas == 0 {
            let remedy = format!("headrace cluster decommission {node_id}");
            let message = format!("it holds no replicas; if it will not return, run: {remedy}");
            (HealingState::Finished, message)
        } else if !image.is_healing_enabled() {
            (HealingState::Disabled, format!("healing is off because {HEALING_ENABLE} is false"))
        } else if let Some(reason) = &pause {
            (HealingState::Paused, paused(reason))
        } else if wait_ms > 0 {
            let minutes = wait_ms.unsigned_abs().div_ceil(60_000);
            (HealingState::Waiting, format!("healing starts within {minutes} min"))
        } else {
            let message = format!("its replicas are being rebuilt on other nodes; {replicas} left");
            (HealingState::Rebuilding, message)
        };
        NodeHealing { node_id, state, replicas, message }
    };
    held.into_iter().map(status).collect()
}
