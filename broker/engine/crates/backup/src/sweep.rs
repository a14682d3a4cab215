//! Deletes the objects that nothing refers to. It is the only code that deletes from a bucket, and
//! only under its own cluster's name.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::Arc;

use headrace_cluster::remote::{Archive, Store};
use headrace_tier::keys::{self, PartitionKeys};
use headrace_tier::{Backup, ObjectId, Uploaded};
use tokio::sync::Mutex;
use tokio::time::{sleep, Instant};
use uuid::Uuid;

use crate::catalog::{self, Catalog};
use crate::error::Result;
use crate::service::{lock, millis, Service};
use crate::tracking::Replica;

/// Deletes what was written for `base` or earlier revisions, and is not part of it. `base` has been
/// committed for `remote.delete.delay.ms`, so no reader still uses an older one.
pub(crate) async fn partition(service: Arc<Service>, replica: Replica, base: Arc<Uploaded>) {
    let _permit = service.sweeps.acquire().await;
    match Box::pin(sweep_partition(&service, &replica, &base)).await {
        Ok(None) => {}
        Ok(Some(newest)) => {
            if let Some(tracked) = lock(&service.tracked).get_mut(&replica.handle.group()) {
                tracked.swept = Some((base.manifest.id, Instant::now()));
                let is_idle = tracked.job.is_none() && replica.uploaded() == Some(base.clone());
                tracked.needs_revision |= is_idle && !newest.is_decided_by(base.manifest.id);
            }
        }
        Err(error) => tracing::info!(partition = %replica.handle.name(), %error, "a sweep failed"),
    }
}

/// Returns the newest object that it saw, or `None` if the sweep must wait for a checkpoint.
async fn sweep_partition(
    service: &Service,
    replica: &Replica,
    base: &Uploaded,
) -> Result<Option<ObjectId>> {
    let (store, cluster) = service.bucket(&replica.image)?;
    if base.head.base.commit_ms >= 0 {
        // A restore needs an older manifest until a checkpoint covers this one's commits.
        let backup = recent_backup(service, &store, cluster).await?;
        let topic = backup.topics.iter().find(|topic| topic.id == replica.topic.id);
        if !topic.is_some_and(|topic| topic.coverage.accepts(replica.index, &base.head)) {
            return Ok(None);
        }
    }
    let keys = PartitionKeys { cluster, topic: replica.topic.id, partition: replica.index };
    let needed = reachable(&service.node().remote().archive(store.url(), keys), base).await?;
    // Manifests go first, so that every manifest in the bucket has its objects.
    let mut directories = vec![keys.manifests()];
    let groups = store.list(&keys.objects()).await?.into_iter();
    directories.extend(
        groups.filter_map(|g| Some(format!("{}/{}", keys.objects(), g.strip_suffix('/')?))),
    );
    let mut newest = base.manifest.id;
    for directory in directories {
        let ids = store.list_ids(&directory).await?;
        newest = ids.iter().copied().fold(newest, ObjectId::max);
        let unneeded =
            ids.iter().filter(|id| id.is_decided_by(base.manifest.id) && !needed.contains(id));
        let unneeded: Vec<_> = unneeded.map(|id| format!("{directory}/{id}")).collect();
        delete(service, &store, &unneeded).await?;
    }
    Ok(Some(newest))
}

async fn reachable(archive: &Archive, base: &Uploaded) -> Result<BTreeSet<ObjectId>> {
    let mut needed = BTreeSet::from([base.manifest.id]);
    let mut links: Vec<_> = archive.manifest(base.manifest).await?.links.iter().copied().collect();
    while let Some(link) = links.pop() {
        needed.insert(link.id);
        if link.level > 0 {
            links.extend(&archive.page(&link).await?.links);
        }
    }
    Ok(needed)
}

async fn recent_backup(service: &Service, store: &Store, cluster: Uuid) -> Result<Arc<Backup>> {
    let max_age = millis(service.node().image().cluster().remote_delete_delay_ms) / 2;
    let mut cached = service.swept_backup.lock().await;
    if let Some((_, backup)) = cached.as_ref().filter(|(read_at, _)| read_at.elapsed() < max_age) {
        return Ok(backup.clone());
    }
    let backup = catalog::newest(store, cluster).await?.map(|(backup, _)| backup);
    Ok(cached.insert((Instant::now(), Arc::new(backup.unwrap_or_default()))).1.clone())
}

async fn delete(service: &Service, store: &Store, keys: &[String]) -> Result<()> {
    store.delete(keys).await?;
    service.swept_objects.fetch_add(keys.len() as u64, Ordering::Relaxed);
    Ok(())
}

/// Runs on the controller, and deletes old backups, leftover probes and the objects of deleted topics.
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
    let mut kept: BTreeSet<Uuid> = image.topics().map(|topic| topic.id).collect();
    {
        let mut catalog = catalog.lock().await;
        catalog.save(service, |_| {}).await?;
        kept.extend(base.topics.iter().chain(&catalog.saved.topics).map(|topic| topic.id));
    }
    let topics = listed.iter().filter_map(|name| name.strip_suffix('/')?.parse::<Uuid>().ok());
    for topic in topics.filter(|topic| !kept.contains(topic)) {
        delete_tree(service, &store, format!("{}/{topic}", keys::topics(cluster))).await?;
    }
    let mut old = store.list_ids(&keys::backups(cluster)).await?;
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
