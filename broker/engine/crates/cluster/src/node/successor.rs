//! Replaces a node that lost its data and rejoined under a new ID. Its replicas are reassigned to
//! the new ID, and the old ID is then unregistered.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::controller;
use super::inner::Inner;
use super::voters::successor;
use crate::controller::command::Reassignment;
use crate::controller::{ControllerCommand, ControllerReply};
use crate::image::{Image, NodeId};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A lower ID is usually the predecessor, which a wrong clock and a delayed message can briefly
/// make look like a running successor.
const POLLS_FOR_LOWER_ID: u32 = 60;
/// Maximum number of concurrent reassignments to one node.
const MAX_REASSIGNMENTS: usize = 64;

/// Runs until the node stops. Acts only on the controller leader.
pub(crate) async fn run(inner: Arc<Inner>) {
    let mut polls: BTreeMap<(NodeId, NodeId), u32> = BTreeMap::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let before = std::mem::take(&mut polls);
        if !inner.is_controller() {
            continue;
        }
        let image = inner.view.image();
        let down = image.nodes().filter(|old| !inner.is_alive(old.id));
        let is_alive = |node| inner.is_alive(node);
        let replaced = down.filter_map(|old| Some((old.id, successor(&image, old, is_alive)?.id)));
        let replaced: Vec<_> = replaced.filter(|&(_, new)| is_alive(new)).collect();
        for (old, new) in replaced {
            let count = before.get(&(old, new)).map_or(0, |count| count.saturating_add(1));
            polls.insert((old, new), count);
            if new > old || count >= POLLS_FOR_LOWER_ID {
                replace_node(&inner, &image, old, new).await;
            }
        }
    }
}

async fn replace_node(inner: &Arc<Inner>, image: &Image, old: NodeId, new: NodeId) {
    let command = match image.replica_count(old) {
        0 => ControllerCommand::UnregisterNode { node_id: old },
        _ => {
            // Leaderless partitions cannot be reassigned; they may have lost all of their data.
            let changes = reassignments(inner, image, old, new);
            if changes.is_empty() {
                return;
            }
            ControllerCommand::AlterReassignments {
                changes,
                allow_factor_change: false,
                automatic: true,
            }
        }
    };
    let count = match &command {
        ControllerCommand::AlterReassignments { changes, .. } => changes.len(),
        _ => 0,
    };
    match controller::request(inner, command).await {
        Ok(ControllerReply::Done) => tracing::info!(old, new, "unregistered a replaced node"),
        Ok(_) => tracing::info!(old, new, count, "reassigning replicas to a replacement node"),
        Err(error) => tracing::debug!(old, new, %error, "cannot replace a lost node; retrying"),
    }
}

/// Returns the reassignments from `old` to `new` that can start now.
fn reassignments(inner: &Inner, image: &Image, old: NodeId, new: NodeId) -> Vec<Reassignment> {
    let partitions =
        || image.topics().flat_map(|topic| (0..).zip(&topic.partitions).map(move |p| (topic, p)));
    let moving = partitions().filter(|(_, (_, p))| p.is_reassigning() && p.adding.contains(&new));
    let budget = MAX_REASSIGNMENTS.saturating_sub(moving.count());
    // A reassignment that targets the old ID would never finish.
    let due = partitions()
        .filter(|(_, (_, p))| p.target().contains(&old) && inner.has_live_leader(p.group));
    let moved = due.filter_map(|(topic, (partition, p))| {
        let mut replicas = p.target();
        // A partition that was created while the new node was down can have both IDs.
        let substitute =
            if replicas.contains(&new) { spare_node(inner, image, &replicas, old)? } else { new };
        *replicas.iter_mut().find(|id| **id == old)? = substitute;
        Some(Reassignment { topic: topic.name.to_string(), partition, replicas: Some(replicas) })
    });
    moved.take(budget).collect()
}

/// Returns a running node that can replace `old` among `replicas`, preferably in another rack.
fn spare_node(inner: &Inner, image: &Image, replicas: &[NodeId], old: NodeId) -> Option<NodeId> {
    let remaining = || image.nodes().filter(|node| node.id != old && replicas.contains(&node.id));
    let spare = image.nodes().filter(|node| {
        !replicas.contains(&node.id) && !node.decommissioning && inner.is_alive(node.id)
    });
    let best = spare.min_by_key(|node| remaining().filter(|other| other.rack == node.rack).count());
    best.map(|node| node.id)
}
