//! Routes requests to the controller and to partition leaders, local or remote.

use std::sync::Arc;
use std::time::Duration;

use headrace_raft::recovery_number;
use headrace_wire::records::BatchBuilder;
use tokio::time::Instant;

use super::controller_machine::{Outcome, NEXT_GROUP_HEADER, RECOVERY_HEADER};
use super::inner::Inner;
use super::voters;
use crate::controller::command::NewTopic;
use crate::controller::{
    check_capacity_without, healing, names, ControllerCommand, ControllerReply,
};
use crate::error::{ControllerError, PartitionError};
use crate::image::{NodeId, ReplicaGroupId, CONTROLLER_GROUP, RECOVERIES_SINCE_LEVEL};
use crate::partition::{Acks, AppendOptions, Progress};
use crate::rpc::client::RequestError;
use crate::rpc::messages::{Request, Response};
use crate::shard::Input;

/// The overall request timeout, including retries.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long the leader may take to apply a command.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff while there is no leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// How long to wait for an in-flight response after the controller has changed.
const LATE_RESPONSE_GRACE: Duration = Duration::from_millis(500);

/// Older nodes ignore [`NEXT_GROUP_HEADER`], and would assign other group IDs.
const NEXT_GROUP_LEVEL: i32 = 4;
const INITIAL_TERM_LEVEL: i32 = 5;

enum AttemptError {
    /// The command was not executed, so it is safe to retry.
    Retry,
    Final(ControllerError),
}

/// Submits a command to the controller and waits until it is also applied on this node.
pub(crate) async fn request(
    inner: &Arc<Inner>,
    command: ControllerCommand,
) -> Result<ControllerReply, ControllerError> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if inner.lifecycle.is_stopping() {
            return Err(ControllerError::ShuttingDown);
        }
        match attempt(inner, &command).await {
            Ok((index, reply)) => {
                wait_applied(inner, index, deadline).await?;
                return reply.map_err(ControllerError::Rejected);
            }
            Err(AttemptError::Final(error)) => return Err(error),
            Err(AttemptError::Retry) if Instant::now() >= deadline => {
                return Err(ControllerError::NoLeader)
            }
            Err(AttemptError::Retry) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
}

async fn attempt(inner: &Arc<Inner>, command: &ControllerCommand) -> Result<Outcome, AttemptError> {
    let local_id = inner.node_id().ok_or(AttemptError::Retry)?;
    let leader = inner.leaders.get(CONTROLLER_GROUP).ok_or(AttemptError::Retry)?.leader;
    if leader == local_id {
        return propose(inner, command.clone()).await;
    }
    let request = Request::Controller(Box::new(command.clone()));
    let response = tokio::select! {
        response = inner.request(leader, &request, TIMEOUT) => response,
        () = superseded(inner, leader) => {
            return Err(AttemptError::Final(ControllerError::TimedOut));
        }
    };
    match response.ok_or(AttemptError::Retry)? {
        Ok(Response::Applied { index, reply }) => Ok((index, reply)),
        Ok(Response::NotLeader { .. }) | Err(RequestError::NotSent(_)) => Err(AttemptError::Retry),
        Ok(Response::Failed { .. }) | Err(RequestError::Unknown(_)) => {
            Err(AttemptError::Final(ControllerError::TimedOut))
        }
        Ok(other) => {
            tracing::warn!(?other, "unexpected response to a controller request");
            Err(AttemptError::Final(ControllerError::TimedOut))
        }
    }
}

/// Returns shortly after `leader` is replaced. A partitioned controller would never respond.
async fn superseded(inner: &Arc<Inner>, leader: NodeId) {
    while inner.leaders.get(CONTROLLER_GROUP).is_none_or(|info| info.leader == leader) {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    tokio::time::sleep(LATE_RESPONSE_GRACE).await;
}

async fn wait_applied(
    inner: &Arc<Inner>,
    index: u64,
    deadline: Instant,
) -> Result<(), ControllerError> {
    let mut changes = inner.view.changes();
    let applied = async { changes.wait_for(|version| *version >= index).await.map(|_| ()) };
    match tokio::time::timeout_at(deadline, applied).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(ControllerError::ShuttingDown),
        Err(_) => Err(ControllerError::TimedOut),
    }
}

