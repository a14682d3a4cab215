//! Cluster identity, membership, maintenance mode and feature level.

use std::sync::Arc;

use uuid::Uuid;

use super::command::{ControllerReply, NodeRegistration};
use super::error::{reject, ControllerError, ErrorCode};
use super::properties::Overrides;
use super::{internal_topics, names, State};
use crate::image::{Image, NodeId, NodeInfo, Topic, HEALING_SINCE_LEVEL};

type Outcome = Result<ControllerReply, ControllerError>;

/// The highest feature level that this release supports.
pub const FEATURE_LEVEL_MAX: i32 = 5;

impl State {
    pub(super) fn set_cluster_uuid(
        &mut self,
        uuid: Uuid,
        seed_nodes: i32,
        replicated_by_default: bool,
    ) -> Outcome {
        match self.image.cluster_uuid {
            Some(current) if current != uuid => reject(
                ErrorCode::INCONSISTENT_CLUSTER_ID,
                format!("the cluster UUID is already set to {current}"),
            ),
            Some(_) => Ok(ControllerReply::Done),
            None => {
                self.image.cluster_uuid = Some(uuid);
                self.image.seed_nodes = seed_nodes.max(1);
                self.image.replicated_by_default = replicated_by_default;
                self.image.heals_by_default = self.image.feature_level >= HEALING_SINCE_LEVEL;
                // Reserve IDs 0, 1, 2, … for the seeds, which may register late.
                self.next_node = self.next_node.max(self.image.seed_nodes);
                Ok(ControllerReply::Done)
            }
        }
    }

    pub(super) fn register_node(&mut self, registration: NodeRegistration) -> Outcome {
        self.check_registration(&registration)?;
        let existing = self.image.node_by_uuid(registration.node_uuid).cloned();
        let id = match (&existing, registration.requested_id) {
            (Some(node), Some(requested)) if node.id != requested => {
                return reject(
                    ErrorCode::DUPLICATE_BROKER_REGISTRATION,
                    format!(
                        "this data directory belongs to node {}, but node_id is set to {requested}",
                        node.id
                    ),
                );
            }
            (Some(node), _) => node.id,
            (None, Some(requested)) => self.check_id_available(requested)?,
            (None, None) => self.next_node,
        };
        self.next_node = self.next_node.max(id.saturating_add(1));
        let info = NodeInfo {
            id,
            uuid: registration.node_uuid,
            rpc: registration.rpc,
            listeners: registration.listeners,
            admin: registration.admin,
            rack: registration.rack,
            version: registration.version,
            feature_level_max: registration.feature_level_max,
            config_hash: registration.config_hash,
            started_at_ms: registration.started_at_ms,
            maintenance: existing.as_ref().is_some_and(|n| n.maintenance),
            decommissioning: existing.is_some_and(|n| n.decommissioning),
            // Level 1 releases drop this field, and all nodes must have the same state.
            shards: if self.image.feature_level >= 2 { registration.shards } else { 0 },
        };
        self.image.put_node(info);
        let cluster_uuid = self.image.cluster_uuid;
        Ok(ControllerReply::NodeRegistered { node_id: id, cluster_uuid })
    }

    fn check_registration(&self, registration: &NodeRegistration) -> Result<(), ControllerError> {
        if let (Some(expected), Some(actual)) = (self.image.cluster_uuid, registration.cluster_uuid)
        {
            if expected != actual {
                return reject(
                    ErrorCode::INCONSISTENT_CLUSTER_ID,
                    format!("the node's data belongs to cluster {actual}, not {expected}"),
                );
            }
        }
        if self.image.is_decommissioned(registration.node_uuid) {
            return reject(
                ErrorCode::DUPLICATE_BROKER_REGISTRATION,
                "this data directory belongs to a decommissioned node; start with an empty \
                 directory to join as a new node",
            );
        }
        if registration.feature_level_max < self.image.feature_level {
            return reject(
                ErrorCode::UNSUPPORTED_VERSION,
                format!(
                    "the cluster is at feature level {}, but version {} supports only up to {}; \
                     install a newer version",
                    self.image.feature_level, registration.version, registration.feature_level_max
                ),
            );
        }
        Ok(())
    }

    fn check_id_available(&self, requested: NodeId) -> Result<NodeId, ControllerError> {
        if requested < 0 {
            return reject(
                ErrorCode::INVALID_REQUEST,
                format!("node id {requested} must not be negative"),
            );
        }
        match self.image.node(requested) {
            None => Ok(requested),
            Some(other) => reject(
                ErrorCode::DUPLICATE_BROKER_REGISTRATION,
                format!(
                    "node id {requested} belongs to another data directory ({}, last seen at {}); \
                     set a different node_id, or omit it to have one assigned",
                    other.uuid, other.rpc
                ),
            ),
        }
    }

