//! AddRaftVoter, RemoveRaftVoter (KIP-853) and UnregisterController (KIP-1312).
//!
//! The cluster selects voters automatically. These APIs override the selection for one node by
//! setting its `controller.voter` property, which the controller leader then applies.

use std::time::Duration;

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::command::{ConfigChange, ConfigOp, ConfigOpKind, ConfigResource};
use headrace_cluster::controller::properties::CONTROLLER_VOTER;
use headrace_cluster::{ControllerCommand, ControllerReply, NodeId};
use headrace_wire::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
    UnregisterControllerRequest, UnregisterControllerResponse,
};
use headrace_wire::{ErrorCode, Str};
use tokio::time::{sleep, Instant};
use uuid::Uuid;

use super::await_leaders::request_timeout;
use super::metadata::cluster_id;
use crate::context::RequestContext;
use crate::error::{controller_error, wire_code, ApiError};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// RemoveRaftVoter has no timeout field. This also allows time to remove an unregistered node.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) async fn add_raft_voter(
    cx: RequestContext,
    request: AddRaftVoterRequest,
) -> AddRaftVoterResponse {
    let error = match add(&cx, &request).await {
        Ok(()) => return AddRaftVoterResponse::default(),
        Err(error) => error,
    };
    AddRaftVoterResponse {
        error_code: cx.code(error.code),
        error_message: error.text(),
        ..Default::default()
    }
}

pub(crate) async fn remove_raft_voter(
    cx: RequestContext,
    request: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    let error = match remove(&cx, &request).await {
        Ok(()) => return RemoveRaftVoterResponse::default(),
        Err(error) => error,
    };
    RemoveRaftVoterResponse {
        error_code: cx.code(error.code),
        error_message: error.text(),
        ..Default::default()
    }
}

pub(crate) async fn unregister_controller(
    cx: RequestContext,
    request: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let error = match unregister(&cx, request.controller_id).await {
        Ok(()) => return UnregisterControllerResponse::default(),
        Err(error) => error,
    };
    UnregisterControllerResponse {
        error_code: cx.code(error.code),
        error_message: error.text(),
        ..Default::default()
    }
}

/// Excludes a node from the selection of voters. A node has one registration for both of its roles,
/// which only UnregisterBroker removes.
async fn unregister(cx: &RequestContext, id: NodeId) -> Result<(), ApiError> {
    cx.authorize(Operation::Alter, Resource::Cluster)?;
    if cx.image().node(id).is_none() {
        let reason = format!("node {id} is not registered");
        return Err(ApiError::new(ErrorCode::ControllerIdNotRegistered, reason));
    }
    if cx.node().controller_voters().contains(&id) {
        let reason = format!("node {id} is a voter; remove it from the controller quorum first");
        return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
    }
    set_voter_property(cx, id, false).await
}

async fn add(cx: &RequestContext, request: &AddRaftVoterRequest) -> Result<(), ApiError> {
    check(cx, request.cluster_id.as_ref())?;
    let (id, directory) = (request.voter_id, request.voter_directory_id);
    let voters = cx.node().controller_voters();
    if voters.contains(&id) {
        let reason = format!("node {id} is already one of the voters {voters:?}");
        return Err(ApiError::new(ErrorCode::DuplicateVoter, reason));
    }
    if directory_of(cx, id) != Some(directory) {
        let reason = format!(
            "node {id} with directory {directory} not found; start it first and wait until \
             DescribeQuorum lists it as an observer"
        );
        return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
    }
    let deadline = Instant::now() + request_timeout(request.timeout_ms);
    set_voter_property(cx, id, true).await?;
    // Version 0 has no `ack_when_committed` field and always waits.
    let wait = cx.version == 0 || request.ack_when_committed;
    if !wait || await_voter_status(cx, id, true, deadline).await {
        return Ok(());
    }
    let reason = format!("node {id} has not become a voter yet; check that it is running");
    Err(ApiError::new(ErrorCode::RequestTimedOut, reason))
}

async fn remove(cx: &RequestContext, request: &RemoveRaftVoterRequest) -> Result<(), ApiError> {
    check(cx, request.cluster_id.as_ref())?;
    let (id, directory) = (request.voter_id, request.voter_directory_id);
    let voters = cx.node().controller_voters();
    // The directory ID of an unregistered node is no longer known.
    let registered = directory_of(cx, id);
    if !voters.contains(&id) || registered.is_some_and(|registered| registered != directory) {
        let reason =
            format!("node {id} with directory {directory} is not one of the voters {voters:?}");
        return Err(ApiError::new(ErrorCode::VoterNotFound, reason));
    }
    if voters.len() == 1 {
        let reason = format!("node {id} is the only voter; add another one first");
        return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
    }
    if registered.is_some() {
        set_voter_property(cx, id, false).await?;
    }
    if await_voter_status(cx, id, false, Instant::now() + REMOVE_TIMEOUT).await {
        return Ok(());
    }
    let reason = format!("the removal of voter {id} has not been committed by a majority yet");
    Err(ApiError::new(ErrorCode::RequestTimedOut, reason))
}

fn check(cx: &RequestContext, requested_id: Option<&Str>) -> Result<(), ApiError> {
    cx.authorize(Operation::Alter, Resource::Cluster)?;
    let actual_id = cx.image().cluster_uuid().map(cluster_id);
    if requested_id.is_some() && actual_id.as_ref() != requested_id {
        return Err(ErrorCode::InconsistentClusterId.into());
    }
    Ok(())
}

fn directory_of(cx: &RequestContext, id: NodeId) -> Option<Uuid> {
    cx.image().node(id).map(|node| node.uuid)
}

async fn set_voter_property(
    cx: &RequestContext,
    id: NodeId,
    is_voter: bool,
) -> Result<(), ApiError> {
    let op = ConfigOp {
        key: CONTROLLER_VOTER.to_owned(),
        op: ConfigOpKind::Set,
        value: Some(is_voter.to_string()),
    };
    let changes = vec![ConfigChange { resource: ConfigResource::Node(id), ops: vec![op] }];
    let command = ControllerCommand::AlterConfigs { changes, validate_only: false, replace: false };
    let reply = cx.node().controller_request(command).await.map_err(controller_error)?;
    let ControllerReply::Configs(results) = reply else { return Ok(()) };
    match results.into_iter().find_map(|result| result.error) {
        Some(error) => Err(ApiError::new(wire_code(error.code), error.message)),
        None => Ok(()),
    }
}

/// Waits until the node's voter status equals `is_voter`. Returns false on timeout.
async fn await_voter_status(
    cx: &RequestContext,
    id: NodeId,
    is_voter: bool,
    deadline: Instant,
) -> bool {
    while cx.node().controller_voters().contains(&id) != is_voter {
        if Instant::now() >= deadline {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}
