//! Reads and writes a cluster's backups, which list its settings and topics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::clocks::ClusterTime;
use headrace_cluster::controller::storage::{SavedSettings, StorageCommand};
use headrace_cluster::image::{Image, Topic};
use headrace_cluster::remote::{RemoteError, Store};
use headrace_tier::{frame, keys, Backup, Coverage, FormatError, ObjectId, TopicBackup};
use headrace_wire::CollectOrdered;
use tokio::time::Instant;
use uuid::Uuid;

use crate::error::{unavailable, Result};
use crate::service::{millis, Service};
use crate::{fence, points};

/// How long a change of the metadata may wait for its backup.
pub(crate) const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// A deposed controller stops writing well within this time.
const HANDOVER_MS: i64 = 10_000;
/// Sweeps resume once another cluster with this ID has written nothing for this many intervals.
const QUIET_INTERVALS: u64 = 12;
/// How many backups stay known although a listing lacks them. They may appear in a later one.
const UNLISTED_BACKUPS: usize = 4_096;
const DAMAGED_READS_BEFORE_STARTING_OVER: u32 = 6;
pub(crate) const VANISHED: &str = "the bucket has lost a backup; checking all partitions";

pub(crate) async fn read(
    store: &Store,
    cluster: Uuid,
    id: ObjectId,
) -> Result<Backup, RemoteError> {
    let parse = |data: Bytes| match frame::decode::<Backup>(&data)?.0 {
        backup if backup.id == id => Ok(backup),
        _ => Err(FormatError::Corrupt("it has the content of another object")),
    };
    store.get_checked(&format!("{}/{id}", keys::backups(cluster)), None, parse).await
}

pub(crate) async fn read_if_intact(
    store: &Store,
    cluster: Uuid,
    id: ObjectId,
) -> Result<Option<Backup>, RemoteError> {
    match read(store, cluster, id).await {
        Err(error) if error.is_damage() => Ok(None),
        read => read.map(Some),
    }
}

/// Returns the newest backup that `image` has recorded, if it is about this bucket and cluster.
fn recorded(image: &Image, store: &Store, cluster: Uuid) -> Option<ObjectId> {
    let storage = image.storage();
    let is_own =
        (storage.url.as_deref(), image.cluster_uuid()) == (Some(store.url()), Some(cluster));
    storage.newest_backup.filter(|_| is_own)
}

/// Returns a cluster's newest readable backup, and how many newer ones are corrupt or missing.
/// Without `skips_corrupt`, a corrupt one is an error.
pub(crate) async fn newest(
    image: &Image,
    store: &Store,
    cluster: Uuid,
    skips_corrupt: bool,
) -> Result<Option<(Backup, usize)>, RemoteError> {
    let may_skip = |error: &RemoteError| {
        matches!(error, RemoteError::NotFound(_)) || (skips_corrupt && error.is_damage())
    };
    let listed = store.list_ids(&keys::backups(cluster)).await?;
    let ids = listed.into_iter().chain(recorded(image, store, cluster)).collect_set();
    for (skipped, &id) in ids.iter().rev().enumerate() {
        match read(store, cluster, id).await {
            Err(error) if may_skip(&error) && skipped + 1 < ids.len() => {
                tracing::warn!(%error, "using an older backup");
            }
            read => return Ok(Some((read?, skipped))),
        }
    }
    Ok(None)
}

/// Returns the IDs of the topics that running restores read.
pub(crate) fn restore_sources(image: &Image) -> BTreeSet<Uuid> {
    image.topics().filter_map(|topic| Some(topic.active_restore()?.source.topic)).collect_set()
}

fn deleted_topics(backup: &Backup) -> BTreeSet<Uuid> {
    backup
        .topics
        .iter()
        .filter(|topic| topic.deleted_ms.is_some())
        .map(|topic| topic.id)
        .collect_set()
}

fn describe(topic: &Topic) -> TopicBackup {
    TopicBackup {
        name: topic.name.to_string(),
        id: topic.id,
        partitions: topic.partitions.len() as i32,
        replication_factor: topic.partitions.first().map_or(1, |p| p.target().len() as i16),
        configs: topic.overrides.clone(),
        deleted_ms: None,
        is_restoring: topic.active_restore().is_some(),
        coverage: Coverage::default(),
    }
}

