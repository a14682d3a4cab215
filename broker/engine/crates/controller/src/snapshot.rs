//! Controller snapshots, used to catch up lagging nodes and to truncate group 0's log.
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 8 | magic `HRCTRLST` |
//! | 8 | 4 | format version, little endian |
//! | 12 | 4 | CRC-32C of all that follows |
//! | 16 | – | JSON of [`SnapshotBody`] |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::access::{
    Acl, DelegationTokens, QuotaEntity, Rate, Roles, ScramCredential, Secret, SessionKey,
};
use super::links::Link;
use super::operations::Operation;
use super::properties::{ClusterConfig, Overrides};
use super::State;
use crate::image::{
    GroupOwner, Image, NodeId, NodeInfo, ReplicaGroupId, RestartPermit, Storage, Topic,
};

const MAGIC: &[u8; 8] = b"HRCTRLST";
const FORMAT: u32 = 1;
const HEADER_BYTES: usize = 16;

/// An unreadable snapshot. The node must fetch another; its log is left untouched.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The header is invalid or truncated.
    #[error("not a controller snapshot")]
    NotASnapshot,
    /// Written by a newer release.
    #[error("controller snapshot format {0} is newer than {FORMAT}; upgrade this node")]
    Newer(u32),
    #[error("the controller snapshot is corrupt (checksum mismatch)")]
    Damaged,
    /// The checksum matches, but the body does not parse.
    #[error("the controller snapshot cannot be read: {0}")]
    Malformed(String),
}

#[derive(Serialize, Deserialize)]
struct SnapshotBody {
    index: u64,
    cluster_uuid: Option<Uuid>,
    feature_level: i32,
    seed_nodes: i32,
    next_node: NodeId,
    next_group: ReplicaGroupId,
    next_producer_id: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovery_number: Option<u64>,
    nodes: Vec<Arc<NodeInfo>>,
    topics: Vec<Arc<Topic>>,
    cluster: Overrides,
    #[serde(default)]
    replicated_by_default: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    heals_by_default: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    low_on_space: Arc<Vec<NodeId>>,
    #[serde(default)]
    node_configs: Arc<BTreeMap<NodeId, Overrides>>,
    #[serde(default)]
    group_configs: Arc<BTreeMap<String, Overrides>>,
    #[serde(default)]
    client_metrics: Arc<BTreeMap<String, Overrides>>,
    #[serde(default)]
    acls: Arc<BTreeSet<Acl>>,
    #[serde(default)]
    quotas: Vec<(QuotaEntity, BTreeMap<String, Rate>)>,
    #[serde(default)]
    scram: Vec<((String, i8), ScramCredential)>,
    #[serde(default)]
    roles: Arc<Roles>,
    #[serde(default)]
    tokens: Arc<DelegationTokens>,
    #[serde(default)]
    schema_ids: Arc<BTreeMap<String, i32>>,
    #[serde(default)]
    left: Arc<BTreeSet<Uuid>>,
    #[serde(default)]
    permit: Option<RestartPermit>,
    #[serde(default)]
    session_keys: Arc<Vec<SessionKey>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    decoy_key: Option<Secret>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    links: Option<SavedLinks>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    storage: Option<Storage>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    operations: Arc<Vec<Operation>>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
struct SavedLinks {
    by_name: Arc<BTreeMap<String, Arc<Link>>>,
    low_producer_ids: i64,
}

/// Converts a map to pairs, because JSON objects allow only string keys.
fn pairs<K: Clone, V: Clone>(map: &BTreeMap<K, V>) -> Vec<(K, V)> {
    map.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
}

impl State {
    /// Serializes the state with a checksum.
    pub fn snapshot(&self) -> Bytes {
        let by_name = self.image.links.clone();
        let links = SavedLinks { by_name, low_producer_ids: self.image.low_producer_ids };
        let saved = SnapshotBody {
            index: self.image.version,
            cluster_uuid: self.image.cluster_uuid,
            feature_level: self.image.feature_level,
            seed_nodes: self.image.seed_nodes,
            next_node: self.next_node,
            next_group: self.image.next_group,
            next_producer_id: self.image.next_producer_id,
            recovery_number: Some(self.image.recovery_number).filter(|&number| number > 0),
            nodes: self.image.nodes().cloned().collect(),
            topics: self.image.topics().cloned().collect(),
            cluster: self.image.cluster.overrides.clone(),
            replicated_by_default: self.image.replicated_by_default,
            heals_by_default: self.image.heals_by_default,
            low_on_space: self.image.low_on_space.clone(),
            node_configs: self.image.node_configs.clone(),
            group_configs: self.image.group_configs.clone(),
            client_metrics: self.image.client_metrics.clone(),
            acls: self.image.acls.clone(),
            quotas: pairs(&self.image.quotas),
            scram: pairs(&self.image.scram),
            roles: self.image.roles.clone(),
            tokens: self.image.tokens.clone(),
            schema_ids: self.image.schema_ids.clone(),
            left: self.image.decommissioned.clone(),
            permit: self.image.permit().cloned(),
            session_keys: self.image.session_keys.clone(),
            decoy_key: self.image.decoy_key.clone(),
            links: Some(links).filter(|links| *links != SavedLinks::default()),
            storage: Some(self.image.storage().clone()).filter(|s| *s != Storage::default()),
            operations: self.image.operations.clone(),
        };
        // Cannot fail: the state contains only strings, numbers and lists.
        let body = serde_json::to_vec(&saved).unwrap_or_default();
        let mut out = Vec::with_capacity(HEADER_BYTES + body.len());
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&FORMAT.to_le_bytes());
        out.extend_from_slice(&crc32c::crc32c(&body).to_le_bytes());
        out.extend_from_slice(&body);
        Bytes::from(out)
    }