/// Proposes a command as the controller's leader.
async fn propose(inner: &Arc<Inner>, command: ControllerCommand) -> Result<Outcome, AttemptError> {
    let handle = inner.replicas.get(CONTROLLER_GROUP).ok_or(AttemptError::Retry)?;
    let command = fill_in_inputs(inner, command);
    if let ControllerCommand::UnregisterNode { node_id } = command {
        let image = inner.view.image();
        let removable = image.node(node_id).is_some() && image.replica_count(node_id) == 0;
        if removable && !voters::remove_member(inner, node_id).await {
            return Err(AttemptError::Retry);
        }
    }
    if let ControllerCommand::Decommission { node_id, on: true } = command {
        // The state machine does not know which nodes are lost, and counts them as remaining.
        let image = inner.view.image();
        let mut gone = healing::lost_nodes(&image, &inner.down_ms(&image));
        let is_new = image.node(node_id).is_some_and(|node| !node.decommissioning);
        if is_new && !gone.is_empty() && !gone.contains(&node_id) {
            gone.push(node_id);
            if let Err(error) = check_capacity_without(&image, &gone) {
                return Ok((image.version(), Err(error)));
            }
        }
    }
    let id = inner.env.random.next_u64();
    let mut builder = BatchBuilder::new();
    let now_ms = inner.env.clock.now_ms();
    let next_group = next_group(inner).to_be_bytes();
    let recovery = recovery_number(handle.offsets().epoch.unsigned_abs().into()).to_be_bytes();
    let headers = [(NEXT_GROUP_HEADER, Some(&next_group[..])), (RECOVERY_HEADER, Some(&recovery))];
    let headers = match inner.view.image().feature_level() {
        RECOVERIES_SINCE_LEVEL.. => &headers[..],
        NEXT_GROUP_LEVEL => &headers[..1],
        _ => &[],
    };
    builder.push(now_ms, Some(&id.to_be_bytes()), Some(&command.encode()), headers);
    let batch = builder.build().map_err(|error| {
        tracing::error!(%error, "cannot encode a controller command");
        AttemptError::Final(ControllerError::TimedOut)
    })?;
    let response = inner.view.wait_for(id).ok_or(AttemptError::Retry)?;
    let options = AppendOptions::new(Acks::None);
    if let Err(error) = handle.append(batch, options).await {
        inner.view.cancel_wait(id);
        return Err(match error {
            PartitionError::NotLeader { .. } | PartitionError::Overloaded => AttemptError::Retry,
            PartitionError::ShuttingDown => AttemptError::Final(ControllerError::ShuttingDown),
            other => {
                tracing::error!(error = %other, "cannot append to the controller log");
                AttemptError::Final(ControllerError::TimedOut)
            }
        });
    }
    match tokio::time::timeout(APPLY_TIMEOUT, response).await {
        Ok(Ok(outcome)) => Ok(outcome),
        Ok(Err(_)) | Err(_) => {
            inner.view.cancel_wait(id);
            Err(AttemptError::Final(ControllerError::TimedOut))
        }
    }
}

/// Returns the lowest unused group ID. After a loss of metadata, only the disk may know of a group.
fn next_group(inner: &Inner) -> ReplicaGroupId {
    let stored = inner.replicas.stored().last().copied();
    let stored = stored.filter(|_| inner.losses.has_lost_metadata());
    inner.view.image().next_group().max(stored.map_or(0, |group| group + 1))
}

