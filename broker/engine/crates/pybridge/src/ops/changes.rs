//! Cluster configuration changes and leadership transfers.

use std::collections::BTreeMap;
use std::net::IpAddr;

use headrace_cluster::controller::command::{ConfigChange, ConfigOp, ConfigOpKind, ConfigResource};
use headrace_cluster::controller::{ControllerCommand, SizeLimits};
use headrace_cluster::image::{NodeId, CONTROLLER_GROUP};
use schemars::JsonSchema;
use serde::Deserialize;

use super::controller::execute;
use super::views::{require_node, require_partition};
use super::{done, to_json, Context, Outcome};
use crate::errors::{Code, Failure};

/// Properties to set, and properties to reset to their defaults.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetConfig {
    #[serde(default)]
    set: BTreeMap<String, String>,
    #[serde(default)]
    remove: Vec<String>,
    #[serde(default)]
    validate_only: bool,
    actor: Option<Actor>,
}

/// The caller, for the audit log.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Actor {
    principal: String,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
}

/// A leadership transfer. Without `topic`, it applies to the controller.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Transfer {
    topic: Option<String>,
    #[serde(default)]
    partition: i32,
    target: Option<NodeId>,
}

/// Changes cluster properties atomically.
pub async fn set_cluster_config(context: &Context, args: SetConfig) -> Outcome {
    let SetConfig { set, remove, validate_only, actor } = args;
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
    execute(context, command).await?;
    if let Some(Actor { principal, host }) = actor.filter(|_| !validate_only) {
        context.access.audit_config_change(&principal, host, &image, &resource, &ops);
    }
    done()
}

/// Transfers leadership and returns the new leader.
pub async fn transfer_leadership(context: &Context, args: Transfer) -> Outcome<NodeId> {
    let image = context.node.image();
    let (group, replicas) = match &args.topic {
        None => (CONTROLLER_GROUP, context.node.controller_voters()),
        Some(topic) => {
            let partition = require_partition(&image, topic, args.partition)?;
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
    to_json(&leader_id)
}