    /// Deserializes the output of [`State::snapshot`]. Safe for untrusted input.
    ///
    /// # Errors
    /// See [`SnapshotError`].
    pub fn restore(bytes: &[u8]) -> Result<State, SnapshotError> {
        let read_u32 = |offset: usize| -> Option<u32> {
            Some(u32::from_le_bytes(bytes.get(offset..offset + 4)?.try_into().ok()?))
        };
        if bytes.get(..8) != Some(MAGIC.as_slice()) {
            return Err(SnapshotError::NotASnapshot);
        }
        let format = read_u32(8).ok_or(SnapshotError::NotASnapshot)?;
        if format > FORMAT {
            return Err(SnapshotError::Newer(format));
        }
        if format == 0 {
            return Err(SnapshotError::NotASnapshot);
        }
        let crc = read_u32(12).ok_or(SnapshotError::NotASnapshot)?;
        let body = bytes.get(HEADER_BYTES..).ok_or(SnapshotError::NotASnapshot)?;
        if crc32c::crc32c(body) != crc {
            return Err(SnapshotError::Damaged);
        }
        let saved: SnapshotBody =
            serde_json::from_slice(body).map_err(|e| SnapshotError::Malformed(e.to_string()))?;
        Ok(State::from(saved))
    }
}

impl From<SnapshotBody> for State {
    fn from(saved: SnapshotBody) -> State {
        let mut groups = BTreeMap::new();
        for topic in &saved.topics {
            for (partition, p) in (0..).zip(&topic.partitions) {
                groups.insert(p.group, GroupOwner { topic: topic.name.clone(), partition });
            }
        }
        let cluster = Arc::new(ClusterConfig::from(saved.cluster));
        let links = saved.links.unwrap_or_default();
        let mut state = State {
            image: Image {
                version: saved.index,
                cluster_uuid: saved.cluster_uuid,
                feature_level: saved.feature_level,
                nodes: Arc::new(saved.nodes.into_iter().map(|n| (n.id, n)).collect()),
                ids: Arc::new(saved.topics.iter().map(|t| (t.id, t.name.clone())).collect()),
                topics: Arc::new(saved.topics.into_iter().map(|t| (t.name.clone(), t)).collect()),
                groups: Arc::new(groups),
                local_config: cluster.clone(),
                cluster,
                node_configs: saved.node_configs,
                group_configs: saved.group_configs,
                client_metrics: saved.client_metrics,
                acls: saved.acls,
                quotas: Arc::new(saved.quotas.into_iter().collect()),
                scram: Arc::new(saved.scram.into_iter().collect()),
                roles: saved.roles,
                tokens: saved.tokens,
                next_group: saved.next_group,
                next_producer_id: saved.next_producer_id,
                recovery_number: saved.recovery_number.unwrap_or(0),
                seed_nodes: saved.seed_nodes,
                replicated_by_default: saved.replicated_by_default,
                heals_by_default: saved.heals_by_default,
                low_on_space: saved.low_on_space,
                decommissioned: saved.left,
                permit: saved.permit.map(Arc::new),
                session_keys: saved.session_keys,
                decoy_key: saved.decoy_key,
                links: links.by_name,
                low_producer_ids: links.low_producer_ids,
                schema_ids: saved.schema_ids,
                storage: Arc::new(saved.storage.unwrap_or_default()),
                operations: saved.operations,
            },
            next_node: saved.next_node,
            local_id: None,
        };
        state.refresh_effective_config();
        state
    }
}
