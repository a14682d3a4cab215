//! Checks that the bucket still has a partition's objects: before their local copies go, in every
//! sweep, and before a restore.

use std::collections::BTreeSet;
use std::ops::Range;

use headrace_cluster::remote::{Archive, RemoteError};
use headrace_tier::{Link, Manifest, ObjectId};

use crate::error::{unavailable, Result};
use crate::history;
use crate::service::{lock, try_all, Service};
use crate::tracking::Replica;

const CONCURRENT_CHECKS: usize = 16;

/// The pages and objects of an offset range.
#[derive(Default)]
pub(crate) struct Links {
    pub all: Vec<Link>,
    /// Pages that cannot be read, so that their objects are unknown.
    pub lost_pages: Vec<Link>,
}

pub(crate) async fn links(
    archive: &Archive,
    manifest: &Manifest,
    offsets: Range<i64>,
) -> Result<Links> {
    let (mut links, mut stack) = (Links::default(), Vec::from(manifest.links.clone()));
    while let Some(link) = stack.pop() {
        if link.span.end <= offsets.start || link.span.start >= offsets.end {
            continue;
        }
        links.all.push(link);
        if link.level > 0 {
            match archive.page(&link).await {
                Err(error) if error.is_damage() => links.lost_pages.push(link),
                page => stack.extend(page?.links),
            }
        }
    }
    Ok(links)
}

/// Returns the directories that hold a partition's pages and objects.
pub(crate) async fn directories(archive: &Archive) -> Result<Vec<String>> {
    let parent = archive.keys.objects();
    let names = archive.store.list(&parent).await?;
    Ok(names
        .iter()
        .filter_map(|name| Some(format!("{parent}/{}", name.strip_suffix('/')?)))
        .collect())
}

/// Returns those of `suspects` whose object is gone or too short.
pub(crate) async fn missing(archive: &Archive, suspects: Vec<Link>) -> Result<Vec<Link>> {
    let mut missing = Vec::new();
    for chunk in suspects.chunks(CONCURRENT_CHECKS * 16) {
        let check = |&link: &Link| {
            let archive = archive.clone();
            async move { Ok((!archive.has(&link).await?).then_some(link)) }
        };
        missing.extend(
            try_all(CONCURRENT_CHECKS, chunk.iter().map(check).collect())
                .await?
                .into_iter()
                .flatten(),
        );
    }
    Ok(missing)
}

/// Returns whether the objects that were written for this manifest's revision exist.
pub(crate) async fn has_new_objects(
    archive: &Archive,
    manifest: &Manifest,
) -> Result<bool, RemoteError> {
    for link in manifest.links.iter().filter(|link| manifest.id.is_decided_by(link.id)) {
        if !archive.has(link).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Like [`missing`], but requests only the objects that a listing lacks.
pub(crate) async fn unlisted(archive: &Archive, mut links: Links) -> Result<Vec<Link>> {
    let mut unseen: BTreeSet<ObjectId> = links.all.iter().map(|link| link.id).collect();
    for directory in directories(archive).await? {
        for id in archive.store.list_ids(&directory).await? {
            unseen.remove(&id);
        }
    }
    links.all.retain(|link| unseen.contains(&link.id));
    Ok([missing(archive, links.all).await?, links.lost_pages].concat())
}

/// Has the records that are still local uploaded again, and notes those that are lost.
pub(crate) fn report(service: &Service, replica: &Replica, missing: &[Link]) {
    let (local_start, partition) = (replica.handle.offsets().local_start, replica.handle.name());
    let mut all = lock(&service.tracked);
    let Some(tracked) = all.get_mut(&replica.handle.group()) else { return };
    for Link { id, span, .. } in missing {
        tracing::error!(%partition, %id, span.start, span.end, "the bucket lacks an object");
        if span.end > local_start {
            tracked.upload_again_from =
                Some(tracked.upload_again_from.unwrap_or(i64::MAX).min(span.start));
        }
        if span.start < local_start {
            let (start, end) = tracked.lost.unwrap_or((i64::MAX, 0));
            tracked.lost = Some((start.min(span.start), end.max(span.end.min(local_start))));
        }
    }
}

/// Lets the replicas remove what local retention has released, once the bucket proves to have it.
pub(crate) async fn evict(
    service: &Service,
    replica: &Replica,
    archive: &Archive,
    epoch: i32,
) -> Result<()> {
    let Some(end) = replica.eviction_due() else { return Ok(()) };
    let manifest = history::load(replica, archive, || false).await.inspect_err(|_| {
        let mut all = lock(&service.tracked);
        all.entry(replica.handle.group()).and_modify(|tracked| tracked.needs_revision = true);
    })?;
    let links = links(archive, &manifest, replica.handle.offsets().local_start..end).await?;
    let missing = [missing(archive, links.all).await?, links.lost_pages].concat();
    if let Some(link) = missing.first() {
        report(service, replica, &missing);
        let key = archive.keys.object(link.id);
        return Err(unavailable(format!(
            "object {key} is missing from the bucket; uploading it again"
        )));
    }
    history::committed(replica.handle.commit_eviction(epoch, end)).await.map(drop)
}
