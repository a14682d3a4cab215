//! ElectLeaders and DescribeQuorum.

use std::collections::BTreeMap;
use std::time::Duration;

use headrace_access::{Operation, Resource};
use headrace_cluster::image::{Image, NodeInfo, Partition, CONTROLLER_GROUP};
use headrace_cluster::{NodeId, PeerProgress, Progress, ReplicaGroupId};
use headrace_wire::messages::describe_quorum::{
    DescribeQuorumResponsePartitionData, DescribeQuorumResponseTopicData, Listener, Node,
    ReplicaState,
};
use headrace_wire::messages::elect_leaders::{
    PartitionResult, ReplicaElectionResult, TopicPartitions,
};
use headrace_wire::messages::{
    DescribeQuorumRequest, DescribeQuorumResponse, ElectLeadersRequest, ElectLeadersResponse,
};
use headrace_wire::{ErrorCode, Str};
use tokio::time::{sleep, Instant};
use uuid::Uuid;

use super::await_leaders::request_timeout;
use crate::context::RequestContext;
use crate::error::{partition_error, ApiError};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The topic name that Kafka tools use for the controller's log.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The state of one partition's election.
struct Election {
    topic: Str,
    partition: i32,
    outcome: Result<(), ApiError>,
    /// The replica group and target node of a leadership transfer in progress.
    transfer: Option<(ReplicaGroupId, NodeId)>,
}

pub(crate) async fn elect_leaders(
    cx: RequestContext,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    if let Err(error) = cx.authorize(Operation::Alter, Resource::Cluster) {
        // As in Apache Kafka, the error is repeated for each partition.
        let rejected = |topic: &TopicPartitions| ReplicaElectionResult {
            topic: topic.topic.clone(),
            partition_result: topic
                .partitions
                .iter()
                .map(|&partition_id| PartitionResult {
                    partition_id,
                    error_code: cx.code(error),
                    ..Default::default()
                })
                .collect(),
        };
        return ElectLeadersResponse {
            error_code: cx.code(error),
            replica_election_results: request
                .topic_partitions
                .iter()
                .flatten()
                .map(rejected)
                .collect(),
            ..Default::default()
        };
    }
    let kind = if cx.version == 0 { PREFERRED } else { request.election_type };
    if !(PREFERRED..=UNCLEAN).contains(&kind) {
        let error_code = cx.code(ErrorCode::InvalidRequest);
        return ElectLeadersResponse { error_code, ..Default::default() };
    }
    let deadline = Instant::now() + request_timeout(request.timeout_ms);
    let image = cx.image();
    let all_partitions = request.topic_partitions.is_none();
    let requested: Vec<(Str, i32)> = match request.topic_partitions {
        Some(topics) => topics
            .into_iter()
            .flat_map(|t| t.partitions.into_iter().map(move |p| (t.topic.clone(), p)))
            .collect(),
        None => image
            .topics()
            .flat_map(|t| (0..).zip(&t.partitions).map(|(index, _)| (Str::from(&*t.name), index)))
            .collect(),
    };
    let mut elections = Vec::with_capacity(requested.len());
    for (topic, partition) in requested {
        elections.push(elect(&cx, &image, kind, topic, partition).await);
    }
    await_transfers(&cx, &mut elections, deadline).await;
    if all_partitions {
        // As in Apache Kafka, a request for all partitions omits those that needed no election.
        let idle =
            |e: &Election| matches!(&e.outcome, Err(r) if r.code == ErrorCode::ElectionNotNeeded);
        elections.retain(|election| !idle(election));
    }
    respond(&cx, elections)
}

async fn elect(
    cx: &RequestContext,
    image: &Image,
    kind: i8,
    topic: Str,
    partition: i32,
) -> Election {
    let started = match image.partition(&topic, partition) {
        Some(metadata) => start_transfer(cx, kind, metadata).await,
        None => {
            let reason = match image.topic(&topic) {
                Some(_) => format!("topic {topic} has no partition {partition}"),
                None => format!("topic {topic} not found"),
            };
            Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, reason))
        }
    };
    match started {
        Ok(transfer) => Election { topic, partition, outcome: Ok(()), transfer: Some(transfer) },
        Err(error) => Election { topic, partition, outcome: Err(error), transfer: None },
    }
}

async fn start_transfer(
    cx: &RequestContext,
    kind: i8,
    partition: &Partition,
) -> Result<(ReplicaGroupId, NodeId), ApiError> {
    let leader = cx.live_leader(partition.group);
    if kind == UNCLEAN {
        return Err(match leader {
            Some(_) => ErrorCode::ElectionNotNeeded.into(),
            None => ApiError::new(
                ErrorCode::EligibleLeadersNotAvailable,
                "unclean election is not supported: a leader needs votes from a majority of \
                 replicas, so a replica that may lack acknowledged records is never elected",
            ),
        });
    }
    let preferred = partition.replicas.first().copied().unwrap_or(-1);
    if leader.as_ref().is_some_and(|info| info.leader == preferred) {
        return Err(ErrorCode::ElectionNotNeeded.into());
    }
    let transferred = cx.node().transfer_leadership(partition.group, Some(preferred)).await;
    transferred.map(|_| (partition.group, preferred)).map_err(|error| {
        let reason = format!("cannot transfer leadership to node {preferred}: {error}");
        ApiError::new(ErrorCode::PreferredLeaderNotAvailable, reason)
    })
}

