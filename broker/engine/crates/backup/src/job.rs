//! What a leader does for one partition when something is due: checks its history, writes a
//! revision and evicts.

use std::net::Ipv4Addr;
use std::sync::Arc;

use headrace_cluster::remote::Archive;
use headrace_cluster::{Isolation, ReplicaGroupId};
use headrace_tier::ObjectId;
use headrace_wire::records::batches;
use tokio::time::Instant;

use crate::error::{unavailable, Result};
use crate::service::{backoff, lock, Service};
use crate::tracking::{is_uploaded, Replica, Tracked};
use crate::{audit, fence, history, upload};

/// A manifest is replaced only once it has been missing or corrupt this many times.
const DAMAGED_READS_BEFORE_REPLACING: u32 = 3;

fn track<T>(
    service: &Service,
    group: ReplicaGroupId,
    access: impl FnOnce(&mut Tracked) -> T,
) -> Result<T> {
    lock(&service.tracked)
        .get_mut(&group)
        .map(access)
        .ok_or_else(|| unavailable("the replica is gone"))
}

/// Works for as long as records are due, and lets other partitions take turns.
pub(crate) async fn run(service: Arc<Service>, group: ReplicaGroupId, epoch: i32) {
    loop {
        let _permit = service.jobs.acquire().await;
        let handle = service.node().partition(group);
        let Some(replica) = handle.and_then(|h| Replica::of(&service.node().image(), h)) else {
            return;
        };
        let result = Box::pin(step(&service, &replica, epoch)).await;
        let continues = track(&service, group, |tracked| {
            let Err(error) = result else {
                (tracked.failures, tracked.damaged_reads, tracked.error) = (0, 0, None);
                // Anything but waiting records can wait for the next tick.
                return tracked.is_upload_due(&replica, service.now_ms());
            };
            if tracked.failures.is_power_of_two() {
                tracing::warn!(partition = %replica.handle.name(), %error, "an upload failed");
            }
            tracked.retry_at = Some(Instant::now() + backoff(tracked.failures));
            tracked.failures = tracked.failures.saturating_add(1);
            tracked.error = Some(error.to_string());
            false
        });
        if continues != Ok(true) {
            return;
        }
    }
}

async fn step(service: &Service, replica: &Replica, epoch: i32) -> Result<()> {
    let (group, archive) = (replica.handle.group(), service.archive(replica)?);
    // Decided first: records of an unknown age are uploaded at once.
    let time = service.node().cluster_time();
    let (is_due, needs_records) = track(service, group, |tracked| {
        (tracked.is_revision_due(replica, time), tracked.needs_records(replica, time.now_ms))
    })?;
    date_unsaved_records(service, replica).await?;
    if track(service, group, |tracked| tracked.checked_epoch != Some(epoch))? {
        leave_fork(service, replica, &archive, epoch).await?;
        track(service, group, |tracked| tracked.checked_epoch = Some(epoch))?;
    }
    // Until the bucket has a name from this history, it does not fence the earlier one.
    let is_unclaimed = replica.uploaded().is_some_and(|u| fence::overrules(epoch, u.manifest.id));
    if is_due || is_unclaimed {
        revise(service, replica, &archive, epoch, needs_records || is_unclaimed).await?;
    }
    audit::evict(service, replica, &archive, epoch).await
}

/// Returns the term and number of the revision after `id`. Terms in names never decrease, even if a
/// forced recovery has lowered Raft's.
fn after(id: ObjectId, epoch: i32) -> (u32, u64) {
    (id.term.max(epoch.unsigned_abs()), id.revision + 1)
}

