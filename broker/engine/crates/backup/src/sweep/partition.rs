//! A leader's sweep: deletes what its partition's restore points no longer need, and checks that
//! the bucket has the rest.

use std::collections::BTreeSet;
use std::sync::Arc;

use headrace_cluster::remote::Archive;
use headrace_tier::{Backup, Coverage, Link, ObjectId, Uploaded};
use headrace_wire::CollectOrdered;
use tokio::time::Instant;

use super::delete;
use crate::error::{unavailable, BackupError, Result};
use crate::service::{millis, KeptBackups, Service};
use crate::tracking::{is_uploaded, Replica, Swept};
use crate::{audit, catalog, fence};

/// Every partition is swept once in this many delays, for writes that landed late and for losses.
const MAX_DELAYS: u32 = 24;

fn coverage<'a>(backup: &'a Backup, replica: &Replica) -> Option<&'a Coverage> {
    backup.topics.iter().find(|topic| topic.id == replica.topic.id).map(|topic| &topic.coverage)
}

async fn kept_backups(service: &Service) -> Result<Arc<KeptBackups>> {
    let image = service.node().image();
    let (store, cluster) = service.bucket(&image)?;
    let max_age = millis(image.cluster().remote_delete_delay_ms) / 2;
    let mut cached = service.swept_backups.lock().await;
    if let Some((_, kept)) = cached.as_ref().filter(|(read_at, _)| read_at.elapsed() < max_age) {
        return Ok(kept.clone());
    }
    let newest = catalog::newest(&image, &store, cluster, false).await?.unwrap_or_default().0;
    let oldest = match newest.oldest_point {
        Some(id) => catalog::read_if_intact(&store, cluster, id).await?.unwrap_or_default(),
        None => Backup::default(),
    };
    Ok(cached.insert((Instant::now(), Arc::new(KeptBackups { newest, oldest }))).1.clone())
}

/// `base` has been committed for `remote.delete.delay.ms`, so no consumer still uses an older one.
pub(crate) async fn run(service: Arc<Service>, replica: Replica, base: Arc<Uploaded>) {
    let _permit = service.sweeps.acquire().await;
    let sweep = async {
        let archive = service.archive(&replica)?;
        Sweep { service: &service, replica: &replica, archive, base: &base }.run().await
    };
    let error = Box::pin(sweep).await.err().map(|error| error.to_string());
    if let Some(error) = &error {
        tracing::warn!(partition = %replica.handle.name(), error, "a sweep failed");
        service.track(&replica, |tracked| tracked.swept = None);
    }
    service.update_fault(&replica, |fault| fault.sweep_error = error);
}

struct Sweep<'a> {
    service: &'a Service,
    replica: &'a Replica,
    archive: Archive,
    base: &'a Uploaded,
}

/// The objects that were written up to a revision, except for those that are still needed.
struct Garbage {
    up_to: ObjectId,
    needed: BTreeSet<ObjectId>,
}

