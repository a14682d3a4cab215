//! Checks that the bucket still has a partition's objects: before their local copies go, in every
//! sweep, and before a restore.

use std::collections::BTreeSet;
use std::ops::Range;

use headrace_cluster::controller::bucket_faults::BucketFault;
use headrace_cluster::remote::{Archive, RemoteError};
use headrace_tier::{Link, Manifest, ObjectId};
use headrace_wire::CollectOrdered;

use crate::error::{unavailable, Result};
use crate::history;
use crate::service::{try_all, Service};
use crate::tracking::Replica;

const CONCURRENT_CHECKS: usize = 16;
/// Each costs a download in every sweep. Consumers find any others again.
const UNREADABLE_MAX: usize = 16;

/// The pages and objects of an offset range.
#[derive(Default)]
pub(crate) struct Links {
    /// A page comes before its links.
    pub all: Vec<Link>,
    /// Pages that cannot be read, so that their objects are unknown.
    pub lost_pages: Vec<Link>,
}

pub(crate) async fn links(
    archive: &Archive,
    manifest: &Manifest,
    offsets: Range<i64>,
) -> Result<Links> {
    let (mut links, mut level) = (Links::default(), Vec::from(manifest.links.clone()));
    while !level.is_empty() {
        level.retain(|link| link.span.end > offsets.start && link.span.start < offsets.end);
        let read = |&link: &Link| async move {
            match archive.page(&link).await {
                Err(error) if error.is_damage() => Ok((link, None)),
                page => Ok((link, Some(page?))),
            }
        };
        let reads = level.iter().filter(|link| link.level > 0).map(read).collect();
        let pages = try_all(CONCURRENT_CHECKS, reads).await?;
        links.all.append(&mut level);
        for (link, page) in pages {
            match page {
                Some(page) => level.extend(page.links),
                None => links.lost_pages.push(link),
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
    let mut unseen: BTreeSet<ObjectId> = links.all.iter().map(|link| link.id).collect_set();
    let directories = unseen.iter().map(|&id| archive.keys.directory(id)).collect_set();
    let list = |directory: String| async move { Ok(archive.store.list_ids(&directory).await?) };
    let listings = directories.into_iter().map(list).collect();
    for id in try_all(CONCURRENT_CHECKS, listings).await?.into_iter().flatten() {
        unseen.remove(&id);
    }
    links.all.retain(|link| unseen.contains(&link.id));
    Ok([missing(archive, links.all).await?, links.lost_pages].concat())
}

/// Has the records that are still local uploaded again, and notes those that are lost.
pub(crate) fn note_damage(fault: &mut BucketFault, replica: &Replica, damaged: &[Link]) {
    let (local_start, partition) = (replica.handle.offsets().local_start, replica.handle.name());
    for Link { id, span, .. } in damaged {
        tracing::error!(%partition, %id, span.start, span.end, "an object is missing or corrupt");
        if span.end > local_start {
            fault.upload_again_from =
                Some(fault.upload_again_from.unwrap_or(i64::MAX).min(span.start));
        }
        if span.start < local_start {
            let (start, end) = fault.lost.unwrap_or((i64::MAX, 0));
            fault.lost = Some((start.min(span.start), end.max(span.end.min(local_start))));
        }
    }
}

/// Downloads an offset of the latest revision, and returns its link if that is damaged.
pub(crate) async fn damage_at(
    replica: &Replica,
    archive: &Archive,
    offset: i64,
) -> Result<Option<Link>> {
    let Some(latest) = replica.uploaded() else { return Ok(None) };
    let manifest = archive.manifest(latest.manifest).await?;
    let read = async {
        match archive.find(&manifest, |span| span.end > offset).await? {
            Some(located) => archive.clone().download(located).await.map(drop),
            None => Ok(()),
        }
    };
    match read.await {
        Err(error) if error.is_damage() => {
            let link = links(archive, &manifest, offset..offset + 1).await?.all.pop();
            Ok(link.filter(|link| link.span.end > replica.handle.offsets().log_start))
        }
        read => Ok(read.map(|()| None)?),
    }
}

/// Notes an offset that cannot be read, so that every sweep tries it again.
pub(crate) async fn check_offset(service: &Service, replica: &Replica, offset: i64) -> Result<()> {
    if let Some(link) = damage_at(replica, &service.archive(replica)?, offset).await? {
        service.update_fault(replica, |fault| {
            if !fault.unreadable.contains(&offset) && fault.unreadable.len() < UNREADABLE_MAX {
                fault.unreadable.push(offset);
            }
            note_damage(fault, replica, &[link]);
        });
    }
    Ok(())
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
        service.track(replica, |tracked| tracked.needs_revision = true);
    })?;
    let links = links(archive, &manifest, replica.handle.offsets().local_start..end).await?;
    let missing = [missing(archive, links.all).await?, links.lost_pages].concat();
    if let Some(link) = missing.first() {
        service.update_fault(replica, |fault| note_damage(fault, replica, &missing));
        let key = archive.keys.object(link.id);
        return Err(unavailable(format!(
            "object {key} is missing from the bucket; uploading it again"
        )));
    }
    history::committed(replica.handle.commit_eviction(epoch, end)).await.map(drop)
}
