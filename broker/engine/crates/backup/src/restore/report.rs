//! A restore's request and report.

use std::collections::{BTreeMap, BTreeSet};

use headrace_cluster::controller::storage::SavedSettings;
use headrace_cluster::image::Image;
use headrace_wire::CollectOrdered;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreRequest {
    /// The default is this cluster's own bucket.
    pub url: Option<String>,
    /// Needed if several clusters have backups there.
    pub cluster_uuid: Option<Uuid>,
    /// Restores the last restore point up to this time, instead of the newest records.
    pub at_ms: Option<i64>,
    /// Without a topic, the whole cluster is restored.
    pub topic: Option<TopicChoice>,
    /// Which topics a cluster restore creates, and in which order.
    #[serde(default)]
    pub selection: TopicSelection,
    /// Replace the saved configuration of every restored topic.
    pub configs: BTreeMap<String, String>,
    /// Leaves out the records of missing and corrupt objects, instead of waiting for them.
    #[serde(default)]
    pub skip_damaged: bool,
    pub dry_run: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TopicChoice {
    pub name: String,
    pub new_name: Option<String>,
    /// Needed if the backup has several topics of this name.
    pub id: Option<Uuid>,
    /// The last timestamp to restore.
    pub until_ms: Option<i64>,
}

impl TopicChoice {
    /// Returns the name of the restored topic.
    pub(super) fn target(&self) -> &str {
        self.new_name.as_ref().unwrap_or(&self.name)
    }
}

/// Each entry is a topic's name, or a prefix that ends in `*`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TopicSelection {
    /// The default is all topics.
    pub only: Vec<String>,
    pub exclude: Vec<String>,
    /// Copied in this order, before the others. Those follow from the smallest to the largest.
    pub first: Vec<String>,
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

impl TopicSelection {
    /// Returns a pattern that matches none of `names`.
    pub(super) fn unmatched(&self, names: &[&str]) -> Option<&String> {
        let mut patterns = self.only.iter().chain(&self.exclude).chain(&self.first);
        patterns.find(|pattern| !names.iter().any(|name| matches(pattern, name)))
    }

    pub(super) fn includes(&self, name: &str) -> bool {
        let is_in = |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, name));
        (self.only.is_empty() || is_in(&self.only)) && !is_in(&self.exclude)
    }

    pub(super) fn rank(&self, name: &str, bytes: u64) -> u64 {
        let position = self.first.iter().position(|pattern| matches(pattern, name));
        position.map_or(self.first.len() as u64 + bytes, |position| position as u64)
    }
}

#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupChoice {
    /// The default is this cluster's own backup.
    pub url: Option<String>,
    /// Needed if several clusters have backups there.
    pub cluster_uuid: Option<Uuid>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct History {
    pub url: String,
    pub cluster_uuid: Uuid,
    /// The times of the restore points, oldest first.
    pub points_ms: Vec<i64>,
}

#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct RestoreReport {
    pub dry_run: bool,
    pub url: String,
    pub cluster_uuid: Uuid,
    /// When the metadata was saved.
    pub backup_ms: i64,
    /// Everything that was committed before this time is restored.
    pub checkpoint_ms: Option<i64>,
    pub topics: Vec<RestoredTopicReport>,
    /// The remaining counts are zero for a topic restore.
    pub settings: usize,
    pub users: usize,
    pub acls: usize,
    pub roles: usize,
    pub quotas: usize,
    pub groups: usize,
    pub warnings: Vec<String>,
    /// None for a dry run, and until an upgrade is finalized.
    pub operation: Option<u64>,
}

#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct RestoredTopicReport {
    pub name: String,
    pub source_name: String,
    pub replication_factor: i16,
    pub is_tiered: bool,
    /// The size of its uploaded records.
    pub bytes: u64,
    /// The start and end offset of each partition.
    pub offsets: Vec<(i64, i64)>,
    /// The largest record timestamp in the bucket.
    pub newest_ms: Option<i64>,
    /// Whether it has commits that the last checkpoint does not cover, and that become aborts.
    pub aborts_transactions: bool,
}

impl RestoreReport {
    pub(super) fn describe_settings(&mut self, settings: &SavedSettings, image: &Image) {
        let users: BTreeSet<&String> =
            settings.scram.iter().map(|((user, _), _)| user).collect_set();
        (self.settings, self.users, self.acls) =
            (settings.cluster.len(), users.len(), settings.acls.len());
        (self.roles, self.quotas) = (settings.roles.len(), settings.quotas.len());
        if image.storage().imported_cluster.is_none() {
            let existing: BTreeSet<&String> =
                image.scram().keys().map(|(user, _)| user).collect_set();
            let kept = users.intersection(&existing);
            self.warnings.extend(
                kept.map(|user| {
                    format!("user '{user}' exists here and keeps its current password")
                }),
            );
        }
        let merged = settings.merged_properties(&image.cluster().overrides);
        for (key, saved) in settings.cluster.iter().filter(|(key, _)| *key != "super.users") {
            if let Some(value) = merged.get(key).filter(|value| *value != saved) {
                self.warnings.push(format!("{key} stays '{value}'; the backup has '{saved}'"));
            }
        }
        let links = settings.links.iter();
        self.warnings.extend(
            links.map(|link| {
                format!("link '{link}' is not restored; its topics become ordinary ones")
            }),
        );
    }
}
