//! Operator-driven recovery of a group that cannot elect a leader: inspects each node's log and
//! forces one replica to become the only member.

use std::sync::Arc;
use std::time::Duration;

use headrace_raft::ConfState;
use tokio::sync::oneshot;

use super::inner::Inner;
use super::reconcile;
use crate::image::{NodeId, RaftGroupId, CONTROLLER_GROUP};
use crate::partition::in_sync::peer_of;
use crate::partition::LogCopy;
use crate::rpc::hello::Purpose;
use crate::rpc::messages::{Request, Response};
use crate::shard::Input;

/// Long, because recovery reads and rewrites the quarantined part of a damaged log.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How long to wait for the single-replica assignment to reach this node.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the recoverable part of a group's log on `node`, or `None` if there is none.
pub(super) async fn copy(
    inner: &Arc<Inner>,
    group: RaftGroupId,
    node: NodeId,
) -> Result<Option<LogCopy>, String> {
    if inner.identity().node_id == Some(node) {
        return copy_here(inner, group).await;
    }
    match send_request(inner, node, Request::Copy { group }).await? {
        Response::Copy(log) => Ok(log),
        Response::Failed { why: reason } => Err(reason),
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
    let address = inner.node_address(node).ok_or("unknown node address")?;
    let hello = inner.hello(Purpose::Requests);
    let response = inner.client.request(&address, &hello, &request, TIMEOUT).await;
    response.map_err(|error| error.to_string())
}

pub(super) async fn copy_here(
    inner: &Arc<Inner>,
    group: RaftGroupId,
) -> Result<Option<LogCopy>, String> {
    let (reply, survey) = oneshot::channel();
    let shard = inner.shard(group).ok_or("the shards are stopped")?;
    shard.try_send(Input::Survey { group, reply }).map_err(|e| e.to_string())?;
    let Some(survey) = survey.await.map_err(|_| "the shard is stopped")? else { return Ok(None) };
    let scanned = tokio::task::spawn_blocking(move || survey.run()).await;
    let remaining = scanned.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
    Ok((remaining.end_index > 0).then(|| LogCopy::from(remaining)))
}

/// Makes the replica on `node` the only member of its group. `above_term` is the highest term seen
/// by any other replica.
pub(super) async fn go_alone(
    inner: &Arc<Inner>,
    group: RaftGroupId,
    node: NodeId,
    above_term: u64,
) -> Result<(), String> {
    if inner.identity().node_id == Some(node) {
        return go_alone_here(inner, group, above_term).await;
    }
    match send_request(inner, node, Request::GoAlone { group, above_term }).await? {
        Response::Alone => Ok(()),
        Response::Failed { why: reason } => Err(reason),
        other => Err(format!("unexpected response: {other:?}")),
    }
}

pub(super) async fn go_alone_here(
    inner: &Arc<Inner>,
    group: RaftGroupId,
    above_term: u64,
) -> Result<(), String> {
    let initial_members = first_members(inner, group).await?;
    let (reply, done) = oneshot::channel();
    let shard = inner.shard(group).ok_or("the shards are stopped")?;
    let input = Input::GoAlone { group, first_members: initial_members, above_term, reply };
    shard.try_send(input).map_err(|e| e.to_string())?;
    done.await.map_err(|_| "the shard is stopped")?.map_err(|e| e.to_string())?;
    reconcile::reopen(inner, group).await
}

/// Waits until the metadata assigns only this node, then returns the group's initial members. With
/// stale metadata, the leader would add back replicas whose logs may conflict with its own.
async fn first_members(inner: &Arc<Inner>, group: RaftGroupId) -> Result<ConfState, String> {
    if group == CONTROLLER_GROUP {
        return Ok(reconcile::first_members(&inner.founders()));
    }
    let local_id = inner.identity().node_id.ok_or("the node has no id")?;
    let assigned = async {
        let mut changes = inner.view.changes();
        loop {
            changes.mark_unchanged();
            let image = inner.view.image();
            if let Some((_, _, partition)) =
                image.group(group).filter(|p| p.2.target() == [local_id])
            {
                let voters = partition.first_members().iter().map(|&node| peer_of(node)).collect();
                return ConfState { voters, learners: Vec::new() };
            }
            // The channel cannot close while `inner` is alive.
            let _ = changes.changed().await;
        }
    };
    let members = tokio::time::timeout(METADATA_TIMEOUT, assigned).await;
    members.map_err(|_| "timed out waiting for the node to receive the new assignment".into())
}
