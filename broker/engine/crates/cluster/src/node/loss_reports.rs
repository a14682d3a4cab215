//! Collects and acknowledges the lost offsets of all nodes.

use std::sync::Arc;
use std::time::Duration;

use super::inner::Inner;
use crate::controller::health::LostOffsets;
use crate::image::ReplicaGroupId;
use crate::rpc::messages::{Request, Response};
use crate::shard::Input;

/// Short, because a health check waits for it.
pub(super) const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the unacknowledged losses of this node, and of the live peers that report any.
pub(super) async fn lost_offsets(inner: &Arc<Inner>) -> Vec<LostOffsets> {
    let mut by_node: Vec<_> =
        inner.node_id().map(|id| (id, inner.losses.local())).into_iter().collect();
    for node in inner.losses.peers().into_iter().filter(|&node| inner.is_alive(node)) {
        let response = inner.request(node, &Request::Losses, HEALTH_TIMEOUT).await;
        if let Some(Ok(Response::Losses(ranges))) = response {
            by_node.push((node, ranges.into_iter().collect()));
        }
    }
    let mut losses = Vec::new();
    for (node_id, groups) in by_node {
        losses.extend(groups.into_iter().map(|(group, ranges)| {
            let partition = inner.name_of(group).to_string();
            LostOffsets { partition, group, node_id, ranges }
        }));
    }
    losses.sort_by_key(|loss| (loss.group, loss.node_id));
    losses
}

/// Stops reporting a group's lost offsets, and returns them.
pub(super) async fn acknowledge_losses(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
) -> Result<Vec<LostOffsets>, String> {
    let mut losses = lost_offsets(inner).await;
    losses.retain(|loss| loss.group == group);
    for &LostOffsets { node_id, .. } in &losses {
        let response = match inner.node_id() == Some(node_id) {
            true => acknowledge_local_losses(inner, group).await,
            false => {
                let request = Request::AcknowledgeLosses { group };
                inner.request_live(node_id, &request, ACKNOWLEDGE_TIMEOUT).await?
            }
        };
        if let Response::Failed { reason } = response {
            return Err(format!("node {node_id}: {reason}"));
        }
    }
    Ok(losses)
}

pub(super) async fn acknowledge_local_losses(inner: &Inner, group: ReplicaGroupId) -> Response {
    let done = inner.shards.call(group, |reply| Input::AcknowledgeLosses { group, reply }).await;
    match done.and_then(|done| done) {
        Ok(()) => {
            // The shard's event follows its reply, and the caller may check health at once.
            inner.losses.set_local(group, Vec::new());
            tracing::warn!(partition = %inner.name_of(group), "lost offsets acknowledged");
            Response::Acknowledged
        }
        Err(error) => Response::Failed { reason: error.to_string() },
    }
}
