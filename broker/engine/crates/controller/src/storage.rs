//! The cluster's bucket, and the metadata that is saved to it and restored from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headrace_tier::ObjectId;
use headrace_wire::CollectOrdered;
use uuid::Uuid;

use super::access::Roles;
use super::bucket_faults::BucketFaults;
use super::command::{ControllerReply, TopicResult};
pub use super::command::{RestoredTopic, SavedSettings, StorageCommand};
use super::error::{reject, ControllerError, ErrorCode};
use super::links::LINKED_PRODUCER_IDS_FROM;
use super::operations::{superseded, Operation, OperationKind, Phase};
use super::properties::{self, ClusterConfig, Overrides, Scope, TopicConfig, PROTECTED};
use super::State;
use crate::image::{Image, NodeId, Restore, Storage, Topic};

pub const SINCE_LEVEL: i32 = 4;
/// The level of restore points and stored faults.
pub const HISTORY_SINCE_LEVEL: i32 = 5;
const DEFAULT_HISTORY_MS: i64 = 7 * 86_400_000;
const SUPER_USERS: &str = "super.users";

impl Image {
    /// Returns how long restore points are kept, or 0 if there are none.
    pub fn backup_retention_ms(&self) -> i64 {
        let value = self.cluster().overrides.get("remote.backup.retention.ms");
        match value.and_then(|text| text.parse().ok()) {
            Some(retention_ms @ 0..) => retention_ms,
            Some(-1) => i64::MAX,
            _ if self.storage().keeps_history => DEFAULT_HISTORY_MS,
            _ => 0,
        }
    }
}

impl SavedSettings {
    pub fn of(image: &Image) -> SavedSettings {
        SavedSettings {
            cluster: image.cluster.overrides.clone(),
            groups: BTreeMap::clone(&image.group_configs),
            client_metrics: BTreeMap::clone(&image.client_metrics),
            acls: BTreeSet::clone(&image.acls),
            roles: Roles::clone(&image.roles),
            quotas: BTreeMap::clone(&image.quotas).into_iter().collect(),
            scram: BTreeMap::clone(&image.scram).into_iter().collect(),
            schema_ids: BTreeMap::clone(&image.schema_ids),
            links: image.links.keys().cloned().collect(),
        }
    }

    /// Returns the cluster properties after an import. The saved ones win, except that the new
    /// cluster keeps its access control settings and superusers, so the operator stays logged in.
    pub fn merged_properties(&self, current: &Overrides) -> Overrides {
        let mut merged = current.clone();
        for (key, value) in &self.cluster {
            match current.get(key) {
                Some(users) if key == SUPER_USERS => {
                    let all = users.split(';').chain(value.split(';'));
                    let all = all.filter(|user| !user.is_empty()).collect_set();
                    merged.insert(key.clone(), Vec::from_iter(all).join(";"));
                }
                Some(_) if PROTECTED.contains(&key.as_str()) => {}
                _ => drop(merged.insert(key.clone(), value.clone())),
            }
        }
        merged
    }

    /// Returns the overrides that give a topic its old configuration under `cluster` properties.
    pub fn topic_overrides(&self, saved: &Overrides, cluster: &Overrides) -> Overrides {
        let mut overrides = saved.clone();
        for property in properties::TOPIC {
            let Some(key) = property.broker_key else { continue };
            let [old, new] = [&self.cluster, cluster]
                .map(|layer| layer.get(key).map_or(property.default, String::as_str));
            if old != new {
                overrides.entry(property.name.to_owned()).or_insert_with(|| old.to_owned());
            }
        }
        // These name nodes of the old cluster.
        overrides.retain(|key, _| !key.ends_with(".throttled.replicas"));
        // A cluster default does not apply to a compacted topic, but an override would be refused.
        if TopicConfig::effective(&overrides, cluster).cleanup_policy.compact {
            overrides.remove(REMOTE_STORAGE_ENABLE);
        }
        overrides
    }
}

const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";
const STORAGE_MODE: &str = "redpanda.storage.mode";

