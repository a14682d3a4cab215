//! Recovery of replica groups that have permanently lost their quorum.

use std::collections::BTreeMap;

use headrace_cluster::controller::health::LostOffsets;
use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::{NodeId, RecoverableLog, ReplicaGroupId};
use headrace_env::TaskSet;
use headrace_wire::CollectOrdered;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::views::require_partition;
use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

/// The replicas to inspect. Without `topic`, those of the controller.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InspectReplicas {
    topic: Option<String>,
    #[serde(default)]
    partition: i32,
    nodes: Vec<NodeId>,
}

/// The replica from which a group is recovered. Without `topic`, that of the controller.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecoverySource {
    topic: Option<String>,
    #[serde(default)]
    partition: i32,
    /// If this node has no replica, the partition starts empty.
    node_id: NodeId,
}

/// A partition. Without `topic`, the controller.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Group {
    topic: Option<String>,
    #[serde(default)]
    partition: i32,
}

#[derive(Default, Serialize, JsonSchema)]
pub struct ReplicaLog {
    #[serde(flatten)]
    copy: Option<RecoverableLog>,
    /// Why the replica could not be inspected.
    error: Option<String>,
    /// It has the latest leader epoch, and then the last record.
    is_recommended: bool,
}

fn group(
    context: &Context,
    topic: Option<&str>,
    partition: i32,
) -> Result<ReplicaGroupId, Failure> {
    let Some(topic) = topic else { return Ok(CONTROLLER_GROUP) };
    Ok(require_partition(&context.node.image(), topic, partition)?.group)
}

/// Queries the nodes concurrently.
pub async fn inspect_replicas(
    context: &Context,
    args: InspectReplicas,
) -> Outcome<BTreeMap<NodeId, ReplicaLog>> {
    let group = group(context, args.topic.as_deref(), args.partition)?;
    let mut requests = TaskSet::new();
    for id in args.nodes {
        let node = context.node.clone();
        requests.spawn(async move {
            let copy = match node.inspect_log(group, id).await {
                Ok(copy) => ReplicaLog { copy, ..ReplicaLog::default() },
                Err(reason) => ReplicaLog { error: Some(reason), ..ReplicaLog::default() },
            };
            (id, copy)
        });
    }
    let mut logs = requests.join_all().await.into_iter().collect_map();
    let copies: Vec<_> = logs.values().filter_map(|log| log.copy.clone()).collect();
    for log in logs.values_mut() {
        log.is_recommended = log.copy.as_ref().is_some_and(|own| own.is_recommended(copies.iter()));
    }
    to_json(&logs)
}

/// Returns the new replicas, once the first of them is about to become the leader.
pub async fn recover(context: &Context, args: RecoverySource) -> Outcome<Vec<NodeId>> {
    let group = group(context, args.topic.as_deref(), args.partition)?;
    let refused = |reason| Failure::new(Code::Refused, format!("node {}: {reason}", args.node_id));
    to_json(&context.node.recover(group, args.node_id).await.map_err(refused)?)
}

/// Returns the losses that are no longer reported.
pub async fn acknowledge_loss(context: &Context, args: Group) -> Outcome<Vec<LostOffsets>> {
    let group = group(context, args.topic.as_deref(), args.partition)?;
    let acknowledged = context.node.acknowledge_losses(group).await;
    to_json(&acknowledged.map_err(|reason| Failure::new(Code::Refused, reason))?)
}
