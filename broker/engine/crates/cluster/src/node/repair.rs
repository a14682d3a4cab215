//! Fetches unreadable log entries, lost state and log positions from other replicas.

use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use headrace_log::{InspectJob, LogEntry, LostEntries};

use super::entries::{self, peers, Fetched, MAX_BYTES};
use super::inner::Inner;
use super::{reconcile, recovery, rescue, topic_metrics};
use crate::image::{NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::in_sync::node_of;
use crate::policy::{Backfill, ForElection, LogPosition};
use crate::rpc::messages::{Request, Response};
use crate::shard::Input;

const TIMEOUT: Duration = Duration::from_secs(4);
/// How long a copy is retried. The other replica's read error may be permanent.
const COPY_RETRY_LIMIT_MS: i64 = 60_000;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Fetches `gaps` from the other replicas and passes the entries to the shard.
pub(super) async fn fetch(inner: Arc<Inner>, group: ReplicaGroupId, gaps: Vec<Range<u64>>) {
    let (partition, peers) = (inner.name_of(group), peers(&inner, group));
    let committed =
        fetch_from_any(&peers, &gaps, |node, range| request(&inner, node, group, range));
    let (mut entries, mut failure) = committed.await;
    if failure.is_some() {
        if let Some(rescued) = rescue::for_repair(&inner, group, &peers, &gaps).await {
            (entries, failure) = (rescued, None);
        }
    }
    let (count, is_partial) = (entries.len(), failure.is_some());
    if let Some(why) = failure.as_deref().filter(|_| count == 0) {
        tracing::warn!(%partition, ?gaps, why, "cannot repair log: no replica has the entries");
        return;
    }
    tracing::info!(%partition, count, failure, "fetched entries for log repair");
    // If the queue is full, the shard requests the entries again later.
    let _ = inner.shards.send(group, Input::Entries { group, gaps, entries, is_partial });
}

/// Offers the other replicas' states to the shard, which requests them again if none is usable.
pub(super) async fn fetch_state(inner: Arc<Inner>, group: ReplicaGroupId) {
    for node in peers(&inner, group).into_iter().filter(|&node| inner.is_alive(node)) {
        let response = inner.request(node, &Request::State { group }, TIMEOUT).await;
        if let Some(Ok(Response::State(Some(state)))) = response {
            let _ = inner.shards.send(group, Input::State { group, state: state.into() });
        }
    }
}

/// Does what can be done for an incomplete replica while its group has no leader.
pub(super) async fn assist_incomplete(inner: Arc<Inner>, group: ReplicaGroupId) {
    if inner.has_live_leader(group) {
        return;
    }
    let decision = compare_logs(inner.clone(), group, None).await;
    let backfills = || inner.backfills.lock().expect("not poisoned");
    if !backfills().insert(group) {
        return;
    }
    for node in peers(&inner, group) {
        while !inner.has_live_leader(group) && backfill(&inner, group, node).await == Some(true) {}
    }
    if let Some(decision) = decision {
        collect_entries(&inner, group, decision).await;
    }
    backfills().remove(&group);
}

/// Copies and rescues what `decision` asks for. The next comparison retries whatever fails.
async fn collect_entries(inner: &Arc<Inner>, group: ReplicaGroupId, decision: ForElection) {
    if let Some((peer, end)) = decision.source() {
        if copy_log(inner, group, node_of(peer), end).await {
            return;
        }
    }
    if !decision.is_rescue() {
        return;
    }
    // The wait for repairs is limited, and must not run out because a peer is unreachable.
    let is_rescued = tokio::select! {
        biased;
        rescued = recovery::rescue_lost_entries(inner, group, false) => rescued.is_ok(),
        () = until_a_peer_is_unreachable(inner, group) => false,
    };
    if is_rescued {
        let preview = rescue::inspect(inner, group, InspectJob::run).await.ok().flatten();
        compare_logs(inner.clone(), group, preview.map(|preview| preview.readable_end())).await;
    }
}

async fn until_a_peer_is_unreachable(inner: &Inner, group: ReplicaGroupId) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        for node in peers(inner, group) {
            if log_position(inner, group, node).await.is_none() {
                return;
            }
        }
    }
}

