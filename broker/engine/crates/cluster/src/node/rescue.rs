//! The last resort for lost entries: whatever is readable on the other replicas, including their
//! quarantined files. Two damaged replicas may each have the only copy of what the other has lost.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use headrace_log::{InspectJob, LogEntry, LostEntries};

use super::entries::{self, Fetched, MAX_BYTES};
use super::inner::Inner;
use crate::image::{NodeId, ReplicaGroupId};
use crate::rpc::messages::Request;
use crate::shard::Input;

/// A quarantined segment without an index is read from its start.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Limits on the time that a forced recovery spends on finding and on repairing corruption.
const SCRUB_LIMIT_MS: i64 = 240_000;
const REPAIR_LIMIT_MS: i64 = 60_000;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs `work` on a thread that may block. Returns `None` if the group has no log here.
pub(super) async fn inspect<T: Send + 'static>(
    inner: &Inner,
    group: ReplicaGroupId,
    work: impl FnOnce(InspectJob) -> Result<T, headrace_log::StoreError> + Send + 'static,
) -> Result<Option<T>, String> {
    let job = inner.shards.call(group, |reply| Input::InspectLog { group, reply }).await;
    let Some(job) = job.map_err(|e| e.to_string())? else { return Ok(None) };
    let done = inner.env.threads.spawn_blocking(move || work(job)).await;
    done.map_err(|e| e.to_string())?.map(Some).map_err(|e| e.to_string())
}

pub(super) async fn serve(inner: &Inner, group: ReplicaGroupId, lost: LostEntries) -> Fetched {
    Ok(inspect(inner, group, move |job| job.rescue(&lost, MAX_BYTES)).await?.unwrap_or_default())
}

/// Returns the next of the `lost` entries that `node` has, and advances `lost` past them.
async fn fetch_next(
    inner: &Inner,
    group: ReplicaGroupId,
    node: NodeId,
    lost: &mut LostEntries,
) -> Fetched {
    let LostEntries { indexes, terms } = lost.clone();
    let request =
        Request::Rescue { group, indexes, terms, horizon: entries::horizon(inner, group) };
    let mut entries = entries::request(inner, node, &request, TIMEOUT).await?;
    entries.retain(|e| e.index < lost.indexes.end && e.last_index() >= lost.indexes.start);
    lost.indexes.start = entries.last().map_or(lost.indexes.end, |entry| entry.last_index() + 1);
    Ok(entries)
}

/// Returns the unreadable entries of a running replica, if `peers` have all of them together.
pub(super) async fn for_repair(
    inner: &Inner,
    group: ReplicaGroupId,
    peers: &[NodeId],
    gaps: &[Range<u64>],
) -> Option<Vec<LogEntry>> {
    let log = inspect(inner, group, Ok).await.ok()??;
    let mut rescued = BTreeMap::new();
    for gap in gaps {
        // The entries are ordered by their last index, because ranges can overlap.
        let first_missing = |rescued: &BTreeMap<(u64, u64), LogEntry>| {
            let mut next = gap.start;
            for &(last, first) in rescued.range((gap.start, 0)..).map(|(indexes, _)| indexes) {
                next = if first <= next { next.max(last + 1) } else { next };
            }
            (next < gap.end).then_some(next)
        };
        for &node in peers.iter().filter(|&&node| inner.is_alive(node)) {
            let Some(first) = first_missing(&rescued) else { break };
            let terms = log.reader().terms_in(gap.clone());
            let mut lost = LostEntries { indexes: first..gap.end, terms };
            while !lost.indexes.is_empty() {
                let Ok(mut entries) = fetch_next(inner, group, node, &mut lost).await else {
                    break;
                };
                entries.retain(|e| log.term_at(e.index.max(gap.start)) == Some(e.term));
                rescued.extend(entries.into_iter().map(|e| ((e.last_index(), e.index), e)));
            }
        }
        if first_missing(&rescued).is_some() {
            return None;
        }
    }
    inner.metrics.record_damage_action(group, "rescue_for_repair");
    let mut entries: Vec<_> = rescued.into_values().collect();
    entries.sort_by_key(|entry| entry.index);
    Some(entries)
}

/// Stores those of the `lost` entries that `node` has, so that a salvage keeps them.
pub(super) async fn for_salvage(
    inner: &Inner,
    group: ReplicaGroupId,
    node: NodeId,
    mut lost: LostEntries,
) -> Result<(), String> {
    while !lost.indexes.is_empty() {
        let entries = fetch_next(inner, group, node, &mut lost).await.map_err(|reason| {
            format!(
                "cannot copy lost records from node {node}: {reason}; try again, or stop that \
                 node to recover without them"
            )
        })?;
        if entries.is_empty() {
            break;
        }
        inner.metrics.record_damage_action(group, "rescue_for_salvage");
        let stored = inner.shards.call(group, |reply| Input::Rescued { group, entries, reply });
        stored.await.and_then(|stored| stored).map_err(|e| e.to_string())?;
    }
    Ok(())
}

/// Finds corruption that no read has met yet, and waits for its repair.
pub(super) async fn scrub(inner: &Inner, group: ReplicaGroupId) -> Result<(), String> {
    let (mut next, deadline_ms) = (Some(u64::MAX), inner.monotonic_ms() + SCRUB_LIMIT_MS);
    while let Some(index) = next.filter(|_| inner.monotonic_ms() < deadline_ms) {
        next = inspect(inner, group, move |job| Ok(job.scrub_before(index))).await?.flatten();
    }
    let Some(log) = inspect(inner, group, Ok).await? else { return Ok(()) };
    log.reader().reset_repair_attempts();
    let deadline_ms = inner.monotonic_ms() + REPAIR_LIMIT_MS;
    while log.awaits_repair() && inner.monotonic_ms() < deadline_ms {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Closes the replica and quarantines what [`scrub`] could not repair. A repair needs all gaps of a
/// segment, whereas a salvage keeps each entry that any peer has.
pub(super) async fn quarantine_unrepaired(
    inner: &Inner,
    group: ReplicaGroupId,
) -> Result<(), String> {
    let first = inspect(inner, group, |job| Ok(job.first_unrepaired())).await?;
    match first.flatten() {
        Some(index) => mark_lost(inner, group, index).await,
        None => Ok(()),
    }
}

/// Closes the replica, and makes the entry at `index` count as lost.
pub(super) async fn mark_lost(
    inner: &Inner,
    group: ReplicaGroupId,
    index: u64,
) -> Result<(), String> {
    let done = inner.shards.call(group, |reply| Input::Quarantine { group, index, reply });
    done.await.and_then(|done| done).map_err(|e| e.to_string())
}
