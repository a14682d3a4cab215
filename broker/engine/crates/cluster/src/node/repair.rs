//! Fetches unreadable log entries, lost state and log positions from other replicas.

use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use headrace_log::LogEntry;

use super::entries::{self, peers, Fetched, MAX_BYTES};
use super::inner::Inner;
use super::{reconcile, rescue, topic_metrics};
use crate::image::{NodeId, ReplicaGroupId};
use crate::rpc::messages::{Request, Response};
use crate::shard::Input;

const TIMEOUT: Duration = Duration::from_secs(4);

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

/// Tells an incomplete replica without a leader where the other replicas end, if all respond.
pub(super) async fn compare_logs(inner: Arc<Inner>, group: ReplicaGroupId) -> Option<()> {
    // Order matters: an image read after registration names all replicas, except the controller's.
    if !inner.lifecycle.is_registered() || inner.has_live_leader(group) {
        return None;
    }
    let assignment = || inner.view.image().group(group).map(|(.., partition)| partition.clone());
    let (partition, mut others) = (assignment()?, Vec::new());
    for &node in partition.replicas.iter().filter(|&&node| Some(node) != inner.node_id()) {
        inner.is_alive(node).then_some(())?;
        match inner.request(node, &Request::LogPosition { group }, TIMEOUT).await? {
            Ok(Response::LogPosition(position)) => others.push(position?),
            _ => return None,
        }
    }
    let assignment = assignment().filter(|current| *current == partition)?.goal();
    inner.shards.send(group, Input::CompareLogs { group, assignment, others }).ok()
}

/// Opens a replica that its shard has closed.
pub(super) async fn reopen(inner: Arc<Inner>, group: ReplicaGroupId) {
    // Reconciliation retries a replica that is not hosted.
    topic_metrics::collect(&inner, inner.replicas.remove(group).as_slice());
    let _ = reconcile::reopen(&inner, group).await;
}

async fn request(inner: &Inner, node: NodeId, group: ReplicaGroupId, range: Range<u64>) -> Fetched {
    let horizon = entries::horizon(inner, group);
    let request = Request::Entries { group, from: range.start, upto: range.end, horizon };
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
            from = fetched.last().map_or(first, LogEntry::last_index).saturating_add(1);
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
    horizon: i64,
) -> Vec<LogEntry> {
    // A log that ends below the caller's horizon may be an older copy.
    let handle = inner.replicas.get(group).filter(|handle| handle.offsets().log_end >= horizon);
    let Some(handle) = handle else { return Vec::new() };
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