/// Copies as much as possible of the log on `node`. Returns whether the comparison is outdated.
async fn copy_log(inner: &Inner, group: ReplicaGroupId, node: NodeId, end: (u64, u64)) -> bool {
    let copy = || copy_uncommitted(inner, group, node, end);
    let deadline_ms = inner.monotonic_ms() + COPY_RETRY_LIMIT_MS;
    while inner.monotonic_ms() < deadline_ms {
        if let Some(has_grown) = copy().await {
            while has_grown && copy().await == Some(true) {}
            return has_grown;
        }
        let other = log_position(inner, group, node).await;
        if other.is_none_or(|other| other.end != end) || inner.has_live_leader(group) {
            return true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    false
}

/// Copies some of the committed entries that only `node` has. Returns whether the log has grown.
async fn backfill(inner: &Inner, group: ReplicaGroupId, node: NodeId) -> Option<bool> {
    let other = log_position(inner, group, node).await?;
    let own = inner.shards.call(group, |reply| Input::LogPosition { group, reply }).await.ok()?;
    let (_, last_index) = own.filter(|own| Backfill::is_needed(own, &other))?.end;
    // The entry at `last_index` shows whether the logs match. It may fill a whole response.
    let fetch = |range| request(inner, node, group, range);
    let mut entries = fetch(last_index..last_index + 1).await.ok()?;
    entries.retain(|entry| entry.index == last_index);
    entries.extend(fetch(last_index + 1..other.committed + 1).await.ok()?);
    let input = |reply| Input::Backfill { group, entries, committed: other.committed, reply };
    inner.shards.call(group, input).await.ok()
}

/// Like [`backfill`], including uncommitted entries, as long as the log on `node` has this `end`.
/// Returns `None` if a request has failed or that log has changed.
async fn copy_uncommitted(
    inner: &Inner,
    group: ReplicaGroupId,
    node: NodeId,
    end: (u64, u64),
) -> Option<bool> {
    let own = inner.shards.call(group, |reply| Input::LogPosition { group, reply }).await.ok()?;
    let (last_term, last_index) = own?.end;
    if last_term > end.0 || last_index >= end.1 {
        return Some(false);
    }
    let mut entries = Vec::new();
    for indexes in [last_index..last_index + 1, last_index + 1..end.1 + 1] {
        let mut wanted = LostEntries { indexes, terms: [end.0].into() };
        entries.extend(rescue::fetch_next(inner, group, node, &mut wanted).await.ok()?);
    }
    // A new leader may have changed that log since the comparison.
    let other = log_position(inner, group, node).await?;
    if other.end != end || inner.has_live_leader(group) {
        return None;
    }
    let input = |reply| Input::Backfill { group, entries, committed: other.committed, reply };
    inner.shards.call(group, input).await.ok()
}

async fn log_position(inner: &Inner, group: ReplicaGroupId, node: NodeId) -> Option<LogPosition> {
    if !inner.is_alive(node) {
        return None;
    }
    match inner.request(node, &Request::LogPosition { group }, TIMEOUT).await? {
        Ok(Response::LogPosition(position)) => position,
        _ => None,
    }
}

/// Tells an incomplete replica where the other replicas end, if all respond.
async fn compare_logs(
    inner: Arc<Inner>,
    group: ReplicaGroupId,
    salvage_end: Option<(u64, u64)>,
) -> Option<ForElection> {
    // Order matters: an image read after registration names all replicas, except the controller's.
    if !inner.lifecycle.is_registered() || group == CONTROLLER_GROUP {
        return None;
    }
    let (nodes, mut others) = (peers(&inner, group), Vec::new());
    for &node in &nodes {
        others.push(log_position(&inner, group, node).await?);
    }
    let image = inner.view.image();
    let (.., partition) = image.group(group).filter(|_| peers(&inner, group) == nodes)?;
    let initial_members = reconcile::voters(partition.initial_voters().iter().copied());
    let input = |reply| Input::CompareLogs { group, initial_members, others, salvage_end, reply };
    let decision = inner.shards.call(group, input).await.ok()?;
    if decision == ForElection::Salvage {
        reopen(inner, group).await;
    }
    Some(decision)
}

/// Opens a replica that its shard has closed.
pub(super) async fn reopen(inner: Arc<Inner>, group: ReplicaGroupId) {
    // Reconciliation retries a replica that is not hosted.
    topic_metrics::collect(&inner, inner.replicas.remove(group).as_slice());
    let _ = reconcile::reopen(&inner, group).await;
}

async fn request(inner: &Inner, node: NodeId, group: ReplicaGroupId, range: Range<u64>) -> Fetched {
    let request = Request::Entries { group, from: range.start, upto: range.end };
    entries::request(inner, node, &request, TIMEOUT).await
}

/// Returns the entries in `gaps`. If the oldest are left out although a peer may still have them,
/// also returns why that peer has failed.
async fn fetch_from_any<F: Future<Output = Fetched>>(
    peers: &[NodeId],
    gaps: &[Range<u64>],
    request: impl Fn(NodeId, Range<u64>) -> F,
) -> (Vec<LogEntry>, Option<String>) {
    // Stale metadata may name no peer, which must not pass for a deletion.
    let mut failure = peers.is_empty().then(|| "no other replica is known".to_owned());
    let mut longest = Vec::new();
    for &node in peers {
        match fetch_from(gaps, |range| request(node, range)).await {
            Ok(entries) if entries.first().map(|e| e.index) == gaps.first().map(|g| g.start) => {
                return (entries, None);
            }
            Ok(entries) if entries.len() > longest.len() => longest = entries,
            Ok(_) => {}
            Err(reason) => failure = Some(format!("node {node}: {reason}")),
        }
    }
    (longest, failure)
}

/// Returns the entries in `gaps` from the start of one peer's log onward.
async fn fetch_from<F: Future<Output = Fetched>>(
    gaps: &[Range<u64>],
    request: impl Fn(Range<u64>) -> F,
) -> Fetched {
    let mut entries = Vec::new();
    for gap in gaps {
        let mut from = gap.start;
        while from < gap.end {
            let fetched = request(from..gap.end).await?;
            let first = fetched.first().map(|entry| entry.index).filter(|&first| first >= from);
            let first = first.ok_or_else(|| format!("entry {from} is missing"))?;
            if first > from {
                // The peer's log starts later, and may have done so only since the last request.
                entries.clear();
            }
            from = first.saturating_add(fetched.len() as u64);
            entries.extend(fetched.into_iter().filter(|entry| gap.contains(&entry.index)));
        }
    }
    Ok(entries)
}

/// Returns the committed entries in `range` that fit in one response.
pub(super) async fn serve(
    inner: &Inner,
    group: ReplicaGroupId,
    range: Range<u64>,
) -> Vec<LogEntry> {
    let Some(handle) = inner.replicas.get(group) else { return Vec::new() };
    let read = inner.env.threads.spawn_blocking(move || handle.committed_entries(range, MAX_BYTES));
    read.await.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// Fetches from peers whose logs start at `starts`. `None` is a peer that is down.
    fn fetch_indexes(starts: &[Option<u64>], gaps: &[Range<u64>]) -> Option<Vec<u64>> {
        let respond = |node: NodeId, range: Range<u64>| async move {
            let first = starts[node as usize].ok_or("down")?.max(range.start);
            let entry = |index| LogEntry { index, term: 1, batch: Bytes::new() };
            Ok((first..range.end.max(first + 1)).take(2).map(entry).collect())
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (entries, failure) = runtime.block_on(fetch_from_any(&[0, 1], gaps, respond));
        failure.is_none().then(|| entries.iter().map(|entry| entry.index).collect())
    }

    #[test]
    fn entries_are_left_out_only_if_every_peer_has_deleted_them() {
        let gaps = [3..8, 10..11, 13..16];
        let from = |start| gaps.iter().cloned().flatten().filter(|&i| i >= start).collect();
        for a in 1..18 {
            for b in 1..18 {
                assert_eq!(fetch_indexes(&[Some(a), Some(b)], &gaps), Some(from(a.min(b))));
            }
            let complete = (a <= 3).then(|| from(a));
            assert_eq!(fetch_indexes(&[Some(a), None], &gaps), complete);
            assert_eq!(fetch_indexes(&[None, Some(a)], &gaps), complete);
        }
    }
}