impl Sweep<'_> {
    async fn run(&self) -> Result<()> {
        let (service, replica, id) = (self.service, self.replica, self.base.manifest.id);
        let kept = kept_backups(service).await?;
        let revisions = (id, self.oldest_revision(&kept));
        if self.is_postponed(&kept.newest) || !self.is_due(revisions) {
            return Ok(());
        }
        let manifest = self.archive.read_manifest(id).await.inspect_err(|error| {
            error.is_damage().then(|| self.revise_if_idle());
        });
        let links = audit::links(&self.archive, &manifest?.0, i64::MIN..i64::MAX).await?;
        let mut unseen: BTreeSet<ObjectId> = links.all.iter().map(|link| link.id).collect_set();
        let mut garbage = match revisions.1.filter(|_| links.lost_pages.is_empty()) {
            Some(oldest) => self.garbage(oldest, unseen.clone()).await?,
            None => None,
        };
        let directories = audit::directories(&self.archive).await?;
        let mut refusal: Option<BackupError> = None;
        // Manifests go first, so that every manifest in the bucket has its objects.
        for directory in [self.archive.keys.manifests()].iter().chain(&directories) {
            let mut ids = self.archive.store.list_ids(directory).await?;
            self.check_history(&ids)?;
            for listed in &ids {
                unseen.remove(listed);
            }
            let Some(Garbage { up_to, needed }) = &garbage else { continue };
            ids.retain(|listed| listed.is_decided_by(*up_to) && !needed.contains(listed));
            let keys: Vec<_> = ids.iter().map(|id| format!("{directory}/{id}")).collect();
            if let Err(error) = delete(service, &self.archive.store, &keys).await {
                (garbage, refusal) = (None, Some(error));
            }
        }
        let suspects = links.all.into_iter().filter(|link| unseen.contains(&link.id)).collect();
        let missing = [audit::missing(&self.archive, suspects).await?, links.lost_pages].concat();
        let is_intact = self.report(missing).await?;
        let swept = Swept { revisions, directories: directories.len() as u32, at: Instant::now() };
        service.track(replica, |tracked| tracked.swept = is_intact.then_some(swept));
        refusal.map_or(Ok(()), Err)
    }

    /// Returns whether a restore or another cluster may still need what the base does not reach.
    fn is_postponed(&self, backup: &Backup) -> bool {
        let (head, keep_ms) =
            (&self.base.head, self.replica.image.cluster().deleted_topic_retention_ms);
        let is_recent_fork =
            head.forked_ms > 0 && self.service.now_ms().saturating_sub(head.forked_ms) < keep_ms;
        // An older manifest is needed until a checkpoint covers this one's commits.
        let is_covered = head.base.commit_ms < 0
            || coverage(backup, self.replica).is_some_and(|c| c.accepts(self.replica.index, head));
        is_recent_fork || backup.contested_ms.is_some() || !is_covered
    }

    /// A sweep lists every directory, so it waits one delay for each. Its cost per delay therefore
    /// does not grow with the partition.
    fn is_due(&self, revisions: (ObjectId, Option<ObjectId>)) -> bool {
        let delay = millis(self.replica.image.cluster().remote_delete_delay_ms);
        let is_due = |swept: Swept| {
            let delays = if swept.revisions == revisions { MAX_DELAYS } else { swept.directories };
            swept.at.elapsed() + delay / 2 >= delay * delays.min(MAX_DELAYS)
        };
        let is_due = self.service.track(self.replica, |tracked| {
            tracked.swept.is_none_or(is_due) || tracked.fault(self.replica).describe().is_some()
        });
        is_due == Some(true)
    }

    /// Returns the oldest revision that a restore may need, or `None` if that can be any.
    fn oldest_revision(&self, kept: &KeptBackups) -> Option<ObjectId> {
        let (replica, base) = (self.replica, self.base.manifest.id);
        let covered_end = coverage(&kept.newest, replica).map_or(0, |c| c.end(replica.index));
        // A repair has shortened the partition's upload, so an earlier revision has more.
        if is_uploaded(&replica.topic) && !replica.is_saved_to(covered_end) {
            return None;
        }
        match replica.image.backup_retention_ms() {
            0 => Some(base),
            _ => Some(coverage(&kept.oldest, replica)?.manifest(replica.index)?.min(base)),
        }
    }

    /// Within one history, no revision reaches an older object that `oldest` does not. The base,
    /// whose objects are `needed`, and the latest revision are read too, because one that replaces
    /// a lost manifest can go back to objects that were merged.
    async fn garbage(
        &self,
        oldest: ObjectId,
        mut needed: BTreeSet<ObjectId>,
    ) -> Result<Option<Garbage>> {
        let base = self.base.manifest.id;
        let latest = self.replica.uploaded().map_or(base, |uploaded| uploaded.manifest.id);
        for id in BTreeSet::from([oldest, latest]).into_iter().filter(|&id| id != base) {
            let manifest = match self.archive.read_manifest(id).await {
                Err(error) if error.is_damage() => return Ok(None),
                read => read?.0,
            };
            let links = audit::links(&self.archive, &manifest, i64::MIN..i64::MAX).await?;
            let [history, own] =
                [&manifest.head, &self.base.head].map(|h| (h.generation, h.forked_ms));
            if history != own || !links.lost_pages.is_empty() {
                return Ok(None);
            }
            needed.extend(links.all.iter().map(|link| link.id));
        }
        needed.extend([oldest, base, latest]);
        Ok(Some(Garbage { up_to: oldest, needed }))
    }

    /// A further revision replaces a lost manifest, and condemns the objects of failed uploads.
    fn revise_if_idle(&self) {
        let is_latest = self.replica.uploaded().is_some_and(|u| u.manifest == self.base.manifest);
        self.service.track(self.replica, |tracked| {
            tracked.needs_revision |= is_latest && tracked.job.is_none();
        });
    }

    /// Fails if a listing has objects of another history.
    fn check_history(&self, ids: &[ObjectId]) -> Result<()> {
        let (service, replica, id) = (self.service, self.replica, self.base.manifest.id);
        let look_again = || service.track(replica, |tracked| tracked.checked_epoch = None);
        fence::check(id.term, ids).inspect_err(|_| _ = look_again())?;
        // The leader has overlooked another history, which may have records that this one lacks.
        let other = ids.iter().filter(|listed| listed.contradicts(id)).map(|id| id.revision).max();
        if other.is_some() || ids.iter().any(|listed| !listed.is_decided_by(id)) {
            self.revise_if_idle();
        }
        let latest = replica.handle.uploaded().map_or(id, |uploaded| uploaded.manifest.id);
        if other.is_some() || ids.last().is_some_and(|listed| !listed.is_decided_by(latest)) {
            // Possibly written by a copy of the cluster, whose history a restore would prefer.
            look_again();
        }
        let Some(revision) = other else { return Ok(()) };
        service.track(replica, |tracked| tracked.other_revision = revision);
        Err(unavailable("the bucket has objects of another history"))
    }

    /// Replaces the partition's known damage. Returns whether there is none.
    async fn report(&self, missing: Vec<Link>) -> Result<bool> {
        let (service, replica) = (self.service, self.replica);
        let mut damaged = still_needed(replica, &self.archive, missing).await?;
        let offsets = service.track(replica, |tracked| tracked.fault(replica).unreadable);
        let mut repaired = Vec::new();
        for offset in offsets.unwrap_or_default() {
            match audit::damage_at(replica, &self.archive, offset).await? {
                Some(link) => damaged.push(link),
                None => repaired.push(offset),
            }
        }
        service.update_fault(replica, |fault| {
            fault.unreadable.retain(|offset| !repaired.contains(offset));
            fault.lost = None;
            // No upload clears this while the topic is paused. It is set again if it still holds.
            fault.upload_again_from.take_if(|_| !is_uploaded(&replica.topic));
            audit::note_damage(fault, replica, &damaged);
        });
        Ok(damaged.is_empty())
    }
}

/// Keeps the links that the latest revision has too.
async fn still_needed(
    replica: &Replica,
    archive: &Archive,
    mut links: Vec<Link>,
) -> Result<Vec<Link>> {
    let Some(latest) = replica.uploaded().filter(|_| !links.is_empty()) else {
        return Ok(Vec::new());
    };
    let ids: BTreeSet<ObjectId> = links.iter().map(|link| link.id).collect_set();
    let (manifest, log_start) =
        (archive.manifest(latest.manifest).await?, replica.handle.offsets().log_start);
    links = audit::links(archive, &manifest, log_start..i64::MAX).await?.all;
    links.retain(|link| ids.contains(&link.id));
    Ok(links)
}
