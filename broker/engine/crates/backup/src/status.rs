//! Sums up the uploads and restores of all nodes by topic.

use std::collections::BTreeMap;

use headrace_cluster::controller::bucket_faults::CLUSTER;
use headrace_cluster::controller::names::TRANSACTION_STATE;
use headrace_cluster::controller::storage::SINCE_LEVEL;
use headrace_cluster::image::Topic;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::messages::Request;
use crate::service::{lock, Service};
use crate::tracking::{is_uploaded, Replica};

const CONTESTED: &str = "another running cluster has this cluster's ID and writes to its bucket; \
    stop the one that was started from copied disks. Nothing is deleted from the bucket meanwhile";

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TopicStorage {
    pub name: String,
    pub partitions: usize,
    /// Partitions without a leader, which the other figures leave out.
    pub offline_partitions: usize,
    /// Whether uploaded records leave the local disks.
    pub is_tiered: bool,
    /// Whether `remote.log.copy.disable` is set.
    pub is_paused: bool,
    pub uploaded_bytes: u64,
    /// The size of one replica of each partition.
    pub local_bytes: u64,
    /// The number of offsets whose records are only in the bucket.
    pub remote_only_records: i64,
    pub unsaved_bytes: u64,
    /// The age of the oldest record that is not uploaded, and its partition.
    pub unsaved_age_ms: Option<i64>,
    pub unsaved_partition: Option<i32>,
    /// Why an upload, a sweep or the restore is failing.
    pub error: Option<String>,
    /// Partitions that have lost objects whose records were only in the bucket.
    pub damaged_partitions: usize,
    /// The number of offsets that the restore has left empty, because their objects are damaged.
    pub restore_skipped_records: i64,
    /// Partitions that are still being restored. The topic is closed to clients until then.
    pub restoring_partitions: usize,
    /// The number of offsets that the restore has yet to copy.
    pub restore_remaining_records: i64,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct StorageStatus {
    pub url: Option<String>,
    /// The cluster's directory in the bucket.
    pub cluster_uuid: Option<Uuid>,
    /// The age of the last checkpoint. A restore aborts transactions that were committed later.
    pub checkpoint_age_ms: Option<i64>,
    /// How long restore points are kept: 0 if there are none, and -1 for no limit.
    pub backup_retention_ms: i64,
    /// The earliest time that a restore can return to.
    pub oldest_point_ms: Option<i64>,
    /// What the running checkpoint is waiting for.
    pub waiting_for: Option<String>,
    /// Why the metadata cannot be saved, or a conflict with another cluster.
    pub error: Option<String>,
    /// The topic with the oldest unsaved record comes first.
    pub topics: Vec<TopicStorage>,
}

/// One node's part of the status.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct NodeStatus {
    /// `partitions` counts those that the node leads.
    pub topics: BTreeMap<Uuid, TopicStorage>,
    /// On the controller: the checkpoint's age, its obstacle, and the metadata's error.
    pub checkpoint: Option<(Option<i64>, Option<String>, Option<String>)>,
    /// On the controller.
    pub oldest_point_ms: Option<i64>,
    #[serde(default)]
    pub failed_sweeps: usize,
}

impl TopicStorage {
    fn add(&mut self, part: TopicStorage) {
        self.partitions += part.partitions;
        self.damaged_partitions += part.damaged_partitions;
        self.uploaded_bytes += part.uploaded_bytes;
        self.local_bytes += part.local_bytes;
        self.remote_only_records += part.remote_only_records;
        self.unsaved_bytes += part.unsaved_bytes;
        self.restore_remaining_records += part.restore_remaining_records;
        if part.unsaved_age_ms > self.unsaved_age_ms {
            (self.unsaved_age_ms, self.unsaved_partition) =
                (part.unsaved_age_ms, part.unsaved_partition);
        }
        self.error = self.error.take().or(part.error);
    }
}

