//! Reassignments, maintenance mode, decommissioning and the restart permit.

use std::collections::HashMap;

use headrace_cluster::controller::balance::BalanceGoal;
use headrace_cluster::controller::command::Reassignment;
use headrace_cluster::controller::{ControllerCommand, ControllerError, ControllerReply};
use headrace_cluster::image::{Image, NodeId, Partition, ReplicaGroupId, Topic};
use headrace_env::Threads;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::controller::{execute, first_error, unexpected};
use super::views::{require_node, require_topic, NoArgs};
use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

/// Turns a mode of a node on or off.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeSwitch {
    node_id: NodeId,
    enabled: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Permit {
    holder: String,
    node_id: Option<NodeId>,
    /// 0 releases the permit.
    duration_ms: i64,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Propose {
    goal: BalanceGoal,
}

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Assignment {
    topic: String,
    partition: i32,
    replicas: Vec<NodeId>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Assignments {
    changes: Vec<Assignment>,
}

#[derive(Serialize, JsonSchema)]
pub struct PlannedReassignment {
    #[serde(flatten)]
    change: Assignment,
    before: Vec<NodeId>,
    /// The size of one replica.
    bytes: u64,
}

#[derive(Serialize, JsonSchema)]
struct ReassignmentProgress<'a> {
    topic: &'a str,
    partition_id: i32,
    /// Nodes that lose a replica.
    from: &'a [NodeId],
    /// Nodes that gain a replica.
    to: &'a [NodeId],
    size_bytes: u64,
    left_bytes: u64,
}

#[derive(Serialize, JsonSchema)]
struct DecommissionProgress {
    node_id: NodeId,
    replicas: usize,
    left_bytes: u64,
    /// Replicas of leaderless partitions, which cannot be reassigned yet.
    leaderless: usize,
}

#[derive(Serialize, JsonSchema)]
pub struct ReassignmentStatus<'a> {
    moves: Vec<ReassignmentProgress<'a>>,
    left_bytes: u64,
    leaving: Vec<DecommissionProgress>,
    permit: Option<headrace_cluster::image::RestartPermit>,
    balancer: bool,
}

impl From<Assignment> for Reassignment {
    fn from(Assignment { topic, partition, replicas }: Assignment) -> Self {
        Reassignment { topic, partition, replicas: Some(replicas) }
    }
}

/// Starts or cancels reassignments, and returns the error, if any, for each.
async fn alter(
    context: &Context,
    changes: Vec<Reassignment>,
    automatic: bool,
) -> Result<Vec<Option<ControllerError>>, Failure> {
    let command =
        ControllerCommand::AlterReassignments { changes, allow_factor_change: true, automatic };
    match context.node.controller_request(command).await? {
        ControllerReply::Reassignments(results) => Ok(results),
        other => Err(unexpected(&other)),
    }
}

/// Enters or exits maintenance mode.
pub async fn maintenance(
    context: &Context,
    NodeSwitch { node_id, enabled: on }: NodeSwitch,
) -> Outcome {
    execute(context, ControllerCommand::SetMaintenance { node_id, on }).await
}

/// Starts or cancels a node's decommissioning.
pub async fn decommission(
    context: &Context,
    NodeSwitch { node_id, enabled: on }: NodeSwitch,
) -> Outcome {
    require_node(&context.node.image(), node_id)?;
    execute(context, ControllerCommand::Decommission { node_id, on }).await
}

/// Acquires, renews or releases the restart permit.
pub async fn permit(context: &Context, args: Permit) -> Outcome {
    let Permit { holder, node_id, duration_ms } = args;
    // The active controller fills in the time.
    execute(context, ControllerCommand::TakePermit { holder, node_id, now_ms: 0, duration_ms })
        .await
}

/// Raises the feature level to the highest that all nodes support.
pub async fn finalize(context: &Context, _: NoArgs) -> Outcome<i32> {
    let image = context.node.image();
    let level = image.nodes().map(|node| node.feature_level_max).min().unwrap_or_default();
    let level = level.max(image.feature_level());
    execute(context, ControllerCommand::SetFeatureLevel { level }).await?;
    to_json(&level)
}

const MAX_PLAN_SIZE: usize = 10_000;

/// Returns the reassignments that would achieve a goal, without starting them.
pub async fn propose(
    context: &Context,
    Propose { goal }: Propose,
) -> Outcome<Vec<PlannedReassignment>> {
    let image = context.node.image();
    match &goal {
        BalanceGoal::Rebalance => {}
        BalanceGoal::Drain(node) => drop(require_node(&image, *node)?),
        BalanceGoal::ReplicationFactor(topic, factor) => {
            let nodes = image.nodes().filter(|node| !node.decommissioning).count();
            require_topic(&image, topic)?;
            if !(1..=nodes).contains(factor) {
                let message = match factor {
                    0 => "the replication factor must be at least 1".to_owned(),
                    _ => {
                        format!("replication factor {factor} exceeds the number of nodes ({nodes})")
                    }
                };
                return Err(Failure::new(Code::InvalidArgument, message));
            }
        }
    }
    let sizes = context.size_cache.get(&context.node).await;
    let (node, weights) = (context.node.clone(), sizes.clone());
    let planned = Threads::Real
        .spawn_blocking(move || node.plan_reassignments(&weights, &goal, MAX_PLAN_SIZE))
        .await;
    let planned = planned.map_err(|error| Failure::new(Code::Internal, error.to_string()))?;
    let proposed = planned.into_iter().filter_map(|change| {
        let Reassignment { topic, partition, replicas } = change;
        let current = image.partition(&topic, partition)?;
        let (before, bytes) = (current.target(), sizes.partition_usage(current.group).bytes);
        Some(PlannedReassignment {
            change: Assignment { topic, partition, replicas: replicas? },
            before,
            bytes,
        })
    });
    to_json(&proposed.collect::<Vec<_>>())
}

