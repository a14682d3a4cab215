//! Operations that change the cluster through controller commands.

use std::collections::BTreeMap;
use std::net::IpAddr;

use headrace_cluster::controller::command::{
    ConfigChange, ConfigOp, ConfigOpKind, ConfigResource, Reassignment,
};
use headrace_cluster::controller::SizeLimits;
use headrace_cluster::controller::{ControllerCommand, ControllerReply};
use headrace_cluster::image::{NodeId, CONTROLLER_GROUP};
use serde::Deserialize;

use super::views::require_node;
use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

/// Properties to set, and properties to reset to their defaults.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetConfig {
    #[serde(default)]
    set: BTreeMap<String, String>,
    #[serde(default)]
    remove: Vec<String>,
    #[serde(default)]
    validate_only: bool,
    #[serde(default)]
    by: Option<Actor>,
}

/// The caller, for the audit log.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Actor {
    principal: String,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Maintenance {
    node_id: NodeId,
    on: bool,
}

/// A leadership transfer. Without `topic`, it applies to the controller.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transfer {
    #[serde(default)]
    topic: Option<String>,
    #[serde(default)]
    partition: i32,
    #[serde(default)]
    target: Option<NodeId>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reassign {
    topic: String,
    partition: i32,
    replicas: Vec<NodeId>,
}

/// Returns the error for a reply that does not match its command.
pub(super) fn unexpected(reply: &ControllerReply) -> Failure {
    Failure::new(Code::Internal, format!("unexpected controller reply: {reply:?}"))
}

/// Changes cluster properties atomically.
pub async fn set_cluster_config(context: &Context, args: SetConfig) -> Outcome {
    let SetConfig { set, remove, validate_only, by } = args;
    let resource = ConfigResource::Cluster;
    let sets = set.into_iter().map(|(key, value)| ConfigOp {
        key,
        op: ConfigOpKind::Set,
        value: Some(value),
    });
    let removes =
        remove.into_iter().map(|key| ConfigOp { key, op: ConfigOpKind::Delete, value: None });
    let ops: Vec<ConfigOp> = sets.chain(removes).collect();
    let image = context.node.image();
    let sizes = SizeLimits { image: &image, request_max_bytes: context.request_max_bytes };
    let size_check = sizes.check_change(&resource, &ops);
    size_check.map_err(|reason| Failure::new(Code::InvalidArgument, reason))?;
    let changes = vec![ConfigChange { resource: resource.clone(), ops: ops.clone() }];
    let command = ControllerCommand::AlterConfigs { changes, validate_only, replace: false };
    match context.node.controller_request(command).await? {
        ControllerReply::Configs(results) => {
            match results.into_iter().find_map(|result| result.error) {
                Some(error) => Err(error.into()),
                None => {
                    if let Some(Actor { principal, host }) = by.filter(|_| !validate_only) {
                        context
                            .access
                            .audit_config_change(&principal, host, &image, &resource, &ops);
                    }
                    to_json(&serde_json::json!({}))
                }
            }
        }
        other => Err(unexpected(&other)),
    }
}

/// Enters or exits maintenance mode.
pub async fn maintenance(context: &Context, args: Maintenance) -> Outcome {
    let command = ControllerCommand::SetMaintenance { node_id: args.node_id, on: args.on };
    match context.node.controller_request(command).await? {
        ControllerReply::Done => to_json(&serde_json::json!({})),
        other => Err(unexpected(&other)),
    }
}

/// Starts a reassignment without waiting for it to complete.
pub async fn reassign(context: &Context, args: Reassign) -> Outcome {
    let Reassign { topic, partition, replicas } = args;
    let change = Reassignment { topic, partition, replicas: Some(replicas) };
    let command = ControllerCommand::AlterReassignments {
        changes: vec![change],
        allow_factor_change: true,
        automatic: false,
    };
    match context.node.controller_request(command).await? {
        ControllerReply::Reassignments(results) => match results.into_iter().flatten().next() {
            Some(error) => Err(error.into()),
            None => to_json(&serde_json::json!({})),
        },
        other => Err(unexpected(&other)),
    }
}

/// Transfers leadership and returns the new leader.
pub async fn transfer_leadership(context: &Context, args: Transfer) -> Outcome {
    let image = context.node.image();
    let (group, replicas) = match &args.topic {
        None => (CONTROLLER_GROUP, context.node.controller_voters()),
        Some(topic) => {
            let partition = image.partition(topic, args.partition).ok_or_else(|| {
                let message = format!("partition {topic}/{} not found", args.partition);
                Failure::new(Code::NotFound, message)
            })?;
            (partition.group, partition.replicas.clone())
        }
    };
    if let Some(target) = args.target {
        require_node(&image, target)?;
        if !replicas.contains(&target) {
            let message = format!("node {target} holds no replica; the replicas are {replicas:?}");
            return Err(Failure::new(Code::InvalidArgument, message));
        }
    }
    let leader_id = context.node.transfer_leadership(group, args.target).await?;
    to_json(&serde_json::json!({ "leader_id": leader_id }))
}