/// The controller's view of the backups that it writes during one epoch.
pub(crate) struct Catalog {
    store: Store,
    cluster: Uuid,
    pub saved: Backup,
    /// The term and number of the latest name. A failed write may still land, so each attempt has
    /// its own number.
    name: (u32, u64),
    /// The backups that this controller has listed or written.
    known: BTreeSet<ObjectId>,
    opened_ms: i64,
    /// The first time after `opened_ms` at which someone else wrote a backup.
    foreign_ms: Option<i64>,
    /// Since when this controller has known each topic to be deleted and not being restored.
    unused_since: BTreeMap<Uuid, Instant>,
    /// The topics that were already deleted when this controller took over.
    inherited: BTreeSet<Uuid>,
    /// The topics that were already deleted at the oldest restore point.
    expired: BTreeSet<Uuid>,
    /// Set if no earlier backup was readable, so that the deleted topics are unknown.
    pub lost_at: Option<Instant>,
    /// A backup that has vanished, perhaps with other objects. The next checkpoint checks them.
    pub vanished: Option<ObjectId>,
}

impl Catalog {
    /// Continues from the newest backup, which knows the deleted topics and the last checkpoint.
    /// It skips corrupt ones only after several `damaged_reads`, because a download can be corrupt
    /// too, and an older checkpoint would undo a completed flush.
    pub async fn open(service: &Service, epoch: i32, damaged_reads: &mut u32) -> Result<Catalog> {
        let image = &service.current_image().await?;
        let (store, cluster) = service.bucket(image)?;
        let may_start_over = *damaged_reads >= DAMAGED_READS_BEFORE_STARTING_OVER;
        let (saved, lost_at) = match newest(image, &store, cluster, may_start_over).await {
            Err(error) if error.is_damage() && may_start_over => (None, Some(Instant::now())),
            newest => (newest.inspect_err(|e| *damaged_reads += u32::from(e.is_damage()))?, None),
        };
        let saved = saved.map(|(backup, _)| backup).unwrap_or_default();
        let vanished = recorded(image, &store, cluster).filter(|&id| id > saved.id);
        let last = vanished.unwrap_or(saved.id);
        fence::check(epoch.unsigned_abs(), &[last])?;
        let name = (epoch.unsigned_abs().max(last.term), last.revision);
        let (known, opened_ms) = (BTreeSet::new(), service.node().cluster_time().now_ms);
        let (foreign_ms, unused_since) = Default::default();
        let inherited = deleted_topics(&saved);
        Ok(Catalog {
            store,
            cluster,
            saved,
            name,
            known,
            opened_ms,
            foreign_ms,
            unused_since,
            inherited,
            expired: BTreeSet::new(),
            lost_at,
            vanished,
        })
    }

    /// Returns the term in the names that this controller writes.
    pub fn term(&self) -> u32 {
        self.name.0
    }

    /// Looks for backups that a copy of this cluster has written, and returns the value for
    /// [`Backup::contested_ms`]. The next backup outranks them.
    pub async fn find_copy(&mut self, service: &Service) -> Result<Option<i64>> {
        let listed = self.store.list_ids(&keys::backups(self.cluster)).await?;
        fence::check(self.term(), &listed)?;
        let interval_ms = service.node().image().cluster().upload_interval_ms.max(HANDOVER_MS);
        let now_ms = service.node().cluster_time().now_ms;
        let is_recent = |ms: &i64| now_ms.abs_diff(*ms) / QUIET_INTERVALS < interval_ms as u64;
        let mut contested_ms = self.saved.contested_ms.filter(is_recent);
        if let Some(&id) = listed.iter().rfind(|id| !self.known.contains(id)) {
            self.name = self.name.max((id.term, id.revision));
            let written_ms = match read(&self.store, self.cluster, id).await {
                Err(error) if error.is_damage() => i64::MIN,
                backup => backup?.written_ms,
            };
            if written_ms > self.opened_ms
                && written_ms - *self.foreign_ms.get_or_insert(written_ms) > HANDOVER_MS
            {
                contested_ms = Some(now_ms);
            }
        }
        let oldest_ms =
            points::since(&listed, self.saved.oldest_point).first().map(|point| point.1);
        service.checkpoints.send_modify(|state| state.oldest_point_ms = oldest_ms);
        let limit = listed.len() + UNLISTED_BACKUPS;
        self.known.extend(listed);
        while self.known.len() > limit {
            self.known.pop_first();
        }
        Ok(contested_ms)
    }

    /// Saves the current metadata, and gives up the restore points before `oldest`.
    pub async fn expire_points_before(
        &mut self,
        service: &Service,
        oldest: Option<&Backup>,
    ) -> Result<()> {
        let id = oldest.map(|point| point.id);
        self.save(service, |backup| backup.oldest_point = backup.oldest_point.max(id)).await?;
        self.expired = oldest.map(deleted_topics).unwrap_or_default();
        Ok(())
    }

