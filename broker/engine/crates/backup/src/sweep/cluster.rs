//! The controller's sweep: expires restore points, and deletes old backups, leftover probes and the
//! objects of deleted topics.

use headrace_cluster::controller::bucket_faults::{BucketFault, CLUSTER};
use headrace_cluster::image::Image;
use headrace_cluster::remote::Store;
use headrace_tier::{keys, Backup, ObjectId};
use headrace_wire::CollectOrdered;
use tokio::sync::Mutex;
use tokio::time::sleep;
use uuid::Uuid;

use super::delete;
use crate::catalog::{self, Catalog};
use crate::error::Result;
use crate::service::{millis, Service};
use crate::{faults, fence, points};

pub(crate) async fn run(service: &Service, catalog: &Mutex<Catalog>) {
    let mut probes = Vec::new();
    loop {
        let base = catalog.lock().await.saved.clone();
        sleep(millis(service.node().image().cluster().remote_delete_delay_ms)).await;
        let result = sweep(service, catalog, &base, &mut probes).await;
        let error = result.inspect_err(|error| tracing::warn!(%error, "a sweep failed")).err();
        let fault = BucketFault { sweep_error: error.map(|e| e.to_string()), ..Default::default() };
        if service.node().image().storage().faults.get(CLUSTER) != fault {
            // After a failure, the next sweep repeats this.
            drop(faults::report(service, vec![(CLUSTER, fault)]).await);
        }
    }
}

/// `probes` holds the probes that the previous sweep saw.
async fn sweep(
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
    let oldest = oldest_point(&image, (&store, cluster), base, &old).await?;
    let mut kept = catalog::restore_sources(&image);
    kept.extend(image.topics().map(|topic| topic.id));
    {
        let mut catalog = catalog.lock().await;
        catalog.replace_if_lost(service).await?;
        catalog.expire_points_before(service, oldest.as_ref()).await?;
        let keep_ms = image.cluster().deleted_topic_retention_ms.max(image.backup_retention_ms());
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
    // Partitions may still be reading the point that the base names as the oldest.
    let points = points::retained(&old, base.oldest_point, image.backup_retention_ms());
    let points = points.into_iter().chain(oldest.map(|point| point.id)).collect_set();
    // One more is kept in case the base is damaged.
    old.retain(|id| *id < base.id);
    old.pop();
    old.retain(|id| !points.contains(id));
    let mut unneeded: Vec<_> =
        old.iter().map(|id| format!("{}/{id}", keys::backups(cluster))).collect();
    let earlier = std::mem::replace(probes, store.list(&keys::probes(cluster)).await?);
    let leftovers = earlier.iter().filter(|name| probes.contains(name));
    unneeded.extend(leftovers.map(|name| format!("{}/{name}", keys::probes(cluster))));
    delete(service, &store, &unneeded).await
}

/// Returns the restore point that becomes the oldest, if any does. None expires while this cluster
/// restores from one.
async fn oldest_point(
    image: &Image,
    (store, cluster): (&Store, Uuid),
    base: &Backup,
    listed: &[ObjectId],
) -> Result<Option<Backup>> {
    let sources = image.topics().filter_map(|topic| Some(&topic.active_restore()?.source));
    let in_use = sources.filter(|source| source.cluster == cluster).filter_map(|s| s.point).min();
    let oldest = points::oldest_needed(listed, image.backup_retention_ms())
        .map(|id| id.min(in_use.unwrap_or(id)));
    match oldest.max(base.oldest_point).filter(|_| image.backup_retention_ms() > 0) {
        Some(id) => Ok(catalog::read_if_intact(store, cluster, id).await?),
        None => Ok(None),
    }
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