    /// Starts or cancels a node's decommission.
    pub(super) fn decommission(&mut self, id: NodeId, on: bool) -> Outcome {
        self.check_level(2)?;
        let node = self.require_node(id)?;
        if on && !node.decommissioning {
            check_capacity_without(&self.image, &[id])?;
        }
        self.image.put_node(NodeInfo { decommissioning: on, ..(*node).clone() });
        if !on && node.decommissioning {
            self.keep_replicas_on(id);
        }
        Ok(ControllerReply::Done)
    }

    pub(super) fn unregister_node(&mut self, id: NodeId) -> Outcome {
        let node = self.require_node(id)?;
        let count = self.image.replica_count(id);
        if count > 0 {
            return reject(
                ErrorCode::INVALID_REQUEST,
                format!("node {id} still holds {count} replicas; reassign them first"),
            );
        }
        if node.decommissioning {
            Arc::make_mut(&mut self.image.decommissioned).insert(node.uuid);
        }
        Arc::make_mut(&mut self.image.nodes).remove(&id);
        self.set_node_config(id, Overrides::new());
        Ok(ControllerReply::Done)
    }

    pub(super) fn set_low_on_space(&mut self, nodes: Vec<NodeId>) -> Outcome {
        self.check_level(HEALING_SINCE_LEVEL)?;
        self.image.low_on_space = Arc::new(nodes);
        Ok(ControllerReply::Done)
    }

    pub(super) fn set_maintenance(&mut self, id: NodeId, on: bool) -> Outcome {
        let node = self.require_node(id)?;
        if on {
            self.check_no_maintenance_except(&[Some(id)])?;
        }
        self.image.put_node(NodeInfo { maintenance: on, ..(*node).clone() });
        Ok(ControllerReply::Done)
    }

    /// Checks that no other node is in maintenance mode.
    pub(super) fn check_no_maintenance_except(
        &self,
        ids: &[Option<NodeId>],
    ) -> Result<(), ControllerError> {
        let mut others = self.image.nodes().filter(|node| !ids.contains(&Some(node.id)));
        let Some(id) = others.find(|node| node.maintenance).map(|n| n.id) else { return Ok(()) };
        let reason =
            format!("node {id} is in maintenance mode; only one node is allowed at a time");
        reject(ErrorCode::POLICY_VIOLATION, reason)
    }

    pub(super) fn set_feature_level(&mut self, level: i32) -> Outcome {
        let invalid = |reason: String| reject(ErrorCode::INVALID_UPDATE_VERSION, reason);
        let current = self.image.feature_level;
        if level < current {
            return invalid(format!("the feature level is {current} and cannot be lowered"));
        }
        if level > FEATURE_LEVEL_MAX {
            return invalid(format!(
                "feature level {level} is unknown; the highest is {FEATURE_LEVEL_MAX}"
            ));
        }
        if let Some(old) = self.image.nodes().find(|n| n.feature_level_max < level) {
            return invalid(format!(
                "node {} runs version {}, which supports only up to level {}; upgrade it first",
                old.id, old.version, old.feature_level_max
            ));
        }
        self.image.feature_level = level;
        Ok(ControllerReply::Done)
    }

    pub(super) fn require_node(&self, id: NodeId) -> Result<Arc<NodeInfo>, ControllerError> {
        self.image.node(id).cloned().ok_or_else(|| {
            ControllerError::new(
                ErrorCode::BROKER_ID_NOT_REGISTERED,
                format!("node {id} not found"),
            )
        })
    }
}

/// Checks that every topic can keep its replication factor without these nodes.
///
/// # Errors
/// `POLICY_VIOLATION`.
pub fn check_capacity_without(image: &Image, ids: &[NodeId]) -> Result<(), ControllerError> {
    let remaining = image.nodes().filter(|n| !ids.contains(&n.id) && !n.decommissioning).count();
    let factor = |t: &Arc<Topic>| t.partitions.iter().map(|p| p.target().len()).max();
    let resized = image.feature_level >= internal_topics::SINCE_LEVEL;
    let fixed = image.topics().filter(|t| !(resized && names::is_system_topic(&t.name)));
    let widest = fixed.max_by_key(|t| factor(t));
    match widest.map(|t| (t, factor(t).unwrap_or(0))) {
        Some((topic, factor)) if factor > remaining => reject(
            ErrorCode::POLICY_VIOLATION,
            format!(
                "topic '{}' has {factor} replicas, but only {remaining} nodes would remain; \
                     add a node first",
                topic.name
            ),
        ),
        _ if remaining == 0 => {
            reject(ErrorCode::POLICY_VIOLATION, "cannot decommission the last node")
        }
        _ => Ok(()),
    }
}