pub(crate) fn local(service: &Service) -> NodeStatus {
    let (image, now_ms) = (service.node().image(), service.now_ms());
    let has_bucket = image.storage().url.is_some();
    let (tracked, restore_errors) = (lock(&service.tracked), lock(&service.restore_errors));
    let mut status = NodeStatus::default();
    let led = service.node().partitions().into_iter().filter(|handle| handle.offsets().is_leader);
    for replica in led.filter_map(|handle| Replica::of(&image, handle)) {
        let (group, offsets) = (replica.handle.group(), replica.handle.offsets());
        let is_waiting = has_bucket && replica.has_unsaved();
        let since_ms = tracked.get(&group).and_then(|tracked| tracked.unsaved_since_ms);
        let age_ms = since_ms.map_or(0, |since_ms| (now_ms - since_ms).max(0));
        let restore = replica.topic.active_restore().filter(|r| r.pending.contains(&replica.index));
        let cut = restore.and_then(|restore| restore.cuts.get(replica.index as usize));
        let error = restore.and(restore_errors.get(&group));
        let error = error.or(tracked.get(&group).and_then(|tracked| tracked.error.as_ref()));
        let mut fault = tracked.get(&group).map(|t| t.fault(&replica)).unwrap_or_default();
        fault.lost.take_if(|(_, end)| *end <= offsets.log_start);
        let error = fault.loss().or(error.cloned()).or(fault.describe());
        status.failed_sweeps += usize::from(fault.sweep_error.is_some());
        status.topics.entry(replica.topic.id).or_default().add(TopicStorage {
            partitions: 1,
            damaged_partitions: fault.lost.is_some().into(),
            uploaded_bytes: replica.uploaded().map_or(0, |uploaded| uploaded.head.all.bytes),
            local_bytes: replica.handle.size_bytes(),
            remote_only_records: offsets.local_start - offsets.log_start,
            unsaved_bytes: if is_waiting { replica.unsaved_bytes() } else { 0 },
            unsaved_age_ms: (is_waiting && is_uploaded(&replica.topic)).then_some(age_ms),
            unsaved_partition: Some(replica.index),
            error: error.map(|error| format!("partition {}: {error}", replica.index)),
            restore_remaining_records: cut
                .map_or(0, |cut| (cut.end - offsets.log_end.max(cut.start)).max(0)),
            ..TopicStorage::default()
        });
    }
    if has_bucket && service.controller_epoch().is_some() {
        let state = service.checkpoints.borrow().clone();
        let age_ms = state.checkpoint_ms.map(|checkpoint_ms| (now_ms - checkpoint_ms).max(0));
        let error = state.error.or(state.is_contested.then(|| CONTESTED.to_owned()));
        let sweep_error = image.storage().faults.get(CLUSTER).describe();
        status.failed_sweeps += usize::from(sweep_error.is_some());
        status.checkpoint = Some((age_ms, state.waiting_for, error.or(sweep_error)));
        status.oldest_point_ms = state.oldest_point_ms;
    }
    status
}

pub(crate) async fn collect(service: &Service) -> StorageStatus {
    let image = service.node().image();
    let (mut sums, mut checkpoint) = (BTreeMap::<Uuid, TopicStorage>::new(), None);
    // Older nodes do not know the request.
    let is_supported = image.feature_level() >= SINCE_LEVEL;
    let nodes = match is_supported {
        true => service.ask_all::<NodeStatus>(|_| Request::Status).await,
        false => BTreeMap::new(),
    };
    let mut oldest_point_ms = None;
    for node in nodes.into_values().flatten() {
        oldest_point_ms = oldest_point_ms.or(node.oldest_point_ms);
        node.topics.into_iter().for_each(|(id, part)| sums.entry(id).or_default().add(part));
        checkpoint = checkpoint.or(node.checkpoint);
    }
    let describe = |topic: &std::sync::Arc<Topic>| {
        let sum = sums.remove(&topic.id).unwrap_or_default();
        TopicStorage {
            name: topic.name.to_string(),
            partitions: topic.partitions.len(),
            offline_partitions: topic.partitions.len().saturating_sub(sum.partitions),
            is_tiered: topic.is_tiered(),
            is_paused: topic.config.pauses_uploads,
            restoring_partitions: topic.active_restore().map_or(0, |restore| restore.pending.len()),
            restore_skipped_records: topic
                .restore
                .iter()
                .flat_map(|r| r.skipped.values())
                .map(|s| s.1)
                .sum(),
            ..sum
        }
    };
    let is_listed =
        |topic: &&std::sync::Arc<Topic>| is_supported && &*topic.name != TRANSACTION_STATE;
    let mut topics: Vec<_> = image.topics().filter(is_listed).map(describe).collect();
    topics.sort_by_key(|topic| std::cmp::Reverse(topic.unsaved_age_ms));
    let (checkpoint_age_ms, waiting_for, error) = checkpoint.unwrap_or_default();
    let (url, cluster_uuid) = (image.storage().url.clone(), image.cluster_uuid());
    let backup_retention_ms = Some(image.backup_retention_ms()).filter(|&ms| ms < i64::MAX);
    StorageStatus {
        url,
        cluster_uuid,
        checkpoint_age_ms,
        backup_retention_ms: backup_retention_ms.unwrap_or(-1),
        oldest_point_ms: oldest_point_ms.filter(|_| backup_retention_ms != Some(0)),
        waiting_for,
        error,
        topics,
    }
}
