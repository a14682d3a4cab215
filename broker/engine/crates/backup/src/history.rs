//! Finds the manifest that a new revision extends, also after a forced recovery or damage.

use std::time::Duration;

use headrace_cluster::remote::Archive;
use headrace_cluster::PartitionError;
use headrace_tier::{Manifest, ObjectId, Pointer};

use crate::error::{unavailable, Result};
use crate::fence;
use crate::tracking::Replica;

const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// How often an empty listing is repeated before a replica that may have lost its state trusts it.
const EMPTY_LISTINGS: usize = 8;

/// Waits for an entry that the leader has proposed.
pub(crate) async fn committed<T>(
    entry: impl std::future::Future<Output = Result<T, PartitionError>>,
) -> Result<T> {
    Ok(tokio::time::timeout(COMMIT_TIMEOUT, entry)
        .await
        .map_err(|_| PartitionError::TimedOut)??)
}

async fn list_manifests(replica: &Replica, archive: &Archive) -> Result<Vec<ObjectId>> {
    let may_have_evicted = replica.topic.is_tiered() && replica.handle.offsets().local_start > 0;
    for _ in 0..if may_have_evicted { EMPTY_LISTINGS } else { 1 } {
        let ids = archive.store.list_ids(&archive.keys.manifests()).await?;
        if !ids.is_empty() {
            return Ok(ids);
        }
    }
    Ok(Vec::new())
}

/// Returns the newest manifest if the bucket has records, revisions or terms that this log never
/// had, with the highest term and revision in the listing.
pub(crate) async fn find_fork(
    replica: &Replica,
    archive: &Archive,
    epoch: i32,
) -> Result<Option<(Manifest, ObjectId)>> {
    let known = || replica.handle.uploaded().map(|u| u.manifest.id).unwrap_or_default();
    let ids = list_manifests(replica, archive).await?;
    fence::check(epoch.unsigned_abs(), &ids)?;
    let revision = ids.iter().map(|id| id.revision).max().unwrap_or_default();
    for &id in ids.iter().rev() {
        if id.is_decided_by(known()) && !id.contradicts(known()) {
            continue;
        }
        let manifest = match archive.read_manifest(id).await {
            Err(error) if error.is_damage() => continue,
            read => read?.0,
        };
        // An upload that never committed leaves the next revision, with records of this log.
        let is_own = || {
            let offsets = replica.handle.offsets();
            // A replica that has lost its state knows nothing about the records that it evicted.
            let has_only_local = manifest.head.all.start >= offsets.local_start;
            (has_only_local || replica.handle.uploaded().is_some())
                && id.revision <= known().revision + 1
                && !id.contradicts(known())
                && id.term <= known().term.max(epoch.unsigned_abs())
                && manifest.head.all.end <= offsets.log_end
        };
        if is_own() || manifest.head.generation != replica.image.storage().generation {
            continue;
        }
        // To a deposed leader, its successor's uploads look like another history.
        committed(replica.handle.confirm_leadership(epoch)).await?;
        if !is_own() {
            return Ok(Some((manifest, ObjectId { revision, ..ids[ids.len() - 1] })));
        }
    }
    Ok(None)
}

fn empty(replica: &Replica, archive: &Archive) -> Manifest {
    let start = replica.handle.offsets().local_start;
    Manifest::empty(archive.keys, replica.image.storage().generation, start)
}

/// Drops the records from `offset` on, but none that are only in the bucket. Shortens a page that
/// is lost, so that uploads can continue after it.
pub(crate) async fn truncate(
    replica: &Replica,
    archive: &Archive,
    manifest: &mut Manifest,
    offset: i64,
) -> Result<()> {
    let end = offset.max(replica.handle.offsets().local_start);
    while let Some(link) = manifest.drop_newest(end) {
        match archive.page(&link).await {
            Err(error) if error.is_damage() => {
                manifest.links.back_mut().expect("the page").shorten(end);
            }
            page => manifest.unfold_newest(&page?),
        }
    }
    Ok(())
}

/// Returns the committed manifest. If it is gone, returns what another history shares with this
/// log: the records below the local start offset.
pub(crate) async fn adopt(
    replica: &Replica,
    archive: &Archive,
    mut other: Manifest,
) -> Result<Manifest> {
    let (offsets, all) = (replica.handle.offsets(), other.head.all);
    if let Some(own) = replica.uploaded().filter(|u| u.head.all.end >= offsets.local_start) {
        match archive.read_manifest(own.manifest.id).await {
            Err(error) if error.is_damage() => {}
            read => return Ok(read?.0),
        }
    }
    if all.end < offsets.local_start {
        return load(replica, archive, || true).await;
    }
    // Retention or DeleteRecords had removed these, and their objects may be gone.
    if all.start > offsets.log_start && offsets.log_start < offsets.local_start {
        committed(replica.handle.delete_records(all.start.min(offsets.local_start))).await?;
    }
    if all.start >= offsets.local_start {
        return Ok(empty(replica, archive));
    }
    truncate(replica, archive, &mut other, 0).await?;
    Ok(other)
}

/// Reads the committed manifest from the bucket, which proves that the bucket still has it. If it
/// is lost and `may_replace`, returns what can take its place.
pub(crate) async fn load(
    replica: &Replica,
    archive: &Archive,
    may_replace: impl Fn() -> bool,
) -> Result<Manifest> {
    let offsets = replica.handle.offsets();
    let Some(uploaded) = replica.uploaded().filter(|u| u.head.all.end >= offsets.local_start)
    else {
        return Ok(empty(replica, archive));
    };
    let Pointer { id, size, crc } = uploaded.manifest;
    let error = match archive.store.document(&archive.keys.manifest(id), (size, crc)).await {
        Err(error) if error.is_damage() && may_replace() => error,
        read => return Ok(read?),
    };
    tracing::warn!(partition = %replica.handle.name(), %error, "replacing a lost manifest");
    if offsets.log_start == offsets.local_start {
        return Ok(empty(replica, archive));
    }
    for id in archive.store.list_ids(&archive.keys.manifests()).await?.into_iter().rev() {
        let mut other = match archive.read_manifest(id).await {
            Err(error) if error.is_damage() => continue,
            read => read?.0,
        };
        let (head, known) = (&other.head, &uploaded.head);
        if (head.generation, head.forked_ms) == (known.generation, known.forked_ms)
            && head.all.start <= offsets.log_start
            && head.all.end >= offsets.local_start
        {
            truncate(replica, archive, &mut other, 0).await?;
            return Ok(other);
        }
    }
    let start = offsets.local_start;
    Err(unavailable(format!("{error}; put it back, or delete the records below offset {start}")))
}
