//! Operator-driven recovery of a group that cannot elect a leader: inspects each node's log and
//! forces one replica to become the only member. Also collects and acknowledges lost offsets.

use std::sync::Arc;
use std::time::Duration;

use headrace_log::InspectJob;
use headrace_raft::ConfState;

use super::inner::Inner;
use super::{entries, reconcile, rescue};
use crate::controller::health::LostOffsets;
use crate::image::{NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::RecoverableLog;
use crate::rpc::messages::{Request, Response};
use crate::shard::Input;

/// Long, because recovery reads and rewrites the quarantined part of a damaged log.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How long to wait for the single-replica assignment to reach this node.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
/// Short, because a health check waits for it.
const LOSSES_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the unacknowledged losses of this node, and of the live peers that report any.
pub(super) async fn lost_offsets(inner: &Arc<Inner>) -> Vec<LostOffsets> {
    let mut by_node: Vec<_> =
        inner.node_id().map(|id| (id, inner.losses.local())).into_iter().collect();
    for node in inner.losses.peers().into_iter().filter(|&node| inner.is_alive(node)) {
        let response = inner.request(node, &Request::Losses, LOSSES_TIMEOUT).await;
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
            false => send_request(inner, node_id, Request::AcknowledgeLosses { group }).await?,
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

/// Returns the recoverable part of a group's log on `node`, or `None` if there is none.
pub(super) async fn inspect_log(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
    node: NodeId,
) -> Result<Option<RecoverableLog>, String> {
    if inner.node_id() == Some(node) {
        return inspect_local_log(inner, group).await;
    }
    match send_request(inner, node, Request::InspectLog { group }).await? {
        Response::RecoverableLog(log) => Ok(log),
        Response::Failed { reason } => Err(reason),
        other => Err(format!("unexpected response: {other:?}")),
    }
}

async fn send_request(
    inner: &Arc<Inner>,
    node: NodeId,
    request: Request,
) -> Result<Response, String> {
    if !inner.is_alive(node) {
        return Err("the node is down".into());
    }
    let response = inner.request(node, &request, TIMEOUT).await.ok_or("unknown node address")?;
    response.map_err(|error| error.to_string())
}

pub(super) async fn inspect_local_log(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
) -> Result<Option<RecoverableLog>, String> {
    let preview = rescue::inspect(inner, group, InspectJob::run).await?;
    Ok(preview.filter(|preview| preview.end_index > 0).map(RecoverableLog::from))
}

/// Makes the replica on `node` the only member of its group. `above_term` is the highest term seen
/// by any other replica.
pub(super) async fn force_single_member(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
    node: NodeId,
    above_term: u64,
) -> Result<(), String> {
    if inner.node_id() == Some(node) {
        return force_single_member_local(inner, group, above_term).await;
    }
    match send_request(inner, node, Request::ForceSingleMember { group, above_term }).await? {
        Response::SingleMember => Ok(()),
        Response::Failed { reason } => Err(reason),
        other => Err(format!("unexpected response: {other:?}")),
    }
}

pub(super) async fn force_single_member_local(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
    above_term: u64,
) -> Result<(), String> {
    let initial_members = wait_for_sole_assignment(inner, group).await?;
    rescue_lost_entries(inner, group, true).await?;
    let input = |reply| Input::ForceSingleMember { group, initial_members, above_term, reply };
    inner.shards.call(group, input).await.and_then(|forced| forced).map_err(|e| e.to_string())?;
    reconcile::reopen(inner, group).await
}

/// Copies what this replica has lost from the other ones, which are about to discard their logs.
pub(super) async fn rescue_lost_entries(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
    may_close_replica: bool,
) -> Result<(), String> {
    let mut peers = entries::peers(inner, group);
    peers.retain(|&node| inner.is_alive(node));
    if !peers.is_empty() {
        rescue::scrub(inner, group).await?;
        match may_close_replica {
            true => rescue::quarantine_unrepaired(inner, group).await?,
            false => rescue::wait_for_untried_repairs(inner, group).await?,
        }
    }
    for node in peers {
        let preview = rescue::inspect(inner, group, InspectJob::run).await?;
        let Some(preview) = preview.filter(|preview| !preview.lost.is_empty()) else { break };
        // Releases that report no epoch cannot serve the request.
        let log = inspect_log(inner, group, node).await.ok().flatten();
        if log.is_some_and(|log| log.last_epoch.is_none()) {
            continue;
        }
        for lost in preview.lost {
            rescue::for_salvage(inner, group, node, lost).await?;
        }
    }
    Ok(())
}

/// Waits until the metadata assigns only this node, then returns the group's initial members. With
/// stale metadata, the leader would add back replicas whose logs may conflict with its own.
async fn wait_for_sole_assignment(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
) -> Result<ConfState, String> {
    if group == CONTROLLER_GROUP {
        return Ok(reconcile::initial_conf_state(&inner.data_dir.initial_members()));
    }
    let local_id = inner.node_id().ok_or("the node has no id")?;
    let assigned = async {
        let mut changes = inner.view.changes();
        loop {
            changes.mark_unchanged();
            let image = inner.view.image();
            if let Some((_, _, partition)) =
                image.group(group).filter(|p| p.2.target() == [local_id])
            {
                return reconcile::voters(partition.initial_voters().iter().copied());
            }
            // The channel cannot close while `inner` is alive.
            let _ = changes.changed().await;
        }
    };
    let members = tokio::time::timeout(METADATA_TIMEOUT, assigned).await;
    members.map_err(|_| "timed out waiting for the node to receive the new assignment".into())
}
