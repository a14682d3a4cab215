//! A cluster's metadata in the bucket, and the transactions that its uploads hold in full.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::frame::document;
use crate::keys::ObjectId;
use crate::manifest::Head;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Backup {
    pub id: ObjectId,
    pub written_ms: i64,
    /// Everything that was committed before this time is uploaded.
    pub checkpoint_ms: Option<i64>,
    /// Set while another running cluster has the same ID: when it last wrote a backup. Each would
    /// take the other's objects for leftovers, so nothing is swept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contested_ms: Option<i64>,
    /// The cluster that this one was restored from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<Uuid>,
    /// The restore points before this one have expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_point: Option<ObjectId>,
    /// Cluster properties, users, ACLs and quotas, as the controller encodes them.
    pub settings: serde_json::Value,
    pub topics: Vec<TopicBackup>,
}

document!(Backup, b"HRBACKUP");

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicBackup {
    pub name: String,
    pub id: Uuid,
    pub partitions: i32,
    pub replication_factor: i16,
    pub configs: BTreeMap<String, String>,
    /// Set once the topic is deleted. Its objects are kept while a backup lists it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_ms: Option<i64>,
    /// The topic was itself being restored, so it may be incomplete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restoring: bool,
    pub coverage: Coverage,
}

/// Identifies the transactions that were uploaded in all of their partitions at a checkpoint.
///
/// All markers of a transaction carry the time of its coordinator's decision. A transaction is
/// covered if its marker is below the partition's end and that time is not unsettled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// Each partition's high watermark at the checkpoint.
    pub ends: Vec<i64>,
    /// The inclusive range of decision times whose markers may have been partly written then.
    pub unsettled_ms: Option<(i64, i64)>,
    /// Everything that was committed to the topic before this time is uploaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint_ms: Option<i64>,
    /// Each partition's manifest at the checkpoint. Release 0.4.0 names none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub manifests: Vec<Option<ObjectId>>,
}

impl Coverage {
    pub fn manifest(&self, partition: i32) -> Option<ObjectId> {
        *self.manifests.get(usize::try_from(partition).ok()?)?
    }

    pub fn set_manifest(&mut self, partition: i32, id: ObjectId) {
        let index = partition.unsigned_abs() as usize;
        self.manifests.resize(self.manifests.len().max(index + 1), None);
        self.manifests[index] = Some(id);
    }

    pub fn end(&self, partition: i32) -> i64 {
        usize::try_from(partition).ok().and_then(|index| self.ends.get(index)).map_or(0, |&end| end)
    }

    /// Returns whether every commit on which compaction has relied is covered. Otherwise a restore
    /// would abort a value whose predecessor is gone.
    pub fn accepts(&self, partition: i32, head: &Head) -> bool {
        let (commit_ms, is_below_end) = (head.base.commit_ms, head.base.end <= self.end(partition));
        match self.unsettled_ms {
            _ if commit_ms < 0 => true,
            None => is_below_end,
            // A time after the range comes from a clock that was ahead, unless its marker is later.
            Some((from_ms, to_ms)) if is_below_end => !(from_ms..=to_ms).contains(&commit_ms),
            Some((from_ms, _)) => commit_ms < from_ms && self.end(partition) > 0,
        }
    }
}

impl Backup {
    /// Replaces the topics. Existing ones keep their coverage, and missing ones are listed as
    /// deleted until `expired_before_ms` passes the time of their deletion.
    pub fn set_topics(&mut self, topics: Vec<TopicBackup>, now_ms: i64, expired_before_ms: i64) {
        let earlier = std::mem::replace(&mut self.topics, topics);
        let mut earlier: BTreeMap<_, _> = earlier.into_iter().map(|t| (t.id, t)).collect();
        for topic in &mut self.topics {
            topic.coverage = earlier.remove(&topic.id).map(|old| old.coverage).unwrap_or_default();
        }
        for mut topic in earlier.into_values() {
            if *topic.deleted_ms.get_or_insert(now_ms) > expired_before_ms {
                self.topics.push(topic);
            }
        }
    }
}