async fn revise(
    service: &Service,
    replica: &Replica,
    archive: &Archive,
    epoch: i32,
    needs_records: bool,
) -> Result<()> {
    let (group, started_ms, end) =
        (replica.handle.group(), service.now_ms(), replica.handle.applied_end());
    let again_from = track(service, group, |tracked| tracked.repair_due(replica))?;
    // Read before the manifest, so that this revision loses if another commits in between.
    let known = replica.handle.uploaded().map(|uploaded| uploaded.manifest.id).unwrap_or_default();
    // Another history without a readable manifest is outranked here, so that sweeps can resume.
    let revision = track(service, group, |tracked| tracked.other_revision)?.max(known.revision);
    let forked_ms = match revision > known.revision {
        true => started_ms,
        false => replica.uploaded().map_or(0, |uploaded| uploaded.head.forked_ms),
    };
    let count_damage = |tracked: &mut Tracked| {
        tracked.damaged_reads += 1;
        tracked.damaged_reads > DAMAGED_READS_BEFORE_REPLACING
    };
    let may_replace = || track(service, group, count_damage) == Ok(true);
    let mut manifest = history::load(replica, archive, may_replace).await?;
    if let Some(offset) = again_from {
        history::truncate(replica, archive, &mut manifest, offset).await?;
    }
    let name = after(ObjectId { revision, ..known }, epoch);
    let is_intact = manifest.id == known && again_from.is_none();
    let adds_records =
        needs_records || !is_intact || replica.is_rebase_due(&manifest.head, started_ms);
    let start =
        upload::Start { manifest, name, forked_ms, epoch, adds_records, keeps_start: false };
    upload::revise(service, replica, archive, start).await?;
    if again_from.is_some() {
        service.update_fault(replica, |fault| {
            fault.upload_again_from.take_if(|offset| Some(*offset) == again_from);
        });
    }
    track(service, group, |tracked| {
        tracked.needs_revision &= !adds_records;
        tracked.revised_at = Some(Instant::now());
        if adds_records && is_uploaded(&replica.topic) {
            tracked.is_since_known = replica.is_saved_to(end);
            if tracked.is_since_known {
                tracked.unsaved_since_ms = replica.has_unsaved().then_some(started_ms);
            }
        }
    })
}

/// After a forced recovery or a lost state, the bucket can know more than this log. The partition
/// keeps its evicted records, and sweeps spare the other history for a while.
async fn leave_fork(
    service: &Service,
    replica: &Replica,
    archive: &Archive,
    epoch: i32,
) -> Result<()> {
    let Some((other, newest)) = history::find_fork(replica, archive, epoch).await? else {
        return Ok(());
    };
    let (bucket_end, log_end) = (other.head.all.end, replica.handle.offsets().log_end);
    tracing::error!(
        partition = %replica.handle.name(), bucket_end, log_end,
        "the bucket has a later history of the partition; to read it, restore the topic with --as \
         and an --until before now, within remote.deleted.topic.retention.ms"
    );
    let known = replica.handle.uploaded().map_or(0, |uploaded| uploaded.manifest.id.revision);
    let name = after(ObjectId { revision: newest.revision.max(known), ..newest }, epoch);
    let manifest = history::adopt(replica, archive, other).await?;
    let (forked_ms, keeps_start) = (service.now_ms(), replica.topic.is_tiered());
    let start = upload::Start { manifest, name, forked_ms, epoch, adds_records: true, keeps_start };
    upload::revise(service, replica, archive, start).await
}

/// Estimates how long records have been waiting, if this process did not see them arrive.
async fn date_unsaved_records(service: &Service, replica: &Replica) -> Result<()> {
    let group = replica.handle.group();
    if track(service, group, |tracked| tracked.is_since_known)? || !replica.has_unsaved() {
        return Ok(());
    }
    let position = (replica.unsaved_from(), 1);
    let (client, isolation) = (Ipv4Addr::UNSPECIFIED.into(), Isolation::ReadUncommitted);
    let read = service.deps.disk.read(client, &replica.handle, position, isolation).await?;
    let first = read.batches.into_iter().flat_map(batches).flatten().next();
    let written_ms = first.map(|(header, _)| header.max_timestamp_ms).filter(|&ms| ms >= 0);
    track(service, group, |tracked| {
        let now_ms = service.now_ms();
        tracked.unsaved_since_ms = Some(written_ms.unwrap_or(now_ms).min(now_ms));
        tracked.is_since_known = true;
    })
}
