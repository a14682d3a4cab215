//! Deletes the objects that nothing refers to. It is the only code that deletes from a bucket, and
//! only under its own cluster's name.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::Arc;

use headrace_cluster::remote::{Archive, Store};
use headrace_tier::keys;
use headrace_tier::{Backup, Link, ObjectId, Uploaded};
use tokio::sync::Mutex;
use tokio::time::{sleep, Instant};
use uuid::Uuid;

use crate::catalog::{self, Catalog};
use crate::error::{unavailable, Result};
use crate::service::{lock, millis, Service};
use crate::tracking::{is_uploaded, Replica};
use crate::{audit, fence};

/// Deletes what was written for `base` or earlier revisions, and is not part of it. `base` has been
/// committed for `remote.delete.delay.ms`, so no reader still uses an older one.
pub(crate) async fn partition(service: Arc<Service>, replica: Replica, base: Arc<Uploaded>) {
    let _permit = service.sweeps.acquire().await;
    if let Err(error) = Box::pin(sweep_partition(&service, &replica, &base)).await {
        tracing::info!(partition = %replica.handle.name(), %error, "a sweep failed");
    }
}

/// Returns whether a restore or another cluster may still need what `base` does not reach.
async fn is_postponed(
    service: &Service,
    replica: &Replica,
    archive: &Archive,
    base: &Uploaded,
) -> Result<bool> {
    let keep_ms = replica.image.cluster().deleted_topic_retention_ms;
    if base.head.forked_ms > 0 && service.now_ms().saturating_sub(base.head.forked_ms) < keep_ms {
        return Ok(true);
    }
    let backup = recent_backup(service, &archive.store, archive.keys.cluster).await?;
    if backup.contested_ms.is_some() || base.head.base.commit_ms < 0 {
        return Ok(backup.contested_ms.is_some());
    }
    // An older manifest is needed until a checkpoint covers this one's commits.
    let topic = backup.topics.iter().find(|topic| topic.id == replica.topic.id);
    Ok(!topic.is_some_and(|topic| topic.coverage.accepts(replica.index, &base.head)))
}

async fn sweep_partition(service: &Service, replica: &Replica, base: &Uploaded) -> Result<()> {
    let (archive, group, id) =
        (service.archive(replica)?, replica.handle.group(), base.manifest.id);
    if is_postponed(service, replica, &archive, base).await? {
        return Ok(());
    }
    // A further revision replaces a lost manifest, and condemns the objects of failed uploads.
    let revise_if_idle = || {
        let is_latest = replica.uploaded().is_some_and(|uploaded| uploaded.manifest.id == id);
        let mut all = lock(&service.tracked);
        all.entry(group)
            .and_modify(|tracked| tracked.needs_revision |= is_latest && tracked.job.is_none());
    };
    let manifest = archive.read_manifest(id).await.inspect_err(|error| {
        error.is_damage().then(revise_if_idle);
    });
    let links = audit::links(&archive, &manifest?.0, i64::MIN..i64::MAX).await?;
    let needed: BTreeSet<ObjectId> = links.all.iter().map(|link| link.id).chain([id]).collect();
    let mut unseen = needed.clone();
    // Manifests go first, so that every manifest in the bucket has its objects.
    for directory in [vec![archive.keys.manifests()], audit::directories(&archive).await?].concat()
    {
        let ids = archive.store.list_ids(&directory).await?;
        if let Err(error) = fence::check(id.term, &ids) {
            lock(&service.tracked).entry(group).and_modify(|tracked| tracked.checked_epoch = None);
            return Err(error);
        }
        // The leader has overlooked another history, which may have records that this one lacks.
        let other = ids.iter().filter(|listed| listed.contradicts(id)).map(|id| id.revision).max();
        if other.is_some() || ids.iter().any(|listed| !listed.is_decided_by(id)) {
            revise_if_idle();
        }
        let latest = replica.handle.uploaded().map_or(id, |uploaded| uploaded.manifest.id);
        if other.is_some() || ids.last().is_some_and(|listed| !listed.is_decided_by(latest)) {
            // Possibly written by a copy of the cluster, whose history a restore would prefer.
            lock(&service.tracked).entry(group).and_modify(|tracked| tracked.checked_epoch = None);
        }
        if let Some(revision) = other {
            lock(&service.tracked).entry(group).and_modify(|t| t.other_revision = revision);
            return Err(unavailable("the bucket has objects of another history"));
        }
        let is_unneeded = |listed: &&ObjectId| {
            unseen.remove(listed);
            listed.is_decided_by(id) && !needed.contains(listed) && links.lost_pages.is_empty()
        };
        let unneeded: Vec<_> =
            ids.iter().filter(is_unneeded).map(|id| format!("{directory}/{id}")).collect();
        delete(service, &archive.store, &unneeded).await?;
    }
    let suspects = links.all.into_iter().filter(|link| unseen.contains(&link.id)).collect();
    let missing = [audit::missing(&archive, suspects).await?, links.lost_pages].concat();
    let missing = still_needed(replica, &archive, missing).await?;
    lock(&service.tracked).entry(group).and_modify(|tracked| {
        (tracked.swept, tracked.lost) = (missing.is_empty().then(|| (id, Instant::now())), None);
        // No upload clears this while the topic is paused. It is set again below if it still holds.
        tracked.upload_again_from.take_if(|_| !is_uploaded(&replica.topic));
    });
    audit::report(service, replica, &missing);
    Ok(())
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
    let ids: BTreeSet<ObjectId> = links.iter().map(|link| link.id).collect();
    let (manifest, log_start) =
        (archive.manifest(latest.manifest).await?, replica.handle.offsets().log_start);
    links = audit::links(archive, &manifest, log_start..i64::MAX).await?.all;
    links.retain(|link| ids.contains(&link.id));
    Ok(links)
}