/// Fills in the inputs that the state machine cannot compute deterministically: the time, node
/// liveness, leader epochs and the default replication factor, which differs between releases.
fn fill_in_inputs(inner: &Arc<Inner>, mut command: ControllerCommand) -> ControllerCommand {
    let image = inner.view.image();
    if let (ControllerCommand::CreateTopics { topics, .. }, Some(replicas)) =
        (&mut command, image.automatic_replication_factor())
    {
        let uses_default =
            |t: &&mut NewTopic| t.replication_factor == -1 && t.assignments.is_empty();
        for topic in topics.iter_mut().filter(uses_default).filter(|t| !names::is_internal(&t.name))
        {
            topic.replication_factor = replicas;
        }
    }
    if image.feature_level() >= INITIAL_TERM_LEVEL {
        inner.deleted_topics.prepare(&mut command, &image, |group| inner.last_epoch(group));
    }
    if let ControllerCommand::TakePermit { now_ms, .. } | ControllerCommand::EndPermit { now_ms } =
        &mut command
    {
        *now_ms = inner.env.clock.now_ms();
    }
    if let ControllerCommand::CreateTopics { avoid, .. }
    | ControllerCommand::CreatePartitions { avoid, .. } = &mut command
    {
        let dead = image.nodes().map(|n| n.id).filter(|&id| !inner.is_alive(id));
        avoid.extend(dead);
        avoid.sort_unstable();
        avoid.dedup();
    }
    command
}

/// Handles a command forwarded by a peer.
pub(crate) async fn serve(inner: &Arc<Inner>, command: ControllerCommand) -> Response {
    match propose(inner, command).await {
        Ok((index, reply)) => Response::Applied { index, reply },
        Err(AttemptError::Retry) => {
            let leader = inner.leaders.get(CONTROLLER_GROUP).map(|info| info.leader);
            Response::NotLeader { leader }
        }
        Err(AttemptError::Final(error)) => Response::Failed { reason: error.to_string() },
    }
}

/// Requests a leadership transfer from the group's leader.
pub(crate) async fn transfer(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
    to: Option<NodeId>,
) -> Result<NodeId, PartitionError> {
    let no_leader = PartitionError::NotLeader { leader: None };
    let leader = inner.leaders.get(group).ok_or(no_leader.clone())?.leader;
    if inner.node_id() == Some(leader) {
        return transfer_local(inner, group, to).await;
    }
    match inner.request(leader, &Request::Transfer { group, to }, TIMEOUT).await.ok_or(no_leader)? {
        Ok(Response::Transferring { to }) => Ok(to),
        Ok(Response::NotLeader { leader }) => Err(PartitionError::NotLeader { leader }),
        Ok(Response::Failed { .. }) => Err(PartitionError::NotEnoughReplicas),
        Ok(_) | Err(_) => Err(PartitionError::TimedOut),
    }
}

/// Transfers leadership of a group that this node leads.
pub(crate) async fn transfer_local(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
    to: Option<NodeId>,
) -> Result<NodeId, PartitionError> {
    inner.shards.call(group, |reply| Input::Transfer { group, to, reply }).await?
}

/// Queries a group's leader for replication progress.
pub(crate) async fn progress(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
) -> Result<Progress, PartitionError> {
    let no_leader = PartitionError::NotLeader { leader: None };
    let leader = inner.leaders.get(group).ok_or(no_leader.clone())?.leader;
    if inner.node_id() == Some(leader) {
        return local_progress(inner, group).await;
    }
    match inner.request(leader, &Request::Progress { group }, TIMEOUT).await.ok_or(no_leader)? {
        Ok(Response::Progress(progress)) => Ok(progress),
        Ok(Response::NotLeader { leader }) => Err(PartitionError::NotLeader { leader }),
        Ok(_) | Err(_) => Err(PartitionError::TimedOut),
    }
}

/// Returns the replication progress of a group that this node leads.
pub(crate) async fn local_progress(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
) -> Result<Progress, PartitionError> {
    inner.shards.call(group, |reply| Input::Progress { group, reply }).await?
}