impl State {
    pub(super) fn change_storage(
        &mut self,
        command: StorageCommand,
    ) -> Result<ControllerReply, ControllerError> {
        self.check_level(SINCE_LEVEL)?;
        match command {
            StorageCommand::SetBucket { url, keeps_objects } => {
                self.set_bucket(url, keeps_objects)?;
            }
            StorageCommand::BackupSaved { url, id } => {
                let storage = Arc::make_mut(&mut self.image.storage);
                if storage.url == Some(url) {
                    storage.newest_backup = storage.newest_backup.max(Some(id));
                }
            }
            StorageCommand::ImportSettings { cluster, settings, random, point } => {
                self.import_settings((cluster, point), *settings, random)?;
            }
            StorageCommand::RestoreTopics { topics, validate_only, avoid } => {
                let is_running = |id| self.image.operation(id).is_some_and(Operation::is_running);
                if !topics.iter().filter_map(|topic| topic.source.operation).all(is_running) {
                    return Err(superseded());
                }
                return Ok(self.restore_topics(topics, validate_only, &avoid));
            }
            StorageCommand::SkipDamage { topic, range } => self.change_restore(topic, |restore| {
                restore.source.skips_damage = true;
                if let Some((partition, from, to)) = range {
                    let (end, count) = restore.skipped.entry(partition).or_default();
                    (*end, *count) = (to.max(*end), *count + (to - from.max(*end)).max(0));
                }
            }),
            StorageCommand::FinishImport => {
                let is_import = |o: &&Operation| o.task.kind == OperationKind::ClusterRestore;
                let last = self.image.operations().iter().rfind(is_import);
                if last.is_some_and(|operation| operation.step.phase == Phase::Canceled) {
                    return Err(superseded());
                }
                Arc::make_mut(&mut self.image.storage).is_import_finished = true;
            }
            StorageCommand::PartitionsRestored(partitions) => {
                partitions.into_iter().for_each(|(topic, index)| self.finish_restore(topic, index));
            }
            StorageCommand::ReportFaults { url, faults } => {
                self.check_level(HISTORY_SINCE_LEVEL)?;
                let mut storage = self.image.storage().clone();
                storage.faults.retain_topics(|id| self.image.topic_by_id(id).is_some());
                if storage.url == Some(url) {
                    faults.into_iter().for_each(|(of, fault)| storage.faults.set(of, fault));
                }
                self.image.storage = Arc::new(storage);
            }
        }
        Ok(ControllerReply::Done)
    }

    fn set_bucket(&mut self, url: Option<String>, keeps: bool) -> Result<(), ControllerError> {
        let (storage, cluster) = (&self.image.storage, &self.image.cluster.overrides);
        let starts_over = url != storage.url && !(keeps && url.is_some() && storage.url.is_some());
        let is_tiered = |t: &&Arc<Topic>| TopicConfig::effective(&t.overrides, cluster).is_tiered;
        let tiered = self.image.topics().filter(|topic| !topic.internal).find(is_tiered);
        if let Some(topic) = tiered.filter(|_| starts_over && storage.url.is_some()) {
            let reason = format!(
                "topic '{}' keeps records in the current bucket; copy the objects to the new \
                 location first, or turn off its remote.storage.enable",
                topic.name
            );
            return reject(ErrorCode::POLICY_VIOLATION, reason);
        }
        let generation = storage.generation + u32::from(starts_over);
        let newest_backup = storage.newest_backup.filter(|_| url == storage.url);
        let mut storage = Storage { url, generation, newest_backup, ..Storage::clone(storage) };
        if starts_over {
            storage.keeps_history = self.image.feature_level >= HISTORY_SINCE_LEVEL;
            storage.faults = BucketFaults::default();
        }
        self.image.storage = Arc::new(storage);
        Ok(())
    }

    fn import_settings(
        &mut self,
        (cluster, point): (Uuid, Option<ObjectId>),
        settings: SavedSettings,
        random: u32,
    ) -> Result<(), ControllerError> {
        match self.image.storage.imported_cluster {
            Some(imported) if imported == cluster => return Ok(()),
            Some(other) => {
                let reason = format!("this cluster was already restored from cluster {other}");
                return reject(ErrorCode::POLICY_VIOLATION, reason);
            }
            None => {}
        }
        for (key, value) in &settings.cluster {
            Scope::Cluster.check(self.image.feature_level, key, value)?;
        }
        let image = &mut self.image;
        let properties = settings.merged_properties(&image.cluster.overrides);
        image.cluster = Arc::new(ClusterConfig::from(properties));
        Arc::make_mut(&mut image.group_configs).extend(settings.groups);
        Arc::make_mut(&mut image.client_metrics).extend(settings.client_metrics);
        Arc::make_mut(&mut image.acls).extend(settings.acls);
        Arc::make_mut(&mut image.quotas).extend(settings.quotas);
        for (role, members) in settings.roles {
            Arc::make_mut(&mut image.roles).entry(role).or_default().extend(members);
        }
        // An existing user keeps only the password that it has now, whatever the mechanism.
        let existing: BTreeSet<String> =
            image.scram.keys().map(|(user, _)| user.clone()).collect_set();
        let users = settings.scram.into_iter().filter(|((user, _), _)| !existing.contains(user));
        Arc::make_mut(&mut image.scram).extend(users);
        for (context, id) in settings.schema_ids {
            let last = Arc::make_mut(&mut image.schema_ids).entry(context).or_default();
            *last = id.max(*last);
        }
        // Producers of the old cluster may still be running with their IDs.
        if image.next_producer_id < LINKED_PRODUCER_IDS_FROM {
            image.low_producer_ids = image.next_producer_id;
            image.next_producer_id = LINKED_PRODUCER_IDS_FROM + (i64::from(random) << 30);
        }
        let storage = Arc::make_mut(&mut image.storage);
        (storage.imported_cluster, storage.imported_point) = (Some(cluster), point);
        self.refresh_effective_config();
        Ok(())
    }

