//! Reads and writes a cluster's backups, which list its settings and topics.

use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::storage::SavedSettings;
use headrace_cluster::image::{Image, Topic};
use headrace_cluster::remote::Store;
use headrace_tier::{frame, keys, Backup, Coverage, FormatError, ObjectId, TopicBackup};
use uuid::Uuid;

use crate::error::Result;
use crate::service::Service;

/// How long a change of the metadata may wait for its backup.
pub(crate) const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// Returns a cluster's newest readable backup, and how many newer ones are corrupt.
pub(crate) async fn newest(store: &Store, cluster: Uuid) -> Result<Option<(Backup, usize)>> {
    let directory = keys::backups(cluster);
    let ids = store.list_ids(&directory).await?;
    for (skipped, &id) in ids.iter().rev().enumerate() {
        let parse = |data: Bytes| match frame::decode::<Backup>(&data)?.0 {
            backup if backup.id == id => Ok(backup),
            _ => Err(FormatError::Corrupt("it has the content of another object")),
        };
        match store.get_checked(&format!("{directory}/{id}"), None, parse).await {
            Err(error) if error.is_damage() && skipped + 1 < ids.len() => {
                tracing::warn!(%error, "using an older backup");
            }
            read => return Ok(Some((read?, skipped))),
        }
    }
    Ok(None)
}

fn describe(topic: &Topic) -> TopicBackup {
    TopicBackup {
        name: topic.name.to_string(),
        id: topic.id,
        partitions: topic.partitions.len() as i32,
        replication_factor: topic.partitions.first().map_or(1, |p| p.target().len() as i16),
        configs: topic.overrides.clone(),
        deleted_ms: None,
        coverage: Coverage::default(),
    }
}

/// The controller's view of the backups that it writes during one epoch.
pub(crate) struct Catalog {
    store: Store,
    cluster: Uuid,
    epoch: i32,
    pub saved: Backup,
    /// A failed write may still land, so each attempt has its own number.
    attempts: u64,
}

impl Catalog {
    /// Continues from the newest backup, which knows the deleted topics and the last checkpoint.
    pub async fn open(service: &Service, image: &Image, epoch: i32) -> Result<Catalog> {
        let (store, cluster) = service.bucket(image)?;
        let saved = newest(&store, cluster).await?.map(|(backup, _)| backup).unwrap_or_default();
        Ok(Catalog { store, cluster, epoch, attempts: saved.id.revision, saved })
    }

    /// Writes a backup of the current metadata as `amend` changes it, unless nothing is new.
    pub async fn save(&mut self, service: &Service, amend: impl FnOnce(&mut Backup)) -> Result<()> {
        let (image, time) = (service.node().image(), service.node().cluster_time());
        let mut backup = self.saved.clone();
        backup.settings =
            serde_json::to_value(SavedSettings::of(&image)).expect("string keys only");
        let expired_before_ms = match time.is_confirmed {
            true => time.now_ms.saturating_sub(image.cluster().deleted_topic_retention_ms),
            false => i64::MIN,
        };
        backup.set_topics(
            image.topics().map(|t| describe(t)).collect(),
            time.now_ms,
            expired_before_ms,
        );
        amend(&mut backup);
        if backup == self.saved {
            return Ok(());
        }
        self.attempts += 1;
        let id: ObjectId = service.new_id(self.epoch, self.attempts);
        (backup.id, backup.written_ms) = (id, time.now_ms);
        let key = format!("{}/{id}", keys::backups(self.cluster));
        self.store.put(&key, vec![frame::encode(&backup).0]).await?;
        self.saved = backup;
        Ok(())
    }
}