/// Starts a reassignment without waiting for it to complete.
pub async fn reassign(context: &Context, target: Assignment) -> Outcome {
    first_error(alter(context, vec![target.into()], false).await?)
}

/// Starts the valid reassignments and returns an error message for each rejected one.
pub async fn reassign_each(
    context: &Context,
    Assignments { changes }: Assignments,
) -> Outcome<Vec<String>> {
    let names: Vec<_> =
        changes.iter().map(|target| format!("{}/{}", target.topic, target.partition)).collect();
    let results = alter(context, changes.into_iter().map(Into::into).collect(), false).await?;
    let rejected = names.iter().zip(results);
    let rejected = rejected.filter_map(|(name, error)| Some(format!("{name}: {}", error?.message)));
    to_json(&rejected.collect::<Vec<_>>())
}

/// Allows the balancer to reassign manually placed partitions.
pub async fn release_partitions(context: &Context, _: NoArgs) -> Outcome {
    execute(context, ControllerCommand::ReleasePartitions).await
}

fn all_partitions(image: &Image) -> impl Iterator<Item = (&Topic, i32, &Partition)> {
    image.topics().flat_map(|t| (0..).zip(&t.partitions).map(move |(index, p)| (&**t, index, p)))
}

pub async fn cancel_all(context: &Context, _: NoArgs) -> Outcome<usize> {
    let image = context.node.image();
    let cancellation = |(topic, partition, _): (&Topic, i32, &Partition)| Reassignment {
        topic: topic.name.to_string(),
        partition,
        replicas: None,
    };
    let changes: Vec<Reassignment> =
        all_partitions(&image).filter(|(_, _, p)| p.is_reassigning()).map(cancellation).collect();
    let results = alter(context, changes, true).await?;
    let cancelled = results.iter().filter(|error| error.is_none()).count();
    to_json(&cancelled)
}

/// Returns the ongoing reassignments and decommissions, with the bytes left to copy.
pub async fn status(context: &Context, _: NoArgs) -> Outcome<ReassignmentStatus<'static>> {
    let image = context.node.image();
    let is_busy = all_partitions(&image).any(|(_, _, p)| p.is_reassigning())
        || image.nodes().any(|n| n.decommissioning);
    let mut replica_sizes: HashMap<ReplicaGroupId, Vec<(NodeId, u64)>> = HashMap::new();
    if is_busy {
        for (node, load) in context.node.node_usages().await {
            for replica in load.replicas {
                replica_sizes.entry(replica.group).or_default().push((node, replica.bytes));
            }
        }
    }
    let sizes = |group: ReplicaGroupId| replica_sizes.get(&group).map_or(&[][..], Vec::as_slice);
    let size = |group| sizes(group).iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
    let moving = all_partitions(&image).filter(|(_, _, p)| p.is_reassigning()).map(
        |(topic, partition_id, p)| {
            let size_bytes = size(p.group);
            let copied = |node: &NodeId| {
                sizes(p.group).iter().find(|(host, _)| host == node).map_or(0, |(_, bytes)| *bytes)
            };
            let left_bytes =
                p.adding.iter().map(|node| size_bytes.saturating_sub(copied(node))).sum();
            let (from, to) = (&p.removing[..], &p.adding[..]);
            ReassignmentProgress {
                topic: &topic.name,
                partition_id,
                from,
                to,
                size_bytes,
                left_bytes,
            }
        },
    );
    let moves: Vec<ReassignmentProgress<'_>> = moving.collect();
    let leaving = image.nodes().filter(|node| node.decommissioning).map(|node| {
        let hosted: Vec<_> =
            all_partitions(&image).filter(|(_, _, p)| p.replicas.contains(&node.id)).collect();
        let has_leader = |p: &Partition| {
            context.node.leader(p.group).is_some_and(|info| context.node.is_alive(info.leader))
        };
        DecommissionProgress {
            node_id: node.id,
            replicas: hosted.len(),
            left_bytes: hosted.iter().map(|(_, _, p)| size(p.group)).sum(),
            leaderless: hosted.iter().filter(|(_, _, p)| !has_leader(p)).count(),
        }
    });
    to_json(&ReassignmentStatus {
        left_bytes: moves.iter().map(|progress| progress.left_bytes).sum(),
        leaving: leaving.collect(),
        moves,
        permit: image.permit().cloned(),
        balancer: image.cluster().partition_balancer,
    })
}
