//! The controller: cluster metadata as a pure, replicated state machine.
//!
//! [`State::apply`] applies a committed command and [`State::image`] returns the read-only view.
//! README.md lists the invariants that keep all nodes consistent.

pub mod access;
pub mod balance;
pub mod bucket_faults;
pub mod command;
mod configs;
pub mod error;
pub mod healing;
pub mod health;
pub mod image;
pub mod internal_topics;
pub mod json;
mod layout;
mod link_changes;
mod link_handovers;
pub mod links;
pub mod lists;
pub mod names;
mod nodes;
mod operation_changes;
pub mod operations;
pub mod ownership;
pub mod partition_map;
mod permit;
pub mod placement;
pub mod properties;
pub mod quorum_risks;
mod reassign;
mod recoveries;
mod schemas;
mod sizes;
mod snapshot;
pub mod storage;
#[cfg(test)]
mod tests;
mod topics;

pub use command::{ControllerCommand, ControllerReply};
pub use error::{ControllerError, ErrorCode};
pub use layout::Domains;
pub use nodes::{check_capacity_without, FEATURE_LEVEL_MAX};
pub use sizes::{SizeLimits, MAX_REPLICATED_BATCH_BYTES};
pub use snapshot::SnapshotError;

use std::sync::Arc;

use access::{AccessCommand, AccessReply};
use command::PRODUCER_ID_BLOCK;
use error::reject;

use crate::image::{Image, NodeId, CONTROLLER_GROUP};

/// Must never change: all releases have to replay the log from the same initial state.
const INITIAL_FEATURE_LEVEL: i32 = 1;

/// The controller's state on one node.
#[derive(Clone, Debug)]
pub struct State {
    image: Image,
    /// The next automatically assigned node ID. IDs are never reused.
    next_node: NodeId,
    /// The node whose overrides apply to the image. Not replicated, so no command's result may
    /// depend on it, or on the derived [`Image::local_config`] and `Topic::config`.
    local_id: Option<NodeId>,
}

impl Default for State {
    fn default() -> Self {
        let image = Image {
            next_group: CONTROLLER_GROUP + 1,
            feature_level: INITIAL_FEATURE_LEVEL,
            seed_nodes: 1,
            ..Image::default()
        };
        State { image, next_node: 0, local_id: None }
    }
}

impl State {
    /// Returns the state before the first command.
    pub fn new() -> State {
        State::default()
    }

    /// Returns this state with the overrides of node `local_id` applied to its image.
    pub fn for_node(self, local_id: NodeId) -> State {
        let mut state = State { local_id: Some(local_id), ..self };
        state.refresh_effective_config();
        state
    }

    /// Returns the index of the last applied entry.
    pub fn applied_index(&self) -> u64 {
        self.image.version
    }

    /// Returns a cheap copy of the metadata.
    pub fn image(&self) -> Image {
        self.image.clone()
    }

    /// Assigns no more group IDs below `next`. This changes nothing unless entries were lost.
    pub fn skip_groups_below(&mut self, next: u64) {
        self.image.next_group = self.image.next_group.max(next);
    }

    /// Skips a Raft-internal entry.
    pub fn skip(&mut self, index: u64) {
        self.image.version = self.image.version.max(index);
    }