async fn recent_backup(service: &Service, store: &Store, cluster: Uuid) -> Result<Arc<Backup>> {
    let image = service.node().image();
    let max_age = millis(image.cluster().remote_delete_delay_ms) / 2;
    let mut cached = service.swept_backup.lock().await;
    if let Some((_, backup)) = cached.as_ref().filter(|(read_at, _)| read_at.elapsed() < max_age) {
        return Ok(backup.clone());
    }
    let backup = catalog::newest(&image, store, cluster, false).await?.map(|(backup, _)| backup);
    Ok(cached.insert((Instant::now(), Arc::new(backup.unwrap_or_default()))).1.clone())
}

async fn delete(service: &Service, store: &Store, keys: &[String]) -> Result<()> {
    store.delete(keys).await?;
    service.swept_objects.fetch_add(keys.len() as u64, Ordering::Relaxed);
    Ok(())
}

/// Runs on the controller. Deletes old backups, leftover probes and the objects of deleted topics.
pub(crate) async fn cluster(service: &Service, catalog: &Mutex<Catalog>) {
    let mut probes = Vec::new();
    loop {
        let base = catalog.lock().await.saved.clone();
        sleep(millis(service.node().image().cluster().remote_delete_delay_ms)).await;
        if let Err(error) = sweep_cluster(service, catalog, &base, &mut probes).await {
            tracing::info!(%error, "a sweep failed");
        }
    }
}

/// `probes` holds the probes that the previous sweep saw.
async fn sweep_cluster(
    service: &Service,
    catalog: &Mutex<Catalog>,
    base: &Backup,
    probes: &mut Vec<String>,
) -> Result<()> {
    let (store, cluster) = service.bucket(&service.node().image())?;
    // Listed first, so that the metadata knows every topic in the listing.
    let listed = store.list(&keys::topics(cluster)).await?;
    let image = service.current_image().await?;
    let mut old = store.list_ids(&keys::backups(cluster)).await?;
    fence::check(catalog.lock().await.term(), &old)?;
    let mut kept = catalog::restore_sources(&image);
    kept.extend(image.topics().map(|topic| topic.id));
    {
        let mut catalog = catalog.lock().await;
        catalog.replace_if_lost(service).await?;
        catalog.save(service, |_| {}).await?;
        let keep_ms = image.cluster().deleted_topic_retention_ms;
        let is_lost = catalog.lost_at.is_some_and(|at| at.elapsed() < millis(keep_ms));
        if is_lost || catalog.saved.contested_ms.is_some() {
            return Ok(());
        }
        kept.extend(base.topics.iter().chain(&catalog.saved.topics).map(|topic| topic.id));
    }
    let topics = listed.iter().filter_map(|name| name.strip_suffix('/')?.parse::<Uuid>().ok());
    for topic in topics.filter(|topic| !kept.contains(topic)) {
        delete_tree(service, &store, format!("{}/{topic}", keys::topics(cluster))).await?;
    }
    // One more is kept in case the base is damaged.
    old.retain(|id| *id < base.id);
    old.pop();
    let mut unneeded: Vec<_> =
        old.iter().map(|id| format!("{}/{id}", keys::backups(cluster))).collect();
    let earlier = std::mem::replace(probes, store.list(&keys::probes(cluster)).await?);
    let leftovers = earlier.iter().filter(|name| probes.contains(name));
    unneeded.extend(leftovers.map(|name| format!("{}/{name}", keys::probes(cluster))));
    delete(service, &store, &unneeded).await
}

async fn delete_tree(service: &Service, store: &Store, root: String) -> Result<()> {
    let mut directories = vec![root];
    while let Some(directory) = directories.pop() {
        let mut objects = Vec::new();
        for name in store.list(&directory).await?.into_iter().rev() {
            match name.strip_suffix('/') {
                Some(name) => directories.push(format!("{directory}/{name}")),
                None => objects.push(format!("{directory}/{name}")),
            }
        }
        delete(service, store, &objects).await?;
    }
    Ok(())
}
