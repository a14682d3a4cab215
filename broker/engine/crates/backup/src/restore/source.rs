//! Finds the backup to restore from.

use headrace_cluster::controller::storage::SavedSettings;
use headrace_cluster::image::Image;
use headrace_cluster::remote::{Archive, Store};
use headrace_tier::keys::PartitionKeys;
use headrace_tier::{Backup, TopicBackup};
use uuid::Uuid;

use super::report::{RestoreReport, RestoreRequest, TopicChoice};
use crate::catalog;
use crate::error::{refusal, BackupError, Result};
use crate::service::Service;

pub(super) struct Source {
    pub url: String,
    pub cluster: Uuid,
    pub backup: Backup,
    pub settings: SavedSettings,
    pub skips_damage: bool,
    /// The number of newer backups that are corrupt or missing.
    skipped: usize,
}

fn age(now_ms: i64, then_ms: i64) -> String {
    match (now_ms - then_ms).max(0) / 1_000 {
        seconds @ ..120 => format!("{seconds} seconds ago"),
        seconds @ ..7_200 => format!("{} minutes ago", seconds / 60),
        seconds @ ..172_800 => format!("{} hours ago", seconds / 3_600),
        seconds => format!("{} days ago", seconds / 86_400),
    }
}

fn ambiguous(url: &str, found: &[(Uuid, (Backup, usize))], now_ms: i64) -> BackupError {
    let describe = |(cluster, (backup, _)): &(Uuid, (Backup, usize))| {
        let (topics, saved) = (backup.topics.len(), age(now_ms, backup.written_ms));
        let origin = backup.restored_from.map(|source| format!(", restored from {source}"));
        format!("{cluster} (topics: {topics}, saved {saved}{})", origin.unwrap_or_default())
    };
    let list = found.iter().map(describe).collect::<Vec<_>>().join(", ");
    BackupError::Invalid(format!(
        "{url} has backups of several clusters; choose one with --cluster-id: {list}"
    ))
}

impl Source {
    pub async fn open(
        service: &Service,
        image: &Image,
        request: &RestoreRequest,
    ) -> Result<Source> {
        let own_url = image.storage().url.as_ref();
        let missing =
            || BackupError::Invalid("the cluster has no bucket; name one with --from".into());
        let url = request.url.as_ref().or(own_url).ok_or_else(missing)?.clone();
        let store = service.node().remote().store(&url);
        let own = image.cluster_uuid();
        let named = match request
            .cluster_uuid
            .or(own.filter(|_| request.url.is_none() && request.topic.is_some()))
        {
            Some(cluster) => vec![cluster],
            None => clusters(&store).await?,
        };
        let mut found = Vec::new();
        for cluster in named {
            found.extend(
                catalog::newest(image, &store, cluster, true)
                    .await?
                    .map(|newest| (cluster, newest)),
            );
        }
        if request.topic.is_none() && found.len() > 1 {
            found.retain(|(cluster, _)| Some(*cluster) != own);
        }
        if let Some(choice) = request.topic.as_ref().filter(|_| found.len() > 1) {
            found.retain(|(_, (backup, _))| {
                backup.topics.iter().any(|topic| topic.name == choice.name)
            });
        }
        // A repeated cluster restore continues with the same source.
        let imported = image.storage().imported_cluster.filter(|_| request.topic.is_none());
        if found.iter().any(|(cluster, _)| Some(*cluster) == imported) {
            found.retain(|(cluster, _)| Some(*cluster) == imported);
        }
        if found.len() > 1 {
            return Err(ambiguous(&url, &found, service.now_ms()));
        }
        let (cluster, (backup, skipped)) = found.pop().ok_or_else(|| {
            BackupError::NotFound(format!(
                "{url} has no matching backup; use the URL that `headrace storage set` was given"
            ))
        })?;
        if request.topic.is_none() && Some(cluster) == own {
            return Err(BackupError::Invalid(format!(
                "a cluster cannot be restored from itself; --from must be the URL that the other \
                 cluster's `headrace storage set` was given, and {url} has only this one's backup"
            )));
        }
        if skipped > 0 && !request.skip_damaged {
            if Some(cluster) == own && Some(&url) == own_url {
                return Err(BackupError::Conflict(String::from(
                    "the newest backup is corrupt or missing; write a new one with `headrace \
                     storage flush`, or use an older one with --skip-damaged",
                )));
            }
            return Err(refusal(format!(
                "the newest backup of cluster {cluster} is corrupt or missing"
            )));
        }
        let settings = serde_json::from_value(backup.settings.clone());
        let newer = |_| BackupError::Invalid("the backup needs a newer release of Headrace".into());
        Ok(Source {
            url,
            cluster,
            settings: settings.map_err(newer)?,
            backup,
            skips_damage: request.skip_damaged,
            skipped,
        })
    }

    pub fn report(&self, dry_run: bool) -> RestoreReport {
        let corrupt = format!(
            "the newest {} backups are corrupt or missing; using an older one",
            self.skipped
        );
        RestoreReport {
            dry_run,
            url: self.url.clone(),
            cluster_uuid: self.cluster,
            backup_ms: self.backup.written_ms,
            checkpoint_ms: self.backup.checkpoint_ms,
            warnings: Vec::from_iter((self.skipped > 0).then_some(corrupt)),
            ..RestoreReport::default()
        }
    }

    pub fn topic(&self, choice: &TopicChoice, now_ms: i64) -> Result<&TopicBackup> {
        let name = &choice.name;
        let matches = |t: &&TopicBackup| t.name == *name && choice.id.is_none_or(|id| id == t.id);
        match self.backup.topics.iter().filter(matches).collect::<Vec<_>>()[..] {
            [topic] => Ok(topic),
            [] => Err(BackupError::NotFound(format!(
                "the backup of cluster {} has no topic '{name}'; a deleted topic is kept for \
                 remote.deleted.topic.retention.ms",
                self.cluster
            ))),
            ref topics => {
                let describe = |topic: &&TopicBackup| match topic.deleted_ms {
                    Some(ms) => {
                        format!("{} (deleted {})", topic.id, age(now_ms, ms))
                    }
                    None => format!("{} (the latest)", topic.id),
                };
                let list = topics.iter().map(describe).collect::<Vec<_>>().join(", ");
                let reason = format!(
                    "several topics were named '{name}'; choose one with --topic-id: {list}"
                );
                Err(BackupError::Invalid(reason))
            }
        }
    }

    pub fn archive(&self, service: &Service, topic: Uuid, partition: i32) -> Archive {
        let keys = PartitionKeys { cluster: self.cluster, topic, partition };
        service.node().remote().archive(&self.url, keys)
    }
}

async fn clusters(store: &Store) -> Result<Vec<Uuid>> {
    let names = store.list("").await?;
    Ok(names.iter().filter_map(|name| name.strip_suffix('/')?.parse().ok()).collect())
}