    /// Lists the current topics in `backup`, and the deleted ones that can still be restored.
    fn list_topics(&mut self, image: &Image, time: ClusterTime, backup: &mut Backup) {
        let is_in_point = |id: &Uuid| image.backup_retention_ms() > 0 && !self.expired.contains(id);
        let keep_ms = image.cluster().deleted_topic_retention_ms;
        let expired_before_ms = match time.is_confirmed {
            true => time.now_ms.saturating_sub(keep_ms),
            false => i64::MIN,
        };
        let sources = restore_sources(image);
        let deleted = deleted_topics(backup);
        self.unused_since.retain(|id, _| deleted.contains(id) && !sources.contains(id));
        backup.topics.retain_mut(|topic| {
            let Some(deleted_ms) = &mut topic.deleted_ms else { return true };
            // The time of a deletion may come from a wrong clock, so the elapsed time decides.
            let is_source = sources.contains(&topic.id);
            if *deleted_ms <= expired_before_ms
                && (is_source || !self.inherited.contains(&topic.id))
            {
                *deleted_ms = time.now_ms;
            }
            is_source
                || self.unused_since.entry(topic.id).or_insert_with(Instant::now).elapsed()
                    < millis(keep_ms)
        });
        // A clock that has fallen behind must not shorten a deleted topic's retention.
        let deleted_ms = time.now_ms.max(self.saved.written_ms);
        let topics = image.topics().map(|topic| describe(topic)).collect();
        backup.set_topics(topics, deleted_ms, expired_before_ms);
        backup.topics.retain(|topic| topic.deleted_ms.is_none() || !is_in_point(&topic.id));
        let is_kept = |t: &&TopicBackup| image.topic_by_id(t.id).is_none() && is_in_point(&t.id);
        backup.topics.extend(self.saved.topics.iter().filter(is_kept).map(|topic| TopicBackup {
            deleted_ms: topic.deleted_ms.or(Some(deleted_ms)),
            ..topic.clone()
        }));
    }

    /// Writes a backup of the current metadata as `amend` changes it, unless nothing is new. One
    /// with a new checkpoint is a restore point.
    pub async fn save(&mut self, service: &Service, amend: impl FnOnce(&mut Backup)) -> Result<()> {
        let (image, time) = (service.node().image(), service.node().cluster_time());
        let mut backup = self.saved.clone();
        backup.settings =
            serde_json::to_value(SavedSettings::of(&image)).expect("string keys only");
        self.list_topics(&image, time, &mut backup);
        backup.restored_from = image.storage().imported_cluster;
        amend(&mut backup);
        if backup != self.saved {
            // The next backup would hide the loss of this one, and a checkpoint must start over.
            let vanished = self.vanished;
            if self.is_lost().await? && self.vanished != vanished {
                return Err(unavailable(VANISHED));
            }
            self.write(service, backup, time.now_ms).await?;
        }
        let (url, id) = (self.store.url().to_owned(), self.saved.id);
        if recorded(&image, &self.store, self.cluster) < Some(id) {
            service.command(StorageCommand::BackupSaved { url, id }).await?;
        }
        Ok(())
    }

    /// Writes the latest backup again if the bucket has lost it.
    pub async fn replace_if_lost(&mut self, service: &Service) -> Result<()> {
        if self.is_lost().await? {
            self.write(service, self.saved.clone(), service.now_ms()).await?;
        }
        Ok(())
    }

    /// Returns whether the latest backup is corrupt or missing, and notes if it is missing.
    async fn is_lost(&mut self) -> Result<bool> {
        if self.saved.id == ObjectId::default() {
            return Ok(false);
        }
        let Err(error) = read(&self.store, self.cluster, self.saved.id).await else {
            return Ok(false);
        };
        if matches!(error, RemoteError::NotFound(_)) {
            self.vanished = Some(self.saved.id);
        }
        error.is_damage().then_some(true).ok_or_else(|| error.into())
    }

    async fn write(&mut self, service: &Service, mut backup: Backup, now_ms: i64) -> Result<()> {
        self.name.1 += 1;
        let is_point = backup.checkpoint_ms != self.saved.checkpoint_ms
            && service.node().image().backup_retention_ms() > 0;
        let id = service.new_id(self.name);
        let id = if is_point { id.dated(now_ms) } else { id };
        self.known.insert(id);
        (backup.id, backup.written_ms) = (id, now_ms);
        let key = format!("{}/{id}", keys::backups(self.cluster));
        self.store.put(&key, vec![frame::encode(&backup).0]).await?;
        self.saved = backup;
        Ok(())
    }
}