    fn restore_topics(
        &mut self,
        topics: Vec<RestoredTopic>,
        validate_only: bool,
        avoid: &[NodeId],
    ) -> ControllerReply {
        let new = topics.iter().map(|restored| restored.topic.clone()).collect();
        let results: Vec<TopicResult> = self.add_topics(new, validate_only, avoid, true);
        for (result, RestoredTopic { source, cuts, .. }) in results.iter().zip(topics) {
            let created = self.image.topic_by_id(result.topic_id).filter(|_| !validate_only);
            let Some(topic) = created.filter(|_| result.error.is_none()) else { continue };
            let pending = (0..result.partitions).collect();
            let restore =
                Some(Restore { source, cuts: cuts.into(), pending, skipped: BTreeMap::new() });
            self.image.put_topic(Topic { restore, ..Topic::clone(topic) });
        }
        ControllerReply::Topics(results)
    }

    fn finish_restore(&mut self, topic: Uuid, partition: i32) {
        self.change_restore(topic, |restore| {
            restore.pending.remove(&partition);
            if restore.pending.is_empty() {
                restore.cuts = Arc::default();
            }
        });
    }

    fn change_restore(&mut self, topic: Uuid, change: impl FnOnce(&mut Restore)) {
        if let Some(mut topic) = self.image.topic_by_id(topic).map(|topic| Topic::clone(topic)) {
            if let Some(restore) = &mut topic.restore {
                change(restore);
            }
            self.image.put_topic(topic);
        }
    }

    /// Checks a topic's tiered storage settings, given its `previous` overrides.
    pub(super) fn check_tiering(
        &self,
        name: &str,
        previous: &Overrides,
        overrides: &Overrides,
        is_restored: bool,
    ) -> Result<(), ControllerError> {
        let config = |overrides| TopicConfig::effective(overrides, &self.image.cluster.overrides);
        let (old, new) = (config(previous), config(overrides));
        let value = |key: &str| overrides.get(key).map(String::as_str);
        let (flag, mode) = (value(REMOTE_STORAGE_ENABLE), value(STORAGE_MODE));
        let is_requested = flag == Some("true") || mode == Some("tiered");
        // A restored topic is checked before the cluster's defaults are imported.
        let exceeds =
            |local: i64, total: i64| !is_restored && total >= 0 && (local > total || local == -1);
        let has_bucket = self.image.storage.url.is_some();
        let reason = if is_requested && (flag == Some("false") || mode == Some("local")) {
            format!("{STORAGE_MODE} contradicts {REMOTE_STORAGE_ENABLE}; set only one of them")
        } else if is_requested && (new.cleanup_policy.compact || super::names::is_internal(name)) {
            "a compacted or internal topic cannot use remote.storage.enable; it stays on local \
             disks, and is backed up to the bucket"
                .to_owned()
        } else if is_requested && !old.is_tiered && !is_restored && !has_bucket {
            "remote.storage.enable needs a bucket; first run: headrace storage set URL".to_owned()
        } else if is_requested && exceeds(new.local_retention_ms, new.retention_ms) {
            "local.retention.ms must not exceed retention.ms".to_owned()
        } else if is_requested && exceeds(new.local_retention_bytes, new.retention_bytes) {
            "local.retention.bytes must not exceed retention.bytes".to_owned()
        } else if self.image.topic(name).is_some_and(|topic| has_bucket && !topic.internal)
            && (old.is_tiered && !new.is_tiered && !new.deletes_remote_records)
        {
            "turning off tiered storage deletes the records that are only in the bucket; to \
             confirm, set remote.storage.enable=false and remote.log.delete.on.disable=true"
                .to_owned()
        } else {
            return Ok(());
        };
        reject(ErrorCode::INVALID_CONFIG, reason)
    }
}
