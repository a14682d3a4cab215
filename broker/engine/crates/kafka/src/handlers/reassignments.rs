//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455). The controller records the
//! target replicas, and partition leaders carry out the reassignment.

use std::collections::{BTreeMap, HashSet};

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::command::Reassignment;
use headrace_cluster::controller::{ControllerCommand, ControllerReply};
use headrace_wire::messages::alter_partition_reassignments::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use headrace_wire::messages::list_partition_reassignments::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use headrace_wire::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use headrace_wire::{ErrorCode, Str};

use crate::context::RequestContext;
use crate::error::{controller_error, wire_code, ApiError};

pub(crate) async fn alter_partition_reassignments(
    cx: RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    // Version 0 always allows the replication factor to change (KIP-860).
    let allow_factor_change = cx.version < 1 || request.allow_replication_factor_change;
    let changes: Vec<Reassignment> = request
        .topics
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(|entry| Reassignment {
                topic: topic.name.to_string(),
                partition: entry.partition_index,
                replicas: entry.replicas.clone(),
            })
        })
        .collect();
    let mut outcomes = match alter(&cx, changes, allow_factor_change).await {
        Ok(outcomes) => outcomes.into_iter(),
        Err(error) => return error_response(&cx, &request, allow_factor_change, &error),
    };
    let topic = |(name, indexes): (Str, Vec<i32>)| {
        let partitions = indexes.into_iter().map(|partition_index| {
            let error = outcomes.next().flatten();
            ReassignablePartitionResponse {
                partition_index,
                error_code: error.as_ref().map_or(0, |error| cx.code(error.code)),
                error_message: error.and_then(|error| error.text()),
            }
        });
        ReassignableTopicResponse { name, partitions: partitions.collect() }
    };
    let requested = request.topics.into_iter().map(|topic| {
        let indexes = topic.partitions.iter().map(|entry| entry.partition_index).collect();
        (topic.name, indexes)
    });
    AlterPartitionReassignmentsResponse {
        responses: requested.map(topic).collect(),
        allow_replication_factor_change: allow_factor_change,
        ..Default::default()
    }
}

/// Builds an error response. As in Apache Kafka, the error is repeated for each partition.
fn error_response(
    cx: &RequestContext,
    request: &AlterPartitionReassignmentsRequest,
    allow_replication_factor_change: bool,
    error: &ApiError,
) -> AlterPartitionReassignmentsResponse {
    let partition = |partition_index: i32| ReassignablePartitionResponse {
        partition_index,
        error_code: cx.code(error.code),
        error_message: error.text(),
    };
    let topics = request.topics.iter().map(|topic| ReassignableTopicResponse {
        name: topic.name.clone(),
        partitions: topic.partitions.iter().map(|entry| partition(entry.partition_index)).collect(),
    });
    AlterPartitionReassignmentsResponse {
        error_code: cx.code(error.code),
        error_message: error.text(),
        allow_replication_factor_change,
        responses: topics.collect(),
        ..Default::default()
    }
}

async fn alter(
    cx: &RequestContext,
    changes: Vec<Reassignment>,
    allow_factor_change: bool,
) -> Result<Vec<Option<ApiError>>, ApiError> {
    cx.authorize(Operation::Alter, Resource::Cluster)?;
    if changes.is_empty() {
        return Ok(Vec::new());
    }
    let command =
        ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic: false };
    match cx.node().controller_request(command).await {
        Ok(ControllerReply::Reassignments(results)) => {
            let convert = |error: Option<headrace_cluster::controller::ControllerError>| {
                error.map(|error| ApiError::new(wire_code(error.code), error.message))
            };
            Ok(results.into_iter().map(convert).collect())
        }
        Ok(_) => Err(ErrorCode::UnknownServerError.into()),
        Err(error) => Err(controller_error(error)),
    }
}

pub(crate) async fn list_partition_reassignments(
    cx: RequestContext,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    if let Err(error) = cx.authorize(Operation::Describe, Resource::Cluster) {
        return ListPartitionReassignmentsResponse {
            error_code: cx.code(error),
            ..Default::default()
        };
    }
    let requested: Option<HashSet<(Str, i32)>> = request.topics.map(|topics| {
        let pairs = topics.into_iter().flat_map(|t| {
            t.partition_indexes.into_iter().map(move |index| (t.name.clone(), index))
        });
        pairs.collect()
    });
    let mut topics: BTreeMap<Str, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
    for topic in cx.image().topics() {
        let name = Str::from(&*topic.name);
        for (partition_index, partition) in (0..).zip(&topic.partitions) {
            let is_requested =
                requested.as_ref().is_none_or(|w| w.contains(&(name.clone(), partition_index)));
            if is_requested && partition.is_reassigning() {
                topics.entry(name.clone()).or_default().push(OngoingPartitionReassignment {
                    partition_index,
                    replicas: partition.replicas.clone(),
                    adding_replicas: partition.adding.clone(),
                    removing_replicas: partition.removing.clone(),
                });
            }
        }
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| OngoingTopicReassignment { name, partitions })
        .collect();
    ListPartitionReassignmentsResponse { topics, ..Default::default() }
}