    /// Applies the command at `index` of group 0's log.
    ///
    /// # Errors
    /// A rejection is deterministic and changes only the applied index. An index that was already
    /// applied is rejected, because it indicates a bug in the caller.
    pub fn apply(
        &mut self,
        index: u64,
        command: ControllerCommand,
    ) -> Result<ControllerReply, ControllerError> {
        if index <= self.image.version {
            return reject(
                ErrorCode::UNKNOWN_SERVER_ERROR,
                format!(
                    "controller entry {index} was already applied (at index {})",
                    self.image.version
                ),
            );
        }
        self.image.version = index;
        match command {
            ControllerCommand::SetClusterUuid {
                cluster_uuid,
                seed_nodes,
                replicated_by_default,
            } => self.set_cluster_uuid(cluster_uuid, seed_nodes, replicated_by_default),
            ControllerCommand::RegisterNode(registration) => self.register_node(registration),
            ControllerCommand::UnregisterNode { node_id } => self.unregister_node(node_id),
            ControllerCommand::CreateTopics { topics, validate_only, avoid } => {
                Ok(self.create_topics(topics, validate_only, &avoid))
            }
            ControllerCommand::DeleteTopics { topics } => Ok(self.delete_topics(&topics)),
            ControllerCommand::CreatePartitions { topics, validate_only, avoid } => {
                Ok(self.create_partitions(topics, validate_only, &avoid))
            }
            ControllerCommand::AlterConfigs { changes, validate_only, replace } => {
                Ok(self.alter_configs(changes, validate_only, replace))
            }
            ControllerCommand::AllocateProducerIds { .. } => self.allocate_producer_ids(),
            ControllerCommand::SetMaintenance { node_id, on } => self.set_maintenance(node_id, on),
            ControllerCommand::SetLowOnSpace { nodes } => self.set_low_on_space(nodes),
            ControllerCommand::Decommission { node_id, on } => self.decommission(node_id, on),
            ControllerCommand::TakePermit { holder, node_id, now_ms, duration_ms } => {
                self.take_permit(holder, node_id, now_ms, duration_ms)
            }
            ControllerCommand::EndPermit { now_ms } => Ok(self.end_permit(now_ms)),
            ControllerCommand::ReleasePartitions => Ok(self.release_partitions()),
            ControllerCommand::SetFeatureLevel { level } => self.set_feature_level(level),
            ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic } => {
                Ok(self.alter_reassignments(changes, allow_factor_change, automatic))
            }
            ControllerCommand::FinishReassignment { group, replicas, version, recovery } => {
                self.finish_reassignment(group, &replicas, version, recovery)
            }
            ControllerCommand::RecordRecovery { group, recovery } => {
                self.record_recovery(group, recovery)
            }
            ControllerCommand::Access(command) => self.change_access(command),
            ControllerCommand::Link(command) => self.change_links(command),
            ControllerCommand::Storage(command) => self.change_storage(command),
            ControllerCommand::Operation(command) => {
                self.change_operation(command).map(|()| ControllerReply::Done)
            }
            ControllerCommand::AdvanceSchemaId { context, highest_used, allocate } => {
                self.advance_schema_id(context, highest_used, allocate)
            }
        }
    }

    /// Rejects commands that nodes on older releases could not apply.
    fn check_level(&self, needed: i32) -> Result<(), ControllerError> {
        if self.image.feature_level < needed {
            let reason =
                "this operation becomes available once all nodes run this release or later";
            return reject(ErrorCode::UNSUPPORTED_VERSION, reason);
        }
        Ok(())
    }

    fn change_access(
        &mut self,
        command: AccessCommand,
    ) -> Result<ControllerReply, ControllerError> {
        self.check_level(command.required_level())?;
        let image = &mut self.image;
        Ok(ControllerReply::Access(match command {
            AccessCommand::CreateAcls(acls) => {
                let (level, stored) = (image.feature_level, Arc::make_mut(&mut image.acls));
                AccessReply::Results(access::create_acls(level, stored, acls))
            }
            AccessCommand::DeleteAcls(filters) => {
                AccessReply::Deleted(access::delete_acls(Arc::make_mut(&mut image.acls), &filters))
            }
            AccessCommand::AlterQuotas { changes, validate_only } => {
                let quotas = Arc::make_mut(&mut image.quotas);
                AccessReply::Results(access::alter_quotas(quotas, changes, validate_only))
            }
            AccessCommand::AlterScram { deletions, upsertions } => {
                let level = image.feature_level;
                let scram = Arc::make_mut(&mut image.scram);
                let deleted: Vec<String> =
                    deletions.iter().map(|deletion| deletion.user.clone()).collect();
                let results = access::alter_scram(level, scram, deletions, upsertions);
                self.revoke_tokens_of(&deleted);
                AccessReply::Results(results)
            }
            AccessCommand::AlterRoles(changes) => {
                let (roles, acls) =
                    (Arc::make_mut(&mut image.roles), Arc::make_mut(&mut image.acls));
                AccessReply::Results(access::alter_roles(roles, acls, changes))
            }
            AccessCommand::CreateToken { id, token } => {
                let tokens = Arc::make_mut(&mut image.tokens);
                AccessReply::Results(vec![access::create_token(tokens, id, token).err()])
            }
            AccessCommand::ExpireToken { id, expires_ms, now_ms } => {
                let tokens = Arc::make_mut(&mut image.tokens);
                AccessReply::Results(vec![
                    access::expire_token(tokens, &id, expires_ms, now_ms).err()
                ])
            }
            AccessCommand::InitDecoyKey(key) => {
                image.decoy_key.get_or_insert(key);
                AccessReply::Results(vec![None])
            }
            AccessCommand::RenewSessionKey { key, after_ms } => {
                access::renew(Arc::make_mut(&mut image.session_keys), key, after_ms);
                AccessReply::Results(vec![None])
            }
        }))
    }

    /// Revokes the delegation tokens of users whose last credential was deleted.
    fn revoke_tokens_of(&mut self, deleted: &[String]) {
        let image = &mut self.image;
        if deleted.is_empty() || image.tokens.is_empty() {
            return;
        }
        let scram = &image.scram;
        let has_no_credential = |user: &&String| !scram.keys().any(|(name, _)| name == *user);
        let revoked_owners: Vec<String> =
            deleted.iter().filter(has_no_credential).map(|user| format!("User:{user}")).collect();
        Arc::make_mut(&mut image.tokens).retain(|_, token| !revoked_owners.contains(&token.owner));
    }

    fn allocate_producer_ids(&mut self) -> Result<ControllerReply, ControllerError> {
        let first = self.image.next_producer_id;
        let Some(next) = first.checked_add(PRODUCER_ID_BLOCK) else {
            return reject(ErrorCode::UNKNOWN_SERVER_ERROR, "producer IDs are exhausted");
        };
        self.image.next_producer_id = next;
        Ok(ControllerReply::ProducerIds { first, count: PRODUCER_ID_BLOCK })
    }
}