/// Waits until all leadership transfers complete or the deadline passes.
async fn await_transfers(cx: &RequestContext, elections: &mut [Election], deadline: Instant) {
    loop {
        let completed = |(group, node): (ReplicaGroupId, NodeId)| {
            cx.live_leader(group).is_some_and(|info| info.leader == node)
        };
        let pending: Vec<&mut Election> = elections
            .iter_mut()
            .filter(|e| e.transfer.is_some_and(|transfer| !completed(transfer)))
            .collect();
        if pending.is_empty() {
            return;
        }
        if Instant::now() >= deadline {
            pending.into_iter().for_each(|e| e.outcome = Err(ErrorCode::RequestTimedOut.into()));
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn respond(cx: &RequestContext, elections: Vec<Election>) -> ElectLeadersResponse {
    let mut topics: BTreeMap<Str, Vec<PartitionResult>> = BTreeMap::new();
    for Election { topic, partition, outcome, .. } in elections {
        let error = outcome.err();
        topics.entry(topic).or_default().push(PartitionResult {
            partition_id: partition,
            error_code: error.as_ref().map_or(0, |error| cx.code(error.code)),
            error_message: error.and_then(|error| error.text()),
        });
    }
    let replica_election_results = topics
        .into_iter()
        .map(|(topic, partition_result)| ReplicaElectionResult { topic, partition_result })
        .collect();
    ElectLeadersResponse { replica_election_results, ..Default::default() }
}

pub(crate) async fn describe_quorum(
    cx: RequestContext,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    if let Err(error) = cx.authorize(Operation::Describe, Resource::Cluster) {
        return DescribeQuorumResponse { error_code: cx.code(error), ..Default::default() };
    }
    let [topic] = &request.topics[..] else { return unknown_quorum(&cx, &request) };
    let [partition] = &topic.partitions[..] else { return unknown_quorum(&cx, &request) };
    if &*topic.topic_name != METADATA_TOPIC || partition.partition_index != 0 {
        return unknown_quorum(&cx, &request);
    }
    let image = cx.image();
    let data = match cx.node().progress(CONTROLLER_GROUP).await {
        Ok(progress) => quorum(&image, &progress),
        Err(error) => {
            let failure = partition_error(error);
            let error_message = failure.text().filter(|_| cx.version >= 2);
            let error_code = cx.code(failure.code);
            DescribeQuorumResponsePartitionData { error_code, error_message, ..Default::default() }
        }
    };
    let members = data.current_voters.iter().chain(&data.observers).map(|state| state.replica_id);
    let nodes = members.filter(|_| cx.version >= 2).map(|id| endpoints(&image, id)).collect();
    let topics = vec![DescribeQuorumResponseTopicData {
        topic_name: topic.topic_name.clone(),
        partitions: vec![data],
    }];
    DescribeQuorumResponse { topics, nodes, ..Default::default() }
}

/// Rejects every requested partition. Only the controller quorum can be described.
fn unknown_quorum(cx: &RequestContext, request: &DescribeQuorumRequest) -> DescribeQuorumResponse {
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let topics = request.topics.iter().map(|topic| DescribeQuorumResponseTopicData {
        topic_name: topic.topic_name.clone(),
        partitions: topic
            .partitions
            .iter()
            .map(|partition| DescribeQuorumResponsePartitionData {
                partition_index: partition.partition_index,
                error_code: cx.code(unknown),
                error_message: (cx.version >= 2).then(|| Str::from(unknown.text())),
                ..Default::default()
            })
            .collect(),
    });
    DescribeQuorumResponse { topics: topics.collect(), ..Default::default() }
}

fn quorum(image: &Image, progress: &Progress) -> DescribeQuorumResponsePartitionData {
    let state = |member: &PeerProgress| ReplicaState {
        replica_id: member.node,
        replica_directory_id: image.node(member.node).map_or(Uuid::nil(), |node| node.uuid),
        log_end_offset: member.log_end,
        last_fetch_timestamp: member.last_contact_ms.unwrap_or(-1),
        last_caught_up_timestamp: member.caught_up_ms.unwrap_or(-1),
    };
    let members = |voter| progress.members.iter().filter(move |member| member.voter == voter);
    DescribeQuorumResponsePartitionData {
        leader_id: progress.leader,
        leader_epoch: progress.epoch,
        high_watermark: progress.high_watermark,
        current_voters: members(true).map(state).collect(),
        observers: members(false).map(state).collect(),
        ..Default::default()
    }
}

/// Returns a member's internal RPC endpoint, which replicates the controller's log.
fn endpoints(image: &Image, node_id: NodeId) -> Node {
    let listener = |node: &NodeInfo| Listener {
        // The Java client accepts only uppercase listener names.
        name: Str::from("RPC"),
        host: Str::from(&node.rpc.host),
        port: node.rpc.port,
    };
    let listeners = image.node(node_id).map(|node| listener(node)).into_iter().collect();
    Node { node_id, listeners }
}
