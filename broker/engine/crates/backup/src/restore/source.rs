//! Finds the backup to restore from.

use std::sync::Arc;

use headrace_cluster::controller::storage::SavedSettings;
use headrace_cluster::image::Image;
use headrace_cluster::remote::{Archive, Store};
use headrace_tier::keys::{self, PartitionKeys};
use headrace_tier::{Backup, ObjectId, TopicBackup};
use tokio::sync::Semaphore;
use uuid::Uuid;

use super::report::{BackupChoice, RestoreReport, TopicChoice};
use crate::error::{refusal, BackupError, Result};
use crate::service::Service;
use crate::{catalog, points};

/// The requests that one plan sends at once.
const CONCURRENT_REQUESTS: usize = 128;
/// The partitions that one plan works on at once. Each holds the links to all of its objects.
const CONCURRENT_PARTITIONS: usize = 64;

#[derive(Clone)]
pub(super) struct Source {
    store: Store,
    pub url: String,
    pub cluster: Uuid,
    pub backup: Backup,
    /// Set if `backup` is a chosen restore point, which limits each partition to its manifest.
    pub point: Option<ObjectId>,
    pub settings: SavedSettings,
    pub skips_damage: bool,
    /// The operation that restores it.
    pub operation: Option<u64>,
    pub partition_permits: Arc<Semaphore>,
    /// The number of newer backups that are corrupt or missing.
    skipped: usize,
}

/// Decides among the clusters that have a backup at a URL.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose<'a> {
    Cluster,
    Topic(&'a str),
    Inspection,
}

fn settings(backup: &Backup) -> Result<SavedSettings> {
    let newer = |_| BackupError::Invalid("the backup needs a newer release of Headrace".into());
    serde_json::from_value(backup.settings.clone()).map_err(newer)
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
    /// Opens the newest backup.
    pub async fn open(
        service: &Service,
        image: &Image,
        choice: &BackupChoice,
        purpose: Purpose<'_>,
        skips_damage: bool,
    ) -> Result<Source> {
        let missing =
            || BackupError::Invalid("the cluster has no bucket; name one with --from".into());
        let url = choice.url.as_ref().or(image.storage().url.as_ref()).ok_or_else(missing)?.clone();
        let store = service.node().remote().store(&url).patient(CONCURRENT_REQUESTS);
        let (own, is_import) = (image.cluster_uuid(), purpose == Purpose::Cluster);
        let named = match choice.cluster_uuid.or(own.filter(|_| choice.url.is_none() && !is_import))
        {
            Some(cluster) => vec![cluster],
            None => clusters(&store).await?,
        };
        let mut found = Vec::new();
        for cluster in named {
            let newest = catalog::newest(image, &store, cluster, true).await?;
            found.extend(newest.map(|newest| (cluster, newest)));
        }
        if found.len() > 1 {
            found.retain(|(cluster, (backup, _))| match purpose {
                Purpose::Topic(name) => backup.topics.iter().any(|topic| topic.name == name),
                Purpose::Cluster | Purpose::Inspection => Some(*cluster) != own,
            });
        }
        // A repeated cluster restore continues with the same source.
        let imported = image.storage().imported_cluster.filter(|_| is_import);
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
        if is_import && Some(cluster) == own {
            return Err(BackupError::Invalid(format!(
                "a cluster cannot be restored from itself; --from must be the URL that the other \
                 cluster's `headrace storage set` was given, and {url} has only this one's backup"
            )));
        }
        Ok(Source {
            store,
            url,
            cluster,
            settings: settings(&backup)?,
            backup,
            point: None,
            skips_damage,
            operation: None,
            partition_permits: Arc::new(Semaphore::new(CONCURRENT_PARTITIONS)),
            skipped,
        })
    }

    pub fn is_own(&self, image: &Image) -> bool {
        (Some(self.cluster), Some(&self.url))
            == (image.cluster_uuid(), image.storage().url.as_ref())
    }

    /// Fails if a newer backup than this one is damaged, unless damage may be skipped.
    pub fn check_newest(&self, image: &Image) -> Result<()> {
        match self.skipped > 0 && !self.skips_damage {
            false => Ok(()),
            true if self.is_own(image) => Err(BackupError::Conflict(String::from(
                "the newest backup is corrupt or missing; write a new one with `headrace storage \
                 flush`, or use an older one with --skip-damaged",
            ))),
            true => Err(refusal(format!(
                "the newest backup of cluster {} is corrupt or missing",
                self.cluster
            ))),
        }
    }

    /// Returns the restore points with their times, in the order in which they were written.
    pub async fn points(&self) -> Result<Vec<(ObjectId, i64)>> {
        let ids = self.store.list_ids(&keys::backups(self.cluster)).await?;
        Ok(points::since(&ids, self.backup.oldest_point))
    }

    pub async fn at_point(&self, id: ObjectId) -> Result<Source> {
        let backup =
            catalog::read(&self.store, self.cluster, id).await.map_err(|error| {
                match error.is_damage() {
                    true => {
                        BackupError::Conflict(format!("{error}; choose an earlier time with --at"))
                    }
                    false => error.into(),
                }
            })?;
        let settings = settings(&backup)?;
        Ok(Source { backup, settings, point: Some(id), skipped: 0, ..self.clone() })
    }

    /// Returns the last restore point up to `at_ms`, or the newest backup without a time.
    pub async fn at(self, at_ms: Option<i64>, now_ms: i64) -> Result<Source> {
        let Some(at_ms) = at_ms else { return Ok(self) };
        let points = self.points().await?;
        if let Some(&(id, _)) = points.iter().rfind(|(_, time_ms)| *time_ms <= at_ms) {
            return self.at_point(id).await;
        }
        Err(BackupError::NotFound(match points.first() {
            Some(&(_, first_ms)) => format!(
                "no restore point is that old; the oldest is from {}; list them with: headrace \
                 storage history",
                age(now_ms, first_ms)
            ),
            None => "the backup has no restore points; they are kept for \
                     remote.backup.retention.ms"
                .to_owned(),
        }))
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
        let mut topics: Vec<_> = self.backup.topics.iter().filter(matches).collect();
        topics.retain(|topic| self.point.is_none() || topic.deleted_ms.is_none());
        match topics[..] {
            [topic] => Ok(topic),
            [] if self.point.is_some() => Err(BackupError::NotFound(format!(
                "topic '{name}' did not exist at the restore point from {}",
                age(now_ms, self.backup.written_ms)
            ))),
            [] => Err(BackupError::NotFound(format!(
                "the backup of cluster {} has no topic '{name}'; a deleted topic is kept for \
                 remote.backup.retention.ms or remote.deleted.topic.retention.ms, whichever is \
                 longer",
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
        let mut archive = service.node().remote().archive(&self.url, keys);
        archive.store = self.store.clone();
        archive
    }
}

async fn clusters(store: &Store) -> Result<Vec<Uuid>> {
    let names = store.list("").await?;
    Ok(names.iter().filter_map(|name| name.strip_suffix('/')?.parse().ok()).collect())
}
