//! Operator-driven recovery of a group that cannot elect a leader: inspects each node's log and
//! forces one replica to become the only member.

use std::sync::Arc;
use std::time::Duration;

use headrace_raft::ConfState;

use super::inner::Inner;
use super::reconcile;
use crate::image::{NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::RecoverableLog;
use crate::rpc::messages::{Request, Response};
use crate::shard::Input;

/// Long, because recovery reads and rewrites the quarantined part of a damaged log.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How long to wait for the single-replica assignment to reach this node.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);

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
    let survey = inner.shards.call(group, |reply| Input::InspectLog { group, reply }).await;
    let Some(survey) = survey.map_err(|e| e.to_string())? else { return Ok(None) };
    let scanned = inner.env.threads.spawn_blocking(move || survey.run()).await;
    let remaining = scanned.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
    Ok((remaining.end_index > 0).then(|| RecoverableLog::from(remaining)))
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
    let input = |reply| Input::ForceSingleMember { group, initial_members, above_term, reply };
    inner.shards.call(group, input).await.and_then(|forced| forced).map_err(|e| e.to_string())?;
    reconcile::reopen(inner, group).await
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
