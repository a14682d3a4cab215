//! Replaces a node that lost its data and rejoined under a new ID. Its replicas are reassigned to
//! the new ID, and the old ID is then unregistered.

use std::sync::Arc;
use std::time::Duration;

use super::controller;
use super::inner::Inner;
use super::voters::successor;
use crate::controller::command::Reassignment;
use crate::controller::{ControllerCommand, ControllerReply};
use crate::image::{Image, NodeId};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of concurrent reassignments to one node.
const MAX_REASSIGNMENTS: usize = 64;

/// Runs until the node stops. Acts only on the controller leader.
pub(crate) async fn run(inner: Arc<Inner>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if !inner.is_controller() {
            continue;
        }
        let image = inner.view.image();
        let down = image.nodes().filter(|old| !inner.is_alive(old.id));
        let replaced = down.filter_map(|old| Some((old.id, successor(&image, old)?.id)));
        let replaced: Vec<_> = replaced.filter(|&(_, new)| inner.is_alive(new)).collect();
        for (old, new) in replaced {
            replace_node(&inner, &image, old, new).await;
        }
    }
}

async fn replace_node(inner: &Arc<Inner>, image: &Image, old: NodeId, new: NodeId) {
    let command = match image.replica_count(old) {
        0 => ControllerCommand::UnregisterNode { node_id: old },
        _ => {
            // Leaderless partitions cannot be reassigned; they may have lost all of their data.
            let changes = reassignments(image, old, new, |group| inner.has_live_leader(group));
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
fn reassignments(
    image: &Image,
    old: NodeId,
    new: NodeId,
    has_leader: impl Fn(u64) -> bool,
) -> Vec<Reassignment> {
    let partitions =
        || image.topics().flat_map(|topic| (0..).zip(&topic.partitions).map(move |p| (topic, p)));
    let moving = partitions().filter(|(_, (_, p))| p.is_reassigning() && p.adding.contains(&new));
    let budget = MAX_REASSIGNMENTS.saturating_sub(moving.count());
    let due = partitions().filter(|(_, (_, p))| {
        // A reassignment that targets the old ID would never finish.
        let target = p.target();
        target.contains(&old) && !target.contains(&new) && has_leader(p.group)
    });
    let moved = due.take(budget).map(|(topic, (partition, p))| {
        let replicas = p.target().into_iter().map(|id| if id == old { new } else { id }).collect();
        Reassignment { topic: topic.name.to_string(), partition, replicas: Some(replicas) }
    });
    moved.collect()
}
